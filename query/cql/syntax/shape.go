package syntax

import "slices"

// AppendShape appends a SELECT, INSERT, UPDATE or DELETE to shape, with a bind marker for each constant that is a whole
// value: an item of VALUES, or the right side of = outside brackets. It appends those to constants, without positions.
// It appends no constant if the text is another statement, has bind markers, or cannot be read. Nor does it if the shape
// would keep a constant that is likely to vary, as in a collection: such a shape would be planned and never used again.
func AppendShape(shape []byte, constants []Constant, text string) ([]byte, []Constant) {
	l := newLexer(text)
	t := l.next()
	if !slices.Contains([]string{"SELECT", "INSERT", "UPDATE", "DELETE"}, t.sym) {
		return shape, constants
	}
	given, depth, copied := len(constants), 0, 0
	for inValues, previous := false, ""; t.kind != tokenEnd; previous, t = t.sym, l.next() {
		if previous == "=" && depth == 0 || inValues && depth == 1 && (previous == "(" || previous == ",") {
			after := l
			c, ok := after.signedConstant(t)
			if ahead := after; ok && endsValue(ahead.next()) {
				shape, constants = append(append(shape, text[copied:t.pos.Offset]...), '?'), append(constants, c)
				l, copied = after, after.pos.Offset
				continue
			}
		}
		switch t.sym {
		case "(", "[", "{":
			depth++
		case ")", "]", "}":
			depth--
			inValues = inValues && depth > 0
		case "VALUES":
			inValues = inValues || depth == 0
		}
		_, isConstant := constantKinds[t.kind]
		varies := isConstant && (depth > 0 || !slices.Contains([]string{"LIMIT", "TTL", "+", "-"}, previous))
		if varies || t.kind == tokenBad || t.sym == "?" || t.sym == ":" {
			return shape, constants[:given]
		}
	}
	return append(shape, text[copied:]...), constants
}

func endsValue(t token) bool {
	return t.kind != tokenOperator || t.sym == "," || t.sym == ")" || t.sym == ";"
}

// signedConstant reads the rest of a constant that begins with a token. Nulls, durations, NaN and Infinity don't count.
func (l *lexer) signedConstant(t token) (Constant, bool) {
	switch {
	case t.sym == "-":
		t = l.next()
		return Constant{Type: constantKinds[t.kind], Text: "-" + t.text}, t.kind == tokenInteger || t.kind == tokenFloat
	case t.sym == "TRUE":
		return Constant{Type: Boolean, Text: "true"}, true
	case t.sym == "FALSE":
		return Constant{Type: Boolean, Text: "false"}, true
	case t.kind == tokenString:
		return Constant{Type: String, Text: stringValue(t.text)}, true
	}
	kind, ok := constantKinds[t.kind]
	return Constant{Type: kind, Text: t.text}, ok && kind != Duration
}

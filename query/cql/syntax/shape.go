package syntax

import "slices"

// AppendShape appends a SELECT, INSERT, UPDATE or DELETE to shape, with a bind marker for each constant that is a whole
// value: an item of VALUES, or the right side of = outside brackets. It appends those to constants, without positions.
// It appends no constant if the text is another statement, has bind markers, or cannot be read.
func AppendShape(shape []byte, constants []Constant, text string) ([]byte, []Constant) {
	l := newLexer(text)
	t := l.next()
	if !slices.Contains([]string{"SELECT", "INSERT", "UPDATE", "DELETE"}, t.sym) {
		return shape, constants
	}
	var given, depth, copied = len(constants), 0, 0
	for inValues := false; t.kind != tokenEnd; {
		beforeValue := false
		switch t.sym {
		case "(", "[", "{":
			depth++
			beforeValue = inValues && depth == 1
		case ")", "]", "}":
			depth--
			inValues = inValues && depth > 0
		case ",":
			beforeValue = inValues && depth == 1
		case "=":
			beforeValue = depth == 0
		case "VALUES":
			inValues = inValues || depth == 0
		}
		if t.kind == tokenBad || t.sym == "?" || t.sym == ":" && depth == 0 {
			return shape, constants[:given]
		}
		if t = l.next(); !beforeValue {
			continue
		}
		after := l
		c, ok := after.signedConstant(t)
		end := after.pos.Offset
		if !ok {
			continue
		}
		if next := after.next(); next.kind != tokenOperator || next.sym == "," || next.sym == ")" || next.sym == ";" {
			shape, constants = append(append(shape, text[copied:t.pos.Offset]...), '?'), append(constants, c)
			l, t, copied = after, next, end
		}
	}
	return append(shape, text[copied:]...), constants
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

package eval

import (
	"encoding/hex"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file reads and writes PostgreSQL's text of an array: {1,NULL,"a b"}.

const arraySpace = " \t\n\r\v\f"

// ErrDimensions refuses an array of several dimensions.
var ErrDimensions = sqlstate.Errorf(sqlstate.FeatureNotSupported,
	"arrays of more than one dimension are not supported; use jsonb")

// FailDimensions fails with ErrDimensions.
func FailDimensions() { Fail(ErrDimensions) }

// SplitArray returns the elements of an array's text as texts, or fails.
func SplitArray(literal string) *Vector {
	malformed := func(why string) { FailAs("22P02", "malformed array literal: %.100q: %s", literal, why) }
	s := strings.Trim(literal, arraySpace)
	if bounds, _, found := strings.Cut(s, "]="); found && strings.HasPrefix(bounds, "[") {
		FailAs(sqlstate.FeatureNotSupported, "array literals with explicit bounds are not supported")
	}
	s, found := strings.CutPrefix(s, "{")
	if !found {
		malformed(`it must start with "{"`)
	}
	out := NewVector(text, 0)
	if strings.TrimLeft(s, arraySpace) == "}" {
		return out
	}
	for {
		if s = strings.TrimLeft(s, arraySpace); strings.HasPrefix(s, "{") && len(out.S) == 0 {
			FailDimensions()
		}
		element, plain, rest := cutElement(s)
		switch {
		case rest == "" || rest[0] != ',' && rest[0] != '}':
			malformed(`an element must be followed by "," or "}"`)
		case plain && element == "":
			malformed("an element is missing")
		case plain && strings.EqualFold(element, "null"):
			out.S, out.Null = append(out.S, ""), append(out.Null, true)
		default:
			out.S, out.Null = append(out.S, element), append(out.Null, false)
		}
		if s = rest[1:]; rest[0] == ',' {
			continue
		}
		if s != "" {
			malformed("text follows the closing brace")
		}
		return out
	}
}

// cutElement reads one element. plain means that it has neither quotes nor backslashes.
func cutElement(s string) (element string, plain bool, rest string) {
	s, quoted := strings.CutPrefix(s, `"`)
	var out []byte
	length := 0 // of out, without the white space at its end
	plain = !quoted
	for at := 0; at < len(s); at++ {
		switch c := s[at]; {
		case c == '\\' && at+1 < len(s):
			at++
			out, plain = append(out, s[at]), false
			length = len(out)
		case quoted && c == '"':
			return string(out), false, strings.TrimLeft(s[at+1:], arraySpace)
		case !quoted && strings.IndexByte(`,{}"`, c) >= 0:
			return string(out[:length]), plain, s[at:]
		default:
			if out = append(out, c); strings.IndexByte(arraySpace, c) < 0 {
				length = len(out)
			}
		}
	}
	return "", plain, ""
}

// JoinArray writes texts as an array's text.
func JoinArray(texts *Vector) string {
	out := []byte{'{'}
	for j, s := range texts.S {
		if j > 0 {
			out = append(out, ',')
		}
		switch {
		case texts.Null[j]:
			out = append(out, "NULL"...)
		case s != "" && !strings.EqualFold(s, "null") && !strings.ContainsAny(s, `{},"\`+arraySpace):
			out = append(out, s...)
		default:
			out = append(append(append(out, '"'), arrayEscapes.Replace(s)...), '"')
		}
	}
	return string(append(out, '}'))
}

var arrayEscapes = strings.NewReplacer(`"`, `\"`, `\`, `\\`)

// elementTexts converts elements to the text that stands for them in an array, without a session.
func elementTexts(elements *Vector) *Vector {
	out := &Vector{Type: text, Null: elements.Null, S: make([]string, len(elements.Null))}
	for j, null := range elements.Null {
		switch {
		case null:
		case elements.Type.Kind == types.Boolean:
			out.S[j] = elements.Text(j)[:1]
		case elements.Type.Kind == types.Blob:
			out.S[j] = `\x` + hex.EncodeToString([]byte(elements.S[j]))
		default:
			out.S[j] = elements.Text(j)
		}
	}
	return out
}

// IsArrayText reports whether a text for a value of type t is written as an array. A set's CQL literal has braces too,
// and is told by its single quotes.
func IsArrayText(t *types.Type, s string) bool {
	braces := IsSequence(t) && strings.HasPrefix(strings.TrimLeft(s, arraySpace), "{")
	return t.IsArray() || braces && (t.Kind != types.Set || len(t.Elems[0].Elems) == 0 && !strings.Contains(s, "'"))
}

// ArrayFrom makes a value of an array, list, set or vector type of elements that are valid CQL values; nil is NULL.
func ArrayFrom(t *types.Type, elements [][]byte) string {
	var rows []byte
	for _, e := range elements {
		rows = types.AppendElement(rows, e)
	}
	return sequenceOf(t, Decode(rows, len(elements), t.Elems)[0])
}

// parseArray is Parse for a text for which IsArrayText holds. parse reads one element.
func parseArray(t *types.Type, s string, parse func(*types.Type, string) *Vector) *Vector {
	texts := SplitArray(s)
	elements := Nulls(t.Elems[0], len(texts.S))
	for j, element := range texts.S {
		if !texts.Null[j] {
			elements.Set(j, parse(t.Elems[0], element), 0)
		}
	}
	return &Vector{Type: t, Null: []bool{false}, S: []string{sequenceOf(t, elements)}}
}

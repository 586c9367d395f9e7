package eval

import (
	"encoding/hex"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/arraytext"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file reads and writes PostgreSQL's text of an array: {1,NULL,"a b"}.

const arraySpace = arraytext.Space

// FailDimensions refuses an array of several dimensions.
func FailDimensions() { Fail(arraytext.ErrDimensions) }

// SplitArray returns the elements of an array's text as texts, or fails.
func SplitArray(literal string) *Vector {
	out := NewVector(text, 0)
	err := arraytext.Split(literal, func(element string, null bool) error {
		out.S, out.Null = append(out.S, element), append(out.Null, null)
		return nil
	})
	if err != nil {
		Fail(err)
	}
	return out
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
	bounds := t.IsStoredArray() && strings.HasSuffix(s, "}") // as in [0:1]={1,2}
	return t.IsArray() || bounds || braces && (t.Kind != types.Set || len(t.Elems[0].Elems) == 0 && !strings.Contains(s, "'"))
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

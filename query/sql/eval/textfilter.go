package eval

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// textFilter is a condition on one column of texts and constants. It is applied to the texts where they lie, without
// vectors for the constants and the result. NULL never passes.
type textFilter struct {
	column int
	passes func(s string) bool

	dictionary *Vector
	verdicts   []int8 // on its entries: 0 is unknown, otherwise 1 + whether the text passes
}

// textFilterKey is the key of a condition's textFilter in Run.constants.
type textFilterKey struct{ *Expr }

// longText is the length from which matching one text is worth a check for cancellation.
const longText = 1024

// textFilterOf returns nil for any other condition.
func (x *Run) textFilterOf(e *Expr) *textFilter {
	test := e
	if e.Op == "NOT" {
		test = e.Args[0]
	}
	if _, compares := comparisons[test.Op]; !compares && test.Op != "like" && test.Op != "ilike" {
		return nil
	}
	column, kind := test.Args[0].Relabelled(), test.Args[0].Type.Kind
	if column.Op != OpColumn || kind != types.Varchar && kind != types.Ascii && kind != types.Blob ||
		slices.ContainsFunc(test.Args[1:], func(a *Expr) bool { return !a.Fixed() }) {
		return nil
	}
	if known, ok := x.constants.Load(textFilterKey{e}); ok {
		return known.(*textFilter)
	}
	var constants []string
	for _, a := range test.Args[1:] {
		v := x.Scalar(a)
		if v.Null[0] || len(v.S[0]) > longText { // a long one would have to be charged for
			return nil
		}
		constants = append(constants, v.S[0])
	}
	f := &textFilter{column: column.Index}
	if gives, compares := comparisons[test.Op]; compares {
		f.passes = comparingWith(constants[0], gives)
	} else {
		f.passes = x.matching(test.Op, constants[0], constants[1])
	}
	if passes := f.passes; test != e {
		f.passes = func(s string) bool { return !passes(s) }
	}
	x.constants.Store(textFilterKey{e}, f)
	return f
}

func comparingWith(constant string, gives [3]int64) func(string) bool {
	if gives[0] == gives[2] {
		equal := gives[1] == 1
		return func(s string) bool { return (s == constant) == equal }
	}
	return func(s string) bool { return gives[1+strings.Compare(s, constant)] == 1 }
}

// matching compiles the pattern when the first text comes: only then is an invalid pattern an error.
func (x *Run) matching(op, pattern, escape string) func(string) bool {
	var matches matcher
	return func(s string) bool {
		if matches == nil {
			matches = like(pattern, escape, likeFlags[op])
		}
		if len(s) > longText {
			x.Checkpoint()
		}
		return matches(x, s)
	}
}

// sift keeps, in place, the rows whose texts pass.
func (f *textFilter) sift(v *Vector, rows []int32) []int32 {
	n := 0
	for _, r := range rows {
		rows[n] = r
		n += int(Truth(!v.Null[r] && f.passes(v.S[r])))
	}
	return rows[:n]
}

// siftPacked is sift without unpacking. An entry of a dictionary is tested once, when a row has it.
func (f *textFilter) siftPacked(p *Packed, rows []int32) []int32 {
	n := 0
	if p.dictionary == nil {
		all, offsets := p.texts.All, p.texts.Offsets
		for _, r := range rows {
			rows[n] = r
			n += int(Truth((p.nulls == nil || !p.nulls[r]) && f.passes(all[offsets[r]:offsets[r+1]])))
		}
		return rows[:n]
	}
	if f.dictionary != p.dictionary {
		f.dictionary, f.verdicts = p.dictionary, make([]int8, len(p.dictionary.S))
		f.verdicts[0] = 1 // NULL
	}
	var codes [256]int32
	verdicts := f.verdicts
	for at := 0; at < len(rows); at += len(codes) {
		part := rows[at:min(at+len(codes), len(rows))]
		p.texts.PickCodes(codes[:len(part)], part)
		for i, r := range part {
			code := codes[i]
			if verdicts[code] == 0 {
				verdicts[code] = 1 + int8(Truth(f.passes(p.dictionary.S[code])))
			}
			rows[n] = r
			n += int(verdicts[code]) - 1
		}
	}
	return rows[:n]
}

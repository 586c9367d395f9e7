package sql

import (
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The text functions that take values of any type, or return sets. The others are overloads in package operators.

func init() {
	define(2, 3, (*binder).substring, "substring")
	define(1, many, func(b *binder, _ string, args []*eval.Expr) *eval.Expr {
		for i, a := range args {
			args[i] = b.output(a)
		}
		return eval.Format(args...)
	}, "format")
	define(1, 1, func(b *binder, name string, args []*eval.Expr) *eval.Expr {
		quoted := eval.Overloads("quote_literal")[0].Call(b.convert(args[0], text))
		if name == "quote_literal" {
			return quoted
		}
		return b.function("coalesce", quoted, constant(text, "NULL"))
	}, "quote_literal", "quote_nullable")
	define(2, 2, func(b *binder, _ string, args []*eval.Expr) *eval.Expr {
		return b.function("starts_with", args...)
	}, "^@")
	defineSearchSet("regexp_matches", types.NewArray(text), (*eval.Search).Matches)
	defineSearchSet("regexp_split_to_table", text, (*eval.Search).Split)
}

// output converts to text as a result is printed, which for a boolean is not what a cast gives.
func (b *binder) output(e *eval.Expr) *eval.Expr {
	if e.Type.Kind == types.Boolean {
		return b.function("left", b.convert(e, text), eval.Integer(1))
	}
	return b.convert(e, text)
}

// substring takes positions, or a pattern. A bind parameter without a type is a position.
func (b *binder) substring(_ string, args []*eval.Expr) *eval.Expr {
	isPattern := args[0].Type.IsText()
	for _, a := range args[1:] {
		isPattern = isPattern && a.Type.IsText() && (a.Op != eval.OpParam || !b.loose[a])
	}
	if !isPattern {
		return b.function("substr", args...)
	}
	pattern, one := args[1], eval.Integer(1)
	if len(args) == 3 {
		pattern = b.function("similar_to_escape", args[1:]...)
	}
	return b.function("regexp_substr", args[0], pattern, one, one, constant(text, ""), one)
}

// defineSearchSet defines name(text, pattern[, flags]), whose rows are the values that each yields.
func defineSearchSet(name string, t *types.Type, each func(*eval.Search, *eval.Run, string, func(string) bool)) {
	defineSet(name, func(b *binder, args []*eval.Expr) *eval.Generator {
		b.overload(name, [][]*types.Type{{text, text}, {text, text, text}}, args)
		g := &eval.Generator{Args: append(args, constant(text, ""))[:3], Types: []*types.Type{t}}
		g.Each = func(x *eval.Run, args []*eval.Vector, i int, emit func([]*eval.Vector, int) bool) bool {
			search := x.SearchOf(g)
			search.Use(args[1].S[i], args[2].S[i])
			row, more := []*eval.Vector{eval.NewVector(t, 1)}, true
			each(search, x, args[0].S[i], func(value string) bool {
				row[0].S[0] = value
				more = emit(row, 0)
				return more
			})
			return more
		}
		return g
	})
}

// areBlobs reports whether || joins blobs: its arguments are blobs, or a blob and an untyped literal.
func (b *binder) areBlobs(args []*eval.Expr) bool {
	left, right := args[0].Type.Kind == types.Blob, args[1].Type.Kind == types.Blob
	return left && (right || b.loose[args[1]]) || right && b.loose[args[0]]
}

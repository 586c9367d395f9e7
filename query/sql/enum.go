package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/collation"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The value of an enum is its label, a text. Expr.Declared says which enum it is of, and whatever orders it goes by its rank.
// An array of an enum is an array of texts with the same Declared.

func declaredOf(t *schema.Table, c *schema.Column) (d eval.Declared) {
	if e := c.Enum(); e != nil {
		d.Enum = &eval.Enum{Keyspace: cmp.Or(e.Keyspace, t.Keyspace), Name: e.Name, Labels: e.Labels}
	} else if _, modifiers, _ := c.TypeName(); isCharacter(c) {
		d.Width = append(modifiers, 1)[0]
	}
	if name := c.Collation(); collation.Named(name) != nil {
		d.Collation.Name = name
	}
	return d
}

// commonDeclared returns what is declared of a value that is one of some.
func commonDeclared(list []*eval.Expr) (d eval.Declared) {
	for _, e := range list {
		d.Enum, d.Width = cmp.Or(d.Enum, e.Enum), max(d.Width, e.Width)
	}
	if slices.ContainsFunc(list, func(e *eval.Expr) bool { return e.Width == 0 }) {
		d.Width = 0
	}
	if len(list) > 0 && !slices.ContainsFunc(list, func(e *eval.Expr) bool { return e.Matching != list[0].Matching }) {
		d.Matching = list[0].Matching
	}
	return d
}

// withEnum returns a text as a value of an enum, or for nil as a plain text.
func withEnum(e *eval.Expr, of *eval.Enum) *eval.Expr {
	if e.Enum == of {
		return e
	}
	e = eval.Form(eval.OpCast, e.Type, e)
	e.Enum = of
	return e
}

func rankIn(of *eval.Enum, label string) int {
	rank := slices.Index(of.Labels, label)
	if rank < 0 {
		eval.FailAs(sqlstate.InvalidTextRepresentation, "invalid input value for enum %s: %.100q", of.Name, label)
	}
	return rank
}

func isTexts(t *types.Type) bool { return t.Kind == types.List && t.Elems[0].IsText() }

// The functions of rankOf have these names, followed by that of the enum.
const opRank, opRanks = "rank in ", "ranks in "

// rankOf returns the position of an enum's value among its labels, or an array of those, or the sort key of a collated text.
// It returns any other expression as it is.
func rankOf(e *eval.Expr) *eval.Expr {
	if name := collationOf(e).Name; name != "" {
		return sortKey(e, name)
	}
	of := e.Enum
	if of != nil && isTexts(e.Type) {
		return eval.RowFunction(opRanks+of.Name, types.NewArray(bigint), 1, func(_ *eval.Run, args []*eval.Vector, i int) any {
			labels := args[0].ElementsAt(i)
			ranks := &eval.Vector{Type: bigint, Null: labels.Null, I: make([]int64, len(labels.Null))}
			for j, label := range labels.S {
				if !labels.Null[j] {
					ranks.I[j] = int64(rankIn(of, label))
				}
			}
			return eval.ArrayOf(ranks)
		}, e)
	}
	if of == nil || !e.Type.IsText() {
		return e
	}
	return eval.RowFunction(opRank+of.Name, bigint, 1, func(_ *eval.Run, args []*eval.Vector, i int) any {
		return rankIn(of, args[0].S[i])
	}, e)
}

// labelOf is the inverse of rankOf.
func labelOf(e *eval.Expr, of *eval.Enum) *eval.Expr {
	if !e.Type.IsArray() {
		return withEnum(eval.RowFunction("label in "+of.Name, text, 1, func(_ *eval.Run, args []*eval.Vector, i int) any {
			return of.Labels[args[0].I[i]]
		}, e), of)
	}
	return withEnum(eval.RowFunction("labels in "+of.Name, eval.Texts, 1, func(_ *eval.Run, args []*eval.Vector, i int) any {
		ranks := args[0].ElementsAt(i)
		labels := &eval.Vector{Type: text, Null: ranks.Null, S: make([]string, len(ranks.Null))}
		for j, rank := range ranks.I {
			if !ranks.Null[j] {
				labels.S[j] = of.Labels[rank]
			}
		}
		return eval.ArrayOf(labels)
	}, e), of)
}

// keepsElements reports whether the result of a function is an element of its array, or an array of its arguments' elements.
func keepsElements(name string, result *types.Type) bool {
	return name == "[]" || isTexts(result) && (name == "ARRAY" || name == "||" || eval.ArrayFunctions[name] != nil)
}

func byRank(order []eval.Order) []eval.Order {
	for i := range order {
		order[i].By = rankOf(order[i].By)
	}
	return order
}

// overEnums binds the operators that order values of an enum, and returns nil for all else.
func (b *binder) overEnums(name string, args []*eval.Expr) *eval.Expr {
	of, t := commonDeclared(args).Enum, text
	if of == nil {
		return nil
	}
	other := func(e *eval.Expr) bool { return !e.Type.IsText() }
	if slices.ContainsFunc(args, other) {
		t, other = eval.Texts, func(e *eval.Expr) bool { return !isTexts(e.Type) && !b.loose[e] }
	}
	if slices.ContainsFunc(args, other) {
		return nil
	}
	switch name {
	case "=", "<>", "IN":
		for _, e := range args {
			if t == text && b.isLiteral(e) {
				rankIn(of, e.Value.S[0])
			}
		}
	case "<", "<=", ">", ">=", "least", "greatest":
		b.labels.noteValues(of, args...)
		for i, e := range args {
			args[i] = rankOf(withEnum(b.convert(e, t), of))
		}
		result := b.function(name, args...)
		if result.Type == boolean {
			return result
		}
		return labelOf(result, of)
	}
	return nil
}

// FindEnum returns the enum that a type's name stands for in a session whose keyspace is given, or nil.
func FindEnum(s *plan.Schema, keyspace, name string) *schema.Enum {
	switch path := syntax.SplitTypeName(name); len(path) {
	case 1:
		keyspace, name = s.ResolveEnum(keyspace, path[0]), path[0]
	case 2:
		keyspace, name = s.Settings.Keyspace(path[0]), path[1]
	default:
		return nil
	}
	if k := s.Catalog.Keyspaces[keyspace]; k != nil && k.Enums[name] != nil {
		return &schema.Enum{Keyspace: keyspace, Name: name, Labels: k.Enums[name]}
	}
	return nil
}

// enumCast binds a cast to an enum or to an array of one, and returns nil for any other.
func (b *binder) enumCast(e *syntax.Expr, x *eval.Expr) *eval.Expr {
	name, array := strings.CutSuffix(e.Text, "[]")
	found := FindEnum(b.schema, b.plan.Session, name)
	if found == nil || !eval.Fails(func() { typeNamed(name) }) { // a built-in type comes first
		return nil
	}
	b.plan.Qualified = false
	b.noteObject(plan.Object{Keyspace: found.Keyspace, Name: found.Name, IsType: true})
	of, t := &eval.Enum{Keyspace: found.Keyspace, Name: found.Name, Labels: found.Labels}, text
	if b.labels.noteValues(of, x); array {
		t = eval.Texts
	}
	if !array && b.isLiteral(x) {
		rankIn(of, x.Value.S[0])
		return withEnum(b.convert(x, t), of)
	}
	return withEnum(eval.RowFunction("cast to "+of.Name, t, 1, func(_ *eval.Run, args []*eval.Vector, i int) any {
		labels := args[0].Slice(i, i+1)
		if array {
			labels = args[0].ElementsAt(i)
		}
		for j, label := range labels.S {
			if !labels.Null[j] {
				rankIn(of, label)
			}
		}
		return args[0].S[i]
	}, b.convert(x, t)), of)
}

func init() {
	define(1, 1, func(_ *binder, name string, args []*eval.Expr) *eval.Expr {
		if args[0].Enum == nil {
			eval.FailAs(sqlstate.UndefinedFunction, "%s requires a value of an enum", name)
		}
		return withEnum(eval.Constant(eval.Texts, []byte(eval.TextArray(args[0].Enum.Labels))), args[0].Enum)
	}, "enum_range")
}

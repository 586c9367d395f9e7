package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

var (
	boolean   = types.BooleanType
	bigint    = types.BigintType
	double    = types.DoubleType
	decimal   = types.DecimalType
	text      = types.VarcharType
	timestamp = types.TimestampType
)

// typeNames are SQL's names of CQL's types.
var typeNames = map[string]string{
	"integer": "int", "int2": "smallint", "int4": "int", "int8": "bigint", "real": "float", "float4": "float",
	"float8": "double", "numeric": "decimal",
	"bool": "boolean", "char": "text", "character": "text", "bytea": "blob",
	"timetz": "time",
}

// sqlTypes are the SQL-only types, by their names in casts.
var sqlTypes = map[string]*types.Type{}

func typeNamed(name string) *types.Type {
	if t := nestedTypeNamed(name); t != nil {
		return t
	}
	if t := sqlTypes[name]; t != nil {
		return t
	}
	t, err := types.Parse(cmp.Or(typeNames[name], name), func(_, _ string) (*types.Type, error) { return nil, types.ErrType })
	if err != nil {
		refuseLacking(name)
		eval.FailAs(sqlstate.UndefinedObject, "cannot cast to unknown type %s", name)
	}
	return t
}

func constant(t *types.Type, s string) *eval.Expr {
	return &eval.Expr{Op: eval.OpValue, Type: t, Value: eval.Parse(t, s)}
}

// isNull reports a NULL without a type, or a column of such.
func (b *binder) isNull(e *eval.Expr) bool {
	return b.loose[e] && (e.Op == eval.OpColumn || e.Op == eval.OpValue && e.Value.Null[0])
}

// settle is for a place that asks for no type: a marker without one stays a text.
func (b *binder) settle(e *eval.Expr) *eval.Expr {
	if e.Op == eval.OpParam {
		b.noteUntyped(e)
		delete(b.loose, e)
	}
	return e
}

// convert is CAST.
func (b *binder) convert(e *eval.Expr, t *types.Type) *eval.Expr {
	b.conversions.note(e.Type, t)
	if x := b.convertByName(e, t); x != nil {
		return x
	}
	switch {
	case b.isNull(e):
		return eval.Constant(t, nil)
	case b.loose[e] && e.Op == eval.OpParam:
		e.Type = t
		delete(b.loose, e)
		return e
	case b.loose[e] && holdsTimes(t):
		return b.timeLiteral(e, t)
	case b.loose[e]:
		size := len(e.Value.S[0]) // a text is only checked, but that takes time, too
		if len(t.Elems) > 0 || t.Kind == types.JSON {
			size = types.ParseBytes(t, e.Value.S[0])
		}
		b.charge(size)
		converted := &eval.Expr{Op: eval.OpValue, Type: t, Value: b.parseLiteral(e, t)}
		b.labels.noteConverted(e, converted)
		return converted
	}
	cast := eval.Cast(e, t)
	if cast == nil {
		eval.FailAs(sqlstate.CannotCoerce,
			"%s is of type %s and cannot be cast to %s", e, eval.TypeName(e.Type), eval.TypeName(t))
	}
	if (b.cqlInput || b.inSchema) && cast != e { // a stored text means the same in every session
		return eval.WithCQLInput(cast)
	}
	return cast
}

func (b *binder) fits(e *eval.Expr, t *types.Type) bool {
	return b.loose[e] || eval.Widens(e.Type, t)
}

// common is the type that all can stand for.
func (b *binder) common(list ...*eval.Expr) (t *types.Type) {
	b.labels.noteAlike(list, nil)
	b.noteUntyped(list...)
	for _, e := range list {
		switch {
		case b.loose[e]:
		case t != nil && t.HasExact() && t.Equal(e.Type): // it holds the values of both
		case t != nil && t.Equal(e.Type) && eval.AliasName(e.Type) != "" && t != eval.Char: // the plain type wins
		case t == nil || eval.Widens(t, e.Type):
			t = e.Type
		case eval.Widens(e.Type, t):
		case t.Kind == types.Timestamp && e.Type.Kind == types.Timestamp:
			t = instant
		default:
			eval.FailAs(sqlstate.DatatypeMismatch,
				"types %s and %s cannot be matched; cast one of them", eval.TypeName(t), eval.TypeName(e.Type))
		}
	}
	if t != nil && t.Kind == types.Float && !b.has(dialect.PostgresCasts) &&
		slices.ContainsFunc(list, func(e *eval.Expr) bool { return !e.Fixed() && e.Type.Kind != types.Float }) {
		return double // a float has too few digits for other columns
	}
	return cmp.Or(t, text)
}

// alike converts all to their common type.
func (b *binder) alike(list ...*eval.Expr) (out []*eval.Expr) {
	b.typeParameters(list, false)
	t := b.common(list...)
	for _, e := range list {
		out = append(out, b.convert(e, t))
	}
	return out
}

// overload chooses the first of the signatures that has the most of the arguments' own types, and converts the arguments
// in place. A nil type takes any.
func (b *binder) overload(name string, signatures [][]*types.Type, args []*eval.Expr) int {
	best, most := 0, -1
	for n, signature := range signatures {
		if matches := b.exactMatches(signature, args); matches > most {
			best, most = n, matches
		}
	}
	if most >= 0 {
		for i, t := range signatures[best] {
			args[i] = b.convert(args[i], cmp.Or(t, args[i].Type))
		}
		return best
	}
	if b.asWholeNumbers(args) {
		return b.overload(name, signatures, args)
	}
	var known []string
	for _, signature := range signatures {
		known = append(known, typeList(signature))
	}
	var given []*types.Type
	for _, e := range args {
		given = append(given, e.Type)
	}
	eval.FailAs(sqlstate.UndefinedFunction,
		"%s does not accept %s; it accepts %s", name, typeList(given), strings.Join(known, ", "))
	return 0
}

func typeList(list []*types.Type) string {
	names := slices.Repeat([]string{"any"}, len(list))
	for i, t := range list {
		if t != nil {
			names[i] = eval.TypeName(t)
		}
	}
	return "(" + strings.Join(names, ", ") + ")"
}

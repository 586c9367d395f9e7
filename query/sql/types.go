package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/flow"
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
	"integer": "int", "int2": "smallint", "int4": "int", "int8": "bigint", "oid": "bigint", "regclass": "bigint", "regtype": "bigint", "real": "float", "float4": "float", "float8": "double", "numeric": "decimal",
	"bool": "boolean", "char": "text", "character": "text", "name": "text", "bytea": "blob", "timestamptz": "timestamp", "interval": "duration",
}

func typeNamed(name string) *types.Type {
	t, err := types.Parse(cmp.Or(typeNames[name], name), func(_, _ string) (*types.Type, error) { return nil, types.ErrType })
	if err != nil {
		flow.Failf("there is no type %s to cast to", name)
	}
	return t
}

func constant(t *types.Type, s string) *flow.Expr {
	return &flow.Expr{Op: flow.OpValue, Type: t, Value: flow.Parse(t, s)}
}

// isNull reports a NULL without a type, or a column of such.
func (b *binder) isNull(e *flow.Expr) bool {
	return b.loose[e] && (e.Op == flow.OpColumn || e.Op == flow.OpValue && e.Value.Null[0])
}

// settle is for a place that asks for no type: a marker without one stays a text.
func (b *binder) settle(e *flow.Expr) *flow.Expr {
	if e.Op == flow.OpParam {
		delete(b.loose, e)
	}
	return e
}

// convert is CAST.
func (b *binder) convert(e *flow.Expr, t *types.Type) *flow.Expr {
	switch {
	case b.isNull(e):
		return flow.Constant(t, nil)
	case b.loose[e] && e.Op == flow.OpParam:
		e.Type = t
		return b.settle(e)
	case b.loose[e]:
		return constant(t, e.Value.S[0])
	}
	cast := flow.Cast(e, t)
	if cast == nil {
		flow.Failf("%s is of type %s, and can't become %s", e, e.Type, t)
	}
	return cast
}

func (b *binder) fits(e *flow.Expr, t *types.Type) bool { return b.loose[e] || flow.Widens(e.Type, t) }

// common is the type that all can stand for.
func (b *binder) common(list ...*flow.Expr) (t *types.Type) {
	for _, e := range list {
		switch {
		case b.loose[e]:
		case t == nil || flow.Widens(t, e.Type):
			t = e.Type
		case !flow.Widens(e.Type, t):
			flow.Failf("%s and %s don't go together; cast one of them", t, e.Type)
		}
	}
	if t != nil && t.Kind == types.Float && slices.ContainsFunc(list, func(e *flow.Expr) bool { return !e.Fixed() && e.Type.Kind != types.Float }) {
		return double // a float has too few digits for other columns
	}
	return cmp.Or(t, text)
}

// alike converts all to their common type.
func (b *binder) alike(list ...*flow.Expr) (out []*flow.Expr) {
	t := b.common(list...)
	for _, e := range list {
		out = append(out, b.convert(e, t))
	}
	return out
}

// overload chooses the first signature that takes the arguments, and converts them in place. A nil type takes any.
func (b *binder) overload(name string, signatures [][]*types.Type, args []*flow.Expr) int {
	var known []string
	for n, signature := range signatures {
		if !slices.EqualFunc(args, signature, func(e *flow.Expr, t *types.Type) bool { return t == nil || b.fits(e, t) }) {
			known = append(known, typeList(signature))
			continue
		}
		for i, t := range signature {
			args[i] = b.convert(args[i], cmp.Or(t, args[i].Type))
		}
		return n
	}
	var given []*types.Type
	for _, e := range args {
		given = append(given, e.Type)
	}
	flow.Failf("%s doesn't take %s; it takes %s", name, typeList(given), strings.Join(known, ", "))
	return 0
}

func typeList(list []*types.Type) string {
	names := slices.Repeat([]string{"any"}, len(list))
	for i, t := range list {
		if t != nil {
			names[i] = t.String()
		}
	}
	return "(" + strings.Join(names, ", ") + ")"
}

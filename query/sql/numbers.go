package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of type modifiers.
const (
	maxCharacters = 10 << 20 // of varchar(n) and char(n)
	realBits      = 24       // float(p) is a real up to here
	doubleBits    = 53
)

func init() {
	sqlTypes["float"], sqlTypes["dec"], sqlTypes["bpchar"] = double, decimal, eval.Bpchar
	define(2, 4, (*binder).widthBucket, "width_bucket")
}

func (b *binder) widthBucket(name string, args []*eval.Expr) *eval.Expr {
	if len(args) > 2 {
		overloads := eval.Overloads(name)
		return overloads[b.overload(name, [][]*types.Type{overloads[0].Args, overloads[1].Args}, args)].Call(args...)
	}
	t := args[0].Type
	if !b.loose[args[1]] {
		t = b.common(args[0], eval.Constant(elementType(args[1]), nil))
	}
	return eval.BucketAmong(b.convert(args[0], t), b.convert(args[1], types.NewArray(t)))
}

// number binds a numeric literal.
func (b *binder) number(s string) *eval.Expr {
	n, err := strconv.ParseInt(s, 10, 64)
	switch {
	case err == nil && b.has(dialect.PostgresTypes) && n == int64(int32(n)):
		return eval.Constant(types.IntType, types.AppendInt32(nil, int32(n)))
	case err == nil:
		e := eval.Integer(n)
		e.Narrow = n == int64(int32(n))
		return e
	}
	e := constant(decimal, s)
	b.charge(e.Value.TextBytes(0))
	if strings.ContainsAny(s, "eE") {
		e.Reported = double
	}
	return e
}

// scalarCast binds the casts whose meaning depends on the spelling or the modifiers of the type. It returns nil for
// others. args are the value and the modifiers.
func (k *block) scalarCast(e *syntax.Expr, args []*eval.Expr) *eval.Expr {
	modifier := func(i int, least, most int64) int64 {
		n, err := strconv.ParseInt(e.Args[i].Text, 10, 32)
		if err != nil || n < least || n > most {
			eval.FailAs(sqlstate.InvalidParameterValue, "the modifier of type %s must be an integer between %d and %d",
				e.Text, least, most)
		}
		return n
	}
	x, modified := args[0], len(args) > 1
	switch name := e.Text; {
	case name == "bytea" && x.Type.IsText() && x.Op != eval.OpParam && !k.isNull(x):
		return eval.Bytea(k.convert(x, text))
	case name == "float" && modified && modifier(1, 1, doubleBits) <= realBits:
		return k.convert(x, types.FloatType)
	case (name == "character" || name == "char") && !modified:
		return eval.Padded(k.convert(x, text), 1)
	case !modified:
		return k.valueCast(x, name)
	case name == "character" || name == "char" || name == "bpchar":
		return eval.Padded(k.convert(x, text), modifier(1, 1, maxCharacters))
	case name == "varchar" || name == "text":
		return k.function("left", k.convert(x, text), eval.Integer(modifier(1, 1, maxCharacters)))
	case name == "numeric" || name == "decimal" || name == "dec":
		var scale int64
		if len(args) > 2 {
			scale = modifier(2, -eval.MaxPrecision, eval.MaxPrecision)
		}
		return eval.Constrain(k.convert(x, decimal), modifier(1, 1, eval.MaxPrecision), scale)
	}
	return nil
}

// exactMatches counts the arguments that have a signature's types. It returns -1 if the signature doesn't take them.
func (b *binder) exactMatches(signature []*types.Type, args []*eval.Expr) (matches int) {
	if len(signature) != len(args) {
		return -1
	}
	for i, t := range signature {
		switch e := args[i]; {
		case t == nil || b.loose[e]:
		case e.Type.Equal(t), e.Type.Kind == types.Varint && t.Equal(decimal), e.Type.Kind == types.Counter && t.Equal(bigint):
			matches++
		case t.Kind == types.Int && e.Op == eval.OpValue && e.Type.Equal(bigint): // a literal: see number
		case t.Kind == types.Float || !b.fits(e, t): // a real and another number give a double
			return -1
		}
	}
	return matches
}

// comparable converts the operands of a comparison to one type.
func (b *binder) comparable(args ...*eval.Expr) []*eval.Expr {
	isOther := func(e *eval.Expr) bool { return !b.loose[e] && e.Type.Kind != types.Float }
	isTimeuuid := func(e *eval.Expr) bool { return e.Type.Kind == types.Timeuuid }
	b.typeParameters(args, false)
	t := b.common(args...)
	if t.IsJSONText() { // PostgreSQL has no such comparison
		t = eval.JSONB
	}
	wide := t
	if t.Equal(eval.Bpchar) {
		wide = text
	} else if t.Kind == types.Float && b.has(dialect.PostgresCasts) && slices.ContainsFunc(args, isOther) {
		wide = double
	} else if t.Kind == types.UUID && slices.ContainsFunc(args, isTimeuuid) {
		wide = eval.TimeOrderedUUID
	}
	ignoresPadding := slices.ContainsFunc(args, func(e *eval.Expr) bool { return e.Width > 0 })
	out := slices.Clone(args)
	for i, e := range out {
		if ignoresPadding {
			e = b.unpadded(e)
		}
		if b.loose[e] {
			e = b.convert(e, t)
		}
		out[i] = b.convert(e, wide)
	}
	return out
}

// ofFractions returns the name of the aggregate for a call. If that is a percentile of an array of fractions, it
// converts the array in place.
func (b *binder) ofFractions(name string, args []*eval.Expr) string {
	if !strings.HasPrefix(name, "percentile_") || len(args) != 2 || args[1].Type.Kind != types.List {
		return name
	}
	args[1] = b.convert(args[1], types.NewArray(double))
	return name + eval.OfFractions
}

// operands is comparable for an operator such as =. PostgreSQL reports its mismatched types as a missing operator.
func (b *binder) operands(args ...*eval.Expr) []*eval.Expr {
	err := func() (err error) {
		defer eval.Catch(&err)
		args = b.comparable(args...)
		return nil
	}()
	if sqlstate.Of(err) == sqlstate.DatatypeMismatch {
		err = sqlstate.With(sqlstate.UndefinedFunction, err)
	}
	eval.Check(err)
	return args
}

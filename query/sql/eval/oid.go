package eval

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// The types of PostgreSQL's object identifiers. Those that begin with Reg are read and printed as names, which is the
// binder's business: here they are numbers.
var (
	OID          = SQLType("oid", bigint)
	RegClass     = SQLType("regclass", bigint)
	RegType      = SQLType("regtype", bigint)
	RegProc      = SQLType("regproc", bigint)
	RegProcedure = SQLType("regprocedure", bigint)
	RegNamespace = SQLType("regnamespace", bigint)
	RegRole      = SQLType("regrole", bigint)
)

// RegTypes are the types whose values are OIDs that are read and printed as names.
var RegTypes = []*types.Type{RegClass, RegType, RegProc, RegProcedure, RegNamespace, RegRole}

// IsReg reports whether a type is regclass or one of its like.
func IsReg(t *types.Type) bool { return t.Kind == types.Bigint && isSQLOnly(t) && t.Name[:3] == "reg" }

// Assign sets value i from a Go value of the vector's class. nil is NULL, and a function is called for the value.
func (v *Vector) Assign(i int, value any) {
	v.Null[i] = false
	switch value := value.(type) {
	case nil:
		v.Null[i] = true
	case func() any:
		v.Assign(i, value())
	case string:
		v.S[i] = value
	case bool:
		v.I[i] = Truth(value)
	case int:
		v.I[i] = int64(value)
	case int64:
		v.I[i] = value
	case float64:
		v.F[i] = value
	case time.Time:
		v.I[i] = value.UnixMilli()
	case []string:
		v.S[i] = TextArray(value)
	case []int64:
		elements := NewVector(v.Type.Elems[0], len(value))
		copy(elements.I, value)
		v.S[i] = ArrayOf(elements)
	default:
		Failf("a value of Go type %T cannot be a %s", value, v.Type)
	}
}

// RowFunction is a call of a function that computes one row at a time, and returns what Assign accepts. It is not
// called where one of the first strictArgs arguments is NULL.
func RowFunction(name string, t *types.Type, strictArgs int, f func(x *Run, args []*Vector, i int) any, args ...*Expr) *Expr {
	return call(name, t, func(out *Vector, args []*Vector) {
		strict(out, args[:strictArgs], func(i int) { out.Assign(i, f(out.maker, args, i)) })
	}, args...)
}

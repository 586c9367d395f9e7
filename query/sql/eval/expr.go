package eval

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxTerms bounds the terms of an expression, counting each use of a shared one.
const MaxTerms = 200_000

// The operations that aren't calls of a kernel.
const (
	OpColumn   = "column"
	OpValue    = "value"
	OpParam    = "parameter"
	OpNow      = "now"
	OpBegan    = "transaction_timestamp"
	OpAnd      = "AND"
	OpOr       = "OR"
	OpCase     = "CASE" // condition, result, condition, result, …, else
	OpCoalesce = "coalesce"
	OpIn       = "IN" // a value, then constants of its type
	OpCast     = "cast"
	OpRandom   = "random"
)

// Expr is a typed expression. Immutable.
type Expr struct {
	Op    string
	Type  *types.Type
	Args  []*Expr
	Index int     // of a column or parameter
	Name  string  // of a column, for people
	Value *Vector // of OpValue
	// Reported is the type that CQL and HTTP report for a computed number, if that isn't Type.
	Reported *types.Type
	// Narrow marks a bigint of CQL and HTTP that is an int on the PostgreSQL port. Only the binder reads it.
	Narrow bool
	// Declared is what the type of a text does not say. Only the binder reads it.
	Declared

	kernel   kernel
	columns  Set
	terms    int
	volatile bool
	effects  bool
}

// Declared is what a column or a cast declares of a text. It is zero for any other.
type Declared struct {
	Width int   // the n of char(n)
	Enum  *Enum // also of an array's elements
	// Collation is zero also where it follows from the expression's arguments.
	Collation Collation
	// Matching, if not 0, is the binder's number for a column whose table has a say in its comparisons. It may be of any type.
	Matching int
}

// Collation says how a text is ordered.
type Collation struct {
	Name     string // "": by code point
	Explicit bool   // COLLATE has given it, so it overrides those of columns
}

// Enum is an enum type.
type Enum struct {
	Keyspace string
	Name     string
	Labels   []string
}

// kernel fills out, which has zero values.
type kernel func(out *Vector, args []*Vector)

// Column refers to a column.
func Column(index int, name string, t *types.Type) *Expr {
	return &Expr{Op: OpColumn, Type: t, Index: index, Name: name, columns: SetOf(index)}
}

// Constant is a valid CQL value; nil is NULL.
func Constant(t *types.Type, b []byte) *Expr {
	return &Expr{Op: OpValue, Type: t, Value: ValueOf(t, b)}
}

// Integer is a bigint.
func Integer(n int64) *Expr { return Constant(types.BigintType, types.AppendInt64(nil, n)) }

// Form makes one of the operations that have no kernel.
func Form(op string, t *types.Type, args ...*Expr) *Expr { return call(op, t, nil, args...) }

func call(op string, t *types.Type, k kernel, args ...*Expr) *Expr {
	e := &Expr{Op: op, Type: t, Args: args, kernel: k, columns: ColumnsOf(args...)}
	e.effects = HasEffects(op)
	e.volatile = op == OpRandom || op == OpClock || op == opRandomUUID || e.effects
	for _, a := range args {
		e.terms += a.terms + 1
		e.volatile = e.volatile || a.volatile
		e.effects = e.effects || a.effects
	}
	if op == opLet {
		e.hideVariable()
	}
	if e.terms > MaxTerms {
		FailAs(sqlstate.ProgramLimitExceeded, "an expression may have at most %d terms", MaxTerms)
	}
	return e
}

// ReportedAs returns the expression with another Reported type.
func (e *Expr) ReportedAs(t *types.Type) *Expr {
	out := *e
	if len(e.Args) == 0 && (e.Op != OpValue || !e.Narrow) { // columns and parameters are known by their addresses
		out = *Form(OpCast, e.Type, e)
	}
	out.Reported = t
	return &out
}

// ColumnsOf gives the columns that expressions look at; nil ones look at none.
func ColumnsOf(list ...*Expr) (s Set) {
	for _, e := range list {
		if e != nil && e.columns != nil {
			s = s.Or(e.columns)
		}
	}
	return s
}

// Columns returns the columns that the expression reads.
func (e *Expr) Columns() Set { return e.columns }

// Fixed reports whether the value is the same for all rows of a run.
func (e *Expr) Fixed() bool { return e.columns == nil && !e.volatile }

// Volatile reports whether each evaluation may give another value.
func (e *Expr) Volatile() bool { return e.volatile }

// AnyEffects reports whether one of some expressions calls a function for which HasEffects holds.
func AnyEffects(list ...*Expr) bool {
	return slices.ContainsFunc(list, func(e *Expr) bool { return e.effects })
}

// Equal reports whether two expressions are written alike.
func (e *Expr) Equal(o *Expr) bool {
	if e == o || e == nil || o == nil {
		return e == o
	}
	if e.restatesOrder() {
		return e.Args[0].Equal(o)
	} else if o.restatesOrder() {
		return e.Equal(o.Args[0])
	}
	return e.Op == o.Op && e.Index == o.Index && e.terms == o.terms && !e.volatile && e.Type.Equal(o.Type) &&
		(e.Op != OpValue || sameConstant(e.Value, o.Value)) && slices.EqualFunc(e.Args, o.Args, (*Expr).Equal)
}

// restatesOrder reports a COLLATE "C" of a text that has this order anyway.
func (e *Expr) restatesOrder() bool { return e.Collation.Explicit && e.Op == OpCast }

// Replace gives the expression with the outermost parts replaced for which f gives something.
func (e *Expr) Replace(f func(*Expr) *Expr) *Expr {
	var done map[*Expr]*Expr
	if e != nil && e.terms > sharedFrom {
		done = map[*Expr]*Expr{}
	}
	return e.replace(f, done)
}

// sharedFrom is the number of terms from which Replace keeps shared subexpressions shared, instead of copying each use.
var sharedFrom = sizes.Vary("eval.sharedFrom", 256, 2)

// Terms counts the terms, with each use of a shared one.
func (e *Expr) Terms() int { return e.terms }

func (e *Expr) replace(f func(*Expr) *Expr, done map[*Expr]*Expr) *Expr {
	if e == nil {
		return nil
	}
	if known := done[e]; known != nil {
		return known
	}
	if other := f(e); other != nil {
		return other
	}
	if len(e.Args) == 0 {
		return e
	}
	args := make([]*Expr, len(e.Args))
	for i, a := range e.Args {
		args[i] = a.replace(f, done)
	}
	out := call(e.Op, e.Type, e.kernel, args...)
	out.Reported, out.Narrow, out.Declared = e.Reported, e.Narrow, e.Declared
	if done != nil {
		done[e] = out
	}
	return out
}

// Scalar gives the one value of an expression without columns.
func (x *Run) Scalar(e *Expr) *Vector { return x.compute(e, NoColumns) }

// NoColumns is one row without columns. Nobody may change it.
var NoColumns = &Batch{N: 1}

// Eval returns the value of an expression for each row of a batch.
func (x *Run) Eval(e *Expr, b *Batch) *Vector {
	switch {
	case b.N == 0:
		return NewVector(e.Type, 0)
	case e.Op == OpColumn:
		return b.Cols[e.Index]
	case e.Fixed() && b.N > 1:
		return x.Scalar(e).repeated(b.N)
	case e.Type.Kind == types.Boolean && e.total():
		if v := x.byDictionary(e, b); v != nil {
			return v
		}
	case e.kernel != nil:
		if v := x.byCodes(e, b); v != nil {
			return v
		}
	}
	return x.compute(e, b)
}

// EvalAll evaluates several expressions over a batch.
func (x *Run) EvalAll(list []*Expr, b *Batch) []*Vector {
	x.ReserveSlots(len(list), b.N)
	out := make([]*Vector, len(list))
	for i, e := range list {
		out[i] = x.Eval(e, b)
	}
	return out
}

// evalRows evaluates for some rows, in rising order: the others can't make it fail.
func (x *Run) evalRows(e *Expr, b *Batch, rows []int32) *Vector {
	if len(rows) < b.N {
		b = b.Only(e.columns).Pick(rows)
	}
	return x.Eval(e, b)
}

func (x *Run) compute(e *Expr, b *Batch) *Vector {
	switch e.Op {
	case OpValue:
		return e.Value
	case OpParam:
		x.Reserve(len(x.Params[e.Index]))
		return ValueOf(e.Type, x.Params[e.Index])
	case OpNow:
		if InMillis(e.Type) {
			return ValueOf(e.Type, types.AppendTimestamp(nil, x.Now))
		}
		return ValueOf(e.Type, types.AppendInt64(nil, x.Now.UnixMicro()))
	case OpBegan:
		return ValueOf(e.Type, types.AppendInt64(nil, x.Began.UnixMicro()))
	}
	mark := x.scratch.Used()
	switch e.Op {
	case OpAnd, OpOr:
		return x.settle(x.logic(e, b), mark, 0)
	case OpCase, OpCoalesce:
		out := x.choose(e, b)
		return x.settle(out, mark, x.scratch.Used()-mark)
	case opLet:
		return x.let(e, b)
	case OpIn:
		return x.settle(x.in(e, b), mark, 0)
	case OpInArray:
		return x.settle(x.inArray(e, b), mark, 0)
	}
	if e.Type.Kind == types.Decimal && b.N > 1 && e.isArithmetic() {
		if v := x.fixedPoint(e, b); v != nil && fault.FixedPoint.Take() {
			return v
		}
	}
	args := x.EvalAll(e.Args, b)
	if e.kernel == nil { // a cast that changes no value
		same := *args[0]
		same.Type = e.Type
		if same.dictionary != nil { // it is compared by its own type, and timeuuid has another order than uuid
			dictionary := *same.dictionary
			dictionary.Type = e.Type
			same.dictionary = &dictionary
		}
		return &same
	}
	x.Checkpoint()
	out := NewVector(e.Type, b.N)
	ofArgs := x.scratch.Used() - mark
	out.maker = x
	e.kernel(out, args)
	out.maker = nil
	return x.settle(out, mark, ofArgs)
}

// logic is AND and OR of three values. A row that is decided isn't looked at again.
func (x *Run) logic(e *Expr, b *Batch) *Vector {
	decides := Truth(e.Op == OpOr)
	out, open := NewVector(e.Type, b.N), UpTo(b.N)
	for _, a := range e.Args {
		v, rest := x.evalRows(a, b, open), open[:0]
		for i, r := range open {
			if !v.Null[i] && v.I[i] == decides {
				out.I[r], out.Null[r] = decides, false
				continue
			}
			out.Null[r] = out.Null[r] || v.Null[i]
			rest = append(rest, r)
		}
		open = rest
	}
	for _, r := range open {
		out.I[r] = Truth(!out.Null[r] && decides == 0)
	}
	return out
}

// choose is CASE and COALESCE.
func (x *Run) choose(e *Expr, b *Batch) *Vector {
	out, open := NewVector(e.Type, b.N), UpTo(b.N)
	for args := e.Args[firstBranch(x, e, b):]; len(args) > 0 && len(open) > 0; args = args[1:] {
		taken, rest := open, []int32(nil)
		if e.Op == OpCase && len(args) > 1 {
			taken = nil
			for i, holds := range x.evalRows(args[0], b, open).I {
				if holds != 0 {
					taken = append(taken, open[i])
				} else {
					rest = append(rest, open[i])
				}
			}
			args = args[1:]
		}
		v := x.evalRows(args[0], b, taken)
		for i, r := range taken {
			if out.Set(int(r), v, i); e.Op == OpCoalesce && v.Null[i] {
				rest = append(rest, r)
			}
		}
		open = rest
	}
	return out
}

func (x *Run) in(e *Expr, b *Batch) *Vector {
	list := lookupTable(x, e, e.Args[1:], func() map[string]bool {
		list, held := map[string]bool{}, Account{Run: x}
		for _, a := range e.Args[1:] {
			key := AppendKey(nil, []*Vector{x.Scalar(a)}, 0)
			if len(key) > chargeEvery/64 { // the statement's tokens bound the others
				held.Grow(len(key))
			}
			list[string(key)] = true
		}
		return list
	})
	out, v := NewVector(e.Type, b.N), x.EvalAll(e.Args[:1], b)
	hasNull := list["\x00"]
	var key []byte
	for i, null := range v[0].Null {
		if key = AppendKey(key[:0], v, i); !null && list[string(key)] {
			out.I[i] = 1
		} else {
			out.Null[i] = null || hasNull
		}
	}
	return out
}

// Passing gives the rows for which all conditions are true.
func (x *Run) Passing(conditions []*Expr, b *Batch) []int32 {
	defer x.scratch.ReleaseTo(x.scratch.Used())
	rows := UpTo(b.N)
	for _, c := range conditions {
		if kept, ok := x.sift(c, b, rows); ok {
			rows = kept
			continue
		}
		if len(rows) == 0 {
			break
		}
		if f := x.textFilterOf(c); f != nil && b.Cols[f.column].dictionary == nil && fault.CompareInPlace.Take() {
			rows = f.sift(b.Cols[f.column], rows)
			continue
		}
		n := 0
		for i, holds := range x.evalRows(c, b, rows).I {
			rows[n] = rows[i]
			n += int(holds)
		}
		rows = rows[:n]
	}
	return rows
}

// sift keeps, in place and without a copy of any value, the rows in which a column of numbers compares so with a
// constant. False: it is another condition.
func (x *Run) sift(c *Expr, b *Batch, rows []int32) ([]int32, bool) {
	gives, ok := comparisons[c.Op]
	if !ok || len(rows) == 0 || c.Args[0].Relabelled().Op != OpColumn || !c.Args[1].Fixed() || ClassOf(c.Args[1].Type) == Strings ||
		!fault.CompareInPlace.Take() {
		return nil, false
	}
	v, with, n := b.Cols[c.Args[0].Relabelled().Index], x.Scalar(c.Args[1]), int64(0)
	switch {
	case with.Null[0]:
	case v.Class == Ints && gives[0] == gives[2] && !v.HasNulls():
		values, constant, unequal := v.I, with.I[0], gives[0]
		for _, r := range rows {
			rows[n] = r
			n += Truth(values[r] == constant) ^ unequal
		}
	case v.Class == Ints && !v.HasNulls():
		return siftOrdered(v.I, rows, with.I[0], gives), true
	case v.Class == Ints:
		for _, r := range rows {
			rows[n] = r
			n += gives[Truth(v.I[r] >= with.I[0])+Truth(v.I[r] > with.I[0])] &^ Truth(v.Null[r])
		}
	default:
		for _, r := range rows {
			rows[n] = r
			n += gives[outcome(compare(v, int(r), with, 0))] &^ Truth(v.Null[r])
		}
	}
	return rows[:n], true
}

// siftOrdered is sift for <, <=, > and >= on integers without NULLs.
func siftOrdered(values []int64, rows []int32, constant int64, gives [3]int64) []int32 {
	flip, negate := int64(0), gives[1] // <= is not >, and >= is not <
	if gives[0] != negate {
		flip = -1 // a < b is ^a > ^b
	}
	n, constant := int64(0), constant^flip
	for _, r := range rows {
		rows[n] = r
		n += Truth(values[r]^flip > constant) ^ negate
	}
	return rows[:n]
}

// Where gives the needed columns of the rows for which all conditions are true.
func (x *Run) Where(conditions []*Expr, b *Batch, need Set) *Batch {
	if len(conditions) > 0 {
		if rows := x.Passing(conditions, b); len(rows) < b.N {
			return b.Only(need).Pick(rows)
		}
	}
	return b.Only(need)
}

// MayHold reports whether a batch of one row meets conditions, or causes an error.
func (x *Run) MayHold(conditions []*Expr, b *Batch) bool {
	holds := true
	Fails(func() { holds = len(x.Passing(conditions, b)) > 0 })
	return holds
}

package plan

import (
	"encoding/binary"
	"errors"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A reduction tells a replica what a SELECT needs of a page. Numbers are signed varints, bytes and lists follow their
// length, and a column is its number in the table at that epoch:
//
//	| version = 1 | table's epoch | used columns' ids | GROUP BY columns | aggregates | filters, to the end |
//
//	aggregate  | kind | column, or -1 |
//	filter     | operator | columns | field, or -1 | LIKE's index, or -1 | 1 if LIKE has no wildcards |
//	           | map keys: none or one | operands: for each, the bytes for each column |
//	           | -1 |  alone stands for a filter that only the coordinator can decide, so nothing is aggregated
//
// A release that changes the meaning of a filter or an aggregate raises the version.
const (
	reductionVersion = 1
	undecided        = -1
)

// maxReduction bounds the bytes of a reduction. Filters beyond it stay with the coordinator.
var maxReduction = sizes.Vary("plan.maxReduction", 16<<10, 32)

// filterOperators numbers the operators of a reduction. Only append to this list.
var filterOperators = []cql.Operator{
	cql.Eq, cql.NotEq, cql.Less, cql.LessEq, cql.Greater, cql.GreaterEq, cql.In, cql.NotIn,
	cql.Contains, cql.NotContains, cql.ContainsKey, cql.NotContainsKey, cql.Like,
}

// Reduction is the part of a SELECT that a replica runs.
type Reduction struct {
	Columns    []row.ColumnID // the static and regular columns that the statement uses, ascending
	Where      Where          // has only Filters
	Aggregates []*Aggregate   // nil: rows are not folded
	GroupBy    int            // as in Select
	UsesKeys   bool           // a filter or an aggregate looks at a column of the primary key
}

func appendNumbers(dst []byte, numbers ...int) []byte {
	for _, n := range numbers {
		dst = binary.AppendVarint(dst, int64(n))
	}
	return dst
}

func appendSized(dst, b []byte) []byte { return append(appendNumbers(dst, len(b)), b...) }

// planReduction encodes all of the reduction but its filters.
func (s *Select) planReduction() {
	t := s.Table
	if t.Virtual || t.View != nil || s.CDC != nil {
		return
	}
	used := make([]int, 0, 32)
	use := func(c *schema.Column) {
		if c.Kind == schema.Static || c.Kind == schema.Regular {
			used = append(used, int(c.ID))
		}
	}
	s.eachColumn(func(x *Expr) { use(x.Column) })
	for _, r := range s.Where.Filters {
		for _, c := range r.Columns {
			use(c)
		}
	}
	if s.Near != nil {
		use(s.Near.column)
	}
	if s.Samples != nil {
		use(s.Samples.Column)
	}
	slices.Sort(used)
	used = slices.Compact(used)
	s.planElements(used)
	var folded []*Aggregate
	if s.Grouped && !s.Distinct && s.Sort == nil && s.GroupCall == nil && s.Samples == nil &&
		!slices.ContainsFunc(s.Aggregates, needsRows) {
		folded = s.Aggregates
	}
	if s.narrow = len(used) < len(t.Statics)+len(t.Regulars) || folded != nil; !s.narrow && len(s.Where.Filters) == 0 {
		return
	}
	b := appendNumbers(make([]byte, 0, 32), reductionVersion, int(t.Epoch), len(used))
	b = appendNumbers(appendNumbers(b, used...), s.GroupBy, len(folded))
	for _, a := range folded {
		column := -1
		if a.Kind != AggCountRows && a.Kind != AggFirst {
			column = a.Arg.Index
		}
		b = appendNumbers(b, int(a.Kind), column)
	}
	s.reduction = slices.Clip(b)
}

// Reduction returns the encoded reduction for the bound values in env, or nil if the statement needs whole pages.
func (s *Select) Reduction(env *Env) []byte {
	if s.reduction == nil {
		return nil
	}
	b, useful := s.reduction, s.narrow
	for _, r := range s.Where.Filters {
		// A vector search counts the rows that its filters reject.
		sent := s.Near == nil && !r.Token && !r.calls(isUnpredictable)
		if sent {
			with, err := r.appendFilter(b, s.Table, env) // Where.Check has reported the error
			if sent = err == nil && len(with) <= maxReduction; sent {
				b, useful = with, true
			}
		}
		if !sent || r.calls(readsClock) {
			b = appendNumbers(b, undecided)
		}
	}
	if !useful {
		return nil
	}
	return b
}

// readsClock reports whether a call is like now(). Replicas use the value that it has when the statement begins.
func readsClock(call *Expr) bool { return len(call.Args) == 0 }

func isUnpredictable(call *Expr) bool { return call.Func.Keyspace != "" || call.Func.Name == "uuid" }

// calls reports whether the right side of a relation has a function call of some kind.
func (r *Relation) calls(kind func(*Expr) bool) bool {
	in := func(x *Expr) bool { return x.hasCall(kind) }
	inOperand := func(o Operand) bool { return in(o.Whole) || slices.ContainsFunc(o.Parts, in) }
	return in(r.Key) || in(r.ListOf) || inOperand(r.Operand) || slices.ContainsFunc(r.List, inOperand)
}

func (e *Expr) hasCall(kind func(*Expr) bool) bool {
	if e == nil {
		return false
	}
	return e.Op == OpCall && kind(e) || slices.ContainsFunc(e.Args, func(a *Expr) bool { return a.hasCall(kind) })
}

func (r *Relation) appendFilter(b []byte, t *schema.Table, env *Env) (_ []byte, err error) {
	defer env.Scratch.ReleaseTo(env.Scratch.Used())
	operator, whole := slices.Index(filterOperators, r.Op), 0
	if operator < 0 {
		return nil, errReduction
	}
	if r.whole {
		whole = 1
	}
	b = appendNumbers(appendNumbers(b, operator, len(r.Ordinals)), r.Ordinals...)
	if b = appendNumbers(b, r.Field, slices.Index(t.Indexes, r.by), whole); r.Key == nil {
		b = appendNumbers(b, 0)
	} else {
		key, err := value(env, r.Key, r.Columns[0])
		if err != nil || len(key) > maxReduction {
			return nil, errReduction
		}
		b = appendSized(appendNumbers(b, 1), key)
	}
	operands := make([][][]byte, 1)
	if r.Op == cql.In || r.Op == cql.NotIn {
		operands, err = r.allPoints(env)
	} else {
		operands[0], err = r.Operand.eval(env, r.Columns)
	}
	b = appendNumbers(b, len(operands))
	for _, values := range operands {
		if len(values) != len(r.Columns) {
			return nil, errReduction
		}
		for _, v := range values {
			if v == nil || len(b)+len(v) > maxReduction {
				return nil, errReduction
			}
			b = appendSized(b, v)
		}
	}
	return b, err
}

var errReduction = errors.New("the statement does not fit the replica's schema or release")

// numberReader reads what appendNumbers and appendSized wrote. After a failure it returns the lowest valid values.
type numberReader struct {
	rest   []byte
	failed bool
}

func (d *numberReader) int64() int64 {
	n, size := binary.Varint(d.rest)
	if d.failed = d.failed || size <= 0; d.failed {
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// between reads a number from low to high.
func (d *numberReader) between(low, high int) int {
	n := d.int64()
	if d.failed = d.failed || n < int64(low) || n > int64(high); d.failed {
		return low
	}
	return int(n)
}

func (d *numberReader) length() int {
	n := d.int64()
	if d.failed = d.failed || n < 0 || n > int64(len(d.rest)); d.failed {
		return 0
	}
	return int(n)
}

func (d *numberReader) bytes() (b []byte) {
	n := d.length()
	b, d.rest = d.rest[:n:n], d.rest[n:]
	return b
}

// DecodeReduction reads a reduction in place. It fails unless the table is as the coordinator has it.
func DecodeReduction(b []byte, t *schema.Table) (*Reduction, error) {
	d, r := &numberReader{rest: b}, &Reduction{}
	if d.int64() != reductionVersion || uint64(d.int64()) != t.Epoch {
		return nil, errReduction
	}
	for range d.length() {
		r.Columns = append(r.Columns, row.ColumnID(d.int64()))
	}
	r.GroupBy = d.between(0, len(t.PartitionKey)+len(t.Clustering))
	for range d.length() {
		a := &Aggregate{Kind: AggKind(d.between(0, int(AggFirst))), Arg: &Expr{Op: OpConst}}
		if i := d.between(-1, len(t.Columns)-1); i >= 0 {
			a.Arg = &Expr{Op: OpColumn, Index: i, Column: r.column(t, i), Type: t.Columns[i].Type}
		}
		r.Aggregates = append(r.Aggregates, a)
	}
	for len(d.rest) > 0 && !d.failed {
		if filter := r.decodeFilter(d, t); filter != nil && fault.ReplicaFilters.Take() {
			r.Where.Filters = append(r.Where.Filters, filter)
		} else {
			r.Aggregates = nil
		}
	}
	if d.failed {
		return nil, errReduction
	}
	return r, nil
}

// column returns a column whose values the replica looks at.
func (r *Reduction) column(t *schema.Table, i int) *schema.Column {
	c := t.Columns[i]
	r.UsesKeys = r.UsesKeys || c.Kind == schema.PartitionKey || c.Kind == schema.Clustering
	return c
}

// decodeFilter returns nil for a filter that only the coordinator can decide.
func (r *Reduction) decodeFilter(d *numberReader, t *schema.Table) *Relation {
	operator := d.between(undecided, len(filterOperators)-1)
	if operator == undecided {
		return nil
	}
	f := &Relation{Op: filterOperators[operator]}
	for range d.between(1, len(t.Columns)) {
		i := d.between(0, len(t.Columns)-1)
		f.Ordinals, f.Columns = append(f.Ordinals, i), append(f.Columns, r.column(t, i))
	}
	f.Field = d.between(-1, len(f.Columns[0].Type.Elems)-1)
	if i := d.between(-1, len(t.Indexes)-1); i >= 0 {
		f.by = t.Indexes[i]
	}
	if f.whole = d.between(0, 1) == 1; d.between(0, 1) == 1 {
		f.Key = &Expr{Op: OpConst, Value: d.bytes()}
	}
	for n := d.length(); n > 0 && !d.failed; n-- {
		f.Operand = Operand{}
		for range f.Columns {
			f.Operand.Parts = append(f.Operand.Parts, &Expr{Op: OpConst, Value: d.bytes()})
		}
		f.List = append(f.List, f.Operand)
	}
	return f
}

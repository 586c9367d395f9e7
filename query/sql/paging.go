package sql

import (
	"fmt"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file gives the rows of a query of one table a total order, so that the query can continue after any of them.
// distributed/PAGING.md has the design.

// Paging is a query whose rows are rows of one table: filtered, computed, sorted and limited, in this order.
type Paging struct {
	Scan *Scan

	of    *Statement
	steps []operators.Node // above the scan, from the bottom up
	sort  *operators.Sort  // nil: it has no ORDER BY
	limit *operators.Limit // nil: it has neither LIMIT nor OFFSET
	order []*eval.Expr     // the keys of sort, over the columns of the scan
}

// PageOrder says what orders the rows of a Paging. Paging states store it.
type PageOrder uint8

// The orders.
const (
	SortedPages PageOrder = iota // by the keys of ORDER BY, if any, and then by the primary key
	RingPages                    // as the table is stored
	KeyedPages                   // by the reads of Scan.ByPrimaryKey, and within each read as the table is stored
)

// Position is where the rows of a Paging continue.
type Position struct {
	Order PageOrder
	After []byte // the values of Paged.Keys in the last row, as CQL's [bytes]; empty before the first row
	Left  int64  // the rows that LIMIT still allows after that row; negative without LIMIT
}

// Paged is the statement that gives the rows after a position.
type Paged struct {
	*Statement
	Keys []*eval.Expr   // over the rows of Root; no two rows have the same values
	Last []*eval.Vector // Position.After, decoded; nil before the first row
}

// Paging returns nil unless the statement can continue at a position.
func (s *Statement) Paging() (p *Paging) {
	if len(s.Scans) != 1 || s.Explain || s.Writes() || s.Copy != nil || s.Locks || s.Effects || s.Draws ||
		s.Scans[0].Table.Virtual || s.Scans[0].Group != nil || s.Scans[0].primaryKey() == nil {
		return nil
	}
	p = &Paging{Scan: s.Scans[0], of: s}
	fits := false
	eval.Fails(func() { fits = p.collect(s.Root) }) // A sort key may grow beyond the limit of terms.
	if !fits || volatile(p.order...) || p.ordersBy(hasNoArguments) {
		return nil
	}
	return p
}

// collect notes the operators of a tree, and reports whether they are those of a Paging.
func (p *Paging) collect(n operators.Node) bool {
	if n == p.Scan {
		slices.Reverse(p.steps)
		return true
	}
	switch n := n.(type) {
	case *InOrder:
		return p.collect(n.Input)
	case *operators.Project:
		for i, e := range p.order {
			p.order[i] = substitute(e, n.As, n.Exprs)
		}
	case *operators.Filter:
	case *operators.Sort:
		if p.sort != nil || slices.ContainsFunc(p.steps, isFilter) {
			return false
		}
		p.sort, p.order = n, eval.KeysOf(n.Order)
	case *operators.Limit:
		if p.limit != nil || p.sort != nil || slices.ContainsFunc(p.steps, isFilter) || n.Per != nil || !n.IsFixed() {
			return false
		}
		p.limit = n
	default:
		return false
	}
	p.steps = append(p.steps, n)
	return p.collect(*n.Shape().Inputs[0])
}

func isFilter(n operators.Node) bool {
	_, ok := n.(*operators.Filter)
	return ok
}

// ordersBy reports whether a test holds for a part of a selector that a sort key reads.
func (p *Paging) ordersBy(test func(cql.Expr) bool) bool {
	columns := eval.ColumnsOf(p.order...)
	return slices.ContainsFunc(p.Scan.Selectors, func(s Selector) bool { return columns.Has(s.Index) && hasPart(s.CQL, test) })
}

// OrdersByTTL reports whether the sort keys depend on the second at which the rows are read.
func (p *Paging) OrdersByTTL() bool {
	return p.ordersBy(func(e cql.Expr) bool {
		call, ok := e.(*cql.Call)
		return ok && call.Name.Name == "ttl"
	})
}

// Bounds evaluates OFFSET and LIMIT. Without LIMIT, count is negative.
func (p *Paging) Bounds(x *eval.Run) (offset, count int64) {
	if p.limit == nil {
		return 0, -1
	}
	valueOr := func(e *eval.Expr, absent int64) int64 {
		if e == nil || x.Scalar(e).Null[0] {
			return absent
		}
		return x.Scalar(e).I[0]
	}
	return valueOr(p.limit.Offset, 0), valueOr(p.limit.Count, -1)
}

// ChooseOrder returns the order in which the first rows are cheapest to find. Rows that an index finds are sorted,
// because the next node may prefer another index.
func (p *Paging) ChooseOrder(x *eval.Run) PageOrder {
	if p.sort != nil || !hasStoredPositions(p.Scan.Table) {
		return SortedPages
	}
	switch k := p.Scan.Keys(x); {
	case k == nil:
		return RingPages
	case k.Index == "" && k.Union == nil:
		return KeyedPages
	}
	return SortedPages
}

// hasStoredPositions reports whether SQL's values of a row's primary key tell where the row is stored.
func hasStoredPositions(t *schema.Table) bool {
	hasOtherBytes := func(c *schema.Column) bool { // which would have another token
		return c.Type.Kind == types.Varint || c.Type.Kind == types.Decimal || c.Type.Kind == types.Boolean
	}
	return !t.Compact && t.VersionsFrom == 0 && (t.Ordered != nil || !slices.ContainsFunc(t.PartitionKey, hasOtherBytes))
}

// ByPrimaryKey returns the reads by partition key or by a range of keys, or nil. They depend only on the statement and
// its values, so every node gets the same.
func (s *Scan) ByPrimaryKey(x *eval.Run) *Keys {
	if k, _ := s.byKey(x); k != nil {
		return k
	}
	return s.byKeyRange(x)
}

// At returns the statement that gives the rows after a position, or fails. In the orders of storage, the Source has to
// begin the scan at Paged.Last.
func (p *Paging) At(at Position) *Paged {
	scan, s := *p.Scan, p.of
	scan.Reduction, scan.inOrder = Reduction{}, nil
	out := &Paged{Keys: scan.primaryKey(), Statement: &Statement{
		Columns: s.Columns, Scans: []*Scan{&scan}, Hints: s.Hints, Cautions: s.Cautions, Views: s.Views,
		Functions: s.Functions, Personal: s.Personal, WarnsOfScans: s.WarnsOfScans, columns: s.columns,
	}}
	steps := p.steps
	if at.Order == SortedPages && p.sort == nil {
		steps = slices.Insert(slices.Clone(steps), p.rowSteps(), operators.Node(&operators.Sort{}))
	}
	var sort *operators.Sort
	var limit *operators.Limit
	out.Root = &scan
	for _, step := range steps {
		switch n := step.(type) {
		case *operators.Project: // It hides no column, because the keys have to reach the top.
			out.Root = &operators.Project{Input: out.Root, Exprs: n.Exprs, As: n.As}
		case *operators.Filter:
			out.Root = &operators.Filter{Input: out.Root, Where: n.Where}
		case *operators.Sort:
			sort = &operators.Sort{Input: out.Root, Order: withTieBreak(n.Order, scan.primaryKey())}
			out.Root, out.Keys = sort, eval.KeysOf(sort.Order)
		case *operators.Limit:
			limit = limitAt(at, n, out.Root)
			out.Root = limit
		}
	}
	out.Last = decodeKeys(at.After, out.Keys)
	if sort == nil {
		return out
	}
	if out.Last != nil {
		scan.skipUpTo(sort, out.Last)
	}
	if limit != nil && limit.Count != nil {
		sort.Top = limit
		bestOfEachPage(sort)
		inIndexOrder(&sort.Input, limit, End{Order: sort.Order})
	}
	return out
}

// rowSteps counts the steps below the limit.
func (p *Paging) rowSteps() int {
	if p.limit == nil {
		return len(p.steps)
	}
	return slices.Index(p.steps, operators.Node(p.limit))
}

// limitAt returns what is left of a limit at a position.
func limitAt(at Position, whole *operators.Limit, input operators.Node) *operators.Limit {
	switch {
	case len(at.After) == 0:
		return &operators.Limit{Input: input, Count: whole.Count, Offset: whole.Offset}
	case at.Left < 0:
		return &operators.Limit{Input: input}
	}
	return &operators.Limit{Input: input, Count: eval.Integer(at.Left)}
}

// withTieBreak appends the primary key to an order. It has the direction of the last sort key, so that the rows of a
// partition can still be read backwards.
func withTieBreak(order []eval.Order, key []*eval.Expr) []eval.Order {
	desc := len(order) > 0 && order[len(order)-1].Desc
	order = slices.Clone(order)
	for _, c := range key {
		order = append(order, eval.Order{By: c, Desc: desc, NullsFirst: desc})
	}
	for _, c := range key {
		if !eval.HasOneForm(c.Type) { // 0 and -0 are equal, and yet two keys.
			stored := func(_ *eval.Run, args []*eval.Vector, i int) any { return string(args[0].Value(i)) }
			order = append(order, eval.Order{By: eval.RowFunction("bytes", types.BlobType, 1, stored, c)})
		}
	}
	return order
}

// skipUpTo leaves the rows up to a position out of a sort, as near to the table as it can.
func (s *Scan) skipUpTo(sort *operators.Sort, last []*eval.Vector) {
	isLater := func(_ *eval.Run, keys []*eval.Vector, i int) any {
		return eval.CompareRows(sort.Order, keys, i, last, 0) > 0
	}
	later := func(keys []*eval.Expr) *eval.Expr {
		return eval.RowFunction("after_page", boolean, 0, isLater, keys...)
	}
	keys := eval.KeysOf(sort.Order)
	bottom, over := below(sort.Input)
	if bottom != s {
		sort.Input = &operators.Filter{Input: sort.Input, Where: []*eval.Expr{later(keys)}}
		return
	}
	keys = over(keys...)
	s.Where = slices.Concat(s.Where, s.boundOf(keys[0], sort.Order[0], last[0]), []*eval.Expr{later(keys)})
}

// boundOf returns a condition on the first sort key that all rows after a value meet, if a key or an index may serve it.
func (s *Scan) boundOf(key *eval.Expr, o eval.Order, last *eval.Vector) []*eval.Expr {
	if last.Null[0] || key.Op != eval.OpColumn || last.Class != eval.Ints && !key.Type.Equal(types.VarcharType) {
		return nil
	}
	op := ">="
	if o.Desc {
		op = "<="
	}
	bound := eval.Compare(op, key, &eval.Expr{Op: eval.OpValue, Type: key.Type, Value: last})
	// In a keyspace, a key may have CQL's empty value, which SQL reads as NULL.
	neverNull := s.Table.SQL && len(s.Table.Statics) == 0 && slices.Contains(s.primaryKey(), key)
	if !o.NullsFirst && !neverNull {
		bound = eval.Form(eval.OpOr, boolean, bound, eval.IsNull(key))
	}
	return []*eval.Expr{bound}
}

// decodeKeys reads Position.After, which a client has sent, or fails.
func decodeKeys(after []byte, keys []*eval.Expr) (last []*eval.Vector) {
	if len(after) == 0 {
		return nil
	}
	values := types.NewTuple(slices.Repeat([]*types.Type{types.BlobType}, len(keys))...).Elements(after)
	for _, key := range keys {
		t, ok := key.Type, values.Next()
		isChecked := !eval.IsRecoded(t) && !t.IsText() && t.Kind != types.Time // SQL has more of these values than CQL.
		if !ok || isChecked && values.Value() != nil && t.Validate(values.Value()) != nil {
			eval.Failf("Invalid value for the paging state: its bytes are damaged")
		}
		last = append(last, eval.ValueOf(t, values.Value()))
	}
	return last
}

// AppendMeaning appends what the values of the scan's columns depend on, beside the statement's text.
func (p *Paged) AppendMeaning(b []byte, masked bool) []byte {
	scan := p.Scans[0]
	used := eval.ColumnsOf(slices.Concat(p.Columns, p.Keys)...)
	visitUpwards(p.Root, map[operators.Node]bool{}, func(n operators.Node) { used = used.Or(n.Shape().Uses()) })
	reads := scan.Reads(used)
	for _, c := range scan.Table.Columns {
		isColumn := func(e cql.Expr) bool { return isCQLColumn(e) && e.(*cql.Column).Name == c.Name }
		if !slices.ContainsFunc(reads, func(s Selector) bool { return hasPart(s.CQL, isColumn) }) {
			continue
		}
		b = fmt.Appendf(b, "%q %d %d %d %v", c.Name, c.Kind, c.Position, c.ID, c.Type)
		if masked && c.Mask != nil {
			b = fmt.Append(b, *c.Mask)
		}
	}
	return b
}

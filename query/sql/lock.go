package sql

import (
	"cmp"
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// LockSlack is how many rows beyond its LIMIT a query with FOR UPDATE looks for at first. Others may hold or change some.
var LockSlack = sizes.Vary("sql.LockSlack", 256, 1)

// Locker is the Source of a run whose transaction can lock rows.
type Locker interface {
	Lock(x *eval.Run, l *Lock, need eval.Set, yield func(*eval.Batch) bool)
}

// Lock is the operator of FOR UPDATE and FOR SHARE. It locks the rows of one scan in its input, and returns the input as
// it is with their newest versions.
type Lock struct {
	Input  operators.Node
	Scan   *Scan
	Key    []*eval.Expr     // the columns of the primary key
	Mode   string           // as in syntax.Lock
	Policy string           // as in syntax.Lock
	Limit  *operators.Limit // above it, or nil
	// Order is that of the input if the rows of the scan alone don't decide it, as in a join. The rows that are read again
	// then have to be sorted again.
	Order []eval.Order
	// Volatile says that the input may run again only for rows that have changed.
	Volatile bool
}

// Shape implements operators.Node.
func (l *Lock) Shape() operators.Shape {
	return operators.Shape{Inputs: []*operators.Node{&l.Input}, Exprs: eval.KeysOf(l.Order), Reads: eval.ColumnsOf(l.Key...)}
}

// Explain implements operators.Explainer.
func (l *Lock) Explain(*eval.Run, eval.Set) string { return "Lock rows of " + l.Scan.Title() }

// Wanted returns how many rows the query needs at most.
func (l *Lock) Wanted(x *eval.Run) int {
	if l.Limit == nil || !l.Limit.IsFixed() {
		return math.MaxInt32
	}
	return min(l.Limit.Wanted(x), math.MaxInt32)
}

// Rows implements operators.Node.
func (l *Lock) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	var rows operators.Node = lockedRows{l}
	if _, locks := x.Source.(Locker); !locks {
		rows = l.Input
	} else if l.Order != nil {
		rows = &operators.Sort{Input: rows, Order: l.Order}
	}
	operators.RowsOf(x, rows, need)(yield)
}

// lockedRows is a Lock without its Order.
type lockedRows struct{ *Lock }

// Rows implements operators.Node.
func (l lockedRows) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	x.Source.(Locker).Lock(x, l.Lock, need, yield)
}

// Candidates returns the input without the locks of the query's other tables.
func (l *Lock) Candidates() operators.Node {
	if inner, ok := l.Input.(*Lock); ok {
		return inner.Candidates()
	}
	return l.Input
}

// lock adds a query's locking clauses to its result. scans are those of its FROM.
func (b *binder) lock(result relation, clauses []syntax.Lock, scans []*Scan) relation {
	var locks []*Lock
	var locked []operators.Node
	for _, clause := range clauses {
		for _, scan := range scans {
			l := &Lock{Scan: scan, Key: scan.primaryKey(), Mode: clause.Mode, Policy: clause.Policy}
			if l.Key != nil && scan.Past == nil && clauseNames(clause, scan.item) && l.insert(&result.node) {
				locks, locked = append(locks, l), append(locked, scan)
			}
		}
	}
	for _, l := range locks {
		b.prepareLock(l, locked)
	}
	return result
}

// nameScans notes that an item of FROM reads the scans from a number on.
func (b *binder) nameScans(f *syntax.From, first int) {
	for _, scan := range b.Scans[first:] {
		scan.item = cmp.Or(f.Alias, f.Name)
	}
}

// clauseNames reports whether a locking clause applies to an item of FROM.
func clauseNames(clause syntax.Lock, item string) bool {
	return clause.Of == nil || slices.ContainsFunc(clause.Of, func(of *syntax.From) bool { return of.Name == item })
}

// lockLimitedLaterals returns FROM with the locking clauses in its LATERAL subqueries that have LIMIT or OFFSET. Their
// rows have to be locked below the limit, for one outer row at a time.
func lockLimitedLaterals(f *syntax.From, clauses []syntax.Lock) *syntax.From {
	if f == nil || clauses == nil {
		return f
	}
	own := *f
	switch {
	case f.Join != "":
		own.Left, own.Right = lockLimitedLaterals(f.Left, clauses), lockLimitedLaterals(f.Right, clauses)
	case f.Lateral && f.Query != nil && (f.Query.Limit != nil || f.Query.Offset != nil):
		own.Query = new(*f.Query)
		for _, clause := range clauses {
			if clauseNames(clause, f.Alias) {
				clause.Of = nil
				own.Query.Locks = append(slices.Clip(own.Query.Locks), clause)
			}
		}
	default:
		return f
	}
	return &own
}

// limitLocks tells the locks of a subquery about the limit of the query that reads it.
func limitLocks(limit *operators.Limit) {
	for n := limit.Input; limit.Per == nil; n = *n.Shape().Inputs[0] {
		if l, ok := n.(*Lock); ok {
			l.Limit = cmp.Or(l.Limit, limit)
		} else if !followsLock(n) {
			return
		}
	}
}

// followsLock reports whether an operator only adds columns, and had better do so to rows that are locked.
func followsLock(n operators.Node) bool {
	if a, ok := n.(*operators.Apply); ok {
		return a.Runs != operators.PerValue
	}
	_, projects := n.(*operators.Project)
	return projects
}

// insert puts the operator above the sorted rows of its query. That is below LIMIT, so that rows which are skipped or
// have changed don't count. It is also below all that computes a row from other rows, since it reads a few at a time.
func (l *Lock) insert(at *operators.Node) (done bool) {
	n := *at
	if !followsLock(n) && eval.ColumnsOf(l.Key...).In(operators.Outputs(n)) && l.isRowByRow(n) {
		l.Input, *at = n, l
		if sort, ok := l.Candidates().(*operators.Sort); ok && !isOrderedByScan(sort) {
			l.Order = sort.Order
		}
		l.widenSort()
		return true
	}
	outer := l.Limit
	switch n := n.(type) {
	case *operators.Limit:
		if l.Limit = nil; n.Per == nil {
			l.Limit = n
		}
	case *operators.Project, *operators.Apply, *Lock:
	default:
		l.Limit = nil
	}
	if done = slices.ContainsFunc(n.Shape().Inputs, l.insert); !done {
		l.Limit = outer
	}
	return done
}

// isRowByRow reports whether a tree reads the scan, and gives for some of the scan's rows what it would give for them among all.
func (l *Lock) isRowByRow(n operators.Node) bool {
	switch n := n.(type) {
	case *Scan:
		return n == l.Scan
	case *operators.OuterJoin:
		return !n.Full && l.isRowByRow(n.Left)
	case *operators.Lateral:
		return l.isRowByRow(n.Input) || !n.Left && l.isRowByRow(n.Sub)
	case *operators.Project, *operators.Filter, *operators.Sort, *operators.Join, *operators.Apply, *Lock:
	default:
		return false
	}
	return slices.ContainsFunc(n.Shape().Inputs, func(in *operators.Node) bool { return l.isRowByRow(*in) })
}

// isOrderedByScan reports whether a tree gives at most one row for each of its scan, and the same one every time.
func isOrderedByScan(n operators.Node) bool {
	switch n := n.(type) {
	case *operators.Join, *operators.OuterJoin, *operators.Lateral:
		return false
	case *operators.Project:
		if slices.ContainsFunc(n.Exprs, (*eval.Expr).Volatile) {
			return false
		}
	}
	return !slices.ContainsFunc(n.Shape().Inputs, func(in *operators.Node) bool { return !isOrderedByScan(*in) })
}

// widenSort has the sort below the operator keep more rows than the limit above it.
func (l *Lock) widenSort() {
	if sort, ok := l.Input.(*operators.Sort); ok && sort.Top != nil {
		sort.Top = &operators.Limit{Count: sort.Top.Count, Offset: sort.Top.Offset, Ties: sort.Top.Ties, Slack: LockSlack}
	}
}

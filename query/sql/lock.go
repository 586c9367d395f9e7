package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Locker is the Source of a run whose transaction can lock rows.
type Locker interface {
	Lock(x *eval.Run, l *Lock, rows *eval.Batch)
}

// Lock is the operator of FOR UPDATE and FOR SHARE. It passes its input on, and locks the rows of one table in it.
type Lock struct {
	Input  operators.Node
	Table  *schema.Table
	Key    []*eval.Expr // the columns of the primary key
	Shared bool
}

// Shape implements operators.Node.
func (l *Lock) Shape() operators.Shape {
	return operators.Shape{Inputs: []*operators.Node{&l.Input}, Reads: eval.ColumnsOf(l.Key...)}
}

// Explain implements operators.Explainer.
func (l *Lock) Explain(*eval.Run, eval.Set) string {
	return "Lock rows of " + l.Table.Keyspace + "." + l.Table.Name
}

// Rows implements operators.Node.
func (l *Lock) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	operators.RowsOf(x, l.Input, need.Or(l.Shape().Reads))(func(b *eval.Batch) bool {
		if locker, ok := x.Source.(Locker); ok {
			locker.Lock(x, l, b)
		}
		return yield(b)
	})
}

// lock adds a query's locking clauses to its result. from is the relation of its FROM, which reads scans.
func lock(result relation, clauses []syntax.Lock, from relation, scans []*Scan) relation {
	for _, clause := range clauses {
		for _, scan := range scans {
			if key := scan.primaryKey(); key != nil && scan.Past == nil && clauseNames(clause, from, scan) {
				(&Lock{Table: scan.Table, Key: key, Shared: clause.Shared}).insert(&result.node)
			}
		}
	}
	return result
}

// clauseNames reports whether a locking clause applies to a scan. A name of a subquery or view in OF stands for the
// tables of all subqueries and views.
func clauseNames(clause syntax.Lock, from relation, scan *Scan) bool {
	if !slices.ContainsFunc(from.fields, func(f field) bool { return f.scan == scan }) {
		scan = nil
	}
	return clause.Of == nil || slices.ContainsFunc(from.fields, func(f field) bool {
		return f.scan == scan && slices.ContainsFunc(clause.Of, func(of *syntax.From) bool { return of.Name == f.table })
	})
}

// insert puts the operator above the highest one that still has the key: above LIMIT, but below GROUP BY and UNION.
func (l *Lock) insert(at *operators.Node) (done bool) {
	if eval.ColumnsOf(l.Key...).In(operators.Outputs(*at)) {
		l.Input, *at = *at, l
		return true
	}
	return slices.ContainsFunc((*at).Shape().Inputs, l.insert)
}

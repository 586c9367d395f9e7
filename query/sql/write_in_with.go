package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// nestedWrites are the writes inside a statement's WITH.
type nestedWrites struct {
	results []*operators.Shared // the rows of each one's RETURNING
	// needs are their permissions. They join the plan's last, so that narrowWrite sees only those of one write.
	needs []plan.Need
}

// defineWrite binds an INSERT, UPDATE or DELETE as a table of WITH.
func (b *binder) defineWrite(f *syntax.From, s *scope) *definition {
	b.countPart()
	needs, past := b.plan.Needs, b.past
	b.plan.Needs, b.past = nil, nil
	_, r := b.write(f.Write, s)
	result := b.materialized(r)
	result.Name, r.node = f.Alias, result
	b.nested.results, b.nested.needs = append(b.nested.results, result), append(b.nested.needs, b.plan.Needs...)
	b.plan.Needs, b.past = needs, past
	return &definition{From: f, relation: r.named(f)}
}

// materialized returns an operator that computes a relation once and whole, however much of it is read.
func (b *binder) materialized(r relation) *operators.Shared {
	shared, ok := r.node.(*operators.Shared)
	if !ok {
		shared = &operators.Shared{Input: r.node, Columns: eval.ColumnsOf(r.exprs()...)}
	}
	b.readers[shared] += 2 // push dissolves an operator that has one reader
	return shared
}

// sequenceWrites returns the root of a statement with writes inside WITH. Their order is PostgreSQL's: those that the
// main statement reads, the main statement, and then the others from last to first. Each follows the writes that it reads.
func (b *binder) sequenceWrites(main relation) operators.Node {
	b.plan.Needs = append(b.plan.Needs, b.nested.needs...)
	result := b.materialized(main)
	root, parts := &writeSequence{result: result}, append(slices.Clip(b.nested.results), result)
	seen := map[operators.Node]bool{}
	for _, part := range slices.Backward(parts) {
		visitUpwards(part, seen, func(n operators.Node) {
			if shared, ok := n.(*operators.Shared); ok && slices.Contains(parts, shared) {
				root.steps = append(root.steps, shared)
			}
		})
	}
	return root
}

// visitUpwards visits each operator of a tree that is not yet seen, after all that the operator reads.
func visitUpwards(n operators.Node, seen map[operators.Node]bool, visit func(operators.Node)) {
	if n == nil || seen[n] {
		return
	}
	seen[n] = true
	shape := n.Shape()
	for _, in := range shape.Inputs {
		visitUpwards(*in, seen, visit)
	}
	visitUpwards(shape.Aside, seen, visit)
	visit(n)
}

// readsLate reports whether a tree can reach a scan in another way than through its first write.
func readsLate(root operators.Node) (late bool) {
	first := map[operators.Node]bool{}
	visitUpwards(root, map[operators.Node]bool{}, func(n operators.Node) {
		if _, writes := n.(*Write); writes && len(first) == 0 {
			first[n] = true
		}
	})
	visitUpwards(root, first, func(n operators.Node) {
		_, scans := n.(*Scan)
		late = late || scans
	})
	return late
}

// writeSequence computes its steps one after the other, and only then returns the rows of one. So no write runs inside
// another, and a client that stops fetching leaves nothing undone.
type writeSequence struct {
	steps  []operators.Node // each is materialized
	result *operators.Shared
}

// Shape implements operators.Node.
func (s *writeSequence) Shape() operators.Shape {
	shape := operators.Shape{Name: "In this order", Makes: s.result.Columns, Closed: true}
	for i := range s.steps {
		shape.Inputs = append(shape.Inputs, &s.steps[i])
	}
	return shape
}

// Rows implements operators.Node.
func (s *writeSequence) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	for _, step := range s.steps {
		operators.RowsOf(x, step, nil)(func(*eval.Batch) bool { return false })
	}
	operators.RowsOf(x, s.result, need)(yield)
}

package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Cluster is a Source that has whole tables, on nodes that can take a join.
type Cluster interface {
	Source
	// Move gives all rows of a join, as the owners of its open inputs make them; nil: it had better go on here.
	Move(x *eval.Run, j *Join, need eval.Set, inputs []operators.Input) eval.Rows
	// Moved says where a join has run.
	Moved(j *Join) string
	// Progress estimates a scan that is under way.
	Progress(s *Scan) Progress
	// IndexCost estimates the entries of a local index that some leads have. It is +Inf if a scan is cheaper. A query always
	// gets the same answer.
	IndexCost(t *schema.Table, leads []storeapi.Lead) float64
	// ScanCost estimates how many rows can be read by an index in the time that a scan of a table takes.
	ScanCost(t *schema.Table) float64
	// LateConditions returns the result of RunSubqueries, which it calls at most once for each scan of the statement.
	LateConditions(x *eval.Run, s *Scan) []*eval.Expr
	// InOrder gives the rows of that operator.
	InOrder(x *eval.Run, n *InOrder, need eval.Set, yield func(*eval.Batch) bool)
	// KeysOf returns the result of ChooseKeys, which it calls once for each scan of the statement.
	KeysOf(x *eval.Run, s *Scan) *Keys
	// Band returns the reads to which InOrder has restricted a scan for now, or nil.
	Band(s *Scan) *Keys
}

// Progress is what the pages that were read say of a whole table. It is zero before the first.
type Progress struct {
	Expected float64 // rows that the scan gives in all
	Left     float64 // rows of the table that are still to be read
	Cached   bool    // all pages came from the columnar cache
}

// Join is a join that can run page by page where one of its tables lies, with the work that is done to its rows there.
// Whether it does is decided by true sizes as it runs: it begins on the asked node, and moves before it has given a
// row.
type Join struct {
	Number int // in Statement.Joins
	Of     operators.Joiner
	Where  []*eval.Expr // of its rows
	Reduction

	// For each input:
	Scans    []*Scan // the table whose rows it only adds columns to, if that can be read by ranges; or nil
	Leads    []bool  // whether the join of all its rows is the joins of its pages, one after the other
	Together []int   // the same number for those whose partners have their token
}

// movable gives a join as a Join, if any of its inputs is a table. One that no input can lead may still be shuffled.
func (b *binder) movable(of operators.Joiner) operators.Node {
	j, shape := &Join{Number: len(b.Joins), Of: of}, of.Shape()
	outer, _ := of.(*operators.OuterJoin)
	on := shape.Exprs
	for i, in := range shape.Inputs {
		bottom, over := below(*in)
		scan, _ := bottom.(*Scan)
		if scan != nil && (scan.Table.Virtual || scan.Table.View != nil) {
			scan = nil
		}
		j.Scans, j.Together, on = append(j.Scans, scan), append(j.Together, i), over(on...)
		j.Leads = append(j.Leads, scan != nil && (outer == nil || i == 0 && !outer.Full))
	}
	if !slices.ContainsFunc(j.Scans, func(s *Scan) bool { return s != nil }) {
		return of
	}
	for i, s := range j.Scans {
		for k, other := range j.Scans[:i] {
			if s != nil && other != nil && b.sameReplicas(s, other) && s.sameKey(other, on) {
				j.unite(j.Together[i], j.Together[k])
			}
		}
	}
	b.Joins = append(b.Joins, j)
	return j
}

func (j *Join) unite(from, to int) {
	for i, class := range j.Together {
		if class == from {
			j.Together[i] = to
		}
	}
}

func (b *binder) sameReplicas(s, other *Scan) bool {
	keyspaces := b.schema.Catalog.Keyspaces
	return !s.Table.Options.Everywhere() && !other.Table.Options.Everywhere() &&
		s.Table.Ordered == nil && other.Table.Ordered == nil && // each has its own spans
		keyspaces[s.Table.Keyspace].Replication.Equal(keyspaces[other.Table.Keyspace].Replication)
}

// sameKey reports whether some conditions hold only for rows of two tables whose partition keys are the same bytes.
func (s *Scan) sameKey(other *Scan, on []*eval.Expr) bool {
	if len(s.Table.PartitionKey) != len(other.Table.PartitionKey) {
		return false
	}
	for i, own := range s.Table.PartitionKey {
		theirs := other.Table.PartitionKey[i]
		if !own.Type.Equal(theirs.Type) || !slices.ContainsFunc(on, func(e *eval.Expr) bool {
			return e.Op == "=" && (s.isColumn(e.Args[0], own) && other.isColumn(e.Args[1], theirs) ||
				s.isColumn(e.Args[1], own) && other.isColumn(e.Args[0], theirs))
		}) {
			return false
		}
	}
	return true
}

// Shape implements operators.Node.
func (j *Join) Shape() operators.Shape {
	s := j.Of.Shape()
	if s.Reads = eval.ColumnsOf(j.Where...); j.Group != nil {
		g := j.Group.Shape()
		s.Reads, s.Makes, s.Closed = s.Reads.Or(g.Uses()), g.Makes, true
	}
	return s
}

// Rows implements operators.Node.
func (j *Join) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	var moved eval.Rows
	operators.RowsOf(x, j.finish(&offered{j.Of, func(inputs []operators.Input) bool {
		moved = x.Source.(Cluster).Move(x, j, need, inputs)
		return moved != nil
	}}), need)(yield)
	if moved != nil {
		moved(yield)
	}
}

// offered is a join that ends without a row if somebody takes it.
type offered struct {
	operators.Joiner
	take func([]operators.Input) bool
}

// Rows implements operators.Node.
func (o *offered) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	o.Offer(x, need, o.take, yield)
}

// Page gives the work for one page of the leading input. small has an operator for each input that was read before, and
// nil for those that the Source gives. Of those, all but the one that streams become hash tables.
func (j *Join) Page(small []operators.Node, streams int) operators.Node {
	inputs := slices.Clone(small)
	for i, in := range j.Of.Shape().Inputs {
		if inputs[i] == nil {
			inputs[i] = *in
		}
	}
	return j.finish(j.Of.Over(inputs, streams))
}

func (j *Join) finish(n operators.Node) operators.Node { return j.Reduce(filter(n, j.Where...)) }

// Explain implements operators.Explainer.
func (j *Join) Explain(x *eval.Run, need eval.Set) string {
	s := j.Of.Shape()
	line := strings.TrimSpace(s.Name + " " + eval.List(s.Exprs))
	if j.Where != nil {
		line += " where " + eval.List(j.Where)
	}
	if x.Analyze {
		return line + " " + x.Source.(Cluster).Moved(j) + j.explain(x, need)
	}
	var places []string
	for i, leads := range j.Leads {
		var names []string
		for k, scan := range j.Scans {
			if j.Together[k] == j.Together[i] && scan != nil && scan.Keys(x) == nil {
				names = append(names, scan.Title())
			}
		}
		if place := strings.Join(names, " with "); leads && names != nil && !slices.Contains(places, place) {
			places = append(places, place)
		}
	}
	if places == nil {
		return line + " on this node" + j.explain(x, need)
	}
	return line + " on the replicas of " + strings.Join(places, " or ") + ", if the other inputs are small" + j.explain(x, need)
}

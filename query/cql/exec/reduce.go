package exec

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// allowReduction lets other nodes reduce the walk's pages, unless a history or an index has to look at their cells.
func (w *walk) allowReduction(spec *storeapi.ReadSpec) {
	if w.r.x.direct && w.liveOnly() && w.r.params.Terms == nil && !isGlobal(spec) && fault.ReplicaColumns.Allowed() {
		w.reduction, w.elements = w.sel.Reduction(&w.r.env), w.sel.Elements(&w.r.env)
		if w.filters() && w.r.x.Has(feature.EqualRows) {
			w.equal = w.sel.Equal(&w.r.env)
		}
	}
}

// merge adds a replica's partial aggregates to the open group. None is open if PER PARTITION LIMIT has skipped it.
func (o *output) merge(partial []byte) (err error) {
	for i := 0; o.open && i < len(o.accumulators) && err == nil; i++ {
		partial, err = o.accumulators[i].AddPartial(o.env, partial)
	}
	return err
}

// reducer makes a smaller page from which a walk computes the same result. The walk doesn't know whether a page is
// reduced: it still applies all filters, limits and masks.
//
// Invariants:
//  1. A row or a static row that is kept is live if and only if it was, and has all cells of the used columns.
//  2. A row is left out only if it fails a filter, or is folded.
//  3. The first row of each group is kept, and the partial aggregates of the group's other rows follow it.
//  4. The page stops where it did.
//
// A partition whose rows all fail a filter looks like one that has only static cells. The walk rejects its static row
// too, because that row has the same keys and static cells, and its nulls pass no filter.
type reducer struct {
	*plan.Reduction
	table *schema.Table
	env   plan.Env
	in    row.PageReader
	out   row.PageWriter

	begun  bool // the current partition is in out
	static int  // firstLive of its static cells

	accumulators []plan.Accumulator // nil: rows are not folded
	open, folded bool               // a group's first row is in out; the accumulators have further rows
	prefix       []byte             // of the group's clustering keys

	cells                 row.Builder
	fragment, head, arena []byte // scratch
}

// reducerStepBytes of a row, or of a reduction for each row, take about as long as a small row.
const reducerStepBytes = 256

// Reduce is the replica's side of plan.Select.Reduction: it returns what the statement needs of a page.
func Reduce(ctx context.Context, t *schema.Table, reduction, page []byte, now int64) (_ []byte, err error) {
	defer budget.Recover(&err, "reducing a page")
	r := &reducer{table: t, env: plan.Env{Now: now, Row: plan.Row{Table: t, Now: now}}}
	if r.Reduction, err = plan.DecodeReduction(reduction, t); err != nil {
		return nil, err
	}
	// An accumulator may copy a value, and none is larger than the page.
	if n := len(r.Aggregates); n > 0 && n*len(page) <= maxFoldedBytes && fault.ReplicaAggregates.Allowed() {
		r.accumulators = make([]plan.Accumulator, n)
	}
	fault.ReplicaColumns.Take()
	var steps sched.Steps
	defer steps.End()
	r.in.Reset(page)
	for r.out.Reset(make([]byte, 0, 256)); err == nil; {
		var event row.Event
		switch event, err = r.in.Next(); {
		case err != nil:
		case event == row.PagePartition:
			err = r.partition()
		case event == row.PageRow:
			err = r.row()
		case event == row.PageCount:
			r.counted()
		case event == row.PageEnd:
			r.endGroup()
			return row.OmittedOf(page).AppendTo(r.out.Finish(r.in.Stop())), nil
		default:
			return page, nil
		}
		err = cmp.Or(err, steps.Add(ctx, 1+(len(r.in.Row)+len(reduction))/reducerStepBytes))
	}
	return nil, err
}

// maxFoldedBytes bounds the memory of a reducer's accumulators.
var maxFoldedBytes = sizes.Vary("exec.maxFoldedBytes", 32<<20, 256)

func (r *reducer) partition() (err error) {
	// With static columns, the walk has to know which partitions have rows.
	if r.GroupBy > 0 || len(r.table.Statics) > 0 {
		r.endGroup()
	}
	at := &r.env.Row
	at.Token, at.Key, at.Clustering, at.Cells = r.in.Token, r.in.Key, nil, row.View(nil).Index()
	at.Static = r.table.Hidden().Visible(r.in.Header.Static).Index()
	r.begun, r.static = false, firstLive(r.table, &at.Static, at.Now)
	if r.UsesKeys {
		at.KeyValues, err = r.table.SplitPartitionKey(at.KeyValues, at.Key)
	}
	if r.static < 0 || err != nil {
		return err
	}
	matches, err := r.Where.Match(&r.env)
	if matches { // it is a row of the result if the partition has no other
		r.begin()
	}
	return err
}

// begin writes the current partition's header, once. The page's rows are shadowed already, so it needs no deletions.
func (r *reducer) begin() {
	if r.begun {
		return
	}
	if r.begun, r.head = true, r.head[:0]; r.static >= 0 {
		header := row.Header{Deletion: row.NoDeletion, Static: r.project(&r.env.Row.Static, r.static)}
		r.head = header.Append(r.head)
	}
	r.out.Partition(r.in.Token, r.in.Key, r.head)
}

// project returns the used columns of a row, and without its value the cell that makes the row live.
func (r *reducer) project(x *row.Index, live int) row.View {
	r.cells.Reset()
	for i := range x.Len() {
		if _, used := slices.BinarySearch(r.Columns, x.Column(i)); used || x.Column(i) == row.Marker {
			r.cells.Add(x.At(i))
		} else if i == live {
			r.cells.Add(row.Cell{Column: x.Column(i), Timestamp: x.At(i).Timestamp})
		}
	}
	for _, c := range r.table.Missing().Columns { // their timestamps and TTLs are those of a cell that may be left out
		if cell, ok := r.table.Missing().Cell(x, c); ok && x == &r.env.Row.Cells && slices.Contains(r.Columns, c.ID) {
			r.cells.Add(cell)
		}
	}
	r.fragment = r.cells.Append(r.fragment[:0])
	return r.fragment
}

func (r *reducer) row() (err error) {
	at, cells := &r.env.Row, r.table.Hidden().Visible(r.in.Row)
	at.Cells.Reset(cells)
	live := firstLive(r.table, &at.Cells, at.Now)
	if live < 0 { // a bare tombstone, for the warning that counts them
		r.begin()
		r.cells.Reset()
		r.cells.Delete(0)
		r.fragment = r.cells.Append(r.fragment[:0])
		r.out.Row(r.in.Clustering, r.fragment)
		return nil
	}
	if r.UsesKeys {
		at.Clustering, r.arena, err = r.table.SplitClusteringInto(at.Clustering, r.arena[:0], r.in.Clustering)
		if err != nil {
			return err
		}
		if r.table.HasSpellings() {
			r.table.Respell(at.Clustering, cells)
		}
	}
	if matches, err := r.Where.Match(&r.env); !matches || err != nil {
		return err
	}
	prefix, err := prefixOf(r.table, r.in.Clustering, max(0, r.GroupBy-len(r.table.PartitionKey)))
	if !r.folds(prefix) {
		r.begin()
		r.out.Row(r.in.Clustering, r.project(&at.Cells, live))
		return err
	}
	for i := 0; i < len(r.accumulators) && err == nil; i++ {
		err = r.accumulators[i].Add(&r.env)
	}
	return err
}

// counted takes rows that the store has counted.
func (r *reducer) counted() {
	if !r.folds(nil) {
		r.begin()
		r.out.Count(r.in.Count)
		return
	}
	for i := range r.accumulators {
		r.accumulators[i].AddCounted(r.in.Count)
	}
}

// folds reports whether a row with a clustering prefix belongs to the open group. Otherwise the row begins a group.
func (r *reducer) folds(prefix []byte) bool {
	if r.open && bytes.Equal(prefix, r.prefix) {
		r.folded = true
		return true
	}
	r.endGroup()
	r.open, r.prefix = r.accumulators != nil, prefix
	for i := range r.accumulators {
		r.accumulators[i].Reset(r.Aggregates[i])
	}
	return false
}

func (r *reducer) endGroup() {
	if r.folded {
		fault.ReplicaAggregates.Take()
		r.fragment = r.fragment[:0]
		for i := range r.accumulators {
			r.fragment = r.accumulators[i].AppendPartial(r.fragment)
		}
		r.out.Folded(r.fragment)
	}
	r.open, r.folded = false, false
}

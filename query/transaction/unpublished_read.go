package transaction

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sort"

	"golang.org/x/sync/semaphore"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A page gets at most mergedRows unpublished rows that it may lack, and little more than mergedBytes of them.
var (
	mergedRows  = sizes.Vary("transaction.mergedRows", 4096, 2)
	mergedBytes = sizes.Vary("transaction.mergedBytes", 1<<20, 64)
)

// read implements coordinator.MergedRead. Merging a row that is published already changes nothing.
func (u *unpublishedRows) read(ctx context.Context, asked *coordinator.ReadRequest) (_ []byte, err error) {
	defer budget.Recover(&err, "reading the rows of a large transaction")
	r := *asked
	spec := &r.Spec
	r.OnlyStored, r.Room, r.LiveOnly, r.Reduction, r.Elements, r.Equal = true, nil, false, nil, nil, nil
	spec.NoRows, spec.Count, spec.Local.Columns, spec.PartitionRows, spec.Local.Also = false, false, nil, 0, nil
	var index *unpublishedIndex
	if spec.Match != nil {
		if index, err = u.indexFor(ctx, &r); err != nil {
			return nil, err
		} else if index == nil {
			spec.Match, spec.Between = nil, nil
		}
	}
	page, err := coordinator.ReadAndWait(ctx, u.x.Cluster().Read, &r)
	if err != nil {
		return nil, err
	}
	if index == nil {
		return readrepair.Union([][]byte{page, spec.PageOf(nextRows(spec, u.partitions))}, spec.Reverse, spec.Descending())
	}
	stored, _, err := row.PageMutations(u.table, page)
	if err != nil {
		return nil, err
	}
	entering, stop := nextRows(spec, u.rowsAt(index.find(spec)))
	if err := u.addStored(ctx, &r, entering); err != nil {
		return nil, err
	}
	pages := [][]byte{page, spec.PageOf(u.writesTo(stored), nil), spec.PageOf(entering, stop)}
	return readrepair.Union(pages, spec.Reverse, spec.Descending())
}

// nextRows returns the first rows that a read meets in some ascending partitions, and where they stop if there are more.
func nextRows(spec *storeapi.ReadSpec, all []row.Mutation) (list []row.Mutation, stop *row.Position) {
	low, high, each := spec.Range.Start, spec.Range.End, slices.All[[]row.Mutation]
	switch {
	case spec.Key != nil:
		low, high = spec.Token, spec.Token
	case spec.After != nil && spec.Descending():
		high = min(high, spec.After.Token)
	case spec.After != nil:
		low = max(low, spec.After.Token)
	}
	if spec.Descending() {
		each = slices.Backward
	}
	all = all[sort.Search(len(all), func(i int) bool { return all[i].Token >= low }):]
	rows, size := 0, 0
	for _, m := range each(all[:sort.Search(len(all), func(i int) bool { return all[i].Token > high })]) {
		if !spec.Reaches(m.Token, m.Key) {
			continue
		}
		if rows >= mergedRows || size >= mergedBytes {
			last := &list[len(list)-1]
			return list, &row.Position{Token: last.Token, Key: last.Key, Done: true}
		}
		met := rowsIn(m.Rows, windowOf(spec, m.Key, nil))
		if spec.Reverse {
			slices.Reverse(met)
		}
		n := 0
		for ; n < len(met) && rows+n < mergedRows && size < mergedBytes; n++ {
			size += len(met[n].Fragment)
		}
		if n < len(met) {
			stop = &row.Position{Token: m.Token, Key: m.Key, Clustering: met[n-1].Clustering}
		}
		if m.Rows = met[:n]; spec.Reverse {
			slices.Reverse(m.Rows)
		}
		if n > 0 || m.Header != nil {
			list, rows = append(list, m), rows+max(n, 1)
		}
		if stop != nil {
			break
		}
	}
	return list, stop
}

// rowsIn copies those of some ascending rows that are in a window.
func rowsIn(rows []row.Entry, w window) (met []row.Entry) {
	place := func(key []byte) int {
		return sort.Search(len(rows), func(i int) bool { return bytes.Compare(rows[i].Clustering, key) >= 0 })
	}
	for _, s := range w {
		end := len(rows)
		if s.End != nil {
			end = place(s.End)
		}
		met = append(met, rows[place(s.Start):end]...)
	}
	return met
}

// windowOfRows returns the slices that have only some rows.
func windowOfRows(rows []row.Entry) []storeapi.Slice {
	w := make(window, len(rows))
	for i, e := range rows {
		w[i] = storeapi.Slice{Start: append([]byte{}, e.Clustering...), End: successor(e.Clustering)}
	}
	return union(w)
}

// writesTo returns the unpublished writes to some stored rows.
func (u *unpublishedRows) writesTo(stored []row.Mutation) (list []row.Mutation) {
	for _, s := range stored {
		if i, found := slices.BinarySearchFunc(u.partitions, s, comparePartitions); found {
			m := u.partitions[i]
			if m.Rows = rowsIn(m.Rows, windowOfRows(s.Rows)); len(s.Rows) == 0 {
				m.Rows = nil
			}
			list = append(list, m)
		}
	}
	return list
}

// addStored replaces some writes by the rows that they result in, at the snapshot of a read.
func (u *unpublishedRows) addStored(ctx context.Context, of *coordinator.ReadRequest, writes []row.Mutation) error {
	val, reads := &validator{cluster: u.x.Cluster()}, make([]coordinator.ReadRequest, len(writes))
	for i, m := range writes {
		reads[i] = coordinator.ReadRequest{Level: consistency.Quorum, Table: of.Table, Snapshot: of.Snapshot, OnlyStored: true}
		reads[i].Spec = storeapi.ReadSpec{Storage: m.Storage, Token: m.Token, Key: m.Key, Slices: windowOfRows(m.Rows), Now: of.Spec.Now}
	}
	pages := val.fetchMany(ctx, reads)
	complete := func(i *int) (err error) {
		page, r := pages[*i], reads[*i]
		if page == nil {
			page, err = whole(r.Spec, func(spec storeapi.ReadSpec) ([]byte, error) {
				next := r
				next.Spec = spec
				return val.fetch(ctx, &next)
			})
		}
		if err == nil {
			page, err = readrepair.Union([][]byte{page, r.Spec.PageOf(writes[*i:*i+1], nil)}, false, false)
		}
		if err != nil {
			return err
		}
		merged, _, err := row.PageMutations(u.table, page)
		if len(merged) > 0 {
			writes[*i] = merged[0]
		}
		return err
	}
	var unread []int
	for i, page := range pages {
		if page == nil {
			unread = append(unread, i)
		} else if err := complete(&i); err != nil {
			return err
		}
	}
	return inParallel(unread, complete)
}

// unpublishedIndex has the entries that publication adds to a stored index, in the order of their terms.
type unpublishedIndex struct {
	turn    *semaphore.Weighted // guards the rest until it is built
	built   bool
	terms   *ownIndex // it only computes terms; nil: reads have to scan
	entries []unpublishedEntry
}

type unpublishedEntry struct {
	term []byte
	rowPlace
}

// rowPlace is where a row is in unpublishedRows.partitions.
type rowPlace struct{ partition, row int }

// rowsAt returns the writes at some ascending places.
func (u *unpublishedRows) rowsAt(places []rowPlace) (list []row.Mutation) {
	for i, at := range places {
		m := u.partitions[at.partition]
		written := m.Rows[at.row]
		if m.Rows = nil; i == 0 || places[i-1].partition != at.partition {
			list = append(list, m)
		}
		last := &list[len(list)-1]
		last.Rows = append(last.Rows, written)
	}
	return list
}

// indexFor returns the index of a read, which the first such read builds. It is nil if the read has to scan.
func (u *unpublishedRows) indexFor(ctx context.Context, r *coordinator.ReadRequest) (*unpublishedIndex, error) {
	id := r.Spec.Match.Index
	known, _ := u.indexes.LoadOrStore(id, &unpublishedIndex{turn: semaphore.NewWeighted(1)})
	x := known.(*unpublishedIndex)
	if err := x.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer x.turn.Release(1)
	if !x.built {
		if x.terms, x.entries = newIndex(r.Table, id, u.x.Schema().CompileFormula), nil; x.terms == nil {
			return nil, nil
		}
		size, err := u.fillIndex(sched.AsControl(ctx), r, x)
		if err != nil {
			return nil, err
		}
		if x.built = true; u.memory.Charge(int64(size)) != nil {
			x.terms, x.entries = nil, nil
		}
		slices.SortFunc(x.entries, func(a, b unpublishedEntry) int { return bytes.Compare(a.term, b.term) })
	}
	if x.terms == nil {
		return nil, nil
	}
	return x, nil
}

// fillIndex adds the entries of all rows, and returns their memory. A write of only some of the index's columns needs
// its stored row.
func (u *unpublishedRows) fillIndex(ctx context.Context, r *coordinator.ReadRequest, x *unpublishedIndex) (size int, _ error) {
	add := func(at rowPlace, e row.Entry) {
		for _, value := range x.terms.values(u.partitions[at.partition].Key, e.Clustering, e.Fragment, row.Ever) {
			term := x.terms.term(value)
			x.entries, size = append(x.entries, unpublishedEntry{term, at}), size+indexEntryBytes+len(term)
		}
	}
	var partial []rowPlace
	for i := range u.partitions {
		for j, e := range u.partitions[i].Rows {
			if x.terms.sorted != nil && x.terms.sorted.IsPartlyIn(e.Fragment) {
				partial = append(partial, rowPlace{i, j})
			} else {
				add(rowPlace{i, j}, e)
			}
		}
	}
	for places := range slices.Chunk(partial, mergedRows) {
		rows := u.rowsAt(places)
		if err := u.addStored(ctx, r, rows); err != nil {
			return 0, err
		}
		for i, at := range places {
			if i > 0 && places[i-1].partition != at.partition {
				rows = rows[1:]
			}
			for _, e := range rowsIn(rows[0].Rows, windowOfRows(u.partitions[at.partition].Rows[at.row:at.row+1])) {
				add(at, e)
			}
		}
	}
	return size, nil
}

// find returns the ascending places of the rows that may match a read.
func (x *unpublishedIndex) find(spec *storeapi.ReadSpec) (places []rowPlace) {
	first := func(term []byte) int {
		return sort.Search(len(x.entries), func(i int) bool { return bytes.Compare(x.entries[i].term, term) >= 0 })
	}
	for _, in := range rangesOf(storeapi.Lead{Match: spec.Match, Between: spec.Between}) {
		from, to := 0, len(x.entries)
		if in.Low != nil {
			from = first(x.terms.term(in.Low))
		}
		if in.High != nil {
			to = first(successor(x.terms.term(in.High)))
		}
		for ; from < to; from++ {
			places = append(places, x.entries[from].rowPlace)
		}
	}
	slices.SortFunc(places, func(a, b rowPlace) int { return cmp.Or(a.partition-b.partition, a.row-b.row) })
	return slices.Compact(places)
}

package constraints

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A column's missing value is for the rows that are older than the column (vnodes/schema/missing.go). This file keeps it
// from all others: new rows, and rows that lose their own value to a deletion with an old timestamp.

// UnsetInFreshRows is UnsetInNewRows for writes whose rows are known not to exist.
func UnsetInFreshRows(catalog *schema.Catalog, writes []coordinator.Write) {
	for _, w := range writes {
		missing := catalog.Current(w.Table).Missing()
		for i := 0; missing.Any() && i < len(w.Mutation.Rows); i++ {
			w.Mutation.Rows[i].Fragment = missing.Unset(w.Mutation.Rows[i].Fragment)
		}
	}
}

// UnsetInNewRows adds a row.UnsetCell wherever a transaction's writes would give a row a missing value that it did not
// have. pages are those of reads, which include the rows that the writes name.
func UnsetInNewRows(catalog *schema.Catalog, writes []coordinator.Write, reads []txn.Read, pages [][]byte, now int64) error {
	var readsOf map[txn.PartitionID][]int
	for i := range writes {
		t, m := catalog.Current(writes[i].Table), &writes[i].Mutation
		if !mayLackCells(t, m) {
			continue
		}
		if readsOf == nil {
			readsOf = wholeReads(reads)
		}
		var own [][]byte
		unread := slices.Clone(m.Rows)
		for _, at := range readsOf[txn.PartitionID{Storage: m.Storage, Key: string(m.Key)}] {
			own = append(own, pages[at])
			unread = slices.DeleteFunc(unread, func(e row.Entry) bool { return readsRow(&reads[at].Spec, e.Clustering) })
		}
		if slices.ContainsFunc(unread, func(e row.Entry) bool { return lacksCells(t, e.Fragment) }) {
			return &view.SchemaChanged{Table: t.FullName(), Change: "a column was added"}
		}
		if err := unsetInPartition(t, own, m, now); err != nil {
			return err
		}
	}
	return nil
}

// wholeReads returns the places of the reads without a limit, by partition.
func wholeReads(reads []txn.Read) map[txn.PartitionID][]int {
	places := map[txn.PartitionID][]int{}
	for i := range reads {
		if spec := &reads[i].Spec; spec.RowLimit == 0 && !spec.NoRows && !spec.Reverse {
			id := txn.PartitionID{Storage: spec.Storage, Key: string(spec.Key)}
			places[id] = append(places[id], i)
		}
	}
	return places
}

func readsRow(spec *storeapi.ReadSpec, clustering []byte) bool {
	i, starts := slices.BinarySearchFunc(spec.Slices, clustering, func(s storeapi.Slice, key []byte) int {
		return bytes.Compare(s.Start, key)
	})
	return len(spec.Slices) == 0 || starts ||
		i > 0 && (spec.Slices[i-1].End == nil || bytes.Compare(clustering, spec.Slices[i-1].End) < 0)
}

// lacksCells reports whether a fragment would have a missing value if it were a whole row.
func lacksCells(t *schema.Table, fragment row.View) bool {
	cells := fragment.Index()
	return cells.LiveAt(row.Ever) &&
		slices.ContainsFunc(t.Missing().Columns, func(c *schema.Column) bool { return !cells.Has(c.ID) })
}

// mayLackCells is false for a mutation that needs no look at the stored rows.
func mayLackCells(t *schema.Table, m *row.Mutation) bool {
	return t.Missing().Any() && (len(m.Header) > 0 || slices.ContainsFunc(m.Rows, func(e row.Entry) bool {
		return lacksCells(t, e.Fragment) || row.View(e.Fragment).Deletion() != row.NoDeletion
	}))
}

// unsetInPartition is UnsetInNewRows for one mutation. It leaves the memory of the mutation's rows as it is.
func unsetInPartition(t *schema.Table, pages [][]byte, m *row.Mutation, now int64) error {
	if len(pages) == 0 || !mayLackCells(t, m) {
		return nil
	}
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return err
	}
	before, err := txn.ContentsOf(t, pages)
	if err != nil {
		return err
	}
	var added []row.Entry
	unset := func(clustering []byte, written row.View) {
		deletion := max(written.Deletion(), header.Covering(clustering))
		if cells := unsetCells(t, before.Rows[string(clustering)], written, deletion, now); cells != nil {
			added = append(added, row.Entry{Clustering: clustering, Fragment: row.View(nil).With(cells...)})
		}
	}
	for _, e := range m.Rows {
		unset(e.Clustering, e.Fragment)
		delete(before.Rows, string(e.Clustering))
	}
	for clustering := range before.Rows {
		unset([]byte(clustering), nil)
	}
	if added == nil {
		return nil
	}
	slices.SortFunc(added, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
	merged, err := row.MergeMutations([]*row.Mutation{m, {Storage: m.Storage, Token: m.Token, Key: m.Key, Rows: added}})
	if err == nil {
		*m = *merged
	}
	return err
}

// unsetCells returns the cells that one row needs. stored has its missing values, and deletion comes with the write.
func unsetCells(t *schema.Table, stored, written row.View, deletion, now int64) (cells []row.Cell) {
	if deletion != row.NoDeletion {
		stored, written = row.Shadow(nil, stored, deletion), row.Shadow(nil, written, deletion)
	}
	kept, given := stored.Index(), written.Index()
	stays := kept.LiveAt(now)
	if !stays && !given.LiveAt(row.Ever) {
		return nil
	}
	for _, c := range t.Missing().Columns {
		if !given.Has(c.ID) && (!stays || !kept.Has(c.ID)) {
			cells = append(cells, row.UnsetCell(c.ID, max(kept.MaxTimestamp(), given.MaxTimestamp())))
		}
	}
	return cells
}

package storage

import (
	"context"
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestVersionFollowsWhatReadsShow(t *testing.T) {
	e, span := expiredTable(t, 1000, 1000), vnodes.Range{Start: -1e18, End: 1e18}
	at := func(id row.StorageID, token vnodes.Token) func() error {
		m := insert(id, "k", "c", 1, "v")
		m.Token = token
		return func() error { return applyErr(e, m) }
	}
	hide := func(p row.Purge) func() error { return func() error { e.Hide(testTable, p); return nil } }
	sweep := func() error { _, err := e.Sweep(t.Context(), testTable, pastExpiry, 0, row.Never, unpaced); return err }
	for _, c := range []struct {
		name    string
		do      func() error
		changes bool
	}{
		{"a write to the first token", at(testTable, span.Start+1), true},
		{"a write to the last token", at(testTable, span.End), true},
		{"a write to another range", at(testTable, 2e18), false},
		{"a write to another table", at(memoryTable, 0), false},
		{"a flush", e.db.Flush, false},
		{"a horizon", hide(pastExpiry), true},
		{"the same horizon", hide(pastExpiry), false},
		{"a dropped column", hide(row.Purge{Horizon: pastExpiry.Horizon, Dropped: []row.ColumnID{3}}), true},
		{"a sweep", sweep, true},
		{"a sweep that finds nothing", sweep, false},
		{"a file", func() error {
			in := e.NewIngest(testTable, everything, 0)
			return errors.Join(in.Add(must(e.AppendSortedFile(context.Background(), nil, []row.Mutation{fresh(1)}))), in.Commit())
		}, true},
		{"a deleted range", func() error { return e.DeleteRange(testTable, span) }, true},
	} {
		before := must(e.Version(testTable, span))
		check(t, c.do())
		if after := must(e.Version(testTable, span)); (after != before) != c.changes {
			t.Errorf("%s: version %d, then %d", c.name, before, after)
		}
	}
	before := must(e.Version(memoryTable, span))
	if check(t, at(memoryTable, 0)()); must(e.Version(memoryTable, span)) == before {
		t.Error("a write to a memory table is not counted")
	}
}

package core_test

import (
	"context"
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestVersionFollowsWhatReadsShow(t *testing.T) {
	e, span := ExpiredTable(t, 1000, 1000), vnodes.Range{Start: -1e18, End: 1e18}
	at := func(id row.StorageID, token vnodes.Token) func() error {
		m := Insert(id, "k", "c", 1, "v")
		m.Token = token
		return func() error { return ApplyErr(e, m) }
	}
	hide := func(p row.Purge) func() error { return func() error { e.Hide(TestTable, p); return nil } }
	sweep := func() error { _, err := e.Sweep(t.Context(), TestTable, PastExpiry, 0, row.Never, Unpaced); return err }
	for _, c := range []struct {
		name    string
		do      func() error
		changes bool
	}{
		{"a write to the first token", at(TestTable, span.Start+1), true},
		{"a write to the last token", at(TestTable, span.End), true},
		{"a write to another range", at(TestTable, 2e18), false},
		{"a write to another table", at(MemoryTable, 0), false},
		{"a flush", e.DB.Flush, false},
		{"a horizon", hide(PastExpiry), true},
		{"the same horizon", hide(PastExpiry), false},
		{"a dropped column", hide(row.Purge{Horizon: PastExpiry.Horizon, Dropped: []row.ColumnID{3}}), true},
		{"a sweep", sweep, true},
		{"a sweep that finds nothing", sweep, false},
		{"a file", func() error {
			in := e.NewIngest(TestTable, Everything, 0)
			return errors.Join(in.Add(Must(e.AppendSortedFile(context.Background(), nil, []row.Mutation{Fresh(1)}))), in.Commit())
		}, true},
		{"a deleted range", func() error { return e.DeleteRange(TestTable, span) }, true},
	} {
		before := Must(e.Version(TestTable, span))
		Check(t, c.do())
		if after := Must(e.Version(TestTable, span)); (after != before) != c.changes {
			t.Errorf("%s: version %d, then %d", c.name, before, after)
		}
	}
	before := Must(e.Version(MemoryTable, span))
	if Check(t, at(MemoryTable, 0)()); Must(e.Version(MemoryTable, span)) == before {
		t.Error("a write to a memory table is not counted")
	}
}

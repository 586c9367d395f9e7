package indexing_test

import (
	"errors"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// wantAudit audits, and compares the numbers of entries: wanted, missing and stale.
func wantAudit(t *testing.T, e *storage.Engine, x storeapi.Index, fix bool, want [3]int) {
	t.Helper()
	var got [3]int
	Check(t, e.Indexes.Audit(t.Context(), x.ID, fix, func(a storeapi.Audited) { got = [3]int{got[0] + a.Entries, got[1] + len(a.Missing), got[2] + a.Stale} }))
	if got != want {
		t.Errorf("index %d, fix %t: %v entries are wanted, missing, stale; want %v", x.ID, fix, got, want)
	}
}

// The clock stands still, so the sweeper leaves the stale entry to the audit.
func TestAuditFindsAndMends(t *testing.T) { synctest.Test(t, auditFindsAndMends) }

func auditFindsAndMends(t *testing.T) {
	rows := 2 * indexing.WalkEntries
	for _, x := range []storeapi.Index{PlainIndex, plainView} {
		e := OpenTest(t, disk.Crashable())
		Check(t, SetIndexes(e, x))
		ms := []row.Mutation{Insert(TestTable, "k", "999", 0, "old")}
		for i := range rows {
			ms = append(ms, Insert(TestTable, "k", strconv.Itoa(i), 1, "a"))
		}
		Apply(t, e, ms...)
		wantAudit(t, e, x, false, [3]int{rows, 0, 1})
		s := indexing.IndexSweep{Indexes: &e.Indexes}
		entries, _, err := s.NextEntries(e.Tables.Load().Indexes[x.ID], nil, nil)
		Check(t, errors.Join(err, e.DB.Delete(entries[7].Key, pebble.NoSync)))
		wantAudit(t, e, x, false, [3]int{rows, 1, 1})
		Check(t, e.DB.Set(entries[8].Key, []byte("elsewhere"), pebble.NoSync))
		wantAudit(t, e, x, true, [3]int{rows, 2, 1})
		wantAudit(t, e, x, false, [3]int{rows, 0, 0})
		if err := e.Indexes.Audit(t.Context(), x.ID, true, func(storeapi.Audited) { Check(t, SetIndexes(e)) }); !errors.Is(err, storeapi.ErrDropped) {
			t.Errorf("dropped meanwhile: %v", err)
		}
		Check(t, e.Close())
	}
}

func TestAuditMissesNoEntryOfARowThatChanged(t *testing.T) { synctest.Test(t, auditOfAChangingRow) }

func auditOfAChangingRow(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	x, armed := plainView, false
	x.Place = func(key, clustering []byte, v row.View, now int64) (row.Position, bool) {
		if armed { // the audit has read its page
			armed = false
			Apply(t, e, Insert(TestTable, "k", "c", 2, "b"))
			sweepWholeIndex(t, e, x.ID)
		}
		return plainView.Place(key, clustering, v, now)
	}
	Check(t, SetIndexes(e, x))
	Apply(t, e, Insert(TestTable, "k", "c", 1, "a"))
	armed = true
	wantAudit(t, e, x, false, [3]int{1, 0, 0})
}

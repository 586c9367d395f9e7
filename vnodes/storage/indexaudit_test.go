package storage

import (
	"errors"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// wantAudit audits, and compares the numbers of entries: wanted, missing and stale.
func wantAudit(t *testing.T, e *Engine, x storeapi.Index, fix bool, want [3]int) {
	t.Helper()
	var got [3]int
	check(t, e.Indexes.Audit(t.Context(), x.ID, fix, func(a storeapi.Audited) { got = [3]int{got[0] + a.Entries, got[1] + len(a.Missing), got[2] + a.Stale} }))
	if got != want {
		t.Errorf("index %d, fix %t: %v entries are wanted, missing, stale; want %v", x.ID, fix, got, want)
	}
}

// The clock stands still, so the sweeper leaves the stale entry to the audit.
func TestAuditFindsAndMends(t *testing.T) { synctest.Test(t, auditFindsAndMends) }

func auditFindsAndMends(t *testing.T) {
	rows := 2 * walkEntries
	for _, x := range []storeapi.Index{plainIndex, plainView} {
		e := openTest(t, disk.Crashable())
		check(t, setIndexes(e, x))
		ms := []row.Mutation{insert(testTable, "k", "999", 0, "old")}
		for i := range rows {
			ms = append(ms, insert(testTable, "k", strconv.Itoa(i), 1, "a"))
		}
		apply(t, e, ms...)
		wantAudit(t, e, x, false, [3]int{rows, 0, 1})
		s := indexSweep{Indexes: &e.Indexes}
		entries, _, err := s.nextEntries(e.tables.Load().indexes[x.ID], nil, nil)
		check(t, errors.Join(err, e.db.Delete(entries[7].key, pebble.NoSync)))
		wantAudit(t, e, x, false, [3]int{rows, 1, 1})
		check(t, e.db.Set(entries[8].key, []byte("elsewhere"), pebble.NoSync))
		wantAudit(t, e, x, true, [3]int{rows, 2, 1})
		wantAudit(t, e, x, false, [3]int{rows, 0, 0})
		if err := e.Indexes.Audit(t.Context(), x.ID, true, func(storeapi.Audited) { check(t, setIndexes(e)) }); !errors.Is(err, storeapi.ErrDropped) {
			t.Errorf("dropped meanwhile: %v", err)
		}
		check(t, e.Close())
	}
}

func TestAuditMissesNoEntryOfARowThatChanged(t *testing.T) { synctest.Test(t, auditOfAChangingRow) }

func auditOfAChangingRow(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	x, armed := plainView, false
	x.Place = func(key, clustering []byte, v row.View, now int64) (row.Position, bool) {
		if armed { // the audit has read its page
			armed = false
			apply(t, e, insert(testTable, "k", "c", 2, "b"))
			sweepWholeIndex(t, e, x.ID)
		}
		return plainView.Place(key, clustering, v, now)
	}
	check(t, setIndexes(e, x))
	apply(t, e, insert(testTable, "k", "c", 1, "a"))
	armed = true
	wantAudit(t, e, x, false, [3]int{1, 0, 0})
}

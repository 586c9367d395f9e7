package storage

import (
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestStaticsAreFoundByEntries(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	with := func(key string, stamp int64, value string) row.Mutation {
		m, header := insert(testTable, key, "c", stamp, "of the row"), row.EmptyHeader
		header.Static = insert(testTable, key, "c", stamp, value).Rows[0].Fragment
		m.Header = header.Append(nil)
		return m
	}
	for i := range buildRows {
		apply(t, e, with(strconv.Itoa(i), 1, strconv.Itoa(i)))
	}
	x := plainIndex
	x.Static = true
	check(t, setIndexes(e, x))
	apply(t, e, with("8", 2, "7"), insert(testTable, "8", "d", 1, "more"))
	wantAudit(t, e, x, true, [3]int{buildRows, 0, 1})
	wantAudit(t, e, x, false, [3]int{buildRows, 0, 0})
	snapshot := e.NewSnapshot() // is scanned
	defer func() { check(t, snapshot.Close()) }()
	for most, read := range map[uint64]func(*storeapi.ReadSpec) ([]byte, error){
		10 * entryWork:        func(s *storeapi.ReadSpec) ([]byte, error) { return e.Read(t.Context(), s, nil) },
		uint64(3 * buildRows): func(s *storeapi.ReadSpec) ([]byte, error) { return snapshot.Read(t.Context(), s, nil) },
	} {
		spec, before := withValue(x, "7"), e.counts.entries.Load()
		spec.RowLimit, spec.WorkLimit = 1, 100
		got, err := findAll(read, *spec)
		if work := e.counts.entries.Load() - before; err != nil || len(got) != 3 || work > most {
			t.Errorf("%d rows for %d of work, %v; want 3 for %d", len(got), work, err, most)
		}
	}
}

package indexing_test

import (
	"strconv"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestStaticsAreFoundByEntries(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	with := func(key string, stamp int64, value string) row.Mutation {
		m, header := Insert(TestTable, key, "c", stamp, "of the row"), row.EmptyHeader
		header.Static = Insert(TestTable, key, "c", stamp, value).Rows[0].Fragment
		m.Header = header.Append(nil)
		return m
	}
	for i := range core.BuildRows {
		Apply(t, e, with(strconv.Itoa(i), 1, strconv.Itoa(i)))
	}
	x := PlainIndex
	x.Static = true
	Check(t, SetIndexes(e, x))
	Apply(t, e, with("8", 2, "7"), Insert(TestTable, "8", "d", 1, "more"))
	wantAudit(t, e, x, true, [3]int{core.BuildRows, 0, 1})
	wantAudit(t, e, x, false, [3]int{core.BuildRows, 0, 0})
	snapshot := e.NewSnapshot() // is scanned
	defer func() { Check(t, snapshot.Close()) }()
	for most, read := range map[uint64]func(*storeapi.ReadSpec) ([]byte, error){
		10 * core.EntryWork:        func(s *storeapi.ReadSpec) ([]byte, error) { return e.Read(t.Context(), s, nil) },
		uint64(3 * core.BuildRows): func(s *storeapi.ReadSpec) ([]byte, error) { return snapshot.Read(t.Context(), s, nil) },
	} {
		spec, before := withValue(x, "7"), e.Counts.Entries.Load()
		spec.RowLimit, spec.WorkLimit = 1, 100
		got, err := FindAll(read, *spec)
		if work := e.Counts.Entries.Load() - before; err != nil || len(got) != 3 || work > most {
			t.Errorf("%d rows for %d of work, %v; want 3 for %d", len(got), work, err, most)
		}
	}
}

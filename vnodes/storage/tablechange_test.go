package storage

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestAChangeLeavesOtherTablesAlone(t *testing.T) {
	const added = row.StorageID(tablesPerPage + 30)
	e := openTest(t, disk.Crashable())
	check(t, e.SetTables(map[row.StorageID]TableKind{testTable: Zstd}, valueIndex.ID, valueIndex))
	index := e.tables.Load().indexes[valueIndex.ID]
	change := func(c TableChange, coded ...row.StorageID) *tableSet {
		t.Helper()
		c.Highest = added
		check(t, e.ChangeTables(c))
		now := e.tables.Load()
		if !slices.Equal(now.coded, coded) || len(now.codecs) != len(coded) {
			t.Fatalf("%v and %v have codecs, want %v", now.coded, now.codecs, coded)
		}
		return now
	}
	now := change(TableChange{Tables: map[row.StorageID]TableKind{added: Snappy}}, testTable, valueIndex.ID, added)
	if now.indexes[valueIndex.ID] != index || index.gone.Load() || now.get(testTable).indexes.Load() == nil {
		t.Error("a new table has changed the index of another")
	}
	change(TableChange{Tables: map[row.StorageID]TableKind{added: OnDisk}}, testTable, valueIndex.ID)
	now = change(TableChange{Dropped: []row.StorageID{testTable}})
	if now.count != 1 || len(now.indexes) != 0 || !index.gone.Load() {
		t.Errorf("%d tables and the indexes %v are left", now.count, now.indexes)
	}
}

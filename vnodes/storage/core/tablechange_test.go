package core_test

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestAChangeLeavesOtherTablesAlone(t *testing.T) {
	const added = row.StorageID(core.TablesPerPage + 30)
	e := OpenTest(t, disk.Crashable())
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.Zstd}, ValueIndex.ID, ValueIndex))
	index := e.Tables.Load().Indexes[ValueIndex.ID]
	change := func(c core.TableChange, coded ...row.StorageID) *core.TableSet {
		t.Helper()
		c.Highest = added
		Check(t, e.ChangeTables(c))
		now := e.Tables.Load()
		if !slices.Equal(now.Coded, coded) || len(now.Codecs) != len(coded) {
			t.Fatalf("%v and %v have codecs, want %v", now.Coded, now.Codecs, coded)
		}
		return now
	}
	now := change(core.TableChange{Tables: map[row.StorageID]core.TableKind{added: core.Snappy}}, TestTable, ValueIndex.ID, added)
	if now.Indexes[ValueIndex.ID] != index || index.Gone.Load() || now.Get(TestTable).Indexes.Load() == nil {
		t.Error("a new table has changed the index of another")
	}
	change(core.TableChange{Tables: map[row.StorageID]core.TableKind{added: core.OnDisk}}, TestTable, ValueIndex.ID)
	now = change(core.TableChange{Dropped: []row.StorageID{TestTable}})
	if now.Count != 1 || len(now.Indexes) != 0 || !index.Gone.Load() {
		t.Errorf("%d tables and the indexes %v are left", now.Count, now.Indexes)
	}
}

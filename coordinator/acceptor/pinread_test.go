package acceptor

import (
	"testing"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

func TestAnOmittedTombstoneCoversAKeptCommit(t *testing.T) {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	e, err := storage.Open(storage.Options{FS: disk.Crashable(), Dir: "data", Fatal: func(err error) { t.Error(err) }})
	check(err)
	defer func() { check(e.Close()) }()
	check(e.SetTables(map[row.StorageID]storage.TableKind{testStorage: storage.OnDisk}, testStorage))
	var insert row.Builder
	insert.Add(row.Cell{Column: row.Marker, Timestamp: 1})
	deletion := row.Mutation{Storage: testStorage, Key: []byte("k"), Header: (&row.Header{Deletion: 2}).Append(nil)}
	late := row.Mutation{Storage: testStorage, Key: []byte("k"), Rows: []row.Entry{{Fragment: insert.Append(nil)}}}
	done := make(chan error, 1)
	e.Apply([]row.Mutation{deletion}, func(err error) { done <- err })
	check(<-done)

	var a Acceptor
	a.pins.byID = map[message.SnapshotID]*pin{{}: {rows: e.NewPin(nil), cut: true, kept: []keptCommit{{mutation: late}}}}
	spec := storage.ReadSpec{Storage: testStorage, Range: row.AllTokens, OmitDead: storage.AllDead}
	page, err := a.ReadPinned(t.Context(), &message.ReadMessage{Spec: spec}, nil)
	check(err)
	if first, err := row.FirstRow(page); err != nil || first != nil || row.OmittedOf(page).Count != 1 {
		t.Errorf("the page has the row %x, and omits %+v: %v", first, row.OmittedOf(page), err)
	}
}

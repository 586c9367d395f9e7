package acceptor

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readBeside reads a table that has some stored mutations, at a snapshot that has one more commit.
func readBeside(t *testing.T, spec storeapi.ReadSpec, commit row.Mutation, stored ...row.Mutation) []byte {
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	e, err := storage.Open(core.Options{FS: disk.Crashable(), Dir: "data", Fatal: func(err error) { t.Error(err) }})
	check(err)
	defer func() { check(e.Close()) }()
	x := storeapi.Index{ID: testIndex, Table: testStorage, Column: 1}
	x.Term = func(dst, value []byte) []byte { return append(dst, value...) }
	check(e.SetTables(map[row.StorageID]core.TableKind{testStorage: core.OnDisk}, x.ID, x))
	done := make(chan error, 1)
	e.Apply(stored, func(err error) { done <- err })
	check(<-done)

	var a Acceptor
	a.pins.byID = map[message.SnapshotID]*pin{{}: {rows: e.NewPin(nil), cut: true, kept: []keptCommit{{mutation: commit}}}}
	spec.Storage, spec.Range = testStorage, row.AllTokens
	page, err := a.ReadPinned(t.Context(), &message.ReadMessage{Spec: spec}, nil)
	check(err)
	return page
}

const testIndex = testStorage + 1

// insertAndDeletion returns a row whose value is its key, and a later deletion of its partition.
func insertAndDeletion(key string) (insert, deletion row.Mutation) {
	var b row.Builder
	b.Add(row.Cell{Column: 1, Timestamp: 1, Value: []byte(key)})
	return row.Mutation{Storage: testStorage, Key: []byte(key), Rows: []row.Entry{{Fragment: b.Append(nil)}}},
		row.Mutation{Storage: testStorage, Key: []byte(key), Header: (&row.Header{Deletion: 2}).Append(nil)}
}

func TestAnOmittedTombstoneCoversAKeptCommit(t *testing.T) {
	insert, deletion := insertAndDeletion("k")
	page := readBeside(t, storeapi.ReadSpec{OmitDead: storeapi.AllDead}, insert, deletion)
	if first, err := row.FirstRow(page); err != nil || first != nil || row.OmittedOf(page).Count != 1 {
		t.Errorf("the page has the row %x, and omits %+v: %v", first, row.OmittedOf(page), err)
	}
}

func TestAKeptDeletionLeavesTheIndexInUse(t *testing.T) {
	insert, deletion := insertAndDeletion("k")
	other, _ := insertAndDeletion("other")
	spec := storeapi.ReadSpec{Match: &storeapi.Match{Index: testIndex, Value: []byte("k")}}
	if first, err := row.FirstRow(readBeside(t, spec, deletion, insert, other)); err != nil || first != nil {
		t.Errorf("the page has a row that is deleted or doesn't match: %q, %v", first, err)
	}
}

func TestAnIndexReadGetsWhatAKeptDeletionLeaves(t *testing.T) {
	insert, deletion := insertAndDeletion("k")
	var newer row.Builder
	newer.Add(row.Cell{Column: 2, Timestamp: 3, Value: []byte("stays")})
	update := row.Mutation{Storage: testStorage, Key: insert.Key, Rows: []row.Entry{{Fragment: newer.Append(nil)}}}
	spec := storeapi.ReadSpec{Match: &storeapi.Match{Index: testIndex, Value: []byte("the term of NULL")}}
	first, err := row.FirstRow(readBeside(t, spec, deletion, insert, update))
	if err != nil || !bytes.Equal(first, update.Rows[0].Fragment) {
		t.Errorf("the page has the row %q: %v", first, err)
	}
}

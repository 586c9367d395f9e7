package topology

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestARebuildWritesOnlyWhatTheNodeLacks(t *testing.T) {
	write := func(key string, timestamp int64) row.Mutation {
		var b row.Builder
		b.Add(row.Cell{Column: 1, Timestamp: timestamp, Value: []byte("v")})
		rows := []row.Entry{{Fragment: b.Append(nil)}}
		return row.Mutation{Storage: 1, Token: vnodes.PartitionToken([]byte(key)), Key: []byte(key), Rows: rows}
	}
	store, err := storage.Open(core.Options{FS: disk.Memory(), Dir: "store"})
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(store.SetTables(map[row.StorageID]core.TableKind{1: core.OnDisk}, 1),
		store.ApplyParts([]row.Mutation{write("same", 1), write("newer", 1), write("deleted", 1)}))
	deleted := write("deleted", 1)
	deleted.Header = (&row.Header{Deletion: 2}).Append(nil)
	all := storeapi.ReadSpec{Storage: 1, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}}
	got := ""
	for _, m := range withoutStored(t.Context(), store, all, []row.Mutation{write("same", 1), write("newer", 2), deleted, write("new", 1)}) {
		got += string(m.Key) + " "
	}
	if err := errors.Join(err, store.Close()); err != nil || got != "newer deleted new " {
		t.Errorf("%q: %v", got, err)
	}
}

package damage

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var storeTables = map[row.StorageID]core.TableKind{1: core.OnDisk, 2: core.InBlobFiles}

func openStore(fs disk.FS) (*storage.Engine, error) {
	e, err := storage.Open(core.Options{
		FS: fs, Dir: dataDir + "/store", CacheBytes: 8 << 20, RowBytes: -1, Fatal: func(error) {}, EagerBlobBytes: 512,
	})
	if err == nil {
		_ = e.SetTables(storeTables, 2) // if the engine has stopped, the reads say so
		e.AllowRowBlobs()
	}
	return e, err
}

func valueOf(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "value %4d", i), 1000) }

// put writes a row to each table, and a system entry such as a Paxos promise.
func put(e *storage.Engine, i int) {
	var b row.Builder
	b.Add(row.Cell{Column: 1, Timestamp: 1, Value: valueOf(i)})
	for id := range storeTables {
		done := make(chan error, 1)
		m := row.Mutation{Storage: id, Token: vnodes.Token(i), Key: []byte("k"), Rows: []row.Entry{{Fragment: b.Append(nil)}}}
		e.Apply([]row.Mutation{m}, func(err error) { done <- err })
		must(0, <-done)
	}
	must(0, e.PutSystem(storeapi.Pair{Key: fmt.Sprint(i), Value: []byte("promised")}))
}

func readStore(t *testing.T, e *storage.Engine, rows int) error {
	for i := range rows {
		for id := range storeTables {
			page, err := e.Read(t.Context(), &storeapi.ReadSpec{Storage: id, Token: vnodes.Token(i), Key: []byte("k")}, nil)
			if err != nil {
				return err
			}
			if !bytes.Contains(page, valueOf(i)) {
				t.Errorf("row %d of table %d is lost without an error", i, id)
			}
		}
		entry, err := e.GetSystem(fmt.Sprint(i))
		if err != nil {
			return err
		}
		if string(entry) != "promised" {
			t.Errorf("system entry %d is lost without an error", i)
		}
	}
	return nil
}

// TestEachFileOfAStore has what TestEachFileOfANode lacks: blob files, and several WALs with unflushed writes.
func TestEachFileOfAStore(t *testing.T) {
	testscale.Require(t, testscale.CI)
	fs := disk.Crashable()
	e := must(openStore(fs))
	put(e, 0)
	firstRun := afterKill(fs)
	must(0, e.Close())
	e = must(openStore(fs))
	put(e, 1)
	must(0, e.Flush(t.Context()))

	resume := make(chan struct{})
	disable := must(fault.Enable("storage/new-table", func() error { <-resume; return nil }))
	put(e, 2)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_ = e.Flush(ended) // begins a WAL; the flush itself waits
	put(e, 3)
	oneWriteAgo := afterKill(fs)
	put(e, 4)
	killed := afterKill(fs)
	close(resume)
	disable()
	must(0, e.Close())

	s := subject{dirs: []string{dataDir}, run: func(t *testing.T, fs disk.FS) outcome {
		e, err := openStore(fs)
		if err != nil {
			return outcome{start: err}
		}
		defer func() { _ = e.Close() }() // a stopped engine repeats its error
		return outcome{read: readStore(t, e, 5)}
	}}
	s.sound, s.older = fs, firstRun
	t.Run("stop", func(t *testing.T) { s.damageEachFile(t, SSTable, Blob) })
	s.sound, s.older = killed, oneWriteAgo
	t.Run("kill", func(t *testing.T) { s.damageEachFile(t, SSTable, Blob, WAL) })
}

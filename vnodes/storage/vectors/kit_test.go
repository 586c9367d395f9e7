package vectors_test

import (
	"context"
	"encoding/binary"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const testTable = row.StorageID(7)

// everything is all tokens.
var everything = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// openTest opens an engine with one table. A fatal error fails the test.
func openTest(tb testing.TB, fs disk.FS) *storage.Engine {
	tb.Helper()
	o := core.Options{FS: fs, Dir: "data", CacheBytes: 8 << 20, Fatal: func(err error) { tb.Errorf("fatal: %v", err) }}
	o.Machine.Cores = 2 // More cores would change the memtables and the disk's reserve.
	e, err := storage.Open(o)
	check(tb, err)
	check(tb, e.SetTables(map[row.StorageID]core.TableKind{testTable: core.OnDisk}, 10))
	return e
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// apply writes and waits.
func apply(tb testing.TB, e *storage.Engine, ms ...row.Mutation) {
	tb.Helper()
	done := make(chan error, 1)
	e.Apply(ms, func(err error) { done <- err })
	check(tb, <-done)
}

type readRow struct{ key, clustering, row string }

type reader func(context.Context, *storeapi.ReadSpec, []byte) ([]byte, error)

// readAll returns the rows of all pages of a read.
func readAll(tb testing.TB, read reader, spec storeapi.ReadSpec) (rows []readRow) {
	tb.Helper()
	for {
		page, err := read(context.Background(), &spec, nil)
		check(tb, err)
		check(tb, row.CheckPage(page))
		var r row.PageReader
		r.Reset(page)
		for event, err := r.Next(); err != nil || event != row.PageEnd; event, err = r.Next() {
			if check(tb, err); event == row.PageRow {
				rows = append(rows, readRow{string(r.Key), string(r.Clustering), string(r.Row)})
			}
		}
		if spec.After = r.Stop(); spec.After == nil {
			return rows
		}
	}
}

func uint32Key(n int) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }

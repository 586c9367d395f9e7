package storetest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const BlobRowBytes = 10_000

var (
	WithBlobs   = map[row.StorageID]core.TableKind{TestTable: core.InBlobFiles, OtherTable: core.OnDisk}
	AllBlobRows = storeapi.ReadSpec{Storage: TestTable, Range: Everything}
)

func OpenBlobs(t *testing.T, fs disk.FS, change ...func(*core.Options)) *storage.Engine {
	t.Helper()
	o := core.Options{FS: fs, Dir: "data", CacheBytes: 8 << 20, Fatal: func(err error) { t.Errorf("fatal: %v", err) }}
	for _, c := range change {
		c(&o)
	}
	e := Must(storage.Open(o))
	Check(t, e.SetTables(WithBlobs, 10))
	return e
}

// BlobRow is a large row with a token of its own. Consecutive rows are far apart.
func BlobRow(i int) row.Mutation {
	m := Insert(TestTable, fmt.Sprint(i), "", 1, strings.Repeat(fmt.Sprintf("%10d", i), BlobRowBytes/10))
	m.Token = vnodes.PartitionToken(m.Key)
	return m
}

// WriteBlobs writes rows, and flushes after each 20.
func WriteBlobs(t *testing.T, e *storage.Engine, rows int) {
	for i := range rows {
		if Apply(t, e, BlobRow(i)); i%20 == 19 {
			Check(t, e.Flush(t.Context()))
		}
	}
}

func BlobDamages(r *rand.Rand) []func([]byte) []byte {
	return []func([]byte) []byte{
		func(b []byte) []byte { b[r.IntN(len(b)*9/10)] ^= 4; return b },
		func(b []byte) []byte { b[len(b)-1-r.IntN(38)] ^= 4; return b },  // the footer
		func(b []byte) []byte { b[len(b)-40-r.IntN(20)] ^= 4; return b }, // the index
		func(b []byte) []byte { return b[:r.IntN(len(b))] },
		func([]byte) []byte { return nil },
	}
}

// OpenSeparated opens a store whose test table has its large rows in blob files.
func OpenSeparated(t *testing.T, fs disk.FS, change ...func(*core.Options)) *storage.Engine {
	e := OpenTest(t, fs, append(change, func(o *core.Options) { o.EagerBlobBytes = core.LargeRowBytes })...)
	e.AllowRowBlobs()
	return e
}

// KilobyteRow is an incompressible row with a token of its own.
func KilobyteRow(i int) row.Mutation {
	value := make([]byte, 1000)
	Must(rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)}).Read(value))
	m := Insert(TestTable, fmt.Sprint(i), "", 1, string(value))
	m.Token = vnodes.PartitionToken(m.Key)
	return m
}

// laterCell adds a small cell to a KilobyteRow.
func laterCell(i int) row.Mutation {
	var b row.Builder
	b.Add(row.Cell{Column: 2, Timestamp: 2, Value: []byte("later")})
	m := KilobyteRow(i)
	m.Rows[0].Fragment = b.Append(nil)
	return m
}

func OnlyKey(m *row.Mutation) []byte {
	return append(keys.AppendPrefix(nil, m.Storage, m.Token, m.Key), keys.MarkerRow)
}

// FlushEach writes rows with Pebble's Set or Merge, so that no background job decides which of them reach a blob file.
func FlushEach(t *testing.T, e *storage.Engine, write func(k, v []byte, o *pebble.WriteOptions) error, from, to int, of func(int) row.Mutation) {
	for i := from; i < to; i++ {
		m := of(i)
		Check(t, write(OnlyKey(&m), m.Rows[0].Fragment, pebble.NoSync))
	}
	Check(t, e.Flush(t.Context()))
}

// Interleave writes blob files that each have rows from all of the ring, and compacts their keys.
func Interleave(t *testing.T, e *storage.Engine, files, rowsEach int) {
	for i := range files {
		FlushEach(t, e, e.DB.Set, i*rowsEach, (i+1)*rowsEach, KilobyteRow)
	}
	lower, upper := keys.TableSpan(TestTable)
	Check(t, e.DB.Compact(t.Context(), lower, upper, false))
	if n := len(storefile.AllBlobs(Must(e.SSTables()))); n < files {
		t.Fatalf("%d blob files, want %d", n, files)
	}
}

// DamagedUnderUpdates returns a closed store of 600 updated rows. damage spoils a blob file with 200 of them.
func DamagedUnderUpdates(t *testing.T, how func([]byte) []byte) (fs disk.FS, damage func()) {
	fs = disk.Crashable()
	e := OpenSeparated(t, fs, Uncompacted)
	Interleave(t, e, 3, 200)
	FlushEach(t, e, e.DB.Merge, 0, 600, laterCell)
	path := e.BlobPath(storefile.AllBlobs(Must(e.SSTables()))[1])
	Check(t, e.Close())
	return fs, func() { Spoil(t, fs, path, how) }
}

// CountCells returns how many rows have their large cell, and how many the later one.
func CountCells(t *testing.T, e *storage.Engine) (large, later int) {
	for _, r := range ReadAll(t, e, AllBlobRows) {
		large, later = large+len(r.Row)/1000, later+strings.Count(r.Row, "later")
	}
	return large, later
}

func Scattered(m row.Mutation) row.Mutation {
	m.Token = vnodes.Token(xxhash.Sum64(m.Key))
	return m
}

func IngestMutations(t *testing.T, e *storage.Engine, ms ...row.Mutation) {
	source := OpenTest(t, disk.Memory())
	Apply(t, source, ms...)
	in := e.NewIngest(TestTable, Everything, 0)
	for _, file := range SortedFiles(source, 0) {
		Check(t, in.Add(file))
	}
	Check(t, in.Commit())
	Check(t, source.Close())
}

package storetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func Unpaced(context.Context, int) error { return nil }

// DeletedPartition has rows of 1 KB that don't compress, under a deletion at 2.
func DeletedPartition(t *testing.T, rows int) *storage.Engine {
	e := OpenTest(t, disk.Crashable())
	t.Cleanup(func() { Check(t, e.Close()) })
	ms, value, random := []row.Mutation{HeaderMutation(TestTable, "k", row.Header{Deletion: 2})}, make([]byte, 1000), rand.NewChaCha8([32]byte{})
	for i := range rows {
		Must(random.Read(value))
		ms = append(ms, Insert(TestTable, "k", fmt.Sprint(i), 1, string(value)))
	}
	Apply(t, e, ms...)
	return e
}

// PastExpiry purges what ExpiredTable has.
var PastExpiry = row.Purge{Horizon: 100e6}

// Spread is a write of row n of a table with ten rows a partition, in the order of their keys.
func Spread(n int, c row.Cell) row.Mutation {
	var b row.Builder
	b.Add(c)
	m := RowMutation(TestTable, Uint32Key(n/10), Uint32Key(n%10), b.Append(nil))
	m.Token = vnodes.Token(n / 10)
	return m
}

func Fresh(n int) row.Mutation {
	return Spread(n, row.Cell{Column: 2, Timestamp: 200e6, Value: []byte("new")})
}

// ExpiredTable has rows that don't compress and have all expired, in files of the last level.
func ExpiredTable(tb testing.TB, rows, size int) *storage.Engine {
	e := OpenTest(tb, disk.Crashable(), func(o *core.Options) { o.RowBytes = 1 << 20 })
	tb.Cleanup(func() { Check(tb, e.Close()) })
	value, random := make([]byte, size), rand.NewChaCha8([32]byte{})
	var ms []row.Mutation
	for n := range rows {
		Must(random.Read(value))
		if ms = append(ms, Spread(n, row.Cell{Column: 1, Timestamp: 1, Expiry: 50, TTL: 50, Value: value})); len(ms) == 1000 || n == rows-1 {
			Apply(tb, e, ms...)
			ms = nil
		}
	}
	lower, upper := keys.TableSpan(TestTable)
	Check(tb, e.DB.Compact(tb.Context(), lower, upper, false))
	return e
}

// A zoned table has six zones, in rows that spread writes.
const ZonedRows, ZonedRowBytes, ZonedBytes = 2400, 10_000, ZonedRows * ZonedRowBytes

var NoHorizon = row.Purge{Horizon: row.NoDeletion}

type ZonedTable struct {
	*storage.Engine
	T *testing.T
}

func NewZonedTable(t *testing.T, fs disk.FS) *ZonedTable {
	testscale.Require(t, testscale.CI)
	z := &ZonedTable{OpenTest(t, fs, func(o *core.Options) { o.DiskFloor = 64 << 20 }), t}
	t.Cleanup(func() { Check(t, z.Close()) })
	z.Write(0, ZonedRows, row.Cell{Timestamp: 1})
	Check(t, z.CompactTable(t.Context(), TestTable))
	z.SweepOnce(NoHorizon, ZonedBytes*1.01)
	return z
}

func (z *ZonedTable) Write(from, to int, c row.Cell) {
	c.Column, c.Value = 1, make([]byte, ZonedRowBytes)
	random := rand.NewChaCha8([32]byte{})
	var ms []row.Mutation
	for n := from; n < to; n++ {
		Must(random.Read(c.Value))
		ms = append(ms, Spread(n, c))
	}
	Apply(z.T, z.Engine, ms...)
}

func RowTombstone(n int) row.Mutation {
	return Spread(n, row.Cell{Column: 1, Timestamp: 5, Kind: row.Tombstone})
}

// SweepOnce fails the test if it reads more than so many bytes.
func (z *ZonedTable) SweepOnce(p row.Purge, most int) storeapi.Census {
	z.T.Helper()
	read := 0
	census := Must(z.Sweep(z.T.Context(), TestTable, p, max(1, p.FreeUpTo)*1e6, row.Never,
		func(_ context.Context, bytes int) error { read += bytes; return nil }))
	if read > most {
		z.T.Fatalf("the sweep read %d bytes, want at most %d", read, most)
	}
	return census
}

func (z *ZonedTable) Compacted() (bytes uint64) {
	for _, level := range z.DB.Metrics().Levels {
		bytes += level.TableBytesCompacted
	}
	return bytes
}

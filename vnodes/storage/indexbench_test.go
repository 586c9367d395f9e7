package storage_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// benchIndexes are indexes that find one row of a thousand each.
func benchIndexes(n int) (list []storeapi.Index) {
	for i := range n {
		list = append(list, storeapi.Index{ID: storage.LimitTable + 1 + row.StorageID(i), Table: storage.LimitTable, Column: storage.LimitColumn, Term: func(dst, value []byte) []byte {
			return binary.BigEndian.AppendUint64(dst, binary.LittleEndian.Uint64(value[8*i:])%1000)
		}})
	}
	return list
}

func openIndexed(b *testing.B, indexes int) *storage.LimitBench {
	l, err := storage.OpenLimits(disk.Real(), b.TempDir(), core.SyncPeriodic, false)
	Check(b, err)
	Check(b, l.E().SetTables(map[row.StorageID]core.TableKind{storage.LimitTable: core.OnDisk}, storage.LimitTable+row.StorageID(indexes), benchIndexes(indexes)...))
	return l
}

// BenchmarkWriteIndexed inserts into a table with so many indexes.
func BenchmarkWriteIndexed(b *testing.B) {
	for _, indexes := range []int{0, 1, 3} {
		b.Run(fmt.Sprint("indexes=", indexes), func(b *testing.B) {
			l := openIndexed(b, indexes)
			writeN(b, l, 64)
			b.StopTimer()
			Check(b, l.E().Close())
		})
	}
}

// BenchmarkFind finds 200 of 200,000 rows, by an index and by a scan; nanoseconds a query.
func BenchmarkFind(b *testing.B) {
	l := openIndexed(b, 1)
	Check(b, l.Fill())
	x := l.E().Tables.Load().Indexes[storage.LimitTable+1]
	if err := (&indexing.Build{Owner: &l.E().Indexes, X: x}).Run(context.Background()); err != nil {
		panic(err)
	}
	value := make([]byte, storage.LimitValue)
	for _, ready := range []bool{true, false} {
		b.Run(map[bool]string{true: "index", false: "scan"}[ready], func(b *testing.B) {
			x.Ready.Store(ready)
			rows := 0
			for i := range b.N {
				binary.LittleEndian.PutUint64(value, uint64(i%1000))
				found, err := FindAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return l.E().Read(context.Background(), spec, nil) },
					storeapi.ReadSpec{Storage: storage.LimitTable, Range: Everything, Now: 1, Match: &storeapi.Match{Index: x.ID, Value: value}})
				Check(b, err)
				rows += len(found)
			}
			b.ReportMetric(float64(rows)/float64(b.N), "rows")
		})
	}
	Check(b, l.E().Close())
}

package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// benchIndexes are indexes that find one row of a thousand each.
func benchIndexes(n int) (list []storeapi.Index) {
	for i := range n {
		list = append(list, storeapi.Index{ID: limitTable + 1 + row.StorageID(i), Table: limitTable, Column: limitColumn, Term: func(dst, value []byte) []byte {
			return binary.BigEndian.AppendUint64(dst, binary.LittleEndian.Uint64(value[8*i:])%1000)
		}})
	}
	return list
}

func openIndexed(b *testing.B, indexes int) *limitBench {
	l, err := openLimits(disk.Real(), b.TempDir(), SyncPeriodic, false)
	check(b, err)
	check(b, l.e.SetTables(map[row.StorageID]TableKind{limitTable: OnDisk}, limitTable+row.StorageID(indexes), benchIndexes(indexes)...))
	return l
}

// BenchmarkWriteIndexed inserts into a table with so many indexes.
func BenchmarkWriteIndexed(b *testing.B) {
	for _, indexes := range []int{0, 1, 3} {
		b.Run(fmt.Sprint("indexes=", indexes), func(b *testing.B) {
			l := openIndexed(b, indexes)
			writeN(b, l, 64)
			b.StopTimer()
			check(b, l.e.Close())
		})
	}
}

// BenchmarkFind finds 200 of 200,000 rows, by an index and by a scan; nanoseconds a query.
func BenchmarkFind(b *testing.B) {
	l := openIndexed(b, 1)
	check(b, l.fill())
	x := l.e.tables.Load().indexes[limitTable+1]
	if err := (&build{owner: &l.e.Indexes, x: x}).run(context.Background()); err != nil {
		panic(err)
	}
	value := make([]byte, limitValue)
	for _, ready := range []bool{true, false} {
		b.Run(map[bool]string{true: "index", false: "scan"}[ready], func(b *testing.B) {
			x.ready.Store(ready)
			rows := 0
			for i := range b.N {
				binary.LittleEndian.PutUint64(value, uint64(i%1000))
				found, err := findAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return l.e.Read(context.Background(), spec, nil) },
					storeapi.ReadSpec{Storage: limitTable, Range: everything, Now: 1, Match: &storeapi.Match{Index: x.ID, Value: value}})
				check(b, err)
				rows += len(found)
			}
			b.ReportMetric(float64(rows)/float64(b.N), "rows")
		})
	}
	check(b, l.e.Close())
}

package storage_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sides runs a benchmark on raw Pebble and on the engine, in a fresh directory each.
func sides(b *testing.B, mode core.SyncMode, run func(*testing.B, *storage.LimitBench)) {
	for _, raw := range []bool{true, false} {
		b.Run(map[bool]string{true: "raw", false: "engine"}[raw], func(b *testing.B) {
			l, err := storage.OpenLimits(disk.Real(), b.TempDir(), mode, raw)
			Check(b, err)
			b.ReportAllocs()
			run(b, l)
			b.StopTimer()
			Check(b, l.E().Close())
		})
	}
}

func BenchmarkWriteSynced(b *testing.B) {
	for _, waiting := range []int{1, 16, 64, 256} {
		b.Run(fmt.Sprint("waiting=", waiting), func(b *testing.B) {
			sides(b, core.SyncBatch, func(b *testing.B, l *storage.LimitBench) { writeN(b, l, waiting) })
		})
	}
}

func BenchmarkWritePeriodic(b *testing.B) {
	sides(b, core.SyncPeriodic, func(b *testing.B, l *storage.LimitBench) { writeN(b, l, 1) })
}

// writeN keeps so many writes waiting until b.N are done.
func writeN(b *testing.B, l *storage.LimitBench, waiting int) {
	slots := make(chan struct{}, waiting)
	done := func(err error) {
		if err != nil {
			b.Error(err)
		}
		<-slots
	}
	if l.Raw() && waiting > 1 {
		work := make(chan struct{})
		for range waiting {
			go func() {
				for range work {
					slots <- struct{}{}
					l.Write(done)
				}
			}()
		}
		b.ResetTimer()
		for range b.N {
			work <- struct{}{}
		}
		close(work)
	} else {
		b.ResetTimer()
		for range b.N {
			slots <- struct{}{}
			l.Write(done)
		}
	}
	for range waiting {
		slots <- struct{}{}
	}
}

func BenchmarkReadPoint(b *testing.B) {
	sides(b, core.SyncPeriodic, func(b *testing.B, l *storage.LimitBench) {
		Check(b, l.Fill())
		buf := make([]byte, 0, 4096)
		b.ResetTimer()
		for i := range b.N {
			var err error
			if buf, err = l.Read(context.Background(), int64(i)*7919%storage.LimitRows+1, buf); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkScan reports nanoseconds a row.
func BenchmarkScan(b *testing.B) {
	sides(b, core.SyncPeriodic, func(b *testing.B, l *storage.LimitBench) {
		Check(b, l.Fill())
		buf := make([]byte, 0, 2*storeapi.DefaultByteLimit)
		b.ResetTimer()
		for n := 0; n < b.N; {
			rows, err := l.Scan(context.Background(), buf)
			Check(b, err)
			n += rows
		}
	})
}

// fillWide writes one partition of 100,000 rows.
func fillWide(b *testing.B, l *storage.LimitBench) {
	for i := range 100 {
		m := row.Mutation{Storage: storage.LimitTable, Token: 1, Key: []byte("k")}
		for j := range 1000 {
			m.Rows = append(m.Rows, row.Entry{Clustering: wideRow(i*1000 + j), Fragment: storage.LimitFragment(int64(i*1000 + j))})
		}
		Apply(b, l.E(), m)
	}
	Check(b, l.E().DB.Compact(context.Background(), []byte{0}, []byte{0xFF}, false))
}

func wideRow(n int) []byte { return fmt.Appendf(nil, "c%07d", n) }

// BenchmarkReadDeep reads one row in the middle of a wide partition, in a table without headers, and in one that has
// some elsewhere and here.
func BenchmarkReadDeep(b *testing.B) {
	for _, headers := range []string{"none", "elsewhere", "here"} {
		b.Run("headers="+headers, func(b *testing.B) {
			l, err := storage.OpenLimits(disk.Real(), b.TempDir(), core.SyncPeriodic, false)
			Check(b, err)
			h := row.EmptyHeader
			h.Deletion = -1
			switch headers {
			case "elsewhere":
				Apply(b, l.E(), row.Mutation{Storage: storage.LimitTable, Token: 2, Key: []byte("other"), Header: h.Append(nil)})
			case "here":
				Apply(b, l.E(), row.Mutation{Storage: storage.LimitTable, Token: 1, Key: []byte("k"), Header: h.Append(nil)})
			}
			fillWide(b, l)
			buf := make([]byte, 0, 4096)
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				n := i * 7919 % 100_000
				spec := storeapi.ReadSpec{Storage: storage.LimitTable, Token: 1, Key: []byte("k"), Now: 1, Slices: []storeapi.Slice{{Start: wideRow(n), End: wideRow(n + 1)}}}
				page, err := l.E().Read(context.Background(), &spec, buf)
				if err != nil || len(page) < storage.LimitValue {
					b.Fatalf("%q, %v", page, err)
				}
			}
			b.StopTimer()
			Check(b, l.E().Close())
		})
	}
}

// BenchmarkScanWide scans one partition of 100,000 rows; nanoseconds a row.
func BenchmarkScanWide(b *testing.B) {
	for _, reverse := range []bool{false, true} {
		b.Run(fmt.Sprint("reverse=", reverse), func(b *testing.B) {
			l, err := storage.OpenLimits(disk.Real(), b.TempDir(), core.SyncPeriodic, false)
			Check(b, err)
			fillWide(b, l)
			buf := make([]byte, 0, 2*storeapi.DefaultByteLimit)
			b.ReportAllocs()
			b.ResetTimer()
			spec := storeapi.ReadSpec{Storage: storage.LimitTable, Token: 1, Key: []byte("k"), Now: 1, Reverse: reverse}
			var r row.PageReader
			for n := 0; n < b.N; {
				before := l.E().Counts.Entries.Load()
				page, err := l.E().Read(context.Background(), &spec, buf)
				Check(b, err)
				n += int(l.E().Counts.Entries.Load() - before)
				spec.After, err = storage.StopOf(&r, page)
				Check(b, err)
			}
			b.StopTimer()
			Check(b, l.E().Close())
		})
	}
}

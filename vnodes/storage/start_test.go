package storage_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// BenchmarkStartAfterKill opens what a process that was killed left: tables, and a log of so many MiB.
func BenchmarkStartAfterKill(b *testing.B) {
	for _, mib := range []int{8, 16, 60} {
		b.Run(fmt.Sprintf("%dMiB", mib), func(b *testing.B) {
			dir := b.TempDir()
			live, left := filepath.Join(dir, "live"), filepath.Join(dir, "left")
			e := OpenTest(b, disk.Real(), func(o *core.Options) { o.Dir = live })
			fillKiB(b, e, 0, 16<<10)
			Check(b, e.DB.Flush())
			fillKiB(b, e, 16<<10, mib<<10)
			Check(b, os.CopyFS(left, os.DirFS(live)))
			Check(b, e.Close())
			b.ResetTimer()
			for i := range b.N {
				b.StopTimer()
				again := filepath.Join(dir, fmt.Sprint("again", i))
				Check(b, os.CopyFS(again, os.DirFS(left)))
				b.StartTimer()
				begun := time.Now()
				e, err := storage.Open(core.Options{Dir: again})
				Check(b, err)
				b.ReportMetric(float64(time.Since(begun).Microseconds())/1000, "ms/open")
				b.StopTimer()
				Check(b, e.Close())
				Check(b, os.RemoveAll(again))
				b.StartTimer()
			}
		})
	}
}

// fillKiB writes rows of 1 KiB that don't compress.
func fillKiB(tb testing.TB, e *storage.Engine, from, rows int) {
	tb.Helper()
	const window = 256
	errs := make(chan error, window)
	for i := range rows + window {
		if i >= window {
			Check(tb, <-errs)
		}
		if i < rows {
			value := make([]byte, 0, 1024)
			for len(value) < 1000 {
				token, _ := storage.LimitKey(int64((from+i)*128 + len(value)))
				value = append(value, Uint32Key(int(token))...)
			}
			m := Insert(TestTable, fmt.Sprint(from+i), "", 1, string(value))
			m.Token, _ = storage.LimitKey(int64(from + i))
			e.Apply([]row.Mutation{m}, func(err error) { errs <- err })
		}
	}
}

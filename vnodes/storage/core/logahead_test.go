package core_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TestLogAhead: a log on a disk is followed by zeros. A process that dies leaves them behind; all that was acknowledged is read back, and damage before them is
// found as ever.
func TestLogAhead(t *testing.T) {
	dir := t.TempDir()
	e := OpenTest(t, disk.Real(), func(o *core.Options) { o.Dir = filepath.Join(dir, "data") })
	const rows = 200
	for i := range rows {
		Apply(t, e, Insert(TestTable, "k", fmt.Sprintf("%03d", i), 1, string(bytes.Repeat([]byte("v"), 3000)))) // 600 kB: more than twice what is written ahead
	}
	left := filepath.Join(dir, "left")
	Check(t, os.CopyFS(left, os.DirFS(filepath.Join(dir, "data"))))
	Check(t, e.Close())
	log, b, number := newestLog(t, left)
	end := wal.RecordsEnd(b, uint32(number))
	if ahead := len(b) - end; ahead == 0 || ahead > 2*wal.AheadBytes || !allZero(b[end:]) {
		t.Errorf("%d bytes follow the records, which end at %d", ahead, end)
	}
	b[end-5000] ^= 1 // synced: witnesses behind it say so
	broken := filepath.Join(dir, "broken")
	Check(t, os.CopyFS(broken, os.DirFS(left)))
	Check(t, os.WriteFile(filepath.Join(broken, log), b, 0o644))
	if e, err := storage.Open(core.Options{Dir: broken}); !errors.Is(err, storeapi.ErrCorrupt) {
		t.Errorf("a damaged log was opened: %v, %v", e, err)
	}
	e = OpenTest(t, disk.Real(), func(o *core.Options) { o.Dir = left })
	if got := len(Values(ReadAll(t, e, Partition(TestTable, "k")))); got != rows {
		t.Errorf("%d of %d rows are left", got, rows)
	}
	Check(t, e.Close())
}

// newestLog gives a store's newest log.
func newestLog(t *testing.T, dir string) (name string, b []byte, number uint64) {
	entries, err := os.ReadDir(dir)
	Check(t, err)
	for _, entry := range entries {
		if n, ok := storefile.LogNumber(entry.Name()); ok && n >= number {
			name, number = entry.Name(), n
		}
	}
	b, err = os.ReadFile(filepath.Join(dir, name))
	Check(t, err)
	return name, b, number
}

// TestLogsStayWhereFlushesFail: what a stop could not flush in time lies in the log, and nowhere else.
func TestLogsStayWhereFlushesFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := disk.Crashable()
		e := OpenTest(t, fs)
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
		late := make(chan struct{})
		disable, err := fault.Enable("storage/new-table", func() error {
			<-late
			return errors.New("no more files")
		})
		Check(t, err)
		time.AfterFunc(2*core.CloseFlush, func() { close(late) })
		Check(t, e.Close())
		disable()
		e = OpenTest(t, fs)
		if got := Values(ReadAll(t, e, Partition(TestTable, "k"))); !slices.Equal(got, []string{"k/a=v"}) {
			t.Errorf("after a stop that could not flush: %q", got)
		}
		Check(t, e.Close())
	})
}

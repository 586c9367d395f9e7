//go:build unix

package storage_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// TestLogsTakeTheirRoom: a log takes the room of what was written to it, not that of a memtable; and a clean stop leaves none, nor what Pebble kept to write over.
func TestLogsTakeTheirRoom(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	e := OpenTest(t, disk.Real(), func(o *core.Options) { o.Dir = dir })
	fillKiB(t, e, 0, 2000) // memtables of 256 KiB, 512 KiB, 1 MiB …
	usage := func() (logs, taken int64) {
		entries, err := os.ReadDir(dir)
		Check(t, err)
		for _, entry := range entries {
			if _, ok := storefile.LogNumber(entry.Name()); ok {
				info, err := entry.Info()
				Check(t, err)
				logs++
				taken += info.Sys().(*syscall.Stat_t).Blocks * 512
			}
		}
		return logs, taken
	}
	if logs, taken := usage(); logs < 3 || taken > 2000*1100+logs*2*wal.AheadBytes {
		t.Errorf("%d logs of 2 MB of rows take %d bytes", logs, taken)
	}
	Check(t, e.Close())
	if logs, taken := usage(); logs > 0 {
		t.Errorf("a clean stop leaves %d logs of %d bytes", logs, taken)
	}
	e = OpenTest(t, disk.Real(), func(o *core.Options) { o.Dir = dir })
	if got := len(Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow}))); got != 2000 {
		t.Errorf("%d of 2000 rows are left", got)
	}
	Check(t, e.Close())
}

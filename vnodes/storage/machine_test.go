package storage_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// A flush must fit into the disk's reserve, so memtables and the reserve grow together, and only on a large disk.
func TestTheStoreFollowsItsMachine(t *testing.T) {
	small, large := hardware.Machine{Memory: 512 << 20, Cores: 1}, hardware.Machine{Memory: 512 << 30, Cores: 128}
	for _, c := range []struct {
		machine hardware.Machine
		free    uint64
		want    string
	}{
		{small, 1 << 40, "memtable 16, reserve 256, compactions 1-1"},
		{large, 1 << 40, "memtable 256, reserve 1024, compactions 4-65"},
		{large, 512 << 20, "memtable 64, reserve 256, compactions 4-65"},
	} {
		fs := &SmallDisk{FS: disk.Crashable()}
		fs.Free.Store(c.free)
		e := OpenTest(t, fs, func(o *core.Options) { o.Machine = c.machine })
		Apply(t, e, Insert(TestTable, "k", "a", 1, "v"))
		Check(t, e.DB.Flush())
		var p pebble.Options
		e.Configure(&p)
		normal, most := p.CompactionConcurrencyRange()
		got := fmt.Sprintf("memtable %d, reserve %d, compactions %d-%d", e.MemTableSize>>20, e.Space.Floor>>20, normal, most)
		if got != c.want {
			t.Errorf("%+v with %d MiB free: %s, want %s", c.machine, c.free>>20, got, c.want)
		}
		Check(t, e.Close())
	}
}

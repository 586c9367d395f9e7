package storetest

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/tablespaces"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// SmallDisk is a file system whose free space tests set.
type SmallDisk struct {
	disk.FS
	Free atomic.Uint64
}

func (d *SmallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.Free.Load(), TotalBytes: 100 << 30}, nil
}

func ReadFile(t testing.TB, fs disk.FS, name string) []byte {
	f, err := fs.Open(name)
	Check(t, err)
	b, err := io.ReadAll(f)
	Check(t, errors.Join(err, f.Close()))
	return b
}

func WriteFile(t *testing.T, fs disk.FS, name string, b []byte) {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	Check(t, err)
	_, err = f.Write(bytes.Clone(b))
	Check(t, errors.Join(err, f.Sync(), f.Close()))
}

var Seed = flag.Uint64("seed", 1, "seed of TestPowerLoss and TestFlips")

// Clones is how many crash clones TestPowerLoss takes, and how many damages TestFlips does.
func Clones() int { return testscale.Count(50, 200, 10_000) }

// Promises is what was acknowledged: nothing of it may be missing after a crash.
type Promises struct {
	Rows     map[string]bool // key/clustering=value, each written once
	Counters map[string]int  // by writer: the newest value of a row that is written again and again
	Deleted  map[string]int  // by writer: rows of partition "d<writer>" below this clustering are deleted
	System   int             // the newest value of two system entries that change together
}

func (p *Promises) Clone() *Promises {
	return &Promises{maps.Clone(p.Rows), maps.Clone(p.Counters), maps.Clone(p.Deleted), p.System}
}

// Crash is what one left, and what had been acknowledged before.
type Crash struct {
	Place string
	FS    *disk.MemFS
	*Promises
}

// Verify opens what a crash left.
func (c *Crash) Verify(t *testing.T) {
	t.Helper()
	probe, err := storage.Open(core.Options{FS: c.FS.CrashClone(vfs.CrashCloneCfg{}), Dir: "data", CacheBytes: 8 << 20, Fatal: func(error) {}})
	if err != nil {
		t.Errorf("%s: the store does not open: %v", c.Place, err)
		return
	}
	Check(t, probe.Close())
	e := OpenTest(t, c.FS)
	defer func() { Check(t, e.Close()) }()
	there := map[string]bool{}
	for _, v := range Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow})) {
		there[v] = true
		key, value, _ := strings.Cut(v, "=")
		writer, clustering, _ := strings.Cut(key, "/")
		n, _ := strconv.Atoi(value)
		switch {
		case clustering == "hot" && n < c.Counters[writer]:
			t.Errorf("%s: %s is older than %d, which was acknowledged", c.Place, v, c.Counters[writer])
		case writer[0] == 'd' && clustering < fmt.Sprintf("c%06d", c.Deleted[writer[1:]]):
			t.Errorf("%s: %s was deleted, and is back", c.Place, v)
		case clustering != "hot" && value != "v":
			t.Errorf("%s: %s was never written", c.Place, v)
		}
	}
	for v := range c.Rows {
		if !there[v] {
			t.Errorf("%s: acknowledged, lost: %s", c.Place, v)
		}
	}
	a, err := e.GetSystem("a")
	Check(t, err)
	b, err := e.GetSystem("b")
	Check(t, err)
	if n, _ := strconv.Atoi(string(a)); string(a) != string(b) || n < c.System {
		t.Errorf("%s: system entries %q and %q, %d was acknowledged", c.Place, a, b, c.System)
	}
}

// TightDisk charges SSTables against its free space.
type TightDisk struct {
	disk.FS
	mu          sync.Mutex
	Free, least int64
	linked      bool // hard links keep the space of removed files
}

type tightFile struct {
	vfs.File
	disk *TightDisk
}

func (f tightFile) Write(p []byte) (int, error) {
	f.disk.Add(-int64(len(p)))
	return f.File.Write(p)
}

func (d *TightDisk) Add(n int64) (free, least int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n < 0 || !d.linked {
		d.Free += n
	}
	d.least = min(d.least, d.Free)
	return d.Free, d.least
}

func (d *TightDisk) Set(free int64, linked bool) {
	d.mu.Lock()
	d.Free, d.least, d.linked = free, free, linked
	d.mu.Unlock()
	<-time.After(2 * space.Period)
}

func (d *TightDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	if err == nil && storefile.IsData(name) {
		f = tightFile{f, d}
	}
	return f, err
}

func (d *TightDisk) Remove(name string) error {
	if info, err := d.Stat(name); err == nil && storefile.IsData(name) {
		d.Add(info.Size())
	}
	return d.FS.Remove(name)
}

func (d *TightDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free, _ := d.Add(0)
	return vfs.DiskUsage{AvailBytes: uint64(max(0, free)), TotalBytes: 1 << 30}, nil
}

const TightFloor, TightRows = 4 << 20, 1200

func SweepOnly(t *testing.T, e *storage.Engine) {
	Must(e.Sweep(t.Context(), TestTable, row.Purge{Horizon: row.NoDeletion}, 3, 3, Unpaced))
}

const OtherTable = row.StorageID(9)

var (
	ColdDisk = []tablespace.Tablespace{{Name: "cold", Dir: "/cold"}}
	ToCold   = map[row.StorageID]tablespaces.Placement{TestTable: {Tablespace: "cold"}}
)

func SettleMoves() {
	time.Sleep(2 * tablespaces.MovePeriod)
	synctest.Wait()
}

package core_test

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/purging"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// busyNode stands in for the scheduler of a saturated node: compactions advance in proportion to their weight.
type busyNode struct {
	disk.FS
	engine  atomic.Pointer[storage.Engine] // nil: the node is not busy
	perFile time.Duration                  // without urgency
}

func (b *busyNode) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if e := b.engine.Load(); e != nil && category == "pebble-compaction" {
		time.Sleep(b.perFile / time.Duration(1+e.Urgency(core.CompactionJob)))
	}
	return b.FS.Create(name, category)
}

// Compactions only just keep up with the writes, so some level is always above its target.
func TestAManualCompactionEndsOnABusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &busyNode{FS: disk.Memory(), perFile: 400 * time.Millisecond}
		e := OpenTest(t, node, func(o *core.Options) { o.Shrink = 1024 })
		defer func() { Check(t, e.Close()) }()
		node.engine.Store(e)
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute)
		var load sync.WaitGroup
		defer load.Wait()
		defer stop()
		load.Go(func() {
			random := rand.NewChaCha8([32]byte{})
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				cell := row.Cell{Column: 1, Timestamp: time.Now().UnixMicro(), Value: make([]byte, 1000)}
				Must(random.Read(cell.Value))
				Apply(t, e, Spread(int(random.Uint64()%1000), cell))
			}
		})
		time.Sleep(2 * time.Minute)
		lower, upper := keys.TableSpan(TestTable)
		Check(t, e.CompactSpan(ctx, lower, upper))
		stop()
		time.Sleep(time.Hour)
		if running := e.Manual().Running().Load(); running != 0 {
			t.Errorf("%d manual compactions still count as running", running)
		}
	})
}

// slowDeadEnds is a table that takes longer to compact at either end than a sweep allows.
type slowDeadEnds struct{ *ZonedTable }

const rowsOfADeadEnd = 500

func newSlowDeadEnds(t *testing.T, fs disk.FS) slowDeadEnds {
	node := &busyNode{FS: fs, perFile: 2 * (1 + sched.MaxUrgency) * purging.CompactionsPerSweep} // slow at any urgency
	z := NewZonedTable(t, node)
	for _, first := range []int{0, ZonedRows - rowsOfADeadEnd} {
		for n := range rowsOfADeadEnd {
			Apply(t, z.Engine, RowTombstone(first+n))
		}
		Check(t, z.DB.Flush()) // one file for both ends would be compacted at once
	}
	node.engine.Store(z.Engine)
	return slowDeadEnds{z}
}

// freedAfterSweep sweeps the table, and returns how many of its ends are freed.
func (s slowDeadEnds) freedAfterSweep() int {
	s.SweepOnce(NoHorizon, ZonedBytes)
	return int(math.Round(float64(ZonedBytes-Must(s.Size(TestTable, Everything))) / (rowsOfADeadEnd * ZonedRowBytes)))
}

func TestASweepLeavesSlowCompactionsToTheNextOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newSlowDeadEnds(t, disk.Crashable())
		for sweeps := 1; sweeps <= 2; sweeps++ {
			if freed := table.freedAfterSweep(); freed != sweeps {
				t.Errorf("%d sweeps have freed %d ends of the table", sweeps, freed)
			}
		}
	})
}

func TestASweepOnAFullDiskFinishesSlowCompactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &TightDisk{FS: disk.Crashable(), Free: 1 << 30}
		table := newSlowDeadEnds(t, fs)
		fs.Set(60<<20, false)
		if freed := table.freedAfterSweep(); freed != 2 {
			t.Errorf("the sweep has freed %d ends of the table, want both", freed)
		}
	})
}

func TestOnlyAWaitForPebblesOwnCompactionsIsOverdue(t *testing.T) {
	compaction := func(reason string, score float64) pebble.CompactionInfo {
		return pebble.CompactionInfo{Reason: reason, Input: []pebble.LevelInfo{{Score: score}}}
	}
	var m core.ManualCompactions
	m.Wanted().Store(2)
	m.Begin(compaction("default", 0))
	for range core.Overdue * core.OvertakesPerUrgency {
		m.Begin(compaction("default", 1.5))
		m.Begin(compaction("elision-only", 0))
	}
	behindManual := m.Urgency()
	if m.End(compaction("default", 0)); behindManual != sched.MaxUrgency || m.Urgency() != core.Overdue {
		t.Errorf("the urgency is %d behind a manual compaction, and %d after it", behindManual, m.Urgency())
	}
}

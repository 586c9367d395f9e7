package core_test

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestASeekDoesNotClearTheErrorOfADamagedBlock(t *testing.T) {
	fs := disk.Crashable()
	Check(t, Layered(t, fs).Close())
	e := OpenTest(t, fs, Healing, Uncompacted)
	Check(t, disk.FlipBit(fs, LargestFile(e), 0.5))
	Apply(t, e, Insert(TestTable+1, "k", "c", 1, "v"))
	c, it := core.NewPebbleCursor(Must(e.DB.NewIter(nil)))
	it.Last()
	last := slices.Clone(c.Key())
	for more := it.First(); more; {
		more = c.Next()
	}
	if !c.SeekGE(last) {
		t.Errorf("the row behind the damaged file: %v", it.Error())
	}
	if err := c.Close(); e.AsDamage(err) == nil {
		t.Errorf("the walk ends with %v", err)
	}
	Check(t, e.Close())
}

func TestCompactionsAreUrgentWhileACutWaits(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	_, stop := e.Suspects.UntilStarved(t.Context())
	during := e.Urgency(core.CompactionJob)
	if stop(); during != sched.RecoveryUrgency || e.Urgency(core.CompactionJob) != 0 {
		t.Errorf("the urgency is %d during a cut, and %d after it", during, e.Urgency(core.CompactionJob))
	}
}

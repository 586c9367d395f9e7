package stripes_test

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/storage/stripes"
)

// A larger key is collapsed after more writes: each costs its share of what is rewritten.
func TestLargeKeysAreCollapsedLessOften(t *testing.T) {
	for _, c := range []struct {
		size, writes int // until it is collapsed
		step         stripes.Step
	}{
		{0, stripes.HotWrites, stripes.CollapseSmall}, {stripes.SmallBytes / 2, stripes.HotWrites + 16, stripes.CollapseSmall}, {1 << 20, stripes.HotWrites + 512, stripes.CollapseLarge}, {12 << 20, stripes.HotWrites + 4096, stripes.CollapseLarge},
	} {
		var h stripes.Locks
		hash := uint64(0x1234_5678_9abc_def0)
		h.Count(hash, 10, stripes.BytesPerWrite)
		h.Learn(hash, c.size)
		writes := 1
		step := stripes.LeaveKey
		for step == stripes.LeaveKey && writes < 10_000 {
			step = h.Count(hash, 10, stripes.BytesPerWrite)
			writes++
		}
		if writes != c.writes || step != c.step {
			t.Errorf("a key of %d bytes: step %d after %d writes, want %d after %d", c.size, step, writes, c.step, c.writes)
		}
	}
}

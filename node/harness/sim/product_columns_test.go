package sim

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
)

// sealedAfter is longer than storage waits before it saves the change log of a quiet table.
const sealedAfter = 25 * time.Second

// scanCrashScan fills the columnar cache, ends the processes of all members, and scans again. keep is the percentage of
// unsynced data that a crash leaves, such as the cache's files; with "all" the nodes stop cleanly instead.
func (r *productRun) scanCrashScan(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", plainTable)
	if t == nil {
		return stepSkipped
	}
	s = s.with("table", t.FullName()).with("time", "now").with("level", "quorum")
	r.deliverHints()
	r.fill(s)
	r.checkDerived(r.coordinator(s), t)
	if s.text("write") == "before-seal" {
		r.fill(s)
	}
	r.sleep(sealedAfter)
	if s.text("write") == "after-seal" {
		r.fill(s)
	}
	r.restartAll(func(i int) {
		if s.text("keep") == "all" {
			r.stop(i)
		} else {
			r.nodes.all[i].crash(disk.Cut{Keep: s.number("keep"), Seed: uint64(r.next())})
		}
	})
	r.checkDerived(r.coordinator(s), t)
	return stepRan
}

// Package deadlines gives repair and the freeing of disk space a larger share of the scheduler when they fall behind,
// and tells nodedb doctor when that is not enough. Start reading at Watcher; urgency.go has the decisions.
package deadlines

import (
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

const (
	// highUrgency is the urgency from which a job counts as behind.
	highUrgency = 5
	// expiredUrgency gives a third of the CPU to a sweep of expired values, which has to keep up with the writes.
	expiredUrgency = 3
)

// ramp rises from 0 at calm to the highest urgency at critical, which may be the smaller of the two.
func ramp(value, calm, critical float64) int {
	return int(math.Ceil(min(max((value-calm)/(critical-calm), 0), 1) * sched.MaxUrgency))
}

// repairUrgency is that of repair, given antientropy.Repairer.Lag. A round on schedule takes three quarters of the target.
func repairUrgency(lag, target time.Duration) int {
	return ramp(lag.Seconds()/target.Seconds(), 0.8, 0.95)
}

// Disk is the space of the data directory, in bytes. Total is 0 if it is not known.
type Disk struct {
	Free, Total uint64
	Full        bool // writes are refused
}

// DiskOf counts a disk as df does: without the blocks that the file system reserves, which a node can never free.
func DiskOf(usage vfs.DiskUsage, full bool) Disk {
	return Disk{Free: usage.AvailBytes, Total: usage.UsedBytes + usage.AvailBytes, Full: full}
}

// diskUrgency is that of all jobs that free space.
func diskUrgency(d Disk) int {
	switch {
	case d.Full:
		return sched.MaxUrgency
	case d.Total == 0:
		return 0
	}
	return ramp(float64(d.Free)/float64(d.Total), 0.2, 0.05)
}

// purgeUrgency is that of purging. It also rises as the dead data approaches the size of the free space.
func purgeUrgency(d Disk, backlog purge.Backlog) int {
	urgency := diskUrgency(d)
	if backlog.MuchExpired {
		urgency = max(urgency, expiredUrgency)
	}
	if d.Free > 0 {
		urgency = max(urgency, ramp(float64(backlog.DeadBytes)/float64(d.Free), 0.05, 0.5))
	}
	return urgency
}

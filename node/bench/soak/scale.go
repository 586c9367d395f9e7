package soak

import (
	"fmt"
	"maps"
	"path/filepath"
	"runtime"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/vnodes/disk"
)

const (
	// shortDay is what a day of maintenance is shortened to without a fill, so that two hours hold about a year.
	shortDay = 20 * time.Second
	// shortCycle is the least time for a cycle of faults without a fill, unless the whole run is shorter.
	shortCycle = 5 * time.Minute

	// MinFill is the smallest Options.Fill, and MaxFill the largest. The checks take 24 bytes of memory for each row.
	MinFill, MaxFill = 64 << 20, 1 << 40
	// A filled node has a tenth of its data as memory, and at least what the manual asks for.
	dataPerMemory, leastMemory = 10, 512 << 20
	// With a fill, each GiB lengthens a day and a cycle by so much. Repair reads all data in a day, the scrub in two,
	// and a cycle streams it three times.
	dayPerGiB, cyclePerGiB = 4 * time.Minute, 12 * time.Minute
	// diskPerFill is the disk space that a run takes, in multiples of the fill: four nodes whose ranges move, and a backup.
	diskPerFill = 12
)

// scale has all that follows from the size of the data.
type scale struct {
	fill int64 // the bytes of rows on each node; 0: only the small workloads
}

func (s scale) times(perGiB time.Duration) time.Duration {
	return time.Duration(float64(perGiB) * float64(s.fill) / (1 << 30)).Round(time.Second)
}

// day is the period of repair.
func (s scale) day() time.Duration { return max(shortDay, s.times(dayPerGiB)) }

// grace is the gc_grace_seconds of all tables.
func (s scale) grace() time.Duration { return max(shortDay, s.day()/2) }

// cycle is the least time for a cycle of faults, unless the whole run is shorter.
func (s scale) cycle() time.Duration { return max(shortCycle, s.times(cyclePerGiB)) }

// patience is how long a recovery or a command may take until the run fails.
func (s scale) patience() time.Duration { return max(patience, 3*s.day()) }

// judged is the shortest run whose quarters are compared.
func (s scale) judged() time.Duration { return quarters * s.cycle() }

// cyclesOf returns the number of cycles of faults in a run.
func (s scale) cyclesOf(duration time.Duration) int {
	if duration < s.judged() {
		return max(1, int(duration/s.cycle()))
	}
	return quarters * int(duration/s.judged())
}

// settings shorten the periods of maintenance.
func (s scale) settings() map[string]string {
	const sweepIntervals = 60 // indexes are swept after so many purge intervals, which must fit into the life of node 3
	settings := map[string]string{
		"cluster-name":             "soak",
		"anti-entropy-target":      s.day().String(),
		"purge-interval":           max(2*time.Second, s.day()/sweepIntervals).String(),
		"scrub-interval":           (2 * s.day()).String(),
		"max-hint-window":          (downtime / 2).String(), // a killed node thus depends on repair
		"paxos-purge-grace-period": max(time.Minute, s.grace()).String(),
		"disk-failure-limit":       "0", // it counts real weeks
	}
	if s.fill == 0 {
		maps.Copy(settings, smallNode)
	} else {
		settings["anti-entropy-throttle"] = "0" // its default is meant for a day of 24 hours
	}
	return settings
}

// smallNode makes the caches so small that the first quarter fills them.
var smallNode = map[string]string{
	"num-tokens":              "4",     // repair has a session for each range, which would else cost more than the workloads
	"sql-memory":              "64MiB", // the garbage of queries may take half of it, and would hide a leak
	"cache-size":              "16MiB",
	"row-cache-size":          "1MiB",
	"sql-columnar-cache-size": "4MiB",
}

// environment limits the memory of filled nodes, and divides the cores among them. Without a fill, it puts the rows of
// large_rows into blob files, which a node otherwise uses only for much larger tables.
func (s scale) environment() []string {
	if s.fill > 0 {
		return []string{fmt.Sprint("GOMEMLIMIT=", max(leastMemory, s.fill/dataPerMemory)),
			fmt.Sprint("GOMAXPROCS=", max(1, runtime.NumCPU()/replicas))}
	}
	return []string{fmt.Sprint("TEST_NODEDB_BLOB_BYTES=", largeValue/2)}
}

// checkRoom refuses a fill that would run out of disk space.
func (s scale) checkRoom(dir string) error {
	usage, err := disk.Real().GetDiskUsage(dir)
	if need := uint64(diskPerFill * s.fill); err == nil && usage.AvailBytes < need {
		return fmt.Errorf("the nodes and their backups need %s of disk space, and %s has %s: lower --fill, or choose "+
			"another disk with --data", humanize.IBytes(need), filepath.Dir(dir), humanize.IBytes(usage.AvailBytes))
	}
	return nil
}

package doctor

import (
	"fmt"
	"strings"
	"time"
)

// Shortage is what a node has lacked for the last minute.
type Shortage struct {
	Starved   []string      // jobs that are behind, and wait for CPU or disk
	Throttled []string      // jobs that are behind, and wait for their throttle
	Queueing  time.Duration // the mean wait of short requests, if it is long
}

func (d *Diagnosis) shortage(at string, s Shortage) {
	const grow = "Add nodes, give the machine more cores or a faster disk, or reduce the load. " +
		"The metric nodedb_scheduler_cpu_seconds_total shows which roles and jobs use the CPU."
	d.check("too-small", s.Starved != nil, Warning, at,
		"runs on a machine that is too small for its load: even with a larger share of CPU and disk, it stays behind on "+
			strings.Join(s.Starved, ", "), grow)
	d.check("too-small", s.Queueing > 0, Warning, at,
		fmt.Sprintf("runs on a machine that is too small for its load: short requests wait %v for the CPU on average",
			s.Queueing.Round(time.Millisecond)), grow)
	d.check("throttled", false, Warning, at, "", "") // lists the check
	for _, job := range s.Throttled {
		setting := "anti_entropy_throttle"
		if job == "hint_delivery" {
			setting = "hinted_handoff_throttle"
		}
		d.check("throttled", true, Warning, at, "stays behind on "+job+", because "+setting+" is too low",
			"Raise "+setting+". The job yields to requests whatever its throttle.")
	}
}

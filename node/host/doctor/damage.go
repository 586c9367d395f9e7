package doctor

import (
	"fmt"
	"strings"
)

// Damage is what a node reports of damaged files and their healing.
type Damage struct {
	Files        []string // damaged, and still in use
	Unhealed     string   // why they are; "" while they are being cut out
	Rebuilding   []string // tables with ranges that are being fetched again
	RebuildWaits string   // why the last attempt at that failed
	Incidents    int      // in the last week
	SetAside     []string // paths of the stores that the node has replaced
	ScrubOverdue bool
}

func (d *Diagnosis) damage(c *Cluster) {
	for _, m := range c.Members {
		var v Damage
		if m.Vitals != nil {
			v = m.Vitals.Damage
		}
		d.check("damage", v.Unhealed != "", Fault, m.Address,
			fmt.Sprintf("has not healed the damage in %s: %s", strings.Join(v.Files, ", "), v.Unhealed),
			"If the node waits for a node that is down, or for disk space, provide that. Otherwise see \"The only copy\" and "+
				"\"Two damaged replicas\" in the manual's page on disk failures.")
		d.check("damage", v.Files != nil && v.Unhealed == "", Warning, m.Address,
			"is removing the damage in "+strings.Join(v.Files, ", "), "No action is required. nodedb jobs shows the progress.")
		rebuilding := "is fetching damaged ranges of " + strings.Join(v.Rebuilding, ", ") + " from the other replicas"
		d.check("rebuild", v.Rebuilding != nil && v.RebuildWaits == "", Warning, m.Address, rebuilding,
			"No action is required. nodedb jobs shows the progress.")
		d.check("rebuild", v.Rebuilding != nil && v.RebuildWaits != "", Fault, m.Address, rebuilding+", and cannot finish: "+v.RebuildWaits,
			"The rebuild requires all other replicas of these ranges. Start, replace or remove those that are down. "+
				"If such a node's process runs, its store may be damaged too: read its log.")
		times := fmt.Sprintf("%d times", v.Incidents)
		if v.Incidents == 1 {
			times = "once"
		}
		d.check("damage-recent", v.Incidents > 0, Warning, m.Address, "has had damaged files "+times+" in the last week",
			"Check the disk with smartctl and dmesg, and replace it if the damage recurs.")
		d.check("set-aside", v.SetAside != nil, Warning, m.Address,
			"has replaced itself, and keeps its damaged store in "+strings.Join(v.SetAside, ", "),
			"Once nodedb status shows the node as up, delete that folder, and those of the same name in its tablespaces.")
		d.check("scrub-overdue", v.ScrubOverdue, Warning, m.Address, "has not verified all of its files for over twice scrub_interval",
			"Look at the job scheduled_scrub in nodedb jobs. If it is only slow, raise anti_entropy_throttle or scrub_interval.")
	}
}

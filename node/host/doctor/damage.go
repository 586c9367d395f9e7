package doctor

import (
	"cmp"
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

	Fix      string   // what to do about Unhealed
	GiveUp   string   // the command that gives up the node's damaged writes
	Repairs  []string // paths of the folders with the files that nodedb scrub has replaced
	DiskFull bool     // the node refuses writes
	// OldStores says what has become of the stores that the node has replaced.
	OldStores []OldStore
}

// Store adds a finding about the files of a stopped node.
func (d *Diagnosis) Store(data, severity, problem, fix string) {
	d.check("damage", true, severity, data, problem, fix)
}

// rebuildFix says what to do about RebuildWaits, which names the flag if no replica is whole.
func (v *Damage) rebuildFix() string {
	if v.GiveUp != "" && strings.Contains(v.RebuildWaits, "--accept-data-loss") {
		return "Restore a backup into a new cluster, or stop the node and give up only the damaged writes with: " + v.GiveUp
	}
	if v.DiskFull {
		return "Free disk space on the node, or delete its snapshots, which keep the replaced files. It then heals by itself."
	}
	return "The rebuild requires all other replicas of these ranges, so start those that are down. " +
		"If such a node does not start, its log says what to do."
}

// lostAdvice says what to do about a member that is permanently lost. Only a majority of the voters can replace it.
func (c *Cluster) lostAdvice(m *Member) string {
	if m.Voter && len(c.Voters) == 2 {
		return "run: nodedb recover " + cmp.Or(strings.TrimSuffix(c.HTTP, ":8181"), c.Address)
	}
	return "start a new node with --replace " + m.Address + ", or run: nodedb remove " + m.Address
}

// emptiedAdvice says what to do about a member at whose address an empty node waits.
func (c *Cluster) emptiedAdvice(m *Member) string {
	steps := "restart it with --replace " + m.Address
	if m.Voter && len(c.Voters) == 2 {
		steps = c.lostAdvice(m)
	}
	return "If the node has lost its disk, " + steps + ". Otherwise stop it, and start it on its own data directory."
}

func (d *Diagnosis) damage(c *Cluster) {
	for _, m := range c.Members {
		var v Damage
		if m.Vitals != nil {
			v = m.Vitals.Damage
		}
		d.check("damage", v.Unhealed != "", Fault, m.Address,
			fmt.Sprintf("has not healed the damage in %s: %s", strings.Join(v.Files, ", "), v.Unhealed),
			cmp.Or(v.Fix, "See the manual's page on disk failures."))
		d.check("damage", v.Files != nil && v.Unhealed == "", Warning, m.Address,
			"is removing the damage in "+strings.Join(v.Files, ", "), "No action is required. nodedb jobs shows the progress.")
		rebuilding := "is fetching damaged ranges of " + strings.Join(v.Rebuilding, ", ") + " from the other replicas"
		d.check("rebuild", v.Rebuilding != nil && v.RebuildWaits == "", Warning, m.Address, rebuilding,
			"No action is required. nodedb jobs shows the progress.")
		d.check("rebuild", v.Rebuilding != nil && v.RebuildWaits != "", Fault, m.Address, rebuilding+", and cannot finish: "+v.RebuildWaits,
			v.rebuildFix())
		times := fmt.Sprintf("%d times", v.Incidents)
		if v.Incidents == 1 {
			times = "once"
		}
		d.check("damage-recent", v.Incidents > 0, Warning, m.Address, "has had damaged files "+times+" in the last week",
			"Check the disk with smartctl and dmesg, and replace it if the damage recurs.")
		d.oldStores(m.Address, &v)
		d.check("set-aside", v.Repairs != nil, Warning, m.Address,
			"keeps the files that nodedb scrub has replaced in "+strings.Join(v.Repairs, ", "),
			"Once you have checked the data, delete that folder, and those of the same name in its tablespaces.")
		d.check("scrub-overdue", v.ScrubOverdue, Warning, m.Address, "has not verified all of its files for over twice scrub_interval",
			"Look at the job scheduled_scrub in nodedb jobs. If it is only slow, raise anti_entropy_throttle or scrub_interval.")
	}
}

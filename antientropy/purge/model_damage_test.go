package purge

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// This file damages the replicas of each state of the model in every way, and heals them by the rules of
// vnodes/storage/integrity/salvage.go and node/maintenance/topology/doubts.go. The round under way may agree meanwhile.
//
//	no lost write    a write stays if a sound block has it
//	no resurrection  a deleted write stays deleted if a replica's entry of the key, or its absence, is beyond doubt
//
// Two cases can't be decided, because a purged write looks the same as a sound one: the key is doubtful on all replicas,
// or the only copy of a write into a reopened past is doubtful. Healing keeps the former and drops the latter.

const (
	soundRowsReturn    safeguard = "salvage restores the rows that are not doubtful, whatever their age"
	doubtfulWithheld   safeguard = "salvage withholds doubtful rows up to the seal"
	unpurgedReturn     safeguard = "withheld rows return if their round has not agreed"
	undecidableReturn  safeguard = "rows that are doubtful on all replicas return"
	otherReplicasAsked safeguard = "a replica on which a row is not doubtful decides"
)

// damaged is a replica after a cut of the key's token.
type damaged struct {
	readable cell
	doubtful bool // the damaged block may have had an entry of the key
	lost     bool // it had the newest one, and readable is what lay below
}

// damages returns what may be left of a replica. A replica without damage is like the first.
func damages(m *model, r int) []damaged {
	holds := m.replicas[r].holds
	all := []damaged{{readable: holds}, {readable: holds, doubtful: true}, {doubtful: true, lost: true}}
	for _, older := range m.ops[:m.count] {
		if m.dead[older.op] || older != holds && holds.merge(older) == holds {
			all = append(all, damaged{readable: older, doubtful: true, lost: true})
		}
	}
	return all
}

// heal returns what a replica has in the end. The salvage runs under one horizon, and the fetch under another.
func (e *explorer) heal(replicas [2]damaged, salvage, fetch row.Horizon) (healed cell) {
	for _, d := range replicas {
		old := int64(d.readable.time) <= max(salvage.Sealed, salvage.Stale(0))
		switch {
		case d.readable.deleted && int64(d.readable.time) <= fetch.Agreed: // reads hide it
		case old && !d.doubtful && !e.has(soundRowsReturn):
		case !old, !d.doubtful, !e.has(doubtfulWithheld), !e.has(otherReplicasAsked),
			replicas[0].doubtful && replicas[1].doubtful && e.has(undecidableReturn),
			int64(d.readable.time) > max(fetch.Agreed, fetch.Stale(0)) && e.has(unpurgedReturn):
			healed = healed.merge(d.readable)
		}
	}
	return healed
}

func (e *explorer) checkHealing(m model) {
	now := e.horizon(&m, m.epoch)
	horizons := []row.Horizon{now}
	if m.compared {
		agreed, _ := e.raise(now, now.Sealed, uint64(m.epoch)+1)
		horizons = append(horizons, agreed)
	}
	for _, first := range damages(&m, 0) {
		for _, second := range damages(&m, 1) {
			for _, fetch := range horizons {
				replicas := [2]damaged{first, second}
				if why := judgeHealing(&m, replicas, now, e.heal(replicas, now, fetch)); why != "" {
					e.violation = fmt.Sprintf("%s by the healing of %+v", why, replicas)
				}
			}
		}
	}
}

func judgeHealing(m *model, replicas [2]damaged, h row.Horizon, got cell) string {
	newest := m.replicas[0].holds.merge(m.replicas[1].holds)
	for _, d := range replicas {
		undecidable := d.doubtful && int64(newest.time) <= h.Stale(0)
		if !d.lost && d.readable == newest && newest.op != 0 && !newest.deleted && !undecidable && got.merge(newest) != got {
			return fmt.Sprintf("the write %v is lost", newest)
		}
	}
	disproves := func(d damaged) bool { return !d.doubtful && (m.dead[got.op] || d.readable.merge(got) != got) }
	if got.op != 0 && !got.deleted && slices.ContainsFunc(replicas[:], disproves) {
		return fmt.Sprintf("the deleted write %v is back", got)
	}
	return ""
}

func exploreHealing(without safeguard, script []cell) (states int, violation string) {
	return (&explorer{without: without, raise: row.Horizon.Advance, heals: true}).explore(script)
}

func TestModelOfHealing(t *testing.T) {
	all := scripts()
	for _, script := range all[:min(len(all), testscale.Count(2, 12, len(all)))] {
		if _, violation := exploreHealing("", script); violation != "" {
			t.Fatal(violation)
		}
	}
}

func TestModelOfHealingNeedsEachSafeguard(t *testing.T) {
	deleted, kept := []cell{{time: 1}, {time: 2, deleted: true}}, []cell{{time: 2}}
	for without, script := range map[safeguard][]cell{
		soundRowsReturn: kept, unpurgedReturn: kept, undecidableReturn: kept,
		doubtfulWithheld: deleted, otherReplicasAsked: deleted,
	} {
		if _, violation := exploreHealing("", script); violation != "" {
			t.Error(violation)
		}
		if _, violation := exploreHealing(without, script); violation == "" {
			t.Errorf("nothing goes wrong without the safeguard %q", without)
		}
	}
}

package topology

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// These functions decide which node streams what from whom. They are pure: they have no clock, I/O or goroutine. The
// rule for one range is vnodes.RangeMove.

// streamTask is one range of one table to copy from all that its sources hold.
type streamTask struct {
	table *schema.Table
	span  vnodes.Range
	from  []*vnodes.Node
	stays bool   // this node is an old owner of the range, too
	sets  string // the owners before and after
}

// streamTasks lists the ranges that a node streams under a state's ring, with their sources. applied holds the members
// that have applied that ring, and lost reports those that the node must do without.
//
// Invariant: every source has applied the ring. If a range needs a source that has not, there is an error and no task.
func streamTasks(st *metalog.State, self vnodes.HostID, applied map[vnodes.HostID]bool, lost func(*vnodes.Node) bool) ([]streamTask, error) {
	var tasks []streamTask
	ready := func(m *vnodes.Node) bool { return applied[m.ID] }
	err := shares(st.Ring, st.Catalog, self, func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, me *vnodes.Node) error {
		move := moveOf(ks, rr)
		from, err := move.Sources(me, ready, lost)
		if err != nil {
			return fmt.Errorf("keyspace %s: %w", ks.Name, err)
		}
		if len(from) > 0 {
			tasks = append(tasks, streamTask{t, rr.Range, from, vnodes.Includes(rr.Replicas.Old, self), setsOf(move)})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return tasks, nil
}

// shares lists the ranges that a node copies under a ring, in the order of names and tokens, so that a simulation repeats itself.
func shares(ring *vnodes.Ring, catalog *schema.Catalog, self vnodes.HostID, each func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, self *vnodes.Node) error) error {
	me, ok := ring.Node(self)
	if !ok {
		return nil
	}
	for _, ks := range catalog.Placed(ring) {
		order := slices.Sorted(maps.Keys(ks.Tables))
		for _, rr := range ring.Place(ks.Replication).Ranges() {
			if !moveOf(ks, rr).IsTarget(me) {
				continue
			}
			for _, t := range order {
				if err := each(ks, ks.Tables[t], rr, me); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func moveOf(ks *schema.Keyspace, rr vnodes.RangeReplicas) vnodes.RangeMove {
	return vnodes.RangeMove{Replicas: rr.Replicas, Replication: ks.Replication}
}

// setsOf names all that decides the sources of a range: its replicas before and after the move, and how they are counted.
func setsOf(r vnodes.RangeMove) string {
	var b strings.Builder
	fmt.Fprint(&b, r.ByDatacenter())
	for _, side := range [][]*vnodes.Node{r.Old, r.New} {
		ids := make([]string, len(side))
		for i, m := range side {
			ids[i] = string(m.ID[:])
		}
		slices.Sort(ids)
		fmt.Fprintf(&b, "%d%s", len(ids), strings.Join(ids, ""))
	}
	return b.String()
}

// targets gives the nodes that have anything to copy under a state's ring.
func targets(st *metalog.State) map[vnodes.HostID]bool {
	all := map[vnodes.HostID]bool{}
	for _, ks := range st.Catalog.Placed(st.Ring) {
		if len(ks.Tables) == 0 {
			continue
		}
		for _, rr := range st.Ring.Place(ks.Replication).Ranges() {
			if !rr.Replicas.Moving() {
				continue
			}
			for _, m := range rr.Replicas.New {
				if !all[m.ID] && moveOf(ks, rr).IsTarget(m) {
					all[m.ID] = true
				}
			}
		}
	}
	return all
}

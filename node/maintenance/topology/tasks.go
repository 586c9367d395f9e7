package topology

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// These functions decide which node streams what from whom. They are pure: they have no clock, I/O or goroutine. The
// rule for one range is vnodes.RangeMove.

// streamTask is one range of one table, with the sources to stream it from.
type streamTask struct {
	table       *schema.Table
	span        vnodes.Range
	from        []*vnodes.Node
	stays       bool   // this node is also an old replica of the range
	replicaSets string // the old and new replicas, as replicaSetsKey encodes them
	replicas    *vnodes.Replicas
	mutual      bool // the sources must get this node's rows too
}

// streamTasks lists the ranges that a node streams under a state's ring, with their sources. applied holds the members
// that have applied that ring, and lost reports those that the node must do without.
//
// Invariant: every source has applied the ring. If a range needs a source that has not, there is an error and no task.
func streamTasks(
	st *metalog.State, self vnodes.HostID, applied map[vnodes.HostID]bool, lost func(*vnodes.Node) bool,
) ([]streamTask, error) {
	var tasks []streamTask
	ready := func(m *vnodes.Node) bool { return applied[m.ID] }
	if st.Datacenters.Merging() {
		return mergeTasks(st, self, ready, lost)
	}
	add := func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, me *vnodes.Node) error {
		move := moveOf(st, ks, rr)
		from, err := move.Sources(me, ready, lost)
		if err != nil {
			return fmt.Errorf("keyspace %s: %w", ks.Name, err)
		}
		if len(from) > 0 {
			tasks = append(tasks, streamTask{
				table: t, span: rr.Range, from: from, stays: vnodes.Includes(rr.Replicas.Old, self),
				replicaSets: replicaSetsKey(move), replicas: rr.Replicas,
			})
		}
		return nil
	}
	if err := forEachTargetRange(st, self, add); err != nil {
		return nil, err
	}
	return tasks, nil
}

// forEachTargetRange calls each for every table and range that a node streams under a ring. The order is by name and
// token, so that simulations are deterministic.
func forEachTargetRange(
	st *metalog.State, self vnodes.HostID,
	each func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, self *vnodes.Node) error,
) error {
	me, ok := st.Ring.Node(self)
	if !ok {
		return nil
	}
	for _, ks := range st.Catalog.Placed(st.Ring) {
		order := ks.Tables.Names()
		for _, rr := range st.Ring.Place(ks.Replication).Ranges() {
			if !moveOf(st, ks, rr).IsTarget(me) {
				continue
			}
			for _, t := range order {
				if err := each(ks, ks.Tables.Get(t), rr, me); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func moveOf(st *metalog.State, ks *schema.Keyspace, rr vnodes.RangeReplicas) vnodes.RangeMove {
	move := vnodes.RangeMove{Replicas: rr.Replicas, Replication: ks.Replication}
	if len(st.Absences) > 0 && move.Moving() {
		move.Absent = st.Absences.Has
	}
	return move
}

// replicaSetsKey encodes what decides the sources of a range: its old and new replicas, whether they are counted per
// datacenter, the statuses of the datacenters, and the absent members that the move does without.
func replicaSetsKey(r vnodes.RangeMove) string {
	var b strings.Builder
	fmt.Fprint(&b, r.ByDatacenter(), r.Datacenters())
	for _, side := range [][]*vnodes.Node{r.Old, r.New} {
		ids := make([]string, len(side))
		for i, m := range side {
			ids[i] = string(m.ID[:]) + strconv.FormatBool(r.WillOwe(m) || r.WillLack(m))
		}
		slices.Sort(ids)
		fmt.Fprintf(&b, "%d%s", len(ids), strings.Join(ids, ""))
	}
	return b.String()
}

// targets returns the nodes that have a range to stream under a state's ring. It leaves out those that the move
// can do without: absent members, and those on standby unless all of their datacenter is reachable.
func targets(st *metalog.State, reachable func(*vnodes.Node) bool) map[vnodes.HostID]bool {
	if st.Datacenters.Merging() {
		return mergeTargets(st)
	}
	all, absent := map[vnodes.HostID]bool{}, map[string]bool{}
	for _, d := range st.Datacenters {
		absent[d.Name] = !isWhole(st, d.Name, reachable)
	}
	for _, ks := range st.Catalog.Placed(st.Ring) {
		forEachMove(st, ks, func(_ vnodes.Range, move vnodes.RangeMove) {
			for _, m := range move.New {
				if !all[m.ID] && move.IsTarget(m) && !move.WillLack(m) && (!absent[m.DC] || move.Requires(m)) {
					all[m.ID] = true
				}
			}
		})
	}
	return all
}

// isLost reports whether the node self streams without the member m. That is so if m is being removed, or if the
// setting join_without names it. The setting counts only while self is joining, and only for an unreachable member,
// because the setting may stay for years and the address may be reused by another node.
func isLost(
	st *metalog.State, self vnodes.HostID, m *vnodes.Node, joinWithout []string, reachable func(vnodes.HostID) bool,
) bool {
	switch {
	case m.State == vnodes.StateRemoving:
		return true
	case !isNamedIn(joinWithout, m):
		return false
	}
	me, ok := st.Member(self)
	joining := ok && (me.State == vnodes.StateJoining || me.State == vnodes.StateJoiningRead)
	return joining && !reachable(m.ID)
}

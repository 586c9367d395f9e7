package topology

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file lets changes go on without members that are down (vnodes/ABSENCE.md). catchup.go has their return.

const (
	// absentAfter is how long a change waits for a member that is down. A restart usually takes less.
	absentAfter = 30 * time.Second
	// cancelAfter is how long other changes wait for a joining or leaving member that is down.
	cancelAfter = 2 * time.Minute
	// absenceInterval is how often a node looks for such members while ranges move.
	absenceInterval = 2 * time.Second
)

func isRemoving(n *vnodes.Node) bool { return n.State == vnodes.StateRemoving }

func joinsOrLeaves(n *vnodes.Node) bool { return n.State.Moving() && !isRemoving(n) }

// forEachMove calls each for every moving range of a keyspace, unless the keyspace has no tables.
func forEachMove(st *metalog.State, ks *schema.Keyspace, each func(vnodes.Range, vnodes.RangeMove)) {
	if ks.Tables.Len() == 0 {
		return
	}
	for _, rr := range st.Ring.Place(ks.Replication).Ranges() {
		if rr.Replicas.Moving() {
			each(rr.Range, moveOf(st, ks, rr))
		}
	}
}

// chooseAbsent returns those of some members that the change waits for, and can do without. The error says why it can't
// do without another. It is pure.
func chooseAbsent(st *metalog.State, down []*vnodes.Node) (chosen []*vnodes.Node, blocked error) {
	assumed := *st
	assumed.Absences = slices.Concat(st.Absences, absencesOf(down))
	awaited, required := map[vnodes.HostID]bool{}, map[vnodes.HostID]bool{}
	for _, ks := range st.Catalog.Placed(st.Ring) {
		forEachMove(&assumed, ks, func(_ vnodes.Range, move vnodes.RangeMove) {
			err := cmp.Or(move.CheckQuorums(isRemoving), checkShrinking(move))
			if err != nil && blocked == nil {
				blocked = fmt.Errorf("keyspace %s: %w", ks.Name, err)
			}
			for _, n := range move.All() {
				if move.WillOwe(n) || move.WillLack(n) {
					awaited[n.ID], required[n.ID] = true, required[n.ID] || err != nil
				}
			}
		})
	}
	stays := func(n *vnodes.Node) bool { return !awaited[n.ID] || required[n.ID] }
	return slices.DeleteFunc(slices.Clone(down), stays), blocked
}

// checkShrinking refuses to lower a replication factor so far that absent departing replicas would be half of it.
// Clients could then expect reads of those nodes to meet every quorum, although the nodes may only be cut off.
func checkShrinking(move vnodes.RangeMove) error {
	owing := slices.DeleteFunc(slices.Clone(move.Old), func(n *vnodes.Node) bool { return !move.WillOwe(n) })
	for _, absent := range owing {
		count := func(nodes []*vnodes.Node) int {
			elsewhere := func(n *vnodes.Node) bool { return move.ByDatacenter() && n.DC != absent.DC }
			return len(slices.DeleteFunc(slices.Clone(nodes), elsewhere))
		}
		tooFew := func(old, kept, owing int) bool { return 0 < kept && kept < old && kept <= 2*owing }
		if tooFew(len(move.Old), len(move.New), len(owing)) || tooFew(count(move.Old), count(move.New), count(owing)) {
			return fmt.Errorf("the replication factor cannot become this low while %s may still serve reads: start the "+
				"nodes that are down or, if they are permanently lost, remove them", listAddresses(owing))
		}
	}
	return nil
}

func absencesOf(nodes []*vnodes.Node) (absences row.Absences) {
	for _, n := range nodes {
		absences = append(absences, row.Absence{Host: n.ID})
	}
	return absences
}

// newDebts returns what the absent members have to catch up on if the change ends now, or why it can't. It is pure.
func newDebts(st *metalog.State) (added row.Absences, blocked error) {
	if len(st.Absences) == 0 {
		return nil, nil
	}
	added = make(row.Absences, len(st.Absences))
	for _, ks := range st.Catalog.Placed(st.Ring) {
		lacks, owes := map[vnodes.HostID][]vnodes.Range{}, map[vnodes.HostID][]vnodes.Range{}
		forEachMove(st, ks, func(span vnodes.Range, move vnodes.RangeMove) {
			// The targets have checked the old replicas, because only a target knows its join_without.
			blocked = cmp.Or(blocked, move.CheckQuorums(move.WillOwe), checkShrinking(move))
			for _, n := range move.All() {
				if move.WillOwe(n) {
					owes[n.ID] = vnodes.AppendRange(owes[n.ID], span)
				} else if move.WillLack(n) {
					lacks[n.ID] = vnodes.AppendRange(lacks[n.ID], span)
				}
			}
		})
		if blocked != nil {
			return nil, fmt.Errorf("keyspace %s: %w", ks.Name, blocked)
		}
		var tables []row.StorageID
		for t := range ks.Tables.All() {
			tables = append(tables, t.Storage)
		}
		slices.Sort(tables)
		for i, a := range st.Absences {
			debts := row.AddDebt(added[i].Debts, row.Debt{Kind: row.Lacks, Tables: tables, Ranges: lacks[a.Host]})
			debts = row.AddDebt(debts, row.Debt{Kind: row.Owes, Tables: tables, Ranges: owes[a.Host]})
			added[i] = row.Absence{Host: a.Host, Debts: debts}
		}
	}
	return slices.DeleteFunc(added, func(a row.Absence) bool { return len(a.Debts) == 0 }), nil
}

// holdsOthers reports whether a change is under way that is not of some joining or leaving members. It is pure.
func holdsOthers(st *metalog.State, members []*vnodes.Node) bool {
	if st.Catalog.Moving() || st.Catalog.SpansMoving() {
		return true
	}
	return slices.ContainsFunc(st.Ring.Nodes(), func(n *vnodes.Node) bool {
		isOrReplaces := func(m *vnodes.Node) bool {
			return m.ID == n.ID || isRemoving(n) && slices.Equal(m.Tokens, n.Tokens)
		}
		relocates := n.Then().Rack != n.Rack || n.Then().Weight != n.Weight // and does not only inherit tokens
		return relocates || n.State.Moving() && !slices.ContainsFunc(members, isOrReplaces)
	})
}

// downSince holds the members of active datacenters that are down, and when this node first saw that.
type downSince map[vnodes.HostID]time.Time

// look updates the map. It returns the members that a change has waited for long enough: those that keep their state,
// and those that join or leave. It is pure.
func (d downSince) look(
	st *metalog.State, now time.Time, delay time.Duration, alive func(vnodes.HostID) bool,
) (normal, changing []*vnodes.Node) {
	for _, n := range st.Ring.Nodes() {
		since, known := d[n.ID]
		switch waited := now.Sub(since) - delay; {
		case alive(n.ID) || !takesPart(n) || st.Ring.Status(n.DC) != vnodes.Active,
			n.State == vnodes.StateNormal && st.Absences.Has(n.ID):
			delete(d, n.ID)
		case !known:
			d[n.ID] = now
		case n.State == vnodes.StateNormal && waited >= absentAfter:
			normal = append(normal, n)
		case waited >= cancelAfter:
			changing = append(changing, n)
		}
	}
	return normal, changing
}

// absenceWatcher is the job that goes on without other members, or catches up after this node's own absence.
type absenceWatcher struct {
	*Manager
	down downSince
}

// WatchAbsences lets changes go on without members that are down, and catches up if this node is such a member, until
// ctx ends. It is a job of its own, because Run may be waiting for those members.
func (tm *Manager) WatchAbsences(ctx context.Context) {
	w := &absenceWatcher{Manager: tm, down: downSince{}}
	step := func(ctx context.Context, run *background.Run) (err error) {
		switch st := tm.Log.State(); {
		case st.Absences.Has(tm.Self):
			clear(w.down)
			err = w.catchUp(ctx, st)
			run.After(absenceInterval)
		case st.Moving() && !st.Datacenters.SuspendMoves():
			if err = w.doWithoutDown(ctx, st); err == nil {
				run.Skip()
			}
			run.After(absenceInterval)
		default:
			clear(w.down)
			run.Skip()
			run.Drained()
		}
		tm.absenceWait.record(ctx, tm.Logger, err)
		return err
	}
	background.Loop(ctx, background.Job{Name: "absent_members", AtStart: true, Wake: tm.absenceWakeup, Step: step})
}

// doWithoutDown marks members as absent, and cancels the joins and decommissions that hold up other changes.
func (w *absenceWatcher) doWithoutDown(ctx context.Context, st *metalog.State) (err error) {
	rank, proposes := w.rankAmongActive(st)
	normal, changing := w.down.look(st, time.Now(), turnOf(rank), w.Cluster.Alive)
	if !proposes {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, steadyFor)
	defer cancel()
	var blocked error
	if len(normal) > 0 {
		normal, blocked = chooseAbsent(st, normal)
	}
	if len(normal) > 0 {
		err = w.markAbsent(ctx, st, normal)
	} else if len(changing) > 0 && holdsOthers(st, changing) {
		err = w.cancelChangesOf(ctx, st, changing)
	}
	if err != nil {
		clear(w.down) // this node may be the one that is cut off
	}
	return cmp.Or(err, blocked)
}

func (w *absenceWatcher) markAbsent(ctx context.Context, st *metalog.State, nodes []*vnodes.Node) error {
	entry := &metalog.Entry{Kind: metalog.EntryAbsent, Absences: absencesOf(nodes)}
	return w.proposeAt(ctx, st, entry, "topology changes go on without nodes that are down: "+listAddresses(nodes))
}

// cancelChangesOf takes the next step to cancel the joins and decommissions of some members. They become absent first,
// which tells a joining node that no operator has cancelled its join.
func (w *absenceWatcher) cancelChangesOf(ctx context.Context, st *metalog.State, nodes []*vnodes.Node) error {
	if slices.ContainsFunc(nodes, func(n *vnodes.Node) bool { return !st.Absences.Has(n.ID) }) {
		return w.markAbsent(ctx, st, nodes)
	}
	steps := slices.DeleteFunc(cancelSteps(st), func(s metalog.Step) bool { return !vnodes.Includes(nodes, s.Host) })
	entry := &metalog.Entry{Kind: metalog.EntryMove, Steps: steps}
	_, _, err := w.Log.ProposeIf(ctx, entry, func(now *metalog.State) error {
		if now.RingEpoch != st.RingEpoch {
			return errNewRing
		}
		return nil
	})
	if err == nil {
		w.Logger.Warn("cancelled the joins and decommissions of nodes that are down, because other changes waited for "+
			"them; a join begins again when its node returns, and a decommission has to be repeated",
			"nodes", listAddresses(nodes))
	} else if w.Log.State().RingEpoch != st.RingEpoch {
		return nil // the next step decides again
	}
	return err
}

func listAddresses(nodes []*vnodes.Node) string {
	addresses := make([]string, len(nodes))
	for i, n := range nodes {
		addresses[i] = n.Address
	}
	slices.Sort(addresses)
	return api.ListNames(addresses)
}

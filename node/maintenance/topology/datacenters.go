package topology

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

const (
	// watchInterval is how often a node looks at the datacenters, while one is not active or ranges move.
	watchInterval = 500 * time.Millisecond
	// steadyFor is how long a datacenter must be reachable before quorums count it again. The time doubles, at most
	// maxDoublings times, with each further outage of the last outageMemory.
	steadyFor    = 10 * time.Second
	maxDoublings = 3
	outageMemory = 15 * time.Minute
	// abandonAfter is how long a node on standby may be unreachable before its join or decommission is cancelled.
	abandonAfter = 10 * time.Second
)

// datacenterWatch decides on the changes of status that need no operator, because none of them can lose a write: a
// return, the fallback from it, and the pause of a datacenter that is being added. It is pure.
type datacenterWatch struct {
	statuses vnodes.Datacenters     // at the last look
	outages  map[string][]time.Time // when quorums stopped counting a datacenter
	due      map[string]dueStep     // by datacenter
}

// watchStep is an entry that a datacenterWatch wants, once the reason for it has lasted.
type watchStep struct {
	entry   *metalog.Entry
	meaning string
	after   time.Duration
}

type dueStep struct {
	meaning string
	since   time.Time
}

func newDatacenterWatch() *datacenterWatch {
	return &datacenterWatch{outages: map[string][]time.Time{}}
}

// look returns a step whose reason has lasted for its own time and for stagger, or nil.
func (w *datacenterWatch) look(
	st *metalog.State, now time.Time, stagger time.Duration, reachable func(*vnodes.Node) bool,
) (ripe *watchStep) {
	w.countOutages(st, now)
	was := w.due
	w.due = map[string]dueStep{}
	for _, dc := range datacentersOf(st) {
		step := w.stepFor(st, st.Datacenters.Get(dc), reachable)
		if step == nil {
			continue
		}
		if w.due[dc] = was[dc]; was[dc].meaning != step.meaning {
			w.due[dc] = dueStep{step.meaning, now}
		}
		if ripe == nil && now.Sub(w.due[dc].since) >= step.after+stagger {
			ripe = step
		}
	}
	return ripe
}

func (w *datacenterWatch) countOutages(st *metalog.State, now time.Time) {
	counts := func(d vnodes.Datacenter) bool { return d.Status.Awaited() && !d.Paused }
	for _, d := range st.Datacenters {
		if !counts(d) && counts(w.statuses.Get(d.Name)) {
			recent := slices.DeleteFunc(w.outages[d.Name], func(at time.Time) bool { return now.Sub(at) > outageMemory })
			w.outages[d.Name] = append(recent, now)
		}
	}
	w.statuses = st.Datacenters
}

// datacentersOf returns the names of the datacenters that have members or a status, sorted.
func datacentersOf(st *metalog.State) (names []string) {
	for _, d := range st.Datacenters {
		names = append(names, d.Name)
	}
	for _, n := range st.Ring.Nodes() {
		if !slices.Contains(names, n.DC) {
			names = append(names, n.DC)
		}
	}
	slices.Sort(names)
	return names
}

// stepFor returns what should happen to a datacenter if nothing changes, or nil.
func (w *datacenterWatch) stepFor(st *metalog.State, d vnodes.Datacenter, reachable func(*vnodes.Node) bool) *watchStep {
	set := func(after time.Duration, meaning string) *watchStep {
		entry := &metalog.Entry{Kind: metalog.EntryDatacenter, Datacenter: d}
		return &watchStep{entry, fmt.Sprintf("datacenter %s %s", d.Name, meaning), after}
	}
	steady := steadyFor << min(max(len(w.outages[d.Name])-1, 0), maxDoublings)
	switch whole := isWhole(st, d.Name, reachable); {
	case d.Status == vnodes.Active:
		adds, stops := addition(st, d.Name, whole, reachable)
		if stops == d.Paused {
			return nil
		}
		if d.Paused = stops; stops {
			return set(0, "is unreachable while it gains ranges: their move is paused, and quorums do without it")
		}
		if !adds {
			steady = 0
		}
		return set(steady, "no longer pauses the moves of ranges")
	case d.Status == vnodes.Returning && !whole:
		d.Status = vnodes.Standby
		return set(0, "is on standby again: some of its nodes became unreachable while it was returning")
	case !whole:
		return abandonedMoves(st, d.Name, reachable)
	case d.Status == vnodes.Standby && !d.AwaitsFailback() && mayReturn(st, d.Name, reachable):
		d.Status = vnodes.Returning
		return set(steady, "is returning from standby: all its nodes are reachable")
	}
	return nil
}

// isWhole reports whether all members of a datacenter that may hold data are reachable.
func isWhole(st *metalog.State, dc string, reachable func(*vnodes.Node) bool) bool {
	return !slices.ContainsFunc(st.Ring.Nodes(), func(n *vnodes.Node) bool { return n.DC == dc && takesPart(n) && !reachable(n) })
}

// anyRange reports whether a test holds for some run of ranges in a keyspace that has tables.
func anyRange(st *metalog.State, test func(*vnodes.Replicas, vnodes.Replication) bool) bool {
	return len(keyspacesWithRange(st, test)) > 0
}

// keyspacesWithRange returns the sorted names of the keyspaces with tables in which a test holds for some run of ranges.
func keyspacesWithRange(st *metalog.State, test func(*vnodes.Replicas, vnodes.Replication) bool) (names []string) {
	for _, ks := range st.Catalog.Placed(st.Ring) {
		place := st.Ring.Place(ks.Replication)
		for at := vnodes.FirstBoundary; at != vnodes.LastBoundary && ks.Tables.Len() > 0; {
			replicas, end := place.RunAfter(at)
			if at = end; test(replicas, ks.Replication) {
				names = append(names, ks.Name)
				break
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// isAvailable reports whether the reachable replicas meet a level.
func isAvailable(l consistency.Level, r *vnodes.Replicas, rep vnodes.Replication, reachable func(*vnodes.Node) bool) bool {
	t, err := consistency.NewWrite(l, r, rep, "")
	absent := func(n *vnodes.Node) bool { return n.State == vnodes.StateRemoving || !reachable(n) }
	return err == nil && t.Enough(slices.DeleteFunc(slices.Clone(r.All()), absent))
}

// addition reports whether a datacenter is gaining ranges of which it has no replica, and whether its unreachable nodes
// would stop requests to such a range that the old replicas can serve. It looks only if that can change anything.
func addition(st *metalog.State, dc string, whole bool, reachable func(*vnodes.Node) bool) (adds, stops bool) {
	if !st.Moving() || whole && !st.Datacenters.Get(dc).Paused {
		return false, false
	}
	inside := func(n *vnodes.Node) bool { return n.DC == dc }
	absent := func(n *vnodes.Node) bool { return inside(n) && !reachable(n) }
	resumed := st.Datacenters.With(vnodes.Datacenter{Name: dc})
	stops = anyRange(st, func(r *vnodes.Replicas, rep vnodes.Replication) bool {
		if slices.ContainsFunc(r.Old, inside) || !slices.ContainsFunc(r.New, inside) {
			return false
		}
		adds = true
		return slices.ContainsFunc(r.New, absent) && !isAvailable(consistency.EachQuorum, r.Under(resumed), rep, reachable) &&
			isAvailable(consistency.Quorum, r.Before(), rep.Former(), reachable)
	})
	return adds, stops
}

// mayReturn reports whether a datacenter can return without stopping any range.
func mayReturn(st *metalog.State, dc string, reachable func(*vnodes.Node) bool) bool {
	return !st.Datacenters.Any(vnodes.Withdrawing) && len(blockingKeyspaces(st, dc, reachable)) == 0
}

// BlockingKeyspaces returns the keyspaces that keep a datacenter on standby even when all its nodes are reachable.
func BlockingKeyspaces(st *metalog.State, dc string, isUp func(vnodes.HostID) bool) []string {
	if st.Datacenters.Get(dc).Status != vnodes.Standby {
		return nil
	}
	return blockingKeyspaces(st, dc, func(n *vnodes.Node) bool { return n.DC == dc || isUp(n.ID) })
}

// blockingKeyspaces returns the keyspaces in which a range would lose its quorum if a datacenter returned. A datacenter
// without members is blocked by every keyspace that names it, because its return deletes its record.
func blockingKeyspaces(st *metalog.State, dc string, reachable func(*vnodes.Node) bool) []string {
	empty := !slices.ContainsFunc(st.Ring.Nodes(), func(n *vnodes.Node) bool { return n.DC == dc && takesPart(n) })
	returning := st.Datacenters.With(vnodes.Datacenter{Name: dc, Status: vnodes.Returning})
	return keyspacesWithRange(st, func(r *vnodes.Replicas, rep vnodes.Replication) bool {
		return empty && rep.Datacenters[dc]+rep.Former().Datacenters[dc] > 0 ||
			isAvailable(consistency.Quorum, r, rep, reachable) && !isAvailable(consistency.Quorum, r.Under(returning), rep, reachable)
	})
}

// abandonedMoves returns the step that cancels the moves of a datacenter's members, if a node that joins or leaves it
// is unreachable. Such a move can't be settled without that node, and all other moves would wait for it.
// REQUIRES: the datacenter is not awaited.
func abandonedMoves(st *metalog.State, dc string, reachable func(*vnodes.Node) bool) *watchStep {
	abandoned := false
	steps := slices.DeleteFunc(cancelSteps(st), func(s metalog.Step) bool {
		n, _ := st.Ring.Node(s.Host)
		abandoned = abandoned || n.DC == dc && s.From != s.To && !reachable(n)
		return n.DC != dc
	})
	if !abandoned {
		return nil
	}
	meaning := fmt.Sprintf("cancelled the joins and decommissions in datacenter %s, which is on standby and unreachable", dc)
	return &watchStep{&metalog.Entry{Kind: metalog.EntryMove, Steps: steps}, meaning, abandonAfter}
}

// WatchDatacenters proposes the steps of a datacenterWatch until ctx ends. It is a job of its own, because Run may be
// streaming from the very datacenter that has become unreachable.
func (tm *Manager) WatchDatacenters(ctx context.Context) {
	watch, started := newDatacenterWatch(), time.Now()
	step := func(ctx context.Context, run *background.Run) error {
		st := tm.Log.State()
		if len(st.Datacenters) > 0 || st.Moving() && len(datacentersOf(st)) > 1 {
			run.After(watchInterval)
		}
		rank, proposes := tm.rankAmongActive(st)
		ripe := watch.look(st, time.Now(), time.Duration(rank)*proposalStagger, tm.reachable)
		if ripe == nil || !proposes || time.Since(started) < refillGrace {
			run.Skip()
			return nil
		}
		clear(watch.due) // if the step fails, its reason has to last again
		ctx, cancel := context.WithTimeout(ctx, steadyFor)
		defer cancel()
		if d := ripe.entry.Datacenter; d.Status == vnodes.Returning {
			if err := tm.checkFollows(ctx, st, d.Name); err != nil {
				return err
			}
		}
		return tm.proposeAt(ctx, st, ripe.entry, ripe.meaning)
	}
	background.Loop(ctx, background.Job{
		Name: "datacenter_status", Control: true, AtStart: true, Wake: tm.watchWakeup, Step: step,
	})
}

// rankAmongActive is rank among the members with tokens in active datacenters, and reports whether this node is one of
// them. A tie-breaker has no say, because it may reach both sides of a cut.
func (tm *Manager) rankAmongActive(st *metalog.State) (before int, active bool) {
	for _, n := range st.Ring.Nodes() {
		switch {
		case st.Ring.Status(n.DC) != vnodes.Active || !takesPart(n) || len(n.Tokens) == 0:
		case n.ID == tm.Self:
			return before, true
		case tm.reachable(n):
			before++
		}
	}
	return before, false
}

// checkFollows returns an error unless all nodes of a datacenter have applied a state's ring from this node's log, and
// the other active nodes reach them too.
func (tm *Manager) checkFollows(ctx context.Context, st *metalog.State, dc string) error {
	applied := tm.appliedMembers(ctx, st, func(n *vnodes.Node) bool { return n.DC == dc })
	if !isWhole(st, dc, func(n *vnodes.Node) bool { return applied[n.ID] }) {
		return fmt.Errorf("datacenter %s can't return yet: not all of its nodes have applied the current metadata", dc)
	}
	failures := make([]error, len(st.Members))
	var all sync.WaitGroup
	for i := range st.Members {
		if n := &st.Members[i].Node; st.Ring.Status(n.DC) == vnodes.Active && len(n.Tokens) > 0 {
			all.Add(1)
			tm.Peers.AskWithLinks(n, func(r peers.Report, err error) {
				defer all.Done()
				if err == nil && r.Links != nil {
					failures[i] = checkReaches(st.Ring, n, r.Links.Broken, dc)
				}
			})
		}
	}
	all.Wait()
	return cmp.Or(failures...)
}

// checkReaches returns an error if one of a node's broken links leads to a datacenter. That node would take the
// datacenter's return back at once.
func checkReaches(ring *vnodes.Ring, from *vnodes.Node, broken []string, dc string) error {
	for _, n := range ring.Nodes() {
		if n.DC == dc && takesPart(n) && slices.Contains(broken, n.Address) {
			return fmt.Errorf("datacenter %s can't return yet: %s can't reach %s", dc, from.Address, n.Address)
		}
	}
	return nil
}

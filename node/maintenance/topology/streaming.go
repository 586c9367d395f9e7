package topology

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// streamTries is how often a page is requested, retryInterval apart, before the range is left for a later attempt.
const streamTries = 20

var (
	// streamWorkers is how many ranges are streamed at once from nearby sources; streamPage the bytes asked for at a time.
	streamWorkers = sizes.Vary("topology.streamWorkers", 4, 1)
	streamPage    = sizes.Vary("topology.streamPage", 1<<20, 128)
)

const topologyJob = "topology"

// setMoveUrgency gives sources and targets a larger share while they restore the replicas of a lost member. A move is
// also as urgent as repair: the ranges that move can't be repaired, and a new node is the cure for an overloaded cluster.
func setMoveUrgency(s *sched.Scheduler, st *metalog.State) {
	urgency := s.Urgency(stream.RepairJob)
	if slices.ContainsFunc(st.Ring.Nodes(), isRemoving) {
		urgency = max(urgency, sched.RecoveryUrgency)
	}
	s.SetUrgency(topologyJob, urgency)
	s.SetUrgency(stream.Streaming.Owner, urgency)
}

// streamRanges streams all ranges of which this node is a target, syncs them to disk, and reports the ring as streamed.
// A leaving node hands over its hints and logged batches before it reports. An absent node catches up first.
func (tm *Manager) streamRanges(ctx context.Context, st *metalog.State) error {
	if tm.streamedRing == st.RingEpoch || st.Absences.Has(tm.Self) && !st.Datacenters.Merging() {
		return nil
	}
	if tm.Cluster.View().Epoch < st.Epoch {
		return errNotApplied
	}
	applied, sources := tm.answers.applied, tm.possibleSources(st)
	maps.DeleteFunc(applied, func(id vnodes.HostID, _ bool) bool {
		return !tm.Cluster.Alive(id) || tm.Transport.Broken(id)
	})
	maps.Copy(applied, tm.appliedMembers(ctx, st, func(n *vnodes.Node) bool { return sources(n) && !applied[n.ID] }))
	tasks, err := streamTasks(st, tm.Self, applied, tm.lostMembers(st, applied))
	if err != nil {
		return err
	}
	tm.warnOfSkipped(st, applied)
	todo := slices.DeleteFunc(slices.Clone(tasks), func(t streamTask) bool { return tm.streamedRanges.has(&t) })
	tm.progress.Store(&Progress{Ranges: len(tasks), Done: len(tasks) - len(todo)})
	tm.reportProgress(ctx)
	if err := tm.stream(ctx, st.RingEpoch, todo); err != nil {
		clear(applied) // the next attempt may do without a source that no longer answers
		return err
	}
	if err := tm.Store.Sync(); err != nil {
		return err
	}
	lost := tm.lostMembers(st, applied)
	skipped := func(n *vnodes.Node) bool { return !isRemoving(n) && lost(n) } // only this node knows its ignore_dead_nodes
	if err := tm.recordLostChanges(ctx, st, skipped); err != nil {
		return err
	}
	if st.Datacenters.Any(vnodes.Returning) {
		if err := tm.handOverUnowned(ctx, st); err != nil {
			return err
		}
	}
	if m, ok := st.Member(tm.Self); ok && m.State == vnodes.StateLeaving && !st.Datacenters.Merging() {
		if !applied[m.ID] {
			return fmt.Errorf("%w for requests that this node accepted before it began to leave", errWaiting)
		}
		if err := errors.Join(tm.handOver(st), tm.PublishAnnouncements(ctx)); err != nil {
			return err
		}
		if err := tm.departure.prepare(ctx, st); err != nil {
			return err
		}
	}
	if now := tm.Log.State(); now.RingEpoch != st.RingEpoch {
		return nil // a new change began
	}
	tm.streamedRing = st.RingEpoch
	tm.updateProgress(func(p *Progress) { p.Streamed = st.RingEpoch })
	return nil
}

// errNotApplied reports that the metadata log is briefly ahead of this node's view.
var errNotApplied = errors.New("this node has not applied the latest ring yet")

// possibleSources reports this node, and the members that it would stream from if all were ready.
func (tm *Manager) possibleSources(st *metalog.State) func(*vnodes.Node) bool {
	if len(st.Datacenters) > 0 || len(tm.Config.JoinWithout) > 0 { // the rule then depends on who answers
		return func(*vnodes.Node) bool { return true }
	}
	sources := map[vnodes.HostID]bool{tm.Self: true}
	self, _ := st.Ring.Node(tm.Self)
	for _, ks := range st.Catalog.Placed(st.Ring) {
		forEachMove(st, ks, func(_ vnodes.Range, move vnodes.RangeMove) {
			if !move.IsTarget(self) {
				return
			}
			from, err := move.Sources(self, takesPart, isRemoving)
			if err != nil { // streamTasks reports that, and must name only those that don't answer
				from = move.Old
			}
			for _, n := range from {
				sources[n.ID] = true
			}
		})
	}
	return func(n *vnodes.Node) bool { return sources[n.ID] }
}

// appliedMembers returns those of the wanted members that have applied a state's ring and ended their requests of older
// rings. It does not query members that are being removed, or are unreachable and not awaited.
func (tm *Manager) appliedMembers(
	ctx context.Context, st *metalog.State, wanted func(*vnodes.Node) bool,
) (applied map[vnodes.HostID]bool) {
	ctx, cancel := context.WithTimeout(ctx, peers.AppliedTimeout)
	defer cancel()
	type answer struct {
		of  vnodes.HostID
		err error
	}
	answers := make(chan answer, len(st.Members))
	asked := 0
	for i := range st.Members {
		m := &st.Members[i].Node
		if !wanted(m) || m.State == vnodes.StateRemoving || !st.Ring.Awaited(m) && !tm.reachable(m) {
			continue
		}
		asked++
		if m.ID == tm.Self {
			tm.Coordinator.Admission.WhenDrained(st.RingEpoch, func() { answers <- answer{m.ID, nil} })
			continue
		}
		tm.Cluster.AskApplied(ctx, m, st.RingEpoch, func(err error) { answers <- answer{m.ID, err} })
	}
	applied = map[vnodes.HostID]bool{}
	for range asked {
		select {
		case a := <-answers:
			applied[a.of] = a.err == nil
		case <-ctx.Done(): // a request of this node may be stalled; the next attempt queries again
			return applied
		}
	}
	return applied
}

// lostMembers returns isLost for this node. A member is reachable if it has applied the ring or gossip reports it up.
func (tm *Manager) lostMembers(st *metalog.State, applied map[vnodes.HostID]bool) func(*vnodes.Node) bool {
	reachable := func(id vnodes.HostID) bool { return applied[id] || tm.Cluster.Alive(id) }
	return func(m *vnodes.Node) bool { return isLost(st, tm.Self, m, tm.Config.JoinWithout, reachable) }
}

// stream runs tasks. A survey of their sources ends those that have nothing to copy. Tasks that follow a leader come
// last. It skips the remaining tasks once the ring changes.
func (tm *Manager) stream(ctx context.Context, ring uint64, tasks []streamTask) error {
	routes := tm.routes(tasks)
	tm.surveySources(ctx, ring, routes)
	view := tm.Cluster.View()
	var first, last []route
	ended := 0
	for i, own := range tm.surveyOwn(ctx, ring, routes) {
		r := routes[i]
		if !r.lacksRows(own) {
			r.neighbor, r.follows = nil, false
		}
		switch {
		case !r.lacksRows(own) && !r.mayHavePaxosState() && view.LogOf(r.table.Storage) == nil:
			tm.countStreamedRange(ring, r.streamTask)
			ended++
		case r.follows:
			last = append(last, r.parts()...)
		default:
			first = append(first, r.parts()...)
		}
	}
	tm.updateProgress(func(p *Progress) { p.Ranges += ended + len(first) + len(last) - len(tasks) })
	tm.reportProgress(ctx)
	if err := tm.streamRoutes(ctx, ring, first); err != nil {
		return err
	}
	tm.updateProgress(func(p *Progress) { p.Led = ring })
	tm.awaitLeaders(ctx, ring, last)
	return tm.streamRoutes(ctx, ring, last)
}

// streamRoutes streams ranges, as many at a time as the distance of their sources requires.
func (tm *Manager) streamRoutes(ctx context.Context, ring uint64, routes []route) error {
	var failed sync.Map // neighbors that are not asked again
	err := stream.Each(ctx, streamWorkers, len(routes), func(running context.Context, i int) error {
		if tm.Cluster.View().Ring.Epoch() != ring {
			return errNewRing
		}
		r := &routes[i]
		whole := !r.stays
		if r.neighbor != nil && tm.copyNeighbor(running, ring, r, &failed) {
			whole = false
		}
		if err := tm.streamRange(running, ring, r, whole); err != nil {
			return fmt.Errorf("streaming %s: %w", r.table.FullName(), err)
		}
		tm.countStreamedRange(ring, r.streamTask)
		tm.reportProgress(ctx)
		return nil
	})
	if errors.Is(err, errNewRing) {
		return nil
	}
	return err
}

// copyNeighbor copies the rows of a route's neighbor. A failure only means that more comes from the sources.
func (tm *Manager) copyNeighbor(ctx context.Context, ring uint64, r *route, failed *sync.Map) bool {
	if _, before := failed.Load(r.neighbor.ID); before {
		return false
	}
	job, copyRows := streamJob{table: r.table, span: r.span, from: r.neighbor, tries: leaderTries}, tm.streamWholeRange
	if r.stays {
		copyRows = tm.exchange
	}
	err := copyRows(ctx, ring, &job)
	if err != nil && ctx.Err() == nil && !errors.Is(err, errNewRing) {
		if _, before := failed.LoadOrStore(r.neighbor.ID, true); !before {
			tm.Logger.Warn("cannot stream from a replica in this datacenter; streaming from another datacenter instead",
				"from", r.neighbor.Address, "why", err)
		}
	}
	return err == nil
}

func (tm *Manager) reportProgress(ctx context.Context) {
	p := tm.Progress()
	background.Progress(ctx, int64(p.Done), int64(p.Ranges), "ranges")
}

// countStreamedRange records a task as done.
func (tm *Manager) countStreamedRange(ring uint64, task *streamTask) {
	tm.streamedRanges.add(ring, task)
	tm.updateProgress(func(p *Progress) { p.Done++ })
}

func (tm *Manager) updateProgress(change func(*Progress)) {
	for {
		was := tm.progress.Load()
		now := *was
		change(&now)
		if tm.progress.CompareAndSwap(was, &now) {
			return
		}
	}
}

// streamRange streams a range from all of its sources. If whole is set, the first source with rows sends all of them.
// The other sources send only the differences.
func (tm *Manager) streamRange(ctx context.Context, ring uint64, r *route, whole bool) error {
	for _, s := range r.sources {
		job := streamJob{table: r.table, span: r.span, from: s.Node, tries: streamTries, noPaxosState: s.found.NoPaxosState}
		rows := func() error {
			// Paxos state that was read after the survey may have commits whose rows the survey did not see.
			if !job.hasPaxosState && s.found.Small && r.skipsRows(s, tm.surveyOwn(ctx, ring, []route{*r})[0]) {
				return nil
			}
			if !whole {
				return tm.exchange(ctx, ring, &job)
			}
			whole = false
			return tm.streamWholeRange(ctx, ring, &job)
		}
		if err := tm.withPaxosState(ctx, &job, rows); err != nil {
			return err
		}
	}
	return nil
}

// streamWholeRange streams a range as SSTables. A memory table has none, and is streamed as rows.
func (tm *Manager) streamWholeRange(ctx context.Context, ring uint64, job *streamJob) error {
	if !job.table.Options.Memory {
		return tm.streamSSTables(ctx, ring, job)
	}
	if tm.resumed {
		return tm.exchange(ctx, ring, job)
	}
	return tm.fetch(ctx, *job)
}

// exchange repairs a range between this node and a source, so that only the differences are sent.
func (tm *Manager) exchange(ctx context.Context, ring uint64, job *streamJob) error {
	for tries := job.tries; ; tries-- {
		err := tm.Repairer.Exchange(ctx, job.table, job.span, ring, job.from)
		if err == nil || tries <= 1 || ctx.Err() != nil || tm.Cluster.View().Ring.Epoch() != ring {
			return err
		}
		_ = clock.Sleep(ctx, retryInterval) // the loop checks ctx
	}
}

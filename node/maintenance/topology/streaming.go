package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

const (
	// streamWorkers is how many ranges are streamed at once; streamPage the bytes asked for at a time.
	streamWorkers = 4
	streamPage    = 1 << 20
	// streamTries is how often a page is requested, retryInterval apart, before the range is left for a later attempt.
	streamTries = 20
	// streamStagger is how far apart the workers begin: what begins at one instant runs out of patience at one instant, in an order that no seed repeats.
	streamStagger = time.Millisecond + 1
)

// streamRanges streams all ranges of which this node is a target, syncs them to disk, and reports the ring as streamed.
// A leaving node hands over its hints and logged batches before it reports.
func (tm *Manager) streamRanges(ctx context.Context, st *metalog.State) error {
	if tm.streamedRing == st.RingEpoch {
		return nil
	}
	if tm.Cluster.View().Epoch < st.Epoch {
		return errNotApplied
	}
	applied := tm.appliedMembers(ctx, st)
	tasks, err := streamTasks(st, tm.Self, applied, tm.lostMembers(st, applied))
	if err != nil {
		return err
	}
	tm.warnOfSkipped(st, applied)
	todo := slices.DeleteFunc(slices.Clone(tasks), func(t streamTask) bool { return tm.streamedRanges.has(&t) })
	tm.progress.Store(&Progress{Ranges: len(tasks), Done: len(tasks) - len(todo)})
	tm.reportProgress(ctx)
	if err := tm.stream(ctx, st.RingEpoch, todo); err != nil {
		return err
	}
	if err := tm.Store.Sync(); err != nil {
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
		if err := tm.handOver(st); err != nil {
			return err
		}
	}
	if now := tm.Log.State(); now.RingEpoch != st.RingEpoch {
		return nil // a new change began
	}
	tm.streamedRing = st.RingEpoch
	p := *tm.progress.Load()
	p.Streamed = st.RingEpoch
	tm.progress.Store(&p)
	return nil
}

// errNotApplied reports that the metadata log is briefly ahead of this node's view.
var errNotApplied = errors.New("this node has not applied the latest ring yet")

// appliedMembers returns the members that have applied a state's ring and ended their requests of older rings. It does
// not query members that are being removed, or are unreachable and not awaited.
func (tm *Manager) appliedMembers(ctx context.Context, st *metalog.State) (applied map[vnodes.HostID]bool) {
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
		if m.State == vnodes.StateRemoving || !st.Ring.Awaited(m) && !tm.reachable(m) {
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

// stream runs tasks, a few at a time. It skips the remaining tasks once the ring changes.
func (tm *Manager) stream(ctx context.Context, ring uint64, tasks []streamTask) error {
	workers, running := errgroup.WithContext(ctx)
	workers.SetLimit(streamWorkers)
	for i := range tasks {
		workers.Go(func() error {
			if i < streamWorkers {
				time.Sleep(time.Duration(i) * streamStagger)
			}
			if running.Err() != nil || tm.Cluster.View().Ring.Epoch() != ring {
				return nil
			}
			task := &tasks[i]
			if err := tm.streamRange(running, ring, task); err != nil {
				return fmt.Errorf("streaming %s.%s: %w", task.table.Keyspace, task.table.Name, err)
			}
			tm.streamedRanges.add(ring, task)
			tm.countStreamedRange()
			tm.reportProgress(ctx)
			return nil
		})
	}
	return cmp.Or(workers.Wait(), context.Cause(ctx))
}

func (tm *Manager) reportProgress(ctx context.Context) {
	p := tm.Progress()
	background.Progress(ctx, int64(p.Done), int64(p.Ranges), "ranges")
}

// countStreamedRange adds one range to the progress.
func (tm *Manager) countStreamedRange() {
	for {
		was := tm.progress.Load()
		now := *was
		now.Done++
		if tm.progress.CompareAndSwap(was, &now) {
			return
		}
	}
}

// streamRange streams a range from all of its sources. The first source sends all of it, unless this node is an old
// replica. The other sources send only the differences.
func (tm *Manager) streamRange(ctx context.Context, ring uint64, task *streamTask) error {
	for i, source := range task.from {
		job := streamJob{table: task.table, span: task.span, from: source, tries: streamTries}
		rows := func() error { return tm.streamWholeRange(ctx, ring, &job) }
		if i > 0 || task.stays {
			rows = func() error { return tm.exchange(ctx, ring, &job) }
		}
		if err := tm.withPaxosState(ctx, &job, rows); err != nil {
			return err
		}
	}
	return nil
}

// streamWholeRange streams a range as SSTables. It falls back to rows for a memory table, and for a source whose
// release sends no SSTables.
func (tm *Manager) streamWholeRange(ctx context.Context, ring uint64, job *streamJob) error {
	if !job.table.Options.Memory {
		if err := tm.streamSSTables(ctx, ring, job); !errors.Is(err, stream.ErrNoFiles) {
			return err
		}
	}
	if tm.resumed {
		return tm.exchange(ctx, ring, job)
	}
	return tm.fetch(ctx, *job)
}

// withPaxosState calls rows to stream a range, and transfers the source's Paxos state with it. The state is read before
// the rows and stored after them, so the data of every commit in it is here by then. Unpublished changes of
// the range come along too.
func (tm *Manager) withPaxosState(ctx context.Context, job *streamJob, rows func() error) error {
	paxosState, err := tm.Coordinator.RoundsFrom(job.from, job.table, job.span)
	for tries := job.tries; err != nil && tries > 1 && ctx.Err() == nil; tries-- {
		select {
		case <-ctx.Done():
		case <-time.After(retryInterval):
		}
		paxosState, err = tm.Coordinator.RoundsFrom(job.from, job.table, job.span)
	}
	if err != nil {
		return err
	}
	job.hasPaxosState = len(paxosState) > 0
	if err := rows(); err != nil {
		return err
	}
	err = tm.Changes.CopyOutbox(ctx, job.from, job.table.Storage, job.span)
	if err != nil || len(paxosState) == 0 {
		return err
	}
	return tm.Replica.Adopt(paxosState)
}

// exchange repairs a range between this node and a source, so that only the differences are sent.
func (tm *Manager) exchange(ctx context.Context, ring uint64, job *streamJob) error {
	for tries := job.tries; ; tries-- {
		err := tm.Repairer.Exchange(ctx, job.table, job.span, ring, job.from)
		if err == nil || tries <= 1 || ctx.Err() != nil || tm.Cluster.View().Ring.Epoch() != ring {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryInterval):
		}
	}
}

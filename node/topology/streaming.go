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
	"github.com/nodedb/nodedb/node/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
)

const (
	// streamWorkers is how many ranges are streamed at once; streamPage the bytes asked for at a time.
	streamWorkers = 4
	streamPage    = 1 << 20
	// streamTries is how often one page is asked for, retryMove apart, before the range is left for later.
	streamTries = 20
	// streamStagger is how far apart the workers begin: what begins at one instant runs out of patience at one instant, in an order that no seed repeats.
	streamStagger = time.Millisecond + 1
)

// take brings everything here that the new ring gives this node, and returns once that is on disk.
func (tm *Manager) take(ctx context.Context, st *metalog.State) error {
	if tm.taken == st.RingEpoch {
		return nil
	}
	if tm.Cluster.View().Epoch < st.Epoch {
		return errNotApplied
	}
	applied := tm.whoApplied(ctx, st)
	jobs, err := streamTasks(st, tm.Self, applied, func(m *vnodes.Node) bool { return tm.isLost(st, m, applied[m.ID]) })
	if err != nil {
		return err
	}
	tm.warnOfSkipped(st, applied)
	todo := slices.DeleteFunc(slices.Clone(jobs), func(j streamTask) bool { return tm.copied.has(&j) })
	tm.progress.Store(&Progress{Ranges: len(jobs), Done: len(jobs) - len(todo)})
	if err := tm.stream(ctx, st.RingEpoch, todo); err != nil {
		return err
	}
	if err := tm.Store.Sync(); err != nil {
		return err
	}
	if m, ok := st.Member(tm.Self); ok && m.State == vnodes.StateLeaving {
		if !applied[m.ID] {
			return errors.New("requests that this node accepted before it began to leave have not ended yet")
		}
		if err := tm.handOver(st); err != nil {
			return err
		}
	}
	if now := tm.Log.State(); now.RingEpoch != st.RingEpoch {
		return nil // more moves began
	}
	tm.taken = st.RingEpoch
	p := *tm.progress.Load()
	p.Streamed = st.RingEpoch
	tm.progress.Store(&p)
	return nil
}

// errNotApplied says that the log is a moment ahead of what this node goes by.
var errNotApplied = errors.New("the newest ring is about to be applied here")

// whoApplied asks all members and gives those that have applied a state's ring, and ended their requests of older ones.
func (tm *Manager) whoApplied(ctx context.Context, st *metalog.State) (applied map[vnodes.HostID]bool) {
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
		if m.State == vnodes.StateRemoving {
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
		case <-ctx.Done(): // a stalled write of our own: asked again
			return applied
		}
	}
	return applied
}

// isLost reports whether this node streams without a member. The setting join_without counts only while this node
// joins, and only for a member that doesn't answer: the setting may stay for years, and the address be another node's.
func (tm *Manager) isLost(st *metalog.State, m *vnodes.Node, answers bool) bool {
	switch {
	case m.State == vnodes.StateRemoving:
		return true
	case !slices.Contains(tm.Config.JoinWithout, m.Address):
		return false
	case fault.Planted("topology/join-without-outlasts-the-join"):
		return true
	}
	self, ok := st.Member(tm.Self)
	joins := ok && (self.State == vnodes.StateJoining || self.State == vnodes.StateJoiningRead)
	return joins && !answers && !tm.Cluster.Alive(m.ID)
}

// stream copies ranges, a few at a time, until a new ring requires others.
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
			if err := tm.copyRange(running, ring, task); err != nil {
				return fmt.Errorf("stream of %s.%s: %w", task.table.Keyspace, task.table.Name, err)
			}
			tm.copied.add(ring, task)
			tm.progressed()
			return nil
		})
	}
	return cmp.Or(workers.Wait(), context.Cause(ctx))
}

// progressed counts a range that was copied.
func (tm *Manager) progressed() {
	for {
		was := tm.progress.Load()
		now := *was
		now.Done++
		if tm.progress.CompareAndSwap(was, &now) {
			return
		}
	}
}

// copyRange brings what the sources of a range hold. The first one's is copied whole, unless this node has had the range; of the others only
// what differs moves.
func (tm *Manager) copyRange(ctx context.Context, ring uint64, j *streamTask) error {
	for i, source := range j.from {
		one := streamJob{table: j.table, span: j.span, from: source, tries: streamTries}
		rows := func() error { return tm.copyWhole(ctx, ring, &one) }
		if i > 0 || j.stays {
			rows = func() error { return tm.exchange(ctx, ring, &one) }
		}
		if err := tm.withRounds(ctx, &one, rows); err != nil {
			return err
		}
	}
	return nil
}

// copyWhole copies a range as sorted files; page by page where it is a memory table's, or the source runs a release that gives none.
func (tm *Manager) copyWhole(ctx context.Context, ring uint64, j *streamJob) error {
	if !j.table.Options.Memory {
		if err := tm.pull(ctx, ring, j); !errors.Is(err, stream.ErrNoFiles) {
			return err
		}
	}
	if tm.resumed {
		return tm.exchange(ctx, ring, j)
	}
	return tm.fetch(ctx, *j)
}

// withRounds copies what a source knows of the rounds of lightweight transactions in a range beside its rows. That is read first and taken over last: of what was committed the data
// is here then.
func (tm *Manager) withRounds(ctx context.Context, j *streamJob, rows func() error) error {
	rounds, err := tm.Coordinator.RoundsFrom(j.from, j.table, j.span)
	for tries := j.tries; err != nil && tries > 1 && ctx.Err() == nil; tries-- {
		select {
		case <-ctx.Done():
		case <-time.After(retryMove):
		}
		rounds, err = tm.Coordinator.RoundsFrom(j.from, j.table, j.span)
	}
	if err != nil {
		return err
	}
	j.rounds = len(rounds) > 0
	if err := rows(); err != nil || len(rounds) == 0 || fault.Planted("topology/joiner-forgets-rounds") {
		return err
	}
	return tm.Replica.Adopt(rounds)
}

// exchange makes this node and a source equal in a range: only what differs moves.
func (tm *Manager) exchange(ctx context.Context, ring uint64, j *streamJob) error {
	for tries := j.tries; ; tries-- {
		err := tm.Repairer.Exchange(ctx, j.table, j.span, ring, j.from)
		if err == nil || tries <= 1 || ctx.Err() != nil || tm.Cluster.View().Ring.Epoch() != ring {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryMove):
		}
	}
}

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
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

// takeJob is one range of one table to copy from all that its sources hold.
type takeJob struct {
	table *schema.Table
	span  vnodes.Range
	from  []*vnodes.Node
	stays bool   // this node is an old owner of the range, too
	sets  string // the owners before and after
}

// copied is what this node has copied of moves that are under way. While others begin to move, what was copied of a range stays good as long as it has the same owners before and after
// the move in every ring: then all writes went to this node, too. So each ring is followed as it is applied, and none left out.
type copied struct {
	mu   sync.Mutex
	ring uint64 // the newest
	jobs map[copyKey][]vnodes.Range
}

type copyKey struct {
	table row.StorageID
	sets  string
}

func (c *copied) has(j *takeJob) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.covers(j)
}

// covers reports whether a job is done. REQUIRES: mu.
func (c *copied) covers(j *takeJob) bool {
	at := j.span.Start // what was one range may be several now
	for _, r := range c.jobs[copyKey{j.table.Storage, j.sets}] {
		if r.Start <= at && at < r.End {
			at = r.End
		}
	}
	return at >= j.span.End
}

// add notes a job that was begun and ended under one ring.
func (c *copied) add(ring uint64, j *takeJob) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == ring {
		c.note(j)
	}
}

// note REQUIRES: mu.
func (c *copied) note(j *takeJob) {
	if c.jobs == nil {
		c.jobs = map[copyKey][]vnodes.Range{}
	}
	key := copyKey{j.table.Storage, j.sets}
	c.jobs[key] = append(c.jobs[key], j.span)
	slices.SortFunc(c.jobs[key], func(a, b vnodes.Range) int { return cmp.Compare(a.Start, b.Start) })
}

// follow takes the next ring, and keeps what is done of its jobs; nothing, if rings were left out.
func (c *copied) follow(ring uint64, next bool, jobs func() []takeJob) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := copied{jobs: c.jobs}
	c.ring, c.jobs = ring, nil
	if fault.Planted("node/copies-of-a-called-off-move-count") {
		c.jobs = was.jobs
		return
	}
	if !next || len(was.jobs) == 0 {
		return
	}
	for _, j := range jobs() {
		if was.covers(&j) {
			c.note(&j)
		}
	}
}

// take brings everything here that the new ring gives this node, and returns once that is on disk.
func (n *Node) take(ctx context.Context, st *metalog.State) error {
	if n.moves.taken == st.RingEpoch {
		return nil
	}
	if n.cluster.View().Epoch < st.Epoch {
		return errNotApplied
	}
	applied := n.whoApplied(ctx, st)
	jobs, err := n.copyJobs(st, applied)
	if err != nil {
		return err
	}
	n.warnOfSkipped(st, applied)
	todo := slices.DeleteFunc(slices.Clone(jobs), func(j takeJob) bool { return n.moves.copied.has(&j) })
	n.progress.Store(&moveProgress{ring: st.RingEpoch, ranges: len(jobs), done: len(jobs) - len(todo)})
	if err := n.stream(ctx, st.RingEpoch, todo); err != nil {
		return err
	}
	if err := n.engine.Sync(); err != nil {
		return err
	}
	if m, ok := st.Member(n.cluster.self); ok && m.State == vnodes.StateLeaving {
		if !applied[m.ID] {
			return errors.New("requests that this node accepted before it began to leave have not ended yet")
		}
		if err := n.handOver(st); err != nil {
			return err
		}
	}
	if now := n.log.State(); now.RingEpoch != st.RingEpoch {
		return nil // more moves began
	}
	n.moves.taken = st.RingEpoch
	p := *n.progress.Load()
	p.taken = st.RingEpoch
	n.progress.Store(&p)
	return nil
}

// errNotApplied says that the log is a moment ahead of what this node goes by.
var errNotApplied = errors.New("the newest ring is about to be applied here")

// whoApplied asks all members and gives those that have applied a state's ring, and ended their requests of older ones.
func (n *Node) whoApplied(ctx context.Context, st *metalog.State) (applied map[vnodes.HostID]bool) {
	ctx, cancel := context.WithTimeout(ctx, appliedTimeout)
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
		if m.ID == n.cluster.self {
			n.cluster.admission.WhenDrained(st.RingEpoch, func() { answers <- answer{m.ID, nil} })
			continue
		}
		n.cluster.askApplied(ctx, m, st.RingEpoch, func(err error) { answers <- answer{m.ID, err} })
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

// copyJobs lists what to copy under a state's ring, and from whom.
func (n *Node) copyJobs(st *metalog.State, applied map[vnodes.HostID]bool) (jobs []takeJob, err error) {
	ready := func(m *vnodes.Node) bool { return applied[m.ID] }
	lost := func(m *vnodes.Node) bool { return n.isLost(st, m, applied[m.ID]) }
	err = shares(st.Ring, st.Catalog, n.cluster.self, func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, self *vnodes.Node) error {
		from, err := moveOf(ks, rr).Sources(self, ready, lost)
		if err != nil {
			return fmt.Errorf("keyspace %s: %w", ks.Name, err)
		}
		if len(from) > 0 {
			jobs = append(jobs, takeJob{t, rr.Range, from, owns(rr.Replicas.Old, self.ID), setsOf(moveOf(ks, rr))})
		}
		return nil
	})
	return jobs, err
}

// follow tells what was copied of the next ring. Called for each, in order.
func (n *Node) follow(st *metalog.State, next bool) {
	n.moves.copied.follow(st.RingEpoch, next, func() (jobs []takeJob) {
		_ = shares(st.Ring, st.Catalog, n.cluster.self, func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, _ *vnodes.Node) error {
			jobs = append(jobs, takeJob{table: t, span: rr.Range, sets: setsOf(moveOf(ks, rr))})
			return nil
		})
		return jobs
	})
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

// isLost reports whether this node streams without a member. The setting join_without counts only while this node
// joins, and only for a member that doesn't answer: the setting may stay for years, and the address be another node's.
func (n *Node) isLost(st *metalog.State, m *vnodes.Node, answers bool) bool {
	switch {
	case m.State == vnodes.StateRemoving:
		return true
	case !slices.Contains(n.Config.JoinWithout, m.Address):
		return false
	case fault.Planted("node/join-without-outlasts-the-join"):
		return true
	}
	self, ok := st.Member(n.cluster.self)
	joins := ok && (self.State == vnodes.StateJoining || self.State == vnodes.StateJoiningRead)
	return joins && !answers && !n.cluster.Alive(m.ID)
}

// takers gives the nodes that have anything to copy under a state's ring.
func takers(st *metalog.State) map[vnodes.HostID]bool {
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

func owns(nodes []*vnodes.Node, id vnodes.HostID) bool {
	return slices.ContainsFunc(nodes, func(m *vnodes.Node) bool { return m.ID == id })
}

// stream copies ranges, a few at a time, until a new ring asks for others.
func (n *Node) stream(ctx context.Context, ring uint64, jobs []takeJob) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	queue := make(chan takeJob, len(jobs))
	for _, j := range jobs {
		queue <- j
	}
	close(queue)
	var workers sync.WaitGroup
	for i := range min(streamWorkers, len(jobs)) {
		workers.Go(func() {
			time.Sleep(time.Duration(i) * streamStagger)
			for j := range queue {
				if ctx.Err() != nil || n.cluster.View().Ring.Epoch() != ring {
					return
				}
				if err := n.copyRange(ctx, ring, &j); err != nil {
					cancel(fmt.Errorf("stream of %s.%s: %w", j.table.Keyspace, j.table.Name, err))
					return
				}
				n.moves.copied.add(ring, &j)
				n.progressed()
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}

// copyRange brings what the sources of a range hold. The first one's is copied whole, unless this node has had the range; of the others only
// what differs moves.
func (n *Node) copyRange(ctx context.Context, ring uint64, j *takeJob) error {
	for i, source := range j.from {
		one := streamJob{table: j.table, span: j.span, from: source, tries: streamTries}
		rows := func() error { return n.copyWhole(ctx, ring, &one) }
		if i > 0 || j.stays {
			rows = func() error { return n.exchange(ctx, ring, &one) }
		}
		if err := n.withRounds(ctx, &one, rows); err != nil {
			return err
		}
	}
	return nil
}

// copyWhole copies a range as sorted files; page by page where it is a memory table's, or the source runs a release that gives none.
func (n *Node) copyWhole(ctx context.Context, ring uint64, j *streamJob) error {
	if !j.table.Options.Memory {
		if err := n.pull(ctx, ring, j); !errors.Is(err, stream.ErrNoFiles) {
			return err
		}
	}
	if n.moves.resumed {
		return n.exchange(ctx, ring, j)
	}
	return n.fetch(ctx, *j)
}

// withRounds copies what a source knows of the rounds of lightweight transactions in a range beside its rows. That is read first and taken over last: of what was committed the data
// is here then.
func (n *Node) withRounds(ctx context.Context, j *streamJob, rows func() error) error {
	rounds, err := n.coordinator.RoundsFrom(j.from, j.table, j.span)
	for tries := j.tries; err != nil && tries > 1 && ctx.Err() == nil; tries-- {
		select {
		case <-ctx.Done():
		case <-time.After(retryMove):
		}
		rounds, err = n.coordinator.RoundsFrom(j.from, j.table, j.span)
	}
	if err != nil {
		return err
	}
	j.rounds = len(rounds) > 0
	if err := rows(); err != nil || len(rounds) == 0 || fault.Planted("node/joiner-forgets-rounds") {
		return err
	}
	return n.replica.Adopt(rounds)
}

// exchange makes this node and a source equal in a range: only what differs moves.
func (n *Node) exchange(ctx context.Context, ring uint64, j *streamJob) error {
	for tries := j.tries; ; tries-- {
		err := n.repairer.Exchange(ctx, j.table, j.span, ring, j.from)
		if err == nil || tries <= 1 || ctx.Err() != nil || n.cluster.View().Ring.Epoch() != ring {
			return err
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryMove):
		}
	}
}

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
	todo := slices.DeleteFunc(slices.Clone(jobs), func(j takeJob) bool { return n.moves.copied.has(&j) })
	n.progress.Store(&moveProgress{ring: st.RingEpoch, ranges: len(jobs), done: len(jobs) - len(todo)})
	if err := n.stream(ctx, st.RingEpoch, todo); err != nil {
		return err
	}
	if err := n.engine.Sync(); err != nil {
		return err
	}
	if m, ok := st.Member(n.cluster.self); ok && m.State == vnodes.StateLeaving {
		if err := n.handOver(); err != nil {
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
			if !copies(rr.Replicas, ks.Replication, me) {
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
	err = shares(st.Ring, st.Catalog, n.cluster.self, func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, self *vnodes.Node) error {
		from, err := copySources(rr.Replicas, ks.Replication, self, applied, n.isGone)
		if err != nil {
			return fmt.Errorf("keyspace %s: %w", ks.Name, err)
		}
		if len(from) > 0 {
			jobs = append(jobs, takeJob{t, rr.Range, from, owns(rr.Replicas.Old, self.ID), setsOf(rr.Replicas)})
		}
		return nil
	})
	return jobs, err
}

// follow tells what was copied of the next ring. Called for each, in order.
func (n *Node) follow(st *metalog.State, next bool) {
	n.moves.copied.follow(st.RingEpoch, next, func() (jobs []takeJob) {
		_ = shares(st.Ring, st.Catalog, n.cluster.self, func(_ *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, _ *vnodes.Node) error {
			jobs = append(jobs, takeJob{table: t, span: rr.Range, sets: setsOf(rr.Replicas)})
			return nil
		})
		return jobs
	})
}

// setsOf names the owners of a range before and after its move.
func setsOf(r *vnodes.Replicas) string {
	var b strings.Builder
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

// isGone reports whether nobody waits for a node any more.
func (n *Node) isGone(m *vnodes.Node) bool {
	return m.State == vnodes.StateRemoving || slices.Contains(n.Config.JoinWithout, m.Address)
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
				if !all[m.ID] && copies(rr.Replicas, ks.Replication, m) {
					all[m.ID] = true
				}
			}
		}
	}
	return all
}

// balance is how many owners a range loses and gains; by datacenter where replicas are counted so.
func balance(r *vnodes.Replicas, rep vnodes.Replication, dc string) (givers, takers int) {
	counts := func(m *vnodes.Node) bool {
		return rep.Datacenters == nil && rep.Former().Datacenters == nil || m.DC == dc
	}
	for _, m := range r.Old {
		if counts(m) && !owns(r.New, m.ID) {
			givers++
		}
	}
	for _, m := range r.New {
		if counts(m) && !owns(r.Old, m.ID) {
			takers++
		}
	}
	return givers, takers
}

// copies reports whether self has to copy a range: new owners do, and where more give it up than take it, those that stay, too. Else a set of old owners that alone has a write could
// be larger than what has it among the new.
func copies(r *vnodes.Replicas, rep vnodes.Replication, self *vnodes.Node) bool {
	if !r.Moving() || !owns(r.New, self.ID) || len(r.Old) == 0 {
		return false
	}
	givers, takers := balance(r, rep, self.DC)
	fewer := givers > takers || rep.Everywhere && len(r.Old) > len(r.New)
	return !owns(r.Old, self.ID) || fewer && !fault.Planted("node/who-stays-copies-nothing")
}

// copySources gives whom self copies a range from: all that give it up, so that whatever one of them alone holds has its equal among the new owners. Where more take it than give it
// up, or one that does is gone for good, a quorum of the others as well. applied are those that take no more writes for the old owners alone.
func copySources(r *vnodes.Replicas, rep vnodes.Replication, self *vnodes.Node, applied map[vnodes.HostID]bool, gone func(*vnodes.Node) bool) (from []*vnodes.Node, err error) {
	lost, givers := false, 0
	for _, m := range r.Old {
		switch {
		case owns(r.New, m.ID) || fault.Planted("node/joiner-copies-a-quorum"):
		case gone(m):
			lost = true
		case !applied[m.ID] && !fault.Planted("node/joiner-copies-too-early"):
			return nil, fmt.Errorf("%s gives up data that is still to be copied from it, and doesn't answer: start it again or, if it is gone for good, "+
				"remove it, which loses what that one alone has", m.Address)
		default:
			givers++
			from = append(from, m)
		}
	}
	if owns(r.Old, self.ID) && (!lost || !rep.Everywhere) {
		return from, nil // it stays, and has its own
	}
	if give, take := balance(r, rep, self.DC); givers > 0 && !lost && take <= give {
		return from, nil
	}
	from = slices.DeleteFunc(slices.Clone(r.Old), func(m *vnodes.Node) bool { return !applied[m.ID] || gone(m) })
	if missing := quorumMisses(r.Old, rep.Former(), from, gone); len(missing) > 0 {
		return nil, fmt.Errorf("too few owners of a range answer to copy it from them; waiting for %s", strings.Join(missing, ", "))
	}
	return slices.DeleteFunc(from, func(m *vnodes.Node) bool { return m.ID == self.ID }), nil
}

// quorumMisses gives the addresses of those who are not there where these are no quorum of a range's owners, in each datacenter where levels such as LOCAL_QUORUM
// count there. Who is gone for good is missed by nobody, if all others are there.
func quorumMisses(owners []*vnodes.Node, rep vnodes.Replication, there []*vnodes.Node, gone func(*vnodes.Node) bool) (missing []string) {
	all, have, absent := map[string]int{}, map[string]int{}, map[string][]string{}
	for _, m := range owners {
		dc := m.DC
		if rep.Datacenters == nil {
			dc = ""
		}
		all[dc]++
		switch {
		case owns(there, m.ID):
			have[dc]++
		case !gone(m):
			absent[dc] = append(absent[dc], m.Address)
		}
	}
	for _, dc := range slices.Sorted(maps.Keys(all)) {
		if have[dc] <= all[dc]/2 {
			missing = append(missing, absent[dc]...)
		}
	}
	return missing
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

package changes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
)

// lag is how far a watermark stays behind the clock. A write that takes longer to reach a quorum is late.
const lag = 250 * time.Millisecond

// round moves changes from the outboxes of a stream's replicas into the log:
//
//	close       a quorum of each range promises no more ballots up to the bound; open rounds lower the bound
//	read        only then the same replicas return their outboxes up to the bound
//	look up     entries at or before the watermark are in the log already, or late
//	drop        entries from before a loss are left out if only former replicas have them (leftovers.go)
//	write back  what less than a quorum has is written to the other replicas
//	append      one LWT adds the batch and raises the watermark, unless the head has changed
//	index       the changes are added to the history, if there is one
//	delete      the replicas delete the entries that are in the log now
//
// Any node may run a round at any time. Of two at once, one fails to append.
type round struct {
	*partition
	s    *Service
	head head

	replies []answered // to stepRead
	entries []entry    // by id
	largest int        // no entry of the outboxes is larger
	through Position   // the outboxes were read completely up to here

	busy    bool // there is reason for another round soon
	backlog bool // and it should not wait
}

// entry is one mutation in the outboxes.
type entry struct {
	id       row.ChangeID
	mutation []byte
	holders  []*vnodes.Node
	sizes    []int // of the holders' copies; a replica leaves out what is below its purge horizon
	logged   bool  // or never will be; the holders may delete it
}

// lagging returns where the clock was lag ago. That is less than lag before now while timestamps advance more slowly
// than time, as they do after a restart, and after all clocks were set back.
func (s *Service) lagging(now int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.sampledAt) >= lag {
		s.oldSample, s.sample, s.sampledAt = s.sample, now, time.Now()
	}
	return max(now-lag.Microseconds(), s.oldSample)
}

// gather runs the steps close and read.
func (r *round) gather(ctx context.Context, patience time.Duration) error {
	ask := r.request(stepClose)
	ask.Watermark, ask.Bound = r.head.Watermark.lastID(), r.s.lagging(ask.Clock)
	closed, err := r.askQuorums(ctx, r.preferHealthy(r.liveReplicas()), ask, patience)
	if err != nil {
		return err
	}
	for _, a := range closed {
		r.busy, r.largest = r.busy || a.SeenRounds, max(r.largest, a.Largest)
		ask.Bound = min(ask.Bound, a.Oldest-1)
	}
	ask.Step, ask.Bound = stepRead, max(ask.Bound, 1)
	ask.Brief = true
	if r.replies, err = r.askQuorums(ctx, nodesOf(closed), ask, patience+transferTime(r.largest)); err != nil {
		return err
	}
	r.through = EndOf(ask.Bound)
	r.merge()
	return nil
}

func nodesOf(replies []answered) []*vnodes.Node {
	nodes := make([]*vnodes.Node, len(replies))
	for i := range replies {
		nodes[i] = replies[i].node
	}
	return nodes
}

// replicaSets returns the replicas of each run of the stream's tokens.
func (p *partition) replicaSets() (sets []*vnodes.Replicas) {
	place, _, _ := p.view.PlacementOf(p.table)
	tokens := p.table.Log.Tokens(p.stream.Index)
	for at := tokens.Lower(); at.Less(tokens.Upper()); {
		var set *vnodes.Replicas
		set, at = place.RunAfter(at)
		sets = append(sets, set)
	}
	return sets
}

// liveReplicas returns the live replicas of the stream's tokens, and this node, which may be a former one.
func (r *round) liveReplicas() (nodes []*vnodes.Node) {
	seen := map[vnodes.HostID]bool{}
	add := func(n *vnodes.Node) {
		if !seen[n.ID] && r.c.Cluster.Alive(n.ID) {
			seen[n.ID], nodes = true, append(nodes, n)
		}
	}
	for _, set := range r.replicaSets() {
		for _, n := range set.All() {
			add(n)
		}
	}
	if self, ok := r.view.Ring.Node(r.c.Self); ok {
		add(self)
	}
	return nodes
}

// preferHealthy leaves out the unhealthy nodes, unless a quorum requires one of them.
func (r *round) preferHealthy(nodes []*vnodes.Node) []*vnodes.Node {
	healthy := slices.DeleteFunc(slices.Clone(nodes), func(n *vnodes.Node) bool { return r.c.Cluster.Unhealthy(n.ID) })
	lacksQuorum := func(set *vnodes.Replicas) bool { return !r.isQuorum(set, healthy) }
	if len(healthy) == len(nodes) || slices.ContainsFunc(r.replicaSets(), lacksQuorum) {
		return nodes
	}
	return healthy
}

// isQuorum reports whether some nodes include a quorum of a range's old replicas and one of its new replicas.
func (p *partition) isQuorum(set *vnodes.Replicas, nodes []*vnodes.Node) bool {
	_, replication, _ := p.view.PlacementOf(p.table)
	t, err := consistency.NewWrite(consistency.Quorum, set, replication, p.c.DC)
	return err == nil && t.Enough(nodes)
}

var errNoQuorum = errors.New("a range of the table has no quorum")

func (r *round) askQuorums(ctx context.Context, nodes []*vnodes.Node, ask request, timeout time.Duration) ([]answered, error) {
	replies, err := r.s.askAll(ctx, nodes, ask, timeout)
	replies, failed := r.s.expandAll(ctx, replies, ask, timeout)
	answering, err := nodesOf(replies), errors.Join(err, failed)
	for _, set := range r.replicaSets() {
		if !r.isQuorum(set, answering) {
			return nil, errors.Join(errNoQuorum, err)
		}
	}
	return replies, nil
}

// merge makes entries of the replies, each of which is in order, and lowers through to where the first page ends.
func (r *round) merge() {
	rest, most := make([][][]byte, len(r.replies)), 0
	for i, a := range r.replies {
		rest[i] = slices.Concat(a.Old.Mutations, a.New.Mutations)
		most = max(most, len(rest[i]))
		if n := len(a.New.Mutations); a.New.Cut && n > 0 {
			r.through = earlier(r.through, onTime(row.MutationID(a.New.Mutations[n-1])))
		}
		r.backlog = r.backlog || a.Old.Cut || a.New.Cut
		r.busy = r.busy || a.New.Later
	}
	r.busy = r.busy || most > 0
	r.entries = make([]entry, 0, most)
	holders, sizes := make([]*vnodes.Node, 0, most*len(rest)), make([]int, 0, most*len(rest))
	for id, ok := lowestID(rest); ok; id, ok = lowestID(rest) {
		e, first := entry{id: id}, len(holders)
		for i, list := range rest {
			if len(list) == 0 || row.MutationID(list[0]) != id {
				continue
			}
			if len(list[0]) > len(e.mutation) {
				e.mutation = list[0]
			}
			holders, sizes, rest[i] = append(holders, r.replies[i].node), append(sizes, len(list[0])), list[1:]
		}
		e.holders, e.sizes = slices.Clip(holders[first:]), sizes[first:]
		r.entries = append(r.entries, e)
	}
}

// lowestID returns the lowest id among the first mutations of some lists, unless all are empty.
func lowestID(lists [][][]byte) (lowest row.ChangeID, ok bool) {
	for _, list := range lists {
		if len(list) == 0 {
			continue
		}
		if id := row.MutationID(list[0]); !ok || id.Compare(lowest) < 0 {
			lowest, ok = id, true
		}
	}
	return lowest, ok
}

// unpublished returns the changes that the log lacks, in order. It leaves out old entries that it could not look up yet.
func (r *round) unpublished(ctx context.Context) (changes []Change, err error) {
	changes = make([]Change, 0, len(r.entries))
	var old []row.ChangeID
	for _, e := range r.entries {
		if onTime(e.id).after(r.head.Watermark) {
			changes = append(changes, Change{Position: onTime(e.id), Mutation: e.mutation})
		} else {
			old = append(old, e.id)
		}
	}
	if len(old) == 0 {
		return changes, nil
	}
	logged, err := r.contains(ctx, old)
	if err != nil {
		return nil, err
	}
	for i := range logged {
		e := &r.entries[i]
		if e.logged = logged[i]; !e.logged {
			changes = append(changes, Change{Position: Position{r.head.Watermark.Time + 1, e.id}, Mutation: e.mutation,
				MaybeRepeated: !onTime(e.id).after(r.head.Trimmed)})
		}
	}
	sortChanges(changes)
	return changes, nil
}

func sortChanges(changes []Change) {
	slices.SortFunc(changes, func(a, b Change) int { return a.Compare(b.Position) })
}

func (r *round) entryOf(id row.ChangeID) *entry {
	i, ok := slices.BinarySearchFunc(r.entries, id, func(e entry, id row.ChangeID) int { return e.id.Compare(id) })
	if !ok {
		return nil
	}
	return &r.entries[i]
}

// writeBack brings the changes that less than a quorum has to the other replicas, so that a consumer who reads the
// table sees them. They travel like hints, which cannot bring back purged data, and without their ids.
func (r *round) writeBack(ctx context.Context, changes []Change) error {
	place, _, _ := r.view.PlacementOf(r.table)
	var short []*entry
	lacking := map[vnodes.HostID][]*entry{}
	for i := range changes {
		e := r.entryOf(changes[i].ID)
		table, token, _ := row.MutationPlace(changes[i].Mutation)
		set := place.Replicas(token, row.MutationKey(changes[i].Mutation))
		if e == nil || table < r.table.Storage {
			continue
		}
		lacks := func(n *vnodes.Node) bool { return !slices.Contains(e.holders, n) }
		if !slices.ContainsFunc(set.All(), lacks) || r.isQuorum(set, e.holders) {
			continue
		}
		short = append(short, e)
		for _, n := range set.All() {
			if lacks(n) {
				lacking[n.ID] = append(lacking[n.ID], e)
			}
		}
	}
	if len(short) == 0 {
		return nil
	}
	wrote, failure := r.send(ctx, lacking)
	for _, e := range short {
		_, token, _ := row.MutationPlace(e.mutation)
		if !r.isQuorum(place.Replicas(token, row.MutationKey(e.mutation)), append(wrote[e], e.holders...)) {
			return fmt.Errorf("cannot write a change to a quorum: %w", cmp.Or(failure, errNoQuorum))
		}
	}
	r.s.writtenBack.Add(int64(len(short)))
	return nil
}

// send writes entries to those of their replicas that answered in this round, and returns who took each.
func (r *round) send(ctx context.Context, lacking map[vnodes.HostID][]*entry) (wrote map[*entry][]*vnodes.Node, failure error) {
	type outcome struct {
		e   *entry
		to  *vnodes.Node
		err error
	}
	count, timeout := 0, r.c.Timeouts().Write
	for _, a := range r.replies {
		count += len(lacking[a.node.ID])
		for _, e := range lacking[a.node.ID] {
			timeout += transferTime(len(e.mutation))
		}
	}
	outcomes := make(chan outcome, count)
	for _, a := range r.replies {
		entries := lacking[a.node.ID]
		mutations := make([][]byte, len(entries))
		for i, e := range entries {
			m, _, err := row.DecodeMutation(e.mutation)
			if err != nil {
				return nil, err
			}
			m.ID = row.ChangeID{}
			mutations[i] = m.Append(nil)
		}
		if len(entries) > 0 {
			// A change log has to keep up with the clients' writes, which a full outbox refuses.
			job := sched.Tag{Class: sched.Maintenance, Owner: "change_log", Urgency: sched.MaxUrgency}
			r.c.SendHints(job, r.view, a.node, mutations, timeout, func(i int, err error) { outcomes <- outcome{entries[i], a.node, err} })
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout) // the own disk may stall
	defer cancel()
	wrote = map[*entry][]*vnodes.Node{}
	for range count {
		select {
		case o := <-outcomes:
			if failure = cmp.Or(failure, o.err); o.err == nil {
				wrote[o.e] = append(wrote[o.e], o.to)
			}
		case <-ctx.Done():
			return wrote, ctx.Err()
		}
	}
	return wrote, failure
}

// release has the replicas delete the entries that are in the log. One that fails offers them again.
func (r *round) release(ctx context.Context) {
	var deleting sync.WaitGroup
	defer deleting.Wait()
	for _, a := range r.replies {
		ask := r.request(stepDelete)
		for _, e := range r.entries {
			if i := slices.Index(e.holders, a.node); i >= 0 && e.logged {
				ask.IDs, ask.Bytes = e.id.Append(ask.IDs), ask.Bytes+int64(e.sizes[i])
			}
		}
		if len(ask.IDs) > 0 {
			deleting.Go(func() { _, _ = r.s.ask(ctx, a.node, ask, askTimeout) })
		}
	}
}

// publisher runs the rounds of one stream on one node, one after the other.
type publisher struct {
	s      *Service
	stream outbox.Stream

	head      *head        // as this node last saw it; nil: unknown
	indexed   int64        // likewise
	truncated row.Mutation // the marker of a TRUNCATE that waits for the watermark
	slow      int          // how often askTimeout is doubled, because no quorum answered
	largest   int          // of the entries since a round last succeeded
	trimmer   trimmer
}

const maxSlow = 3

// run runs one round. It raises the watermark even without changes if that is before wanted.
func (p *publisher) run(ctx context.Context, wanted int64) (r *round, err error) {
	r = &round{s: p.s}
	if r.partition, err = p.s.openPartition(p.stream); err != nil {
		return nil, err
	}
	if err := p.s.Clock.Trusted(); err != nil {
		return nil, err
	}
	r.extra = roundTime(max(p.largest, p.s.Outbox.Largest(p.stream)))
	if p.head == nil {
		page, err := r.read(ctx, consistency.Serial, noRows, nil)
		if err != nil {
			return nil, err
		}
		p.head, p.indexed = &page.head, page.indexed
	}
	r.head, p.head = *p.head, nil
	if err := r.gather(ctx, askTimeout<<p.slow); err != nil {
		p.slow = min(p.slow+1, maxSlow)
		return nil, err
	}
	p.slow, p.largest = max(p.slow-1, 0), max(p.largest, r.largest)
	r.extra = roundTime(p.largest)
	changes, err := r.unpublished(ctx)
	if err != nil {
		return nil, err
	}
	changes = p.withTruncation(r, r.withoutLeftovers(changes))
	epoch := r.view.Epoch
	for _, a := range r.replies {
		epoch = max(epoch, a.Epoch)
	}
	next, b, encoded := r.head.extend(changes, r.through, epoch)
	if next.Trimmed, err = p.trimmer.trimmed(ctx, r, p.indexed); err != nil {
		return nil, err
	}
	r.backlog = r.backlog || r.through.after(next.Watermark)
	if b != nil {
		err = r.writeBack(ctx, b.Changes)
	}
	if b == nil && next.Trimmed == r.head.Trimmed && !r.busy && r.head.Watermark.Complete() >= wanted {
		next = r.head
	}
	if err == nil && next != r.head {
		if err = r.swap(ctx, r.head, next, b, encoded); err == nil {
			p.s.tellWatchers(r.partition, next.Watermark)
		}
	}
	if err != nil {
		return nil, err
	}
	if p.head = &next; b != nil {
		r.noteLogged(b)
	}
	r.busy = r.busy || next.Watermark.Complete() < wanted
	return r, p.finish(ctx, r)
}

// finish runs the steps index and delete. The outboxes keep a change until the history has it too, because the stream's
// replicas may be lost. They don't wait for a damaged log, or they would fill up.
func (p *publisher) finish(ctx context.Context, r *round) error {
	err := p.index(ctx, r)
	if err == nil || errors.Is(err, ErrGap) || errors.Is(err, row.ErrCorrupt) {
		r.release(ctx)
	}
	if err == nil {
		p.largest = 0
	}
	return err
}

func (r *round) noteLogged(b *batch) {
	for i := range b.Changes {
		if e := r.entryOf(b.Changes[i].ID); e != nil {
			e.logged = true
			r.s.published.Add(1)
		}
		if b.Changes[i].Late() {
			r.s.late.Add(1)
		}
	}
}

// withTruncation adds the marker of a TRUNCATE that the log lacks. The marker has the time at which the statement
// began, so that it follows the writes that ended before. If the watermark has passed that, it comes next.
func (p *publisher) withTruncation(r *round, changes []Change) []Change {
	if r.table.Storage <= r.head.Storage {
		return changes
	}
	if m := &p.truncated; m.Storage != r.table.Storage || !onTime(m.ID).after(r.head.Watermark) {
		at := max(cmp.Or(r.table.Log.Truncated, r.c.Clock.Now()), r.head.Watermark.Time+1)
		*m = row.Mutation{Storage: r.table.Storage, ID: r.c.NewChangeID(at)}
	}
	r.busy = true
	changes = append(changes, Change{Position: onTime(p.truncated.ID), Mutation: p.truncated.Append(nil)})
	sortChanges(changes)
	return changes
}

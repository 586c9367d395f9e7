package distributed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file lets a scan use the columnar cache at consistency levels that need several replicas. The argument
// for its correctness is in ../colcache/DESIGN.md, under "Columns at QUORUM".

const (
	sumsPatience = 100 * time.Millisecond // then the other replicas are asked too
	sumsTimeout  = 2 * time.Second        // then the page is read without the cache
	avoidFor     = 10 * time.Second       // a replica that was late or failed is asked last for so long
)

var errSums = errors.New("the sums of row hashes are malformed")

// Comparisons counts the blocks whose sums were compared with other replicas, by outcome.
type Comparisons struct {
	Agreed      atomic.Int64 // the block was used as it is
	Differed    atomic.Int64 // some or all of it was read from the replicas, merged and repaired
	Unconfirmed atomic.Int64 // too few replicas answered, and all of it was read from the replicas
}

func (c *Comparisons) counts() [3]int64 {
	return [3]int64{c.Agreed.Load(), c.Differed.Load(), c.Unconfirmed.Load()}
}

func (c *Comparisons) add(counts [3]int64) {
	c.Agreed.Add(counts[0])
	c.Differed.Add(counts[1])
	c.Unconfirmed.Add(counts[2])
}

// explain returns the line for EXPLAIN ANALYZE, if any block was compared.
func (c *Comparisons) explain() []string {
	n := c.counts()
	if n == [3]int64{} {
		return nil
	}
	return []string{fmt.Sprintf("Cached blocks compared with other replicas: %d agreed, %d differed, %d unconfirmed",
		n[0], n[1], n[2])}
}

// Stats counts what a node has done for all queries.
type Stats struct {
	Comparisons
	SummedBytes atomic.Int64 // of rows that were read to compute sums
	Reread      atomic.Int64 // changed or expired rows that were read to bring blocks up to date
	Built       atomic.Int64 // rows that were read to build blocks
	Merges      atomic.Int64
}

// Stats returns the node's counters.
func (r *Runner) Stats() *Stats { return &r.stats }

// quorum is the replicas of one task's range.
type quorum struct {
	view    *view.View
	tracker *consistency.Tracker // has this node's answer
	self    *vnodes.Node
	others  []*vnodes.Node // that are alive and count for the consistency level, the best first
}

// quorumOf returns nil unless this node is a replica of all of a task's range, and the live replicas meet the
// consistency level.
func (s *scan) quorumOf(t *task) *quorum {
	if t.key != nil { // also of a system table, which has no replicas
		return nil
	}
	view := s.Cluster.View()
	place, replication := placement(view, s.node)
	owners, end := place.Run(t.Range.Start)
	level, snapshot := s.terms.Level, s.snapshotOf(s.node)
	if snapshot != nil {
		level = consistency.Quorum
	}
	if end < t.Range.End || owners == nil || owners.Moving() || !owners.Contains(s.Self) || level.IsSerial() ||
		snapshot != nil && (!snapshot.Has(s.Self) || snapshot.Ring != view.Ring.Epoch()) {
		return nil
	}
	tracker, err := consistency.NewRead(level, owners, replication, s.DC)
	if err != nil || s.Cluster.Unhealthy(s.Self) {
		return nil
	}
	if coordinator.CheckOwed(view, level, owners, &storeapi.ReadSpec{Storage: s.node.Table.Storage, Range: t.Range}) != nil {
		return nil
	}
	q := &quorum{view: view, tracker: tracker}
	if tracker.Ack(s.Self); tracker.Met() {
		return q
	}
	// A write to a memory table can be read before it is in the change log.
	if s.node.Table.Options.Memory || !fault.QuorumColumns.Allowed() {
		return nil
	}
	all := slices.Clone(owners.Old)
	slices.SortFunc(all, func(a, b *vnodes.Node) int { return slices.Compare(a.ID[:], b.ID[:]) })
	at := slices.IndexFunc(all, func(n *vnodes.Node) bool { return n.ID == s.Self })
	q.self, q.others = all[at], slices.DeleteFunc(slices.Concat(all[at+1:], all[:at]), func(n *vnodes.Node) bool {
		return !tracker.Eligible(n.ID) || !s.reachable(n) || snapshot != nil && !snapshot.Has(n.ID)
	})
	// Each node has its favourites, so that the sums of a block are kept on no more nodes than necessary.
	slices.SortStableFunc(q.others, func(a, b *vnodes.Node) int { return cmp.Compare(s.rank(a), s.rank(b)) })
	if !q.enough(q.others) {
		return nil
	}
	return q
}

// reachable reports whether another node is up and healthy, and the link to it is not broken. Work that finds no such
// node goes through the coordinator, which uses unhealthy replicas where it must.
func (r *Runner) reachable(n *vnodes.Node) bool {
	return r.Cluster.Alive(n.ID) && !r.Cluster.Unhealthy(n.ID) && !r.Transport.Broken(n.ID)
}

// rank is lower for a replica that is likely to answer sooner.
func (r *Runner) rank(n *vnodes.Node) (rank int) {
	if since, ok := r.avoided.Load(n.ID); ok && time.Since(since.(time.Time)) < avoidFor {
		rank += 2
	}
	if n.DC != r.DC {
		rank++
	}
	return rank
}

func (q *quorum) enough(others []*vnodes.Node) bool {
	return q.tracker.Enough(append(slices.Clip(others), q.self))
}

// split returns the best replicas that the consistency level needs, and the spare ones.
func (q *quorum) split() (needed, spare []*vnodes.Node) {
	needed = q.others
	for i := len(needed) - 1; i >= 0; i-- {
		if fewer := slices.Concat(needed[:i], needed[i+1:]); q.enough(fewer) {
			needed, spare = fewer, append(spare, needed[i])
		}
	}
	return needed, spare
}

// confirmBlock is compare where the consistency level needs other replicas. It counts the outcome.
func (s *scan) confirmBlock(ctx context.Context, q *quorum, b *block) (differing []rowkey.Interval, confirmed bool) {
	if q.tracker.Met() || b.in.Empty() {
		return nil, true
	}
	differing, confirmed = s.compare(ctx, q, b)
	eval.Check(context.Cause(ctx))
	switch {
	case !confirmed:
		s.compared.Unconfirmed.Add(1)
		s.stats.Unconfirmed.Add(1)
	case len(differing) == 0:
		s.compared.Agreed.Add(1)
		s.stats.Agreed.Add(1)
		return nil, fault.QuorumColumns.Take()
	default:
		s.compared.Differed.Add(1)
		s.stats.Differed.Add(1)
	}
	return differing, confirmed
}

// compare returns the intervals in which a block is not known to be what a quorum of replicas stores.
func (s *scan) compare(ctx context.Context, q *quorum, b *block) (differing []rowkey.Interval, confirmed bool) {
	var failed error // the ordinary read then reports what is wrong, if that lasts
	defer eval.Catch(&failed)
	table, ring := s.node.Table, q.view.Ring.Epoch()
	req := &sumsRequest{
		Format: colcache.SumsFormat, Storage: table.Storage, From: *b.in.From.Position(), To: *b.in.To.Position(),
		Ring: ring, Needs: max(ring, table.Epoch, q.view.Horizons.Of(table.Storage).Needs()),
	}
	own := s.sumsOf(ctx, req, b.in)
	// The block and the sums were read at different times. They describe the same rows, except for these intervals.
	changed, _, known := s.Changed(table.Storage, b.Version, b.in)
	if !known {
		return nil, false
	}
	req.Sum = own.total()
	if confirmed = q.enough(s.stamps.agreeing(s.terms.ID, q.others, req)); !confirmed {
		idle(ctx, func() { differing, confirmed = s.ask(ctx, q, req, own) })
	}
	return rowkey.Union(append(differing, changed...)), confirmed
}

// sumsReply is a replica's answer to a sumsRequest.
type sumsReply struct {
	from   *vnodes.Node
	answer answer
	err    error
}

// ask compares this node's sums with those of other replicas, until enough for the consistency level have answered.
func (s *scan) ask(ctx context.Context, q *quorum, req *sumsRequest, own sums) (differing []rowkey.Interval, met bool) {
	body := eval.Must(msgpack.Marshal(&request{Sums: req}))
	met = s.poll(ctx, q, body, true, func(reply *sumsReply) {
		if s.stamps.note(s.terms.ID, reply.from, req, &reply.answer); !reply.answer.Same {
			differing = append(differing, own.differences(rowkey.At(&req.From), reply.answer.Sums)...)
		}
	})
	return differing, met
}

// poll sends a request to other replicas, and reports whether enough for the consistency level have answered. With
// leaves, an answer that differs has to have their hashes.
func (s *scan) poll(ctx context.Context, q *quorum, body []byte, leaves bool, take func(*sumsReply)) (met bool) {
	replies, waiting := make(chan *sumsReply, len(q.others)), 0
	send := func(to []*vnodes.Node) {
		for _, n := range to {
			waiting++
			s.sendSums(ctx, n, body, leaves, replies)
		}
	}
	needed, spare := q.split()
	send(needed)
	patience := time.NewTimer(sumsPatience)
	defer patience.Stop()
	for waiting > 0 && !q.tracker.Met() {
		select {
		case <-ctx.Done():
			return false
		case <-patience.C:
			for _, n := range needed {
				if !q.tracker.Acked(n.ID) {
					s.avoided.Store(n.ID, time.Now())
				}
			}
		case reply := <-replies:
			if waiting--; reply.err == nil {
				q.tracker.Ack(reply.from.ID)
				take(reply)
				continue
			}
			s.Logger.Debug("a replica did not send its sums of row hashes", "node", reply.from.Address, "why", reply.err)
		}
		send(spare)
		spare = nil
	}
	return q.tracker.Met()
}

func (r *Runner) sendSums(ctx context.Context, to *vnodes.Node, body []byte, leaves bool, replies chan<- *sumsReply) {
	done := func(body []byte, err error) {
		reply := &sumsReply{from: to, err: err}
		if reply.err == nil {
			reply.err = msgpack.Unmarshal(body, &reply.answer)
		}
		if reply.err == nil && !reply.answer.Same && leaves && !validHashes(reply.answer.Sums) {
			reply.err = errSums
		}
		if reply.err == nil {
			r.avoided.Delete(to.ID)
		} else {
			r.avoided.Store(to.ID, time.Now())
		}
		replies <- reply
	}
	r.Transport.Send(&rpc.Call{To: r.Cluster.Peer(to), Verb: rpc.VerbSQL, Body: body, Timeout: sumsTimeout,
		Tag: sched.From(ctx).Tag(), Done: done})
}

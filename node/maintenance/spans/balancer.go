// Package spans splits, merges and moves the spans of ordered tables (vnodes/ORDERED.md). It only decides: a move is
// carried out by node/maintenance/topology, like any other change of the ring. Start reading at Balancer.
package spans

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// checkInterval is how often a node looks for work.
	checkInterval = 5 * time.Second
	// askTimeout bounds a round of reports, and a proposal.
	askTimeout = 30 * time.Second
	// A move is cancelled once it has lacked replicas for downTimeout, or if it has not ended after moveTimeout.
	downTimeout = 30 * time.Second
	moveTimeout = time.Hour
	// Moves wait for the work that has begun within patience intervals of the last ring change, up to longestYield.
	patience     = 10
	longestYield = 6 * time.Hour
	// idleReports is the number of members for which an idle balancer waits one interval.
	idleReports = 10
	// fillingGrowth is the factor by which a table grows between two reports while it is being filled.
	fillingGrowth = 1.02
	// Requests count from so many per second, and from so many samples. Bytes count from a sixteenth of span_size.
	leastRate    = 200
	leastSamples = 1000
)

// Options are what a Balancer needs of its node.
type Options struct {
	Self      vnodes.HostID
	Cluster   peers.Cluster
	Log       *metalog.Log
	Transport rpc.Transport
	Logger    *slog.Logger
	Metrics   *metrics.Registry
	// Settings returns span_size and span_balance_interval.
	Settings func() (spanSize uint64, interval time.Duration)
	// Size estimates the bytes of a range on this node, and Spare its free disk space, or 0.
	Size  func(row.StorageID, vnodes.Range) (uint64, error)
	Spare func() uint64
	// Ends returns the first and the last partition of a range on this node, or boundaries without keys.
	Ends func(row.StorageID, vnodes.Range) (first, last vnodes.Boundary, err error)
	// TakeLoad is that of the coordinator, and CleanedUp that of the topology manager.
	TakeLoad  func() (int64, []coordinator.LoadSample)
	CleanedUp func(ring uint64) bool
	// Working returns the age of this node's oldest work that a change of the ring would restart, or 0.
	Working func() time.Duration
	// Go runs a function on a goroutine that the node waits for.
	Go func(func())
}

// Balancer runs on every node, and acts on the first live member. At each interval it asks the members for the bytes
// and requests of the ordered tables, and proposes the moves that plan chooses.
//
// It keeps nothing that matters: the spans and their moves are in the metadata log. A proposal names the ring that it
// was planned for, so two nodes that both take themselves for the first cannot combine their plans.
//
// Invariants:
//
//  1. A move begins only while no range is moving, and only if it can end without the members that are down.
//  2. A move that cannot end is cancelled, because it holds up joins, cleanup and the purging of tombstones.
//  3. A member that is down keeps its load and its share in a plan. So its failure or return is no reason for a move.
type Balancer struct {
	Options
	begun, cancelled metrics.Counter
	measuring        atomic.Bool

	// These belong to the goroutine of Run.
	ring      uint64 // the newest ring, and when it was first seen
	ringSince time.Time
	allUpAt   time.Time                 // when all moves last had enough replicas up
	askedAt   time.Time                 // when the members last reported
	bytes     map[row.StorageID]float64 // of each table at that time
	idle      bool                      // the last reports showed no requests and no pending cleanup
}

// New returns a Balancer and registers its RPC handler. It must be called before the transport serves.
func New(o Options) *Balancer {
	b := &Balancer{Options: o, bytes: map[row.StorageID]float64{}}
	b.begun = o.Metrics.Counter("nodedb_span_moves_total", "Splits, merges and moves of spans that this node has begun.")
	b.cancelled = o.Metrics.Counter("nodedb_span_cancellations_total",
		"Times that this node cancelled the moves of a table's spans, because a replica was down or they took too long.")
	o.Metrics.GaugeFunc("nodedb_spans", "Spans of all ordered tables.", func() (spans float64) {
		for _, t := range o.Cluster.View().Catalog.OrderedTables() {
			spans += float64(len(t.Ordered.Spans))
		}
		return spans
	})
	o.Transport.Handle(rpc.VerbSpans, b.handle)
	return b
}

// Run balances until ctx ends.
func (b *Balancer) Run(ctx context.Context) {
	step := func(ctx context.Context, _ *background.Run) error {
		st := b.Log.State()
		if b.ring != st.RingEpoch {
			b.ring, b.ringSince, b.allUpAt = st.RingEpoch, time.Now(), time.Now()
		}
		err := b.step(ctx, st)
		if err != nil && ctx.Err() == nil {
			b.Logger.Debug("the spans of ordered tables are not balanced now", "why", err)
		}
		return err
	}
	background.Loop(ctx, background.Job{Name: "span_balancing", Pause: checkInterval, Step: step})
}

func (b *Balancer) step(ctx context.Context, st *metalog.State) error {
	tables := st.Catalog.OrderedTables()
	if len(tables) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if st.Catalog.SpansMoving() {
		return b.cancelStalled(ctx, st, tables)
	}
	_, interval := b.Settings()
	if interval == 0 || st.Moving() || !b.isFirst(st) || min(time.Since(b.askedAt), time.Since(b.ringSince)) < interval {
		return nil
	}
	if b.rests(len(st.Members), interval) {
		return nil
	}
	return b.balance(ctx, st, tables)
}

// rests reports whether a round of reports can wait. While nothing uses the ordered tables, the balancer queries
// idleReports members per interval on average. A change of the ring ends that, and so does a request on this node.
func (b *Balancer) rests(members int, interval time.Duration) bool {
	if !b.idle || b.askedAt.Before(b.ringSince) || time.Since(b.askedAt) >= interval*time.Duration(members/idleReports) {
		return false
	}
	requests, _ := b.TakeLoad()
	return requests == 0
}

// yields reports whether moves wait for a member's work, under a ring of some age. Work that a move has interrupted
// begins again early in the next ring, and may then finish. Later work holds up nothing, or no span might ever move.
func yields(r *report, ringAge, interval time.Duration) bool {
	return r != nil && r.Working > 0 && ringAge-r.Working < patience*interval && ringAge < longestYield
}

func (b *Balancer) isFirst(st *metalog.State) bool {
	normal := slices.DeleteFunc(slices.Clone(st.Ring.Nodes()), func(n *vnodes.Node) bool { return n.State != vnodes.StateNormal })
	leader := st.Ring.Leader(normal, func(id vnodes.HostID) bool { return id == b.Self || b.Cluster.Alive(id) })
	return leader != nil && leader.ID == b.Self
}

func (b *Balancer) isUp(n *vnodes.Node) bool { return n.ID == b.Self || b.Cluster.Alive(n.ID) }

// liveness returns the conditions of the awaited members that are down.
func (b *Balancer) liveness(st *metalog.State) presence {
	p := presence{}
	for _, n := range st.Ring.Nodes() {
		if !b.isUp(n) && st.Ring.Awaited(n) {
			p[n.ID] = down
		}
	}
	return p
}

// presenceOf adds to liveness what the members' reports say.
func (b *Balancer) presenceOf(st *metalog.State, reports []*report) presence {
	p := b.liveness(st)
	for i, r := range reports {
		switch m := &st.Members[i].Node; {
		case p[m.ID] != ready || !st.Ring.Awaited(m):
		case r == nil || st.Absences.Has(m.ID):
			p[m.ID] = blocking
		case !r.CleanedUp:
			p[m.ID] = untidy
		}
	}
	return p
}

// cancelStalled cancels the moves of one table, if they are stalled.
func (b *Balancer) cancelStalled(ctx context.Context, st *metalog.State, tables []*schema.Table) error {
	var stalled *schema.Table
	members := b.liveness(st)
	for _, t := range tables {
		ranges := st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges()
		for i, span := range t.Ordered.Spans {
			canEnd := members.suffices(ranges[i].Replicas.Old) && members.suffices(ranges[i].Replicas.New)
			if span.At != span.To && (!canEnd || time.Since(b.ringSince) > moveTimeout) {
				stalled = t
			}
		}
	}
	if stalled == nil {
		b.allUpAt = time.Now()
	}
	if time.Since(b.allUpAt) < downTimeout || !b.isFirst(st) {
		return nil
	}
	if _, _, err := b.Log.Propose(ctx, metalog.SpanEntry(stalled, schema.SpanChange{Ring: st.RingEpoch, Cancel: true})); err != nil {
		return err
	}
	b.cancelled.Inc()
	b.Logger.Warn("cancelled the moves of spans, because a replica is down or they took too long",
		"keyspace", stalled.Keyspace, "table", stalled.Name)
	return nil
}

// balance proposes the moves of all tables. Each entry names the ring that the one before it has led to.
func (b *Balancer) balance(ctx context.Context, st *metalog.State, tables []*schema.Table) error {
	since := b.askedAt
	b.askedAt = time.Now()
	reports, err := b.ask(ctx, st)
	b.idle = !slices.ContainsFunc(reports, func(r *report) bool { return r != nil && (r.Requests > 0 || !r.CleanedUp) })
	if err != nil {
		return err
	}
	_, interval := b.Settings()
	if slices.ContainsFunc(reports, func(r *report) bool { return yields(r, time.Since(b.ringSince), interval) }) {
		b.Logger.Debug("the moves of spans wait for a purge of tombstones or a schema change")
		return nil
	}
	maps.DeleteFunc(b.bytes, func(id row.StorageID, _ float64) bool {
		_, exists := st.Catalog.TableByStorage(id)
		return !exists
	})
	ring := st.RingEpoch
	for _, t := range tables {
		moves := plan(b.survey(st, t, reports, b.askedAt.Sub(since)))
		if moves == nil {
			continue
		}
		next, _, err := b.Log.Propose(ctx, metalog.SpanEntry(t, schema.SpanChange{Ring: ring, Moves: moves}))
		if errors.Is(err, schema.ErrInvalid) { // the other tables may still be balanced
			b.Logger.Warn("cannot move the spans of an ordered table", "keyspace", t.Keyspace, "table", t.Name, "why", err)
			continue
		} else if err != nil {
			return err
		}
		ring = next.RingEpoch
		b.begun.Add(float64(len(moves)))
		b.Logger.Info("moving spans of an ordered table", "keyspace", t.Keyspace, "table", t.Name, "moves", len(moves))
	}
	return nil
}

// ask returns the members' reports, in their order. It has nil for a member that gave none under the state's ring.
func (b *Balancer) ask(ctx context.Context, st *metalog.State) ([]*report, error) {
	reports, answered := make([]*report, len(st.Members)), make(chan struct{}, len(st.Members))
	record := func(i int, r *report, err error) {
		if err != nil {
			b.Logger.Debug("a node has not measured its spans, so they stay", "node", st.Members[i].Address, "why", err)
		} else if r.Ring == st.RingEpoch {
			reports[i] = r
		}
		answered <- struct{}{}
	}
	var self int
	for i := range st.Members {
		switch m := &st.Members[i].Node; {
		case m.ID == b.Self:
			self = i
		case m.State == vnodes.StateWaiting || !st.Ring.Awaited(m) || !b.isUp(m):
			answered <- struct{}{}
		default:
			done := func(body []byte, err error) {
				var r report
				if err == nil {
					err = msgpack.Unmarshal(body, &r)
				}
				record(i, &r, err)
			}
			b.Transport.Send(&rpc.Call{To: b.Cluster.Peer(m), Verb: rpc.VerbSpans, Timeout: askTimeout / 2, Done: done})
		}
	}
	own, err := b.measure(ctx)
	record(self, own, err)
	for range st.Members {
		select {
		case <-answered:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return reports, nil
}

// survey gathers what the reports say of one table. They cover the requests of some time.
func (b *Balancer) survey(st *metalog.State, t *schema.Table, reports []*report, over time.Duration) tableSurvey {
	spanSize, _ := b.Settings()
	s := tableSurvey{
		ordered: t.Ordered, ring: st.Ring.Place(st.Catalog.Keyspaces[t.Keyspace].Replication),
		spanSize: float64(spanSize), spare: map[vnodes.HostID]float64{}, awaits: t.Options.Restoring(),
		members: b.presenceOf(st, reports), inTransition: slices.Contains(st.Catalog.Having(schema.InTransition), t),
	}
	var total weight
	samples := 0
	add := func(at vnodes.Boundary, w weight) { s.points, total = append(s.points, point{at, w}), total.plus(w) }
	for _, p := range slices.Concat(largestCopies(t, reports)...) {
		add(p.End, weight{inBytes: float64(p.Bytes)})
	}
	for i, r := range reports {
		if r == nil {
			continue
		}
		if r.Spare > 0 {
			s.spare[st.Members[i].ID] = float64(r.Spare)
		}
		for _, sample := range r.Samples {
			if sample.Table == t.Storage {
				add(sample.At, weight{inRequests: float64(r.Requests) / float64(len(r.Samples))})
				samples++
			}
		}
	}
	before, known := b.bytes[t.Storage]
	s.filling, b.bytes[t.Storage] = !known || total[inBytes] > fillingGrowth*before, total[inBytes]
	s.counts[inBytes] = total[inBytes] >= s.spanSize/16
	s.counts[inRequests] = samples >= leastSamples && total[inRequests] >= leastRate*over.Seconds()
	return s
}

// Package layerfiles publishes the layers of a large SQL transaction without sending their rows again. Before COMMIT, each
// replica turns its own copy of a layer into SSTables of the table and its indexes. After COMMIT it only ingests them.
// coordinator/BULK.md has the design. Start reading at Service.Prepare; replica.go is the other side.
package layerfiles

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// pollPatience is how long a replica that is still preparing holds back its answer.
	pollPatience = 500 * time.Millisecond
	// callTimeout bounds a call, and so also how long readers wait for a replica that hangs after COMMIT.
	callTimeout = 5 * time.Second
	// lease is how long a replica keeps its files without a call.
	lease = 30 * time.Second
	// stragglerPatience is how much longer than twice the majority's time the other replicas may take.
	stragglerPatience = 2 * time.Second
)

// Store is this node's storage.
type Store interface {
	Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
	PrepareRows(ctx context.Context, table row.StorageID) (storeapi.PreparedRows, error)
}

// Service is one node's part. The node sets the exported fields before it passes a call to Handle.
type Service struct {
	Self      vnodes.HostID
	DC        string
	Cluster   view.Cluster
	Transport rpc.Transport
	Store     Store
	Admission *view.Admission
	Scheduler *sched.Scheduler
	Logger    *slog.Logger
	// Readable is replica.Replica.Readable.
	Readable func(ring uint64, spec *storeapi.ReadSpec) error
	// Lifetime ends when the node stops. Go runs a function that the node then waits for.
	Lifetime context.Context
	Go       func(func())
	// Ingested counts the rows that this replica has taken as files.
	Ingested metrics.Counter

	mu   sync.Mutex
	jobs map[string]*job // by draft
}

// request is the body of VerbLayerFiles, in msgpack. Without Begin and End, it asks for the progress.
type request struct {
	Draft string
	Epoch uint64 // of the metadata that the replica must know
	Ring  uint64
	Now   int64 // at which all replicas read the layers, in seconds

	Begin  bool // prepare Layers
	End    bool // ingest Layers, and discard the others
	Layers []schema.Layer
}

// answer is the reply to a request.
type answer struct {
	Rows     int64 // so far
	Prepared bool
	// Digests has a hash for each of the replica's ranges, by Layer.From. It lacks the layers that have failed.
	Digests  map[row.StorageID][]uint64
	Ingested []row.StorageID
}

// layout is where the rows of a layer are.
type layout struct {
	ranges      []vnodes.RangeReplicas
	replication vnodes.Replication
}

// layoutOf returns nil unless ingesting a layer has the effect of writing its rows.
func layoutOf(v *view.View, l schema.Layer) *layout {
	from, exists := v.Catalog.TableByStorage(l.From)
	to, kept := v.Catalog.TableByStorage(l.To)
	if !exists || !kept || to.Ordered != nil || v.LogOf(l.To) != nil || v.HasGlobalIndex(l.To) ||
		v.Horizons.Of(l.To).Closed >= l.Stamp-1 { // Deletions get one less.
		return nil
	}
	source, _, exists := v.PlacementOf(from)
	target, replication, kept := v.PlacementOf(to)
	if !exists || !kept {
		return nil
	}
	ranges := target.Ranges()
	same := slices.EqualFunc(source.Ranges(), ranges, func(a, b vnodes.RangeReplicas) bool {
		return a.Range == b.Range && !b.Replicas.Moving() && slices.Equal(a.Replicas.All(), b.Replicas.All())
	})
	if !same {
		return nil
	}
	return &layout{ranges, replication}
}

// without returns the ranges of which some replica fails a test.
func (l *layout) without(passes func(vnodes.HostID) bool) (ranges []vnodes.Range, count int) {
	for _, r := range l.ranges {
		if slices.ContainsFunc(r.Replicas.All(), func(n *vnodes.Node) bool { return !passes(n.ID) }) {
			ranges, count = vnodes.AppendRange(ranges, r.Range), count+1
		}
	}
	return ranges, count
}

// complete returns the replicas that have all rows of their ranges. A quorum that agrees on a range has them, because each
// write of the layer has reached a quorum. Any other replica must not ingest: the older version of a row that it may have
// would get the timestamp of the newer one.
func (l *layout) complete(digests map[vnodes.HostID][]uint64, dc string) map[vnodes.HostID]bool {
	complete, next := map[vnodes.HostID]bool{}, map[vnodes.HostID]int{}
	for id := range digests {
		complete[id] = true
	}
	for _, r := range l.ranges {
		got := map[vnodes.HostID]uint64{}
		for _, n := range r.Replicas.All() {
			if i := next[n.ID]; i < len(digests[n.ID]) {
				got[n.ID], next[n.ID] = digests[n.ID][i], i+1
			}
		}
		quorum, err := consistency.NewRead(consistency.Quorum, r.Replicas, l.replication, dc)
		for _, n := range r.Replicas.All() {
			own, agreed := got[n.ID]
			if agreed = agreed && err == nil; agreed {
				_, _, agreed = quorum.Available(func(id vnodes.HostID) bool { other, has := got[id]; return has && other == own })
			}
			complete[n.ID] = complete[n.ID] && agreed
		}
	}
	return complete
}

// publication is the coordinator's state of one transaction.
type publication struct {
	*Service
	begin   request
	layouts map[row.StorageID]*layout // by Layer.From
	nodes   []*vnodes.Node            // that were asked to prepare
	answers map[vnodes.HostID]answer  // of those that have
}

// Prepare implements draft.PrepareFiles.
func (s *Service) Prepare(ctx context.Context, draft string, layers []schema.Layer, now int64) (
	end func(ingest bool) map[row.StorageID][]vnodes.Range,
) {
	v := s.Cluster.View()
	p := &publication{Service: s, layouts: map[row.StorageID]*layout{}, answers: map[vnodes.HostID]answer{}}
	p.begin = request{Draft: draft, Epoch: v.Epoch, Ring: v.Ring.Epoch(), Now: now, Begin: true}
	for _, l := range layers {
		where := layoutOf(v, l)
		if where == nil {
			s.logWritten(draft, "ranges are moving, the table has a global index, or its tombstones are being purged")
			continue
		}
		if _, written := where.without(s.Cluster.Alive); 2*written > len(where.ranges) { // Their hints need writes anyway.
			s.logWritten(draft, "a replica is down")
			continue
		}
		p.layouts[l.From], p.begin.Layers = where, append(p.begin.Layers, l)
		for _, r := range where.ranges {
			for _, n := range r.Replicas.All() {
				if s.Cluster.Alive(n.ID) && !vnodes.Includes(p.nodes, n.ID) {
					p.nodes = append(p.nodes, n)
				}
			}
		}
	}
	p.awaitFiles(ctx)
	return func(ingest bool) map[row.StorageID][]vnodes.Range { return p.end(ctx, ingest) }
}

// awaitFiles has the nodes prepare, and waits for them. It also asks those that are done, which renews their leases.
func (p *publication) awaitFiles(ctx context.Context) {
	progress, begun, counted := activity.ProgressOf(ctx), time.Now(), int64(0)
	var giveUp time.Time
	for q, nodes := p.begin, p.nodes; len(p.answers) < len(nodes) && ctx.Err() == nil && (giveUp.IsZero() || time.Now().Before(giveUp)); {
		if q.Begin {
			progress.Phase("publishing rows", 0)
		}
		answers := p.ask(ctx, nodes, func(vnodes.HostID) request { return q })
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *vnodes.Node) bool { return answers[n.ID] == nil })
		clear(p.answers)
		for id, a := range answers {
			if a.Prepared {
				p.answers[id] = *a
			}
			progress.Add(int(max(a.Rows-counted, 0)))
			counted = max(counted, a.Rows)
		}
		if giveUp.IsZero() && 2*len(p.answers) > len(nodes) {
			giveUp = time.Now().Add(time.Since(begun) + stragglerPatience)
		}
		q = request{Draft: q.Draft}
	}
}

// end has the complete replicas ingest, and returns the ranges that some replica still lacks.
func (p *publication) end(ctx context.Context, ingest bool) map[row.StorageID][]vnodes.Range {
	ingests := map[vnodes.HostID][]schema.Layer{}
	for _, l := range p.begin.Layers {
		digests := map[vnodes.HostID][]uint64{}
		for id, a := range p.answers {
			digests[id] = a.Digests[l.From]
		}
		for id, complete := range p.layouts[l.From].complete(digests, p.DC) {
			if complete && ingest {
				ingests[id] = append(ingests[id], l)
			}
		}
	}
	epoch := p.Cluster.View().Epoch
	last := func(id vnodes.HostID) request {
		return request{Draft: p.begin.Draft, Epoch: epoch, Ring: p.begin.Ring, End: true, Layers: ingests[id]}
	}
	var prepared []*vnodes.Node
	for _, n := range p.nodes {
		if _, ok := p.answers[n.ID]; ok {
			prepared = append(prepared, n)
		} else { // It may hang, and readers are waiting.
			p.send(ctx, n, last(n.ID), func([]byte, error) {})
		}
	}
	answers := p.ask(ctx, prepared, last)
	rest := map[row.StorageID][]vnodes.Range{}
	for from, where := range p.layouts {
		rest[from], _ = where.without(func(id vnodes.HostID) bool {
			return answers[id] != nil && slices.Contains(answers[id].Ingested, from)
		})
		if ingest && rest[from] != nil {
			p.logWritten(p.begin.Draft, "a replica is down, slow or lacks some of them, or its own log says why")
		}
	}
	return rest
}

// ask calls some nodes at once. The result lacks those that fail.
func (p *publication) ask(ctx context.Context, nodes []*vnodes.Node, of func(vnodes.HostID) request) map[vnodes.HostID]*answer {
	var mu sync.Mutex
	var calls sync.WaitGroup
	answers := map[vnodes.HostID]*answer{}
	for _, n := range nodes {
		calls.Add(1)
		p.send(ctx, n, of(n.ID), func(body []byte, err error) {
			defer calls.Done()
			if a := new(answer); err == nil && msgpack.Unmarshal(body, a) == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[n.ID] = a
			}
		})
	}
	calls.Wait()
	return answers
}

func (s *Service) send(ctx context.Context, n *vnodes.Node, q request, done func([]byte, error)) {
	body, err := msgpack.Marshal(q)
	switch to, tag := s.Cluster.Peer(n), sched.From(sched.AsBulk(ctx)).Tag(); {
	case err != nil:
		done(nil, err)
	case n.ID == s.Self:
		s.Handle(&rpc.Inbound{From: to, Body: body, Deadline: time.Now().Add(callTimeout), Tag: tag, Reply: done})
	default:
		s.Transport.Send(&rpc.Call{To: to, Verb: rpc.VerbLayerFiles, Body: body, Timeout: callTimeout, Tag: tag, Done: done})
	}
}

func (s *Service) logWritten(draft string, why any) {
	s.Logger.Info("a large transaction's rows are copied, which takes longer than adding them as files", "draft", draft, "why", why)
}

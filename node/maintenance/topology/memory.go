package topology

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// pendingTables are the memory tables whose rows this replica lost in a restart. The replica accepts their writes, but
// refuses their reads until it has refilled them from the other replicas.
type pendingTables struct {
	mu struct {
		sync.Mutex
		ids map[row.StorageID]bool
	}
	count atomic.Int64 // len(mu.ids). Every read asks, and it is almost always 0.
	// blocked is set while replicas that may hold rows are down. The readiness check then doesn't wait for the refill,
	// because those replicas may be started only after this node is ready.
	blocked atomic.Bool
}

// Contains reports whether reads of a table have to be refused.
func (p *pendingTables) Contains(id row.StorageID) bool {
	if p.count.Load() == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.ids[id]
}

func (p *pendingTables) set(id row.StorageID, pending bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.ids == nil {
		p.mu.ids = map[row.StorageID]bool{}
	}
	if pending {
		p.mu.ids[id] = true
	} else {
		delete(p.mu.ids, id)
	}
	p.count.Store(int64(len(p.mu.ids)))
}

func (p *pendingTables) list() []uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []uint32
	for id := range p.mu.ids {
		out = append(out, uint32(id))
	}
	slices.Sort(out) // so that a simulation repeats itself
	return out
}

// MarkPending marks all memory tables as pending. It is called when a node with data starts.
func (rb *Rebuilder) MarkPending(c *schema.Catalog) {
	for _, ks := range c.Keyspaces {
		for t := range ks.Tables.All() {
			if t.Options.Memory {
				rb.pending.set(t.Storage, true)
			}
		}
	}
}

// Refill fetches the pending tables from the other replicas, until none is left.
func (rb *Rebuilder) Refill(ctx context.Context) {
	var said time.Time
	filled, begun := map[uint32]*refilled{}, time.Now()
	step := func(ctx context.Context, run *background.Run) (failed error) {
		ids := rb.pending.list()
		if len(ids) == 0 {
			run.Finish()
			return nil
		}
		down := false
		for i, id := range ids {
			background.Progress(ctx, int64(i), int64(len(ids)), "tables")
			t, ok := rb.Cluster.Catalog().TableByStorage(row.StorageID(id))
			if !ok {
				rb.pending.set(row.StorageID(id), false) // dropped meanwhile
				continue
			}
			if filled[id] == nil {
				filled[id] = &refilled{ranges: map[vnodes.Range]bool{}}
			}
			err := rb.refillTable(ctx, t, filled[id])
			down = down || errors.Is(err, errReplicasDown)
			if err == nil {
				rb.pending.set(t.Storage, false)
			} else if failed = fmt.Errorf("%s: %w", t.FullName(), err); time.Since(said) > sayAgain {
				said = time.Now()
				rb.Logger.Info("memory table has not been refilled from other replicas yet",
					"table", t.FullName(), "why", err)
			}
		}
		rb.pending.blocked.Store(down && time.Since(begun) > refillGrace)
		return failed
	}
	background.Loop(ctx, background.Job{Name: "memory_table_refill", AtStart: true, Pause: retryInterval, Step: step})
}

// refillGrace is how long a restarted node takes nobody for down: gossip has to find the others first.
const refillGrace = 5 * time.Second

// errReplicasDown says that rows may lie on replicas that are down.
var errReplicasDown = errors.New("waiting for replicas that are down")

// sayAgain is how often a refill that waits says so.
const sayAgain = 30 * time.Second

// Refilling reports whether memory tables of this node wait for their rows.
func (rb *Rebuilder) Refilling() bool { return len(rb.pending.list()) > 0 }

// refilled is what a table has got back so far: a range that failed is tried again, those before it are not.
type refilled struct {
	ranges map[vnodes.Range]bool
	empty  int // of these, that nobody had rows of
}

// refillTable fetches this node's ranges of one table, each from a read quorum. If too many replicas of a range have
// restarted, it fetches from those that remain. If none remains, the range starts empty.
func (rb *Rebuilder) refillTable(ctx context.Context, t *schema.Table, so *refilled) error {
	place, _, ok := rb.Cluster.View().PlacementOf(t)
	if !ok {
		return nil
	}
	for _, rr := range place.Ranges() {
		if so.ranges[rr.Range] || !rr.Replicas.Contains(rb.Self) {
			continue
		}
		lost, err := rb.refillRange(ctx, t, rr)
		if err != nil {
			return err
		}
		so.ranges[rr.Range] = true
		so.empty += lost
	}
	if so.empty > 0 {
		rb.Logger.Warn("memory table is EMPTY in the ranges whose replicas were all restarted",
			"table", t.FullName(), "ranges", so.empty)
	}
	return nil
}

// refillRange fetches one range; lost is 1 if no replica has its rows. It retries at QUORUM as long as a quorum has the
// rows, because a single replica may have missed writes.
func (rb *Rebuilder) refillRange(ctx context.Context, t *schema.Table, rr vnodes.RangeReplicas) (lost int, err error) {
	level := consistency.Quorum
	for {
		if err = rb.redoCommits(ctx, t, rr.Range, rr.Replicas); err == nil {
			err = rb.ranges.fetch(ctx, streamJob{table: t, span: rr.Range, level: level, tries: 1})
		}
		if err == nil {
			return 0, nil
		}
		ready, down := rb.readyReplicas(t, rb.withoutDownStandby(rr.Replicas.All()))
		if len(ready) > 0 && down == 0 && rr.Replicas.Datacenters() != nil { // a quorum may require this very node
			return 0, rb.fetchFromAll(ctx, streamJob{table: t, span: rr.Range, tries: 1}, ready, suppliers{})
		}
		switch insteadOfQuorum(len(ready), down, len(rb.withoutDownStandby(rr.Replicas.Old))) {
		case refillLater:
			return 0, fmt.Errorf("%w; %w: %d", err, errReplicasDown, down)
		case refillEmpty:
			return 1, nil
		case refillFromRest:
			return 0, rb.ranges.fetch(ctx, streamJob{table: t, span: rr.Range, level: consistency.One, tries: 1})
		}
		if err := clock.Sleep(ctx, retryInterval); err != nil {
			return 0, err
		}
	}
}

// withoutDownStandby leaves out the replicas that are down and not awaited. Repair brings their rows when they return.
func (rb *Rebuilder) withoutDownStandby(replicas []*vnodes.Node) []*vnodes.Node {
	ring := rb.Cluster.View().Ring
	return slices.DeleteFunc(slices.Clone(replicas), func(n *vnodes.Node) bool { return !ring.Awaited(n) && !rb.Cluster.Alive(n.ID) })
}

// refillStep is what to do about a range that no read quorum gave.
type refillStep uint8

const (
	refillAgain    refillStep = iota // ask for a quorum once more: it was the network, or they were busy
	refillLater                      // rows may lie on replicas that are down
	refillFromRest                   // too many restarted: what is left is all there is
	refillEmpty                      // all did
)

// insteadOfQuorum decides by how many of the other owners have the rows, how many of them don't answer, and how many owners there are.
func insteadOfQuorum(ready, down, owners int) refillStep {
	switch {
	case down > 0:
		return refillLater
	case ready == 0:
		return refillEmpty
	case ready <= owners/2:
		return refillFromRest
	}
	return refillAgain
}

// readyReplicas asks the other owners of a range whether they hold a memory table's rows.
func (rb *Rebuilder) readyReplicas(t *schema.Table, owners []*vnodes.Node) (ready []*vnodes.Node, down int) {
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, m := range owners {
		if m.ID == rb.Self {
			continue
		}
		all.Add(1)
		rb.Peers.Ask(m, peers.Timeout, func(r peers.Report, err error) {
			mu.Lock()
			defer mu.Unlock()
			defer all.Done()
			switch {
			case err != nil:
				down++
			case !slices.Contains(r.Pending, uint32(t.Storage)):
				ready = append(ready, m)
			}
		})
	}
	all.Wait()
	slices.SortFunc(ready, func(a, b *vnodes.Node) int { return slices.Compare(a.ID[:], b.ID[:]) })
	return ready, down
}

// RefillBlocked reports whether the refill waits for replicas that are down.
func (rb *Rebuilder) RefillBlocked() bool { return rb.pending.blocked.Load() }

// PendingTables returns the storage ids of the memory tables that wait for their rows.
func (rb *Rebuilder) PendingTables() []uint32 { return rb.pending.list() }

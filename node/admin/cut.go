package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The nodes take their snapshots at different moments, so these may have parts of transactions. A cut completes them: one
// node pins the transactional tables before, and ends the cut after. Each node then adds the commits that it has kept.

// cutPatience bounds the time from one step of a cut to the next.
const cutPatience = 5 * time.Minute

// cut is one that this node coordinates.
type cut struct {
	tables  []*schema.Table
	scope   cutScope
	catalog *schema.Catalog // from before the pins
	resume  chan struct{}   // closed to end it
	resumed sync.Once
	ended   chan struct{}
	cancel  context.CancelFunc // releases the pins

	taken *txn.Snapshot // nil after an error
	err   error
}

func (a *API) cutSnapshot(r *http.Request) (api.Cut, error) {
	name, q := r.PathValue("name"), r.URL.Query()
	switch q.Get("step") {
	case "begin":
		return a.beginCut(r.Context(), name, q["table"])
	case "end":
		return a.endCut(r.Context(), name)
	case "add":
		node, badNode := vnodes.ParseHostID(q.Get("node"))
		number, badNumber := strconv.ParseUint(q.Get("number"), 10, 64)
		if err := errors.Join(badNode, badNumber); err != nil {
			return api.Cut{}, wire.Errorf(wire.CodeInvalid, "node and number must be those that step=end has returned: %v", err)
		}
		return a.addCommits(name, message.SnapshotID{Node: node, Number: number})
	}
	return api.Cut{}, wire.Errorf(wire.CodeInvalid, "step: expected begin, end or add, got %.30q", q.Get("step"))
}

func (a *API) beginCut(ctx context.Context, name string, names []string) (api.Cut, error) {
	catalog := a.awaitMigrations(ctx, names)
	tables := tablesToCut(catalog, names)
	if len(tables) == 0 {
		return api.Cut{}, nil
	}
	life, cancel := context.WithTimeout(a.Jobs.Context(), cutPatience)
	c := &cut{
		tables: tables, scope: scopeOf(catalog, names), catalog: catalog,
		resume: make(chan struct{}), ended: make(chan struct{}), cancel: cancel,
	}
	if _, exists := a.cuts.LoadOrStore(name, c); exists {
		cancel()
		return api.Cut{}, wire.Errorf(wire.CodeInvalid, "the cut of snapshot %.130q has begun already", name)
	}
	pinned := make(chan api.Cut, 1)
	a.Go(func() {
		defer a.cuts.Delete(name)
		c.run(life, a.Transactions, pinned)
	})
	select {
	case answer := <-pinned:
		return answer, nil
	case <-c.ended: // too few replicas are up
		return api.Cut{Begun: true}, c.err
	case <-ctx.Done():
		cancel()
		return api.Cut{}, context.Cause(ctx)
	}
}

// run takes the snapshot, and keeps it until ctx ends.
func (c *cut) run(ctx context.Context, coordinating *txn.Coordinator, pinned chan<- api.Cut) {
	calls := 0
	c.taken, c.err = coordinating.TakeSnapshot(ctx, txn.SnapshotRequest{Tables: c.tables, Pinned: func(s *coordinator.Snapshot) error {
		answer := api.Cut{Begun: true, Epochs: map[string]uint64{}}
		for _, t := range c.tables {
			if then, ok := s.View.Catalog.TableByStorage(t.Storage); ok {
				answer.Epochs[t.Keyspace+"."+t.Name] = then.Epoch
			}
		}
		if calls++; calls > 1 {
			return errors.New("the ring changed while the snapshots were taken")
		}
		pinned <- answer
		select {
		case <-c.resume:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}})
	close(c.ended)
	if <-ctx.Done(); c.taken != nil {
		c.taken.Release()
	}
}

func (a *API) endCut(ctx context.Context, name string) (api.Cut, error) {
	found, exists := a.cuts.Load(name)
	if !exists {
		return api.Cut{}, wire.Errorf(wire.CodeInvalid, "snapshot %.130q has no cut on this node", name)
	}
	c := found.(*cut)
	c.resumed.Do(func() { close(c.resume) })
	select {
	case <-c.ended:
	case <-ctx.Done():
		return api.Cut{}, context.Cause(ctx)
	}
	if c.err != nil {
		return api.Cut{}, fmt.Errorf("cut transactions: %w", c.err)
	}
	answer := api.Cut{Begun: true, Node: a.Self.String(), Number: strconv.FormatUint(c.taken.ID.Number, 10)}
	answer.Migrated = c.scope.migrated(c.catalog, a.Cluster.Catalog())
	for _, id := range c.taken.Nodes {
		answer.Nodes = append(answer.Nodes, id.String())
	}
	return answer, nil
}

// releaseCut drops the pins of a snapshot's cut, if this node coordinates one.
func (a *API) releaseCut(name string) {
	if c, exists := a.cuts.Load(name); exists {
		c.(*cut).cancel()
	}
}

func (a *API) addCommits(name string, id message.SnapshotID) (api.Cut, error) {
	commits, kept := a.KeptCommits(id)
	if !kept {
		return api.Cut{}, nil
	}
	s, err := a.Snapshots.Shelf.AddCommits(name, commits)
	return api.Cut{Begun: true, Files: s.Files}, err
}

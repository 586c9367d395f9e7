package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/replica"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// loadLost learns what a scrub has cut out, before anybody can read.
func (n *Node) loadLost() error {
	spans, err := n.engine.Lost()
	n.lost.Store(&spans)
	return err
}

// hasLost reports whether a read asks for rows that are not back yet.
func (n *Node) hasLost(spec *storage.ReadSpec) bool {
	return slices.ContainsFunc(*n.lost.Load(), func(s storage.Span) bool { return s.Meets(spec) }) && !fault.Planted("node/lost-rows-answer")
}

// hasLostOf is hasLost for all of a table.
func (n *Node) hasLostOf(id row.StorageID) bool { return n.hasLost(&storage.ReadSpec{Storage: id}) }

// rebuild fetches what a scrub has cut out. Writes are taken meanwhile.
func (n *Node) rebuild(ctx context.Context) {
	var said time.Time
	for len(*n.lost.Load()) > 0 {
		select {
		case <-ctx.Done():
			return
		case <-time.After(retryMove):
		}
		for _, s := range *n.lost.Load() {
			err := n.regain(ctx, s)
			if err == nil {
				n.lost.Store(new(slices.DeleteFunc(slices.Clone(*n.lost.Load()), func(o storage.Span) bool { return o == s })))
				n.repairer.LostHints(n.cluster.self)
			} else if time.Since(said) > sayAgain {
				said = time.Now()
				n.logger.Warn("damaged rows are not rebuilt yet; other replicas answer for them", "why", err)
			}
		}
	}
}

// regain copies a span from every other owner: any one of them may have been the other half of a quorum.
func (n *Node) regain(ctx context.Context, s storage.Span) error {
	view := n.cluster.View()
	t, ok := view.Catalog.TableByStorage(s.Storage)
	if !ok {
		return n.engine.Regained(s) // an index, or dropped
	}
	name := t.Keyspace + "." + t.Name
	place, _, _ := view.PlacementOf(t)
	for _, rr := range place.Ranges() {
		if !rr.Replicas.Contains(n.cluster.self) {
			continue
		}
		for _, part := range s.Within(rr.Range) {
			if err := n.redoCommits(t, part, rr.Replicas.Old); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			copies, err := n.fetchFromAll(ctx, streamJob{table: t, span: part, tries: 1}, rr.Replicas.Old)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if copies == 0 {
				n.logger.Error("damaged rows are LOST: no other replica gave them", "table", name, "after_token", part.Start, "to_token", part.End)
			}
		}
	}
	if n.cluster.View().Ring.Epoch() != view.Ring.Epoch() {
		return fmt.Errorf("%s: the ring changed meanwhile", name)
	}
	n.logger.Warn("damaged rows are rebuilt from all replicas that have them", "table", name, "from_token", s.First, "to_token", s.Last)
	return n.engine.Regained(s)
}

// redoCommits brings back conditional writes that only this replica had committed when it lost a range's rows. It comes before the rows are copied: what others commit in between is in those.
func (n *Node) redoCommits(t *schema.Table, span vnodes.Range, owners []*vnodes.Node) error {
	for _, part := range (storage.Span{First: vnodes.MinToken, Last: vnodes.MaxToken}).Within(span) {
		has, err := n.replica.HasRounds(t.Storage, part)
		if err != nil {
			return err
		}
		spare := len(owners)/2 - 1 // so many may be silent: one more than that has accepted each value, this replica apart
		for _, from := range owners {
			if !has || from.ID == n.cluster.self || from.State == vnodes.StateRemoving {
				continue
			}
			rounds, err := []storage.Pair(nil), errReplicasDown
			if n.cluster.Alive(from.ID) {
				rounds, err = n.coordinator.RoundsFrom(from, t, part)
			}
			if err == nil {
				err = n.replica.Redo(rounds)
			} else if spare--; spare >= 0 {
				continue
			}
			if err != nil {
				return fmt.Errorf("rounds of %s: %w", from.Address, err)
			}
		}
	}
	return nil
}

// fetchFromAll leaves out those that are being removed, and those that have lost rows there, too: two would wait for each other.
func (n *Node) fetchFromAll(ctx context.Context, j streamJob, owners []*vnodes.Node) (copies int, err error) {
	for _, j.from = range owners {
		if j.from.ID == n.cluster.self || j.from.State == vnodes.StateRemoving {
			continue
		}
		var remote *rpc.RemoteError
		if err := n.fetch(ctx, j); err == nil {
			copies++
		} else if !errors.As(err, &remote) || remote.Message != replica.ErrLost.Message {
			return 0, fmt.Errorf("from %s: %w", j.from.Address, err)
		}
	}
	return copies, nil
}

package topology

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

// HasLost reports whether a read asks for rows that are not back yet.
func (tm *Manager) HasLost(spec *storage.ReadSpec) bool {
	return slices.ContainsFunc(*tm.lost.Load(), func(s storage.Span) bool { return s.Meets(spec) }) && !fault.Planted("topology/lost-rows-answer")
}

// Incomplete reports whether this node lacks rows of a table. Such a table is neither compared nor streamed.
func (tm *Manager) Incomplete(id row.StorageID) bool {
	return tm.Unreadable(id) || tm.HasLost(&storage.ReadSpec{Storage: id})
}

// Unreadable reports whether none of this node's rows of a table may be read.
func (tm *Manager) Unreadable(id row.StorageID) bool { return tm.pending.Contains(id) || tm.Outdated() }

// Rebuild fetches what a scrub has cut out. Writes are taken meanwhile.
func (tm *Manager) Rebuild(ctx context.Context) {
	var said time.Time
	for len(*tm.lost.Load()) > 0 {
		select {
		case <-ctx.Done():
			return
		case <-time.After(retryMove):
		}
		for _, s := range *tm.lost.Load() {
			err := tm.Regain(ctx, s)
			if err == nil {
				tm.lost.Store(new(slices.DeleteFunc(slices.Clone(*tm.lost.Load()), func(o storage.Span) bool { return o == s })))
				tm.Repairer.LostHints(tm.Self)
			} else if time.Since(said) > sayAgain {
				said = time.Now()
				tm.Logger.Warn("damaged rows are not rebuilt yet; other replicas answer for them", "why", err)
			}
		}
	}
}

// Regain copies a span from every other owner: any one of them may have been the other half of a quorum.
func (tm *Manager) Regain(ctx context.Context, s storage.Span) error {
	view := tm.Cluster.View()
	t, ok := view.Catalog.TableByStorage(s.Storage)
	if !ok {
		return tm.Store.Regained(s) // an index, or dropped
	}
	name := t.Keyspace + "." + t.Name
	place, _, _ := view.PlacementOf(t)
	for _, rr := range place.Ranges() {
		if !rr.Replicas.Contains(tm.Self) {
			continue
		}
		for _, part := range s.Within(rr.Range) {
			if err := tm.redoCommits(t, part, rr.Replicas.Old); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			copies, err := tm.fetchFromAll(ctx, streamJob{table: t, span: part, tries: 1}, rr.Replicas.Old)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if copies == 0 {
				tm.Logger.Error("damaged rows are LOST: no other replica gave them", "table", name, "after_token", part.Start, "to_token", part.End)
			}
		}
	}
	if tm.Cluster.View().Ring.Epoch() != view.Ring.Epoch() {
		return fmt.Errorf("%s: the ring changed meanwhile", name)
	}
	tm.Logger.Warn("damaged rows are rebuilt from all replicas that have them", "table", name, "from_token", s.First, "to_token", s.Last)
	return tm.Store.Regained(s)
}

// redoCommits brings back conditional writes that only this replica had committed when it lost a range's rows. It comes before the rows are copied: what others commit in between is in those.
func (tm *Manager) redoCommits(t *schema.Table, span vnodes.Range, owners []*vnodes.Node) error {
	for _, part := range (storage.Span{First: vnodes.MinToken, Last: vnodes.MaxToken}).Within(span) {
		has, err := tm.Replica.HasRounds(t.Storage, part)
		if err != nil {
			return err
		}
		spare := len(owners)/2 - 1 // so many may be silent: one more than that has accepted each value, this replica apart
		for _, from := range owners {
			if !has || from.ID == tm.Self || from.State == vnodes.StateRemoving {
				continue
			}
			rounds, err := []storage.Pair(nil), errReplicasDown
			if tm.Cluster.Alive(from.ID) {
				rounds, err = tm.Coordinator.RoundsFrom(from, t, part)
			}
			if err == nil {
				err = tm.Replica.Redo(rounds)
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
func (tm *Manager) fetchFromAll(ctx context.Context, j streamJob, owners []*vnodes.Node) (copies int, err error) {
	for _, j.from = range owners {
		if j.from.ID == tm.Self || j.from.State == vnodes.StateRemoving {
			continue
		}
		var remote *rpc.RemoteError
		if err := tm.fetch(ctx, j); err == nil {
			copies++
		} else if !errors.As(err, &remote) || remote.Message != replica.ErrLost.Message {
			return 0, fmt.Errorf("from %s: %w", j.from.Address, err)
		}
	}
	return copies, nil
}

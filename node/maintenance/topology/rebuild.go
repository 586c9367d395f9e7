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
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// HasLost reports whether a read covers rows that a scrub has cut out and that are not rebuilt yet.
func (tm *Manager) HasLost(spec *storage.ReadSpec) bool {
	return slices.ContainsFunc(*tm.lost.Load(), func(s storage.Span) bool { return s.Meets(spec) })
}

// LacksRows reports whether this node has lost rows of any table.
func (tm *Manager) LacksRows() bool { return len(*tm.lost.Load()) > 0 || tm.Outdated() }

// Incomplete reports whether this node lacks rows of a table. Such a table is neither compared nor streamed.
func (tm *Manager) Incomplete(id row.StorageID) bool {
	return tm.Unreadable(id) || tm.HasLost(&storage.ReadSpec{Storage: id})
}

// Unreadable reports whether none of this node's rows of a table may be read.
func (tm *Manager) Unreadable(id row.StorageID) bool { return tm.pending.Contains(id) || tm.Outdated() }

// Rebuild fetches the rows that a scrub has cut out. The node accepts writes meanwhile.
func (tm *Manager) Rebuild(ctx context.Context) {
	if len(*tm.lost.Load()) == 0 {
		return
	}
	var loggedAt time.Time
	step := func(ctx context.Context, run *background.Run) (failed error) {
		lost := *tm.lost.Load()
		for i, s := range lost {
			background.Progress(ctx, int64(i), int64(len(lost)), "ranges")
			err := tm.Regain(ctx, s)
			if err == nil {
				rest := slices.DeleteFunc(slices.Clone(*tm.lost.Load()), func(o storage.Span) bool { return o == s })
				tm.lost.Store(&rest)
				tm.Repairer.LostHints(tm.Self)
			} else if failed = err; time.Since(loggedAt) > sayAgain {
				loggedAt = time.Now()
				tm.Logger.Warn("corrupt rows have not been rebuilt yet; other replicas serve reads of them", "why", err)
			}
		}
		if len(*tm.lost.Load()) == 0 {
			run.Finish()
		}
		return failed
	}
	background.Loop(ctx, background.Job{Name: "rebuild", Pause: retryInterval, Step: step})
}

// Regain fetches a span from every other replica, because any of them may be the only other member of a write's quorum.
func (tm *Manager) Regain(ctx context.Context, s storage.Span) error {
	view := tm.Cluster.View()
	t, ok := view.Catalog.TableByStorage(s.Storage)
	if !ok {
		return tm.Store.Regained(s) // the span belongs to an index or a dropped table
	}
	name := t.Keyspace + "." + t.Name
	placement, _, _ := view.PlacementOf(t)
	for _, rr := range placement.Ranges() {
		if !rr.Replicas.Contains(tm.Self) {
			continue
		}
		for _, part := range s.Within(rr.Range) {
			if err := tm.redoCommits(t, part, rr.Replicas); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			sources, err := tm.fetchFromAll(ctx, streamJob{table: t, span: part, tries: 1}, tm.presentReplicas(rr.Replicas))
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			if sources == 0 {
				tm.Logger.Error("corrupt rows are LOST: no other replica could supply them",
					"table", name, "after_token", part.Start, "to_token", part.End)
			}
		}
	}
	if tm.Cluster.View().Ring.Epoch() != view.Ring.Epoch() {
		return fmt.Errorf("%s: the ring changed during the rebuild", name)
	}
	tm.Logger.Warn("rebuilt corrupt rows from all replicas that have them",
		"table", name, "from_token", s.First, "to_token", s.Last)
	return tm.Store.Regained(s)
}

// redoCommits restores lightweight transactions that only this replica had committed when it lost a range's rows. It
// must run before the rows are fetched, so that those include what other replicas commit in between.
func (tm *Manager) redoCommits(t *schema.Table, span vnodes.Range, owners *vnodes.Replicas) error {
	replicas := owners.Datacenters().Counted(owners.Old)
	for _, part := range (storage.Span{First: vnodes.MinToken, Last: vnodes.MaxToken}).Within(span) {
		has, err := tm.Replica.HasRounds(t.Storage, part)
		if err != nil {
			return err
		}
		// A majority accepted each value, so one of the other replicas that answer has it if at most this many fail.
		tolerated := len(replicas)/2 - 1
		for _, from := range replicas {
			if !has || from.ID == tm.Self || from.State == vnodes.StateRemoving {
				continue
			}
			paxosState, err := []storage.Pair(nil), errReplicasDown
			if tm.Cluster.Alive(from.ID) {
				paxosState, err = tm.Coordinator.RoundsFrom(from, t, part)
			}
			if err == nil {
				err = tm.Replica.Redo(paxosState)
			} else if tolerated--; tolerated >= 0 {
				continue
			}
			if err != nil {
				return fmt.Errorf("reading the Paxos state of %s: %w", from.Address, err)
			}
		}
	}
	return nil
}

// fetchFromAll fetches a range from the other replicas, and returns how many supplied it. It skips replicas that are
// being removed. It also skips those that have lost rows of the range, because two such replicas would wait for each
// other.
func (tm *Manager) fetchFromAll(ctx context.Context, j streamJob, replicas []*vnodes.Node) (sources int, err error) {
	for _, j.from = range replicas {
		if j.from.ID == tm.Self || j.from.State == vnodes.StateRemoving {
			continue
		}
		var remote *rpc.RemoteError
		if err := tm.fetch(ctx, j); err == nil {
			sources++
		} else if !errors.As(err, &remote) || remote.Message != replica.ErrLost.Message {
			return 0, fmt.Errorf("from %s: %w", j.from.Address, err)
		}
	}
	return sources, nil
}

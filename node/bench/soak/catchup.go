package soak

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
)

const repairAge = "nodedb_repair_age_seconds"

// catchUp waits until repair and purging have made up for a cycle's faults, which have just ended. Ranges are neither
// repaired nor purged while they move, and with a fill they move for most of a cycle.
func (r *run) catchUp(ctx context.Context) error {
	ended := time.Now()
	r.say("waiting for repair to catch up")
	err := r.timed("repair after a cycle", ended, func() error {
		return r.faults.await(ctx, func(ctx context.Context) error { return r.repairedSince(ctx, ended) })
	})
	if err != nil {
		return fmt.Errorf("repair has fallen behind: %w", err)
	}
	r.say("waiting for purging to catch up")
	err = r.timed("purging after a cycle", ended, func() error {
		return r.faults.await(ctx, func(ctx context.Context) error {
			var space purge.Space
			if err := r.faults.cluster.Nodes[0].GetJSON(ctx, "/v1/tables", &space); err != nil {
				return err
			}
			return purgedUpTo(&space, r.filled, ended.Add(-r.grace()))
		})
	})
	if err != nil {
		return fmt.Errorf("purging has fallen behind: %w", err)
	}
	return nil
}

// repairedSince returns nil if the replicas of all ranges were compared after a time.
func (r *run) repairedSince(ctx context.Context, since time.Time) error {
	for _, n := range r.faults.running {
		waited := time.Since(since).Seconds()
		metrics, err := scrape(ctx, n)
		if err != nil {
			return err
		}
		age, ok := metrics[repairAge]
		if !ok {
			return fmt.Errorf("node %d does not report %s", n.Index, repairAge)
		}
		if age >= waited {
			return fmt.Errorf("node %d has a range that was not repaired for %.0f s", n.Index, age)
		}
	}
	return nil
}

// purgedUpTo returns nil if no filled table waits to purge a delete from before a time.
func purgedUpTo(space *purge.Space, filled []*filledTable, due time.Time) error {
	for _, t := range filled {
		i := slices.IndexFunc(space.Tables, func(s purge.TableSpace) bool { return s.Table == t.name })
		if i < 0 {
			return fmt.Errorf("%s is not reported", t.fullName())
		}
		if s := &space.Tables[i]; s.Purged == nil || s.Purged.Before(due) {
			return fmt.Errorf("%s is not purged up to %s; it waits for %s", t.fullName(), due.Format(time.TimeOnly), s.WaitsFor)
		}
	}
	return nil
}

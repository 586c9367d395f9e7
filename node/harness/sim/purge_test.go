package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
)

// purging gives a shape in which tombstones go within seconds, so that what faults delay comes after the purge of what covers it.
func purging(shape func(*rand.Rand, *conf)) func(*rand.Rand, *conf) {
	return func(r *rand.Rand, c *conf) {
		shape(r, c)
		c.purge = pick(r, time.Second, 2*time.Second)
		c.loads = []string{"deletes", "collections", "graves", "expiry", "statics", "sets", "claims", "logged", "counters"}
	}
}

// purgeShape: in half of the seeds nothing but reads and purging itself brings a replica the deletions that it missed.
func purgeShape(r *rand.Rand, c *conf) {
	if r.IntN(2) == 0 {
		onlyReads(c)
		c.window = time.Second
	}
}

func purgeFaults(r *rand.Rand, c *conf) []*fault {
	return oneByOne(r, c, func() *fault {
		if c.window <= 2*time.Second && r.IntN(2) == 0 { // it outlasts the hints, so rounds go on without the node
			return &fault{kind: pick(r, kindRestart, kindPartition, kindOneWay), last: ms(r, 8000, 14000), who: one(r, c)}
		}
		if r.IntN(3) == 0 {
			return &fault{kind: kindUnwritten, last: ms(r, 500, 6000), who: one(r, c)}
		}
		return anyFault(r, c)
	})
}

// kindReopen is a delete with an old timestamp in several tables. It covers no row, but reopens the tables at whatever stage their purging is.
const kindReopen kind = "reopen"

// reopening adds such deletes to other faults, with enough time between them for a purge.
func reopening(faults func(*rand.Rand, *conf) []*fault) func(*rand.Rand, *conf) []*fault {
	return func(r *rand.Rand, c *conf) []*fault {
		list := faults(r, c)
		for at := ms(r, 3000, 12000); at < c.busy; at += ms(r, 5000, 15000) {
			list = append(list, &fault{kind: kindReopen, at: at, who: one(r, c)})
		}
		return list
	}
}

func (w *world) reopen(f *fault) {
	c := w.clients()[f.who[0]-1]
	for _, where := range []string{"deletes %s p", "graves %s p", "statics %s p", "collections %s k", "sets %s k", "claims %s k"} {
		cql := "DELETE FROM check." + fmt.Sprintf(where, "USING TIMESTAMP 1 WHERE") + " = -1"
		if r := c.Run(context.Background(), &history.Statement{CQL: cql, Level: consistency.One}); r.Err == nil { // other faults may prevent it
			w.met(f.kind)
		}
	}
}

// endGrace has all tables purged as soon as can be.
func (w *world) endGrace(ctx context.Context, c history.Client) {
	for _, t := range w.tables(ctx, c) {
		if r := c.Run(ctx, &history.Statement{CQL: "ALTER TABLE check." + t + " WITH gc_grace_seconds = 0", Level: consistency.One}); r.Err != nil {
			w.fail("setup: %v", r.Err)
		}
	}
}

// longestTTL is more than any workload's.
const longestTTL = 8 * time.Second

// purged waits until no node has anything deleted or expired.
func (w *world) purged() bool {
	since := time.Now().Add(longestTTL)
	return w.await(quietBound, "purged", func() string {
		list, why := w.nodes()
		if why != "" {
			return why
		}
		for _, t := range list[0].Space(context.Background()).Tables {
			if t.WaitsFor != "" || len(t.Nodes) < len(list) {
				return fmt.Sprintf("%s waits for %s: %+v", t.Table, t.WaitsFor, t.Nodes)
			}
			for _, n := range t.Nodes {
				if n.Counted == nil || n.Counted.Before(since) {
					return fmt.Sprintf("%s has not counted %s", n.Address, t.Table)
				}
			}
		}
		return ""
	})
}

package topology

import (
	"cmp"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// copied is what this node has copied of moves that are under way. While others begin to move, what was copied of a range stays good as long as it has the same owners before and after
// the move in every ring: then all writes went to this node, too. So each ring is followed as it is applied, and none left out.
type copied struct {
	mu   sync.Mutex
	ring uint64 // the newest
	jobs map[copyKey][]vnodes.Range
}

type copyKey struct {
	table row.StorageID
	sets  string
}

func (c *copied) has(j *streamTask) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.covers(j)
}

// covers reports whether a job is done. REQUIRES: mu.
func (c *copied) covers(j *streamTask) bool {
	at := j.span.Start // what was one range may be several now
	for _, r := range c.jobs[copyKey{j.table.Storage, j.sets}] {
		if r.Start <= at && at < r.End {
			at = r.End
		}
	}
	return at >= j.span.End
}

// add notes a job that was begun and ended under one ring.
func (c *copied) add(ring uint64, j *streamTask) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == ring {
		c.note(j)
	}
}

// note REQUIRES: mu.
func (c *copied) note(j *streamTask) {
	if c.jobs == nil {
		c.jobs = map[copyKey][]vnodes.Range{}
	}
	key := copyKey{j.table.Storage, j.sets}
	c.jobs[key] = append(c.jobs[key], j.span)
	slices.SortFunc(c.jobs[key], func(a, b vnodes.Range) int { return cmp.Compare(a.Start, b.Start) })
}

// follow takes the next ring, and keeps what is done of its jobs; nothing, if rings were left out.
func (c *copied) follow(ring uint64, next bool, jobs func() []streamTask) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := copied{jobs: c.jobs}
	c.ring, c.jobs = ring, nil
	if fault.Planted("topology/copies-of-a-called-off-move-count") {
		c.jobs = was.jobs
		return
	}
	if !next || len(was.jobs) == 0 {
		return
	}
	for _, j := range jobs() {
		if was.covers(&j) {
			c.note(&j)
		}
	}
}

// follow tells what was copied of the next ring. Called for each, in order.
func (tm *Manager) follow(st *metalog.State, next bool) {
	tm.copied.follow(st.RingEpoch, next, func() (jobs []streamTask) {
		_ = shares(st.Ring, st.Catalog, tm.Self, func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, _ *vnodes.Node) error {
			jobs = append(jobs, streamTask{table: t, span: rr.Range, sets: setsOf(moveOf(ks, rr))})
			return nil
		})
		return jobs
	})
}

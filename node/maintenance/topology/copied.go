package topology

import (
	"slices"
	"sync"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// streamedRanges records what this node has streamed for the changes that are under way. When further changes begin, a
// streamed range stays valid as long as it has the same old and new replicas in every ring, because then all writes
// were sent to this node too. So follow must see every ring that is applied.
type streamedRanges struct {
	mu    sync.Mutex
	ring  uint64 // the newest ring
	tasks map[streamedKey][]vnodes.Range
}

type streamedKey struct {
	table       row.StorageID
	replicaSets string
}

func (c *streamedRanges) has(task *streamTask) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.covers(task)
}

// covers reports whether all of a task's range was streamed. REQUIRES: mu is held.
func (c *streamedRanges) covers(task *streamTask) bool {
	at := task.span.Lower() // the range may have been streamed in several parts
	for _, r := range c.tasks[streamedKey{task.table.Storage, task.replicaSets}] {
		if !at.Less(r.Lower()) && at.Less(r.Upper()) {
			at = r.Upper()
		}
	}
	return !at.Less(task.span.Upper())
}

// add records a task that began under a ring, unless a newer ring was applied meanwhile.
func (c *streamedRanges) add(ring uint64, task *streamTask) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ring == ring {
		c.insert(task)
	}
}

// insert records a task as streamed. REQUIRES: mu is held.
func (c *streamedRanges) insert(task *streamTask) {
	if c.tasks == nil {
		c.tasks = map[streamedKey][]vnodes.Range{}
	}
	key := streamedKey{task.table.Storage, task.replicaSets}
	c.tasks[key] = append(c.tasks[key], task.span)
	slices.SortFunc(c.tasks[key], func(a, b vnodes.Range) int { return a.Lower().Compare(b.Lower()) })
}

// follow moves on to a new ring, and keeps those of its tasks that are streamed already. It keeps nothing if next is
// false, which means that rings may have been skipped.
func (c *streamedRanges) follow(ring uint64, next bool, tasks func() []streamTask) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := streamedRanges{tasks: c.tasks}
	c.ring, c.tasks = ring, nil
	if !next || len(was.tasks) == 0 {
		return
	}
	for _, task := range tasks() {
		if was.covers(&task) {
			c.insert(&task)
		}
	}
}

// follow passes a new ring to streamedRanges. It must be called for each ring, in order.
func (tm *Manager) follow(st *metalog.State, next bool) {
	tm.streamedRanges.follow(st.RingEpoch, next, func() (tasks []streamTask) {
		add := func(ks *schema.Keyspace, t *schema.Table, rr vnodes.RangeReplicas, _ *vnodes.Node) error {
			tasks = append(tasks, streamTask{table: t, span: rr.Range, replicaSets: replicaSetsKey(moveOf(st, ks, rr))})
			return nil
		}
		_ = forEachTargetRange(st, tm.Self, add) // add never fails
		return tasks
	})
}

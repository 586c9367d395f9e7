// Package hot relieves the replicas of hot partitions: concurrent requests for a partition travel in groups.
// Start reading at Coordinator.
package hot

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Core is what this package requires of the coordinator of plain requests, *coordinator.Coordinator.
type Core interface {
	coordinator.Sender
	Identify(v *view.View, m *row.Mutation, time int64) error
}

// Coordinator implements coordinator.Relief. Requests wait in a queue, and travel in groups: shared_read.go has the
// reads, and combined_write.go the writes.
//
// Invariant: a request's trip begins after the request has arrived, ends before it is answered, and has its consistency
// level. The request could have made the same trip alone, so no guarantee changes.
type Coordinator struct {
	*coordinator.Options
	core Core
	heat *pressure.Watchers

	reads  pressure.Grouper[readKey, coordinator.WaitingRead]
	writes pressure.Grouper[writeKey, coordinator.WaitingWrite]
	recent pressure.Recent
	stats  Stats
}

// Stats counts the requests that were relieved since the start.
type Stats struct {
	// SharedReads and CombinedWrites count the requests for hot partitions that made no trip of their own.
	SharedReads, CombinedWrites atomic.Int64
}

// New returns a Coordinator that sends through core, and shares its options. The caller sets it as core.Relief.
func New(core *coordinator.Coordinator) *Coordinator {
	c := &Coordinator{Options: &core.Options, core: core, heat: &core.Hot}
	c.reads.Depart, c.writes.Depart = c.readTogether, c.writeTogether
	return c
}

// Stats returns the counters.
func (c *Coordinator) Stats() *Stats { return &c.stats }

// Relieved returns the n partitions with the most requests that travelled in groups in the last minute or two.
func (c *Coordinator) Relieved(n int) []pressure.Hot { return c.recent.Top(n) }

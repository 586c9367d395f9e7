// Package index writes and reads global indexes, and reads materialized views. Each of these is built from plain reads
// and writes at the request's consistency level.
// Start reading at global_write.go.
package index

import "github.com/nodedb/nodedb/coordinator"

// Coordinator does one node's work on global indexes and materialized views.
type Coordinator struct {
	*coordinator.Options
	core   coordinator.Sender
	stamps openStamps
	stats  Stats

	nominated nominations
}

// New returns a Coordinator that sends through core, and shares its options. The caller sets it as core.Indexes.
func New(core *coordinator.Coordinator) *Coordinator {
	return &Coordinator{Options: &core.Options, core: core, nominated: nominations{first: make(chan struct{}, 1)}}
}

// Stats returns the counters.
func (c *Coordinator) Stats() *Stats { return &c.stats }

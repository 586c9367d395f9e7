package handoff

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// writeAgain delivers a hint that is marked row.Unannounced. Purging may have passed its timestamp, and replicas would
// then ignore a hint. A new write announces its table, and reopens its token.
func (d *Deliverer) writeAgain(h hint, replicas *vnodes.Replicas, done func(i int, err error)) {
	m, _, err := row.DecodeMutation(h.mutation)
	if err == nil && !slices.ContainsFunc(replicas.Old, func(n *vnodes.Node) bool { return d.Cluster.Alive(n.ID) }) {
		err = errNoReplicaUp // the write would only replace the hint with a younger one
	}
	if err != nil {
		done(h.index, err)
		return
	}
	m.Admitted = 0
	r := &coordinator.WriteRequest{Level: consistency.Any, Writes: []coordinator.Write{{Table: h.table, Mutation: m}}}
	d.Coordinator.Write(context.Background(), r, func(err error) { done(h.index, err) })
}

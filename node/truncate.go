package node

import (
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// checkTruncate refuses a TRUNCATE while the nodes that are down form a quorum of some of the table's rows. Those nodes
// may only be cut off. They would go on acknowledging writes, and delete them once they learn of the TRUNCATE.
func checkTruncate(ch *schema.Change, c *schema.Catalog, ring *vnodes.Ring, alive func(vnodes.HostID) bool) error {
	t, exists := c.Table(ch.Keyspace, ch.Name)
	if !exists || ch.Op != schema.TruncateTable {
		return nil
	}
	var down []string
	for _, n := range ring.Nodes() {
		if ring.Awaited(n) && !alive(n.ID) {
			down = append(down, n.Address)
		}
	}
	if len(down) == 0 || !formQuorum(down, ring, c.ReplicationOf(t, ring)) {
		return nil
	}
	e := wire.Errorf(wire.CodeUnavailable, "Cannot truncate %s while these nodes are down: %s. If they are only cut off, "+
		"they can still acknowledge writes at a quorum, which the TRUNCATE would delete later; nothing was changed. "+
		"Start or remove those nodes, or fail over from their datacenter, and try again", t.FullName(), api.ListNames(down))
	e.Consistency, e.Required = uint16(consistency.All), int32(len(ring.Nodes()))
	e.Alive = e.Required - int32(len(down))
	return e
}

package exec

import (
	"context"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// Fence returns once every write to a table has either ended, or will be checked under the table's present schema. A
// statement calls it between a schema change and its scan of the rows. Errors are *wire.Error.
func (x *Executor) Fence(ctx context.Context, t *schema.Table) error {
	return ClientError(x.cluster.Fence(ctx, t.Storage))
}

// RequireAwaited returns a *vnodes.StandbyError if a datacenter on standby has replicas of a table.
func (x *Executor) RequireAwaited(t *schema.Table) error {
	ring := x.cluster.Topology().Ring
	catalog := x.Catalog()
	if _, ok := catalog.Keyspace(t.Keyspace); !ok || ring == nil {
		return nil
	}
	return ring.RequireAwaited(catalog.ReplicationOf(t, ring))
}

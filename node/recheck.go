package node

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/node/maintenance/recheck"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// openRecheck wires the rebuild of indexes and the check of constraints after a loss of writes.
func (n *instance) openRecheck() (err error) {
	encrypted := n.Config.EncryptionKeyFile != "" || n.Config.EncryptionKeyCommand != ""
	n.rechecker, err = recheck.Open(recheck.Options{
		Store: n.engine, Cluster: n.cluster, Entries: n.index, Logger: n.logger, Metrics: n.metrics,
		Exec:       exec.Options{Now: n.Host.Wall, Guardrails: &guardrails.Settings{}, CompileFormula: sql.CompileFormula},
		Objects:    func() *objectstore.Store { return n.doors.objects },
		LogKeys:    !encrypted && !n.security.RequiresLogin(),
		SettleRows: n.cluster.transactional.Load().SettleRows,
		Removing: func() bool {
			ring := n.cluster.View().Ring
			return ring != nil && slices.ContainsFunc(ring.Nodes(), func(m *vnodes.Node) bool { return m.State == vnodes.StateRemoving })
		},
		SettleRounds: func(ctx context.Context, t *schema.Table) error {
			_, err := n.txn.AwaitOpenWrites(ctx, []row.StorageID{t.Storage})
			return err
		},
	})
	return err
}

package systables

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// viewBuilder is a source that asks all members which views they have built. A member that doesn't say is left out.
type viewBuilder interface {
	BuiltViews() map[vnodes.HostID][]row.StorageID
}

// viewBuildStatusRows has a row for each view and member. A member that doesn't answer is UNKNOWN, so that nobody takes a
// view for built on all nodes. Members on standby have no row, or clients would wait for them.
func viewBuildStatusRows(e *emitter) error {
	var built map[vnodes.HostID][]row.StorageID
	return e.eachView(func(v *schema.Table) (err error) {
		if b, ok := e.src.(viewBuilder); ok && built == nil {
			built = b.BuiltViews()
		}
		top := e.src.Topology()
		for _, n := range top.Nodes {
			if n.ID != top.Self && top.Ring != nil && !top.Ring.Awaited(n.Node) {
				continue
			}
			status := "UNKNOWN"
			if views, answered := built[n.ID]; slices.Contains(views, v.Storage) {
				status = "SUCCESS"
			} else if answered {
				status = "STARTED"
			}
			err = cmp.Or(err, e.row(fields{
				"keyspace_name": text(v.Keyspace), "view_name": text(v.Name), "host_id": uuid(n.ID), "status": text(status),
			}))
		}
		return err
	})
}

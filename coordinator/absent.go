package coordinator

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// CheckOwed refuses a request for all replicas while an absent former replica owes rows of its partitions. That node
// may have the only copy of a write at ONE. If it is cut off, it also still answers reads at ONE.
// The request does without the excused nodes: see WithoutReplicas.
func CheckOwed(
	v *view.View, level consistency.Level, replicas *vnodes.Replicas, spec *storeapi.ReadSpec, excused ...vnodes.HostID,
) error {
	count := len(replicas.Old)
	if level != consistency.All && level != consistency.AllExisting && (level != consistency.Three || count > 3) {
		return nil
	}
	for i := range v.Absences {
		a := &v.Absences[i]
		if n, member := v.Ring.Node(a.Host); member && spec.MeetsDebt(a, row.Owes) && !slices.Contains(excused, a.Host) {
			return &Unavailable{Level: level, Required: count + 1, Alive: count, Former: n.Address}
		}
	}
	return nil
}

// CheckOwedToken is CheckOwed for one token of a table.
func CheckOwedToken(
	v *view.View, level consistency.Level, replicas *vnodes.Replicas, table row.StorageID, token vnodes.Token,
	excused ...vnodes.HostID,
) error {
	if len(v.Absences) == 0 {
		return nil
	}
	return CheckOwed(v, level, replicas, &storeapi.ReadSpec{Storage: table, Range: row.OnlyToken(token)}, excused...)
}

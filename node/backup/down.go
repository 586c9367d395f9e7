package backup

import (
	"fmt"

	"github.com/nodedb/nodedb/node/admin/api"
)

// checkDown refuses a restore that cannot do without the nodes that are down, as far as that shows before the tables
// exist. The nodes refuse the rows of a range that has no majority.
func (r *restoring) checkDown(ring *api.Status) error {
	var down []string
	up := 0
	for _, n := range ring.Nodes {
		switch {
		case !ring.Awaits(n.DC):
		case n.State == "down" || n.State == "removing":
			down = append(down, n.Address)
		default:
			up++
		}
	}
	names := api.ListNames(down)
	switch {
	case len(down) == 0:
		return nil
	case up <= len(down):
		return fmt.Errorf("a restore must write to a majority of the replicas, but too many nodes are down: start %s", names)
	}
	merges := false
	for _, t := range r.tables {
		merges = merges || !r.targets[t].incomplete
		if t.IsCounter() && !r.targets[t].incomplete {
			return fmt.Errorf("a merge into counter table %s must write to all replicas: start %s, or restore with --as",
				r.targets[t], names)
		}
	}
	r.notes = append(r.notes, fmt.Sprintf("These nodes are down, and get the restored rows by hints and repair: %s. "+
		"Until then, reads below QUORUM may miss rows there.", names))
	if merges {
		r.notes = append(r.notes, "The count of hidden rows leaves out the deletes and writes that only those nodes "+
			"have, which hide merged rows when the nodes return. To be sure of all rows, restore with --as.")
	}
	return nil
}

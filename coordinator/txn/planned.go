package txn

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// checkPlanned checks the writes of a transaction under the view of its round.
func checkPlanned(v *view.View, writes []coordinator.Write) error {
	for i := range writes {
		w := &writes[i]
		now, _ := v.TableNow(w.Table)
		if err := v.CheckWrite(w.Table, now, &w.Mutation, false); err != nil {
			return err
		}
	}
	return nil
}

// missedFence reports whether a proposal for a table may be one that a fence has not seen. It is asked after a replica
// has told this node of newer metadata. Another round may still finish such a proposal, but it is not acknowledged.
func (c *Coordinator) missedFence(planned *schema.Table) bool {
	view := c.Cluster.View()
	now, _ := view.TableNow(planned)
	return view.CheckWrite(planned, now, nil, false) != nil
}

func (t *transactor) missedFence() bool {
	return slices.ContainsFunc(t.parts, func(p *participant) bool { return t.c.missedFence(p.r.Table) })
}

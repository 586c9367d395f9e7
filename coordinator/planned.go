package coordinator

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A write is checked against the schema of the view that admits it. view/planned.go has the rules.

// checkPlanned checks the writes of an attempt under its view.
func (op *writeOp) checkPlanned() error {
	for i := range op.r.Writes {
		w := &op.r.Writes[i]
		now, needs := op.view.TableNow(w.Table)
		op.needs = max(op.needs, needs)
		m := &w.Mutation
		if len(op.r.Points) > 0 {
			m = nil
		}
		switch err := op.view.CheckWrite(w.Table, now, m, true); {
		case err == nil, op.r.Kind == WriteCounter: // its leader has counted it already
		case op.attempt > 1: // an earlier attempt may have written
			return &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
		default:
			return err
		}
	}
	return nil
}

// checkPlanned checks the writes of a transaction under the view of its round.
func checkPlanned(v *view.View, writes []Write) error {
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

// WhenSchemaDrained calls done once every write and round that began under an older schema than this node's has ended.
func (c *Coordinator) WhenSchemaDrained(done func()) {
	c.Admission.WhenDrained(c.Cluster.View().AdmissionEpoch(), done)
}

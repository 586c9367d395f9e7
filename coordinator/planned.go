package coordinator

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

// WhenSchemaDrained calls done once every write and round that began under an older schema than this node's has ended.
func (c *Coordinator) WhenSchemaDrained(done func()) {
	c.Admission.WhenDrained(c.Cluster.View().AdmissionEpoch(), done)
}

package exec

import "github.com/nodedb/nodedb/query/cql/plan"

// inThePast returns a SELECT with AS OF SYSTEM TIME or FOR SYSTEM_TIME as one of the table at that time. TTLs are judged
// at that time too, or at the start of a period. Later pages keep the times of the first.
func (r *request) inThePast(sel *plan.Select) (*plan.Select, error) {
	if sel.AsOf == nil {
		return sel, nil
	}
	period, err := sel.AsOf.Period(&r.env, r.x.cluster.Timestamp())
	if err != nil {
		return nil, err
	}
	if r.params.Period.To != 0 {
		period = r.params.Period
	} else if first := periodOfPage(r.params.PageState); first.To > 0 {
		if (first.From == 0) != (period.From == 0) {
			return nil, badState("it belongs to another statement")
		}
		period = first
	}
	past, table := *sel, *sel.Table
	past.Table, table.VersionsFrom, table.AsOf = &table, period.From, period.To
	switch {
	case period.From == 0:
		r.env.Now = period.To / 1e6
	case period.From > 0:
		r.env.Now = period.From / 1e6
	default: // before all retained versions
		r.env.Now = max(table.Log.History[0].Since/1e6, period.To/1e6-table.Log.Keep)
	}
	return &past, nil
}

// periodOfPage returns the times in a page state, or zeros. The walk reports a damaged state.
func periodOfPage(pageState []byte) plan.Period {
	if len(pageState) > 0 {
		if state, err := decodePageState(pageState); err == nil {
			return state.past
		}
	}
	return plan.Period{}
}

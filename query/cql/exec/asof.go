package exec

import "github.com/nodedb/nodedb/query/cql/plan"

// inThePast returns a SELECT with AS OF SYSTEM TIME as one of the table at that time, at which TTLs are judged too. Later
// pages keep the time of the first.
func (r *request) inThePast(sel *plan.Select) (*plan.Select, error) {
	if sel.AsOf == nil {
		return sel, nil
	}
	at, err := sel.AsOf.Time(&r.env, r.x.cluster.Timestamp())
	if err != nil {
		return nil, err
	}
	if state, err := decodePageState(r.params.PageState); err == nil && state.asOf > 0 {
		at = state.asOf
	}
	past, table := *sel, *sel.Table
	past.Table, table.AsOf, r.env.Now = &table, at, at/1e6
	return &past, nil
}

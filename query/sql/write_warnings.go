package sql

import (
	"github.com/nodedb/nodedb/query/cql/plan"
)

// review gives the statement's plan the warnings that the same writes would get in CQL.
func (w *Write) review(p *plan.Plan) {
	for _, s := range []*RowStatement{w.Blind, w.Change} {
		if s != nil && s.Plan != nil {
			p.ReviewServed(s.Plan.Writes())
		}
	}
	if w.Kind == "DELETE" && w.Scan != nil {
		w.Scan.ofDelete = true // it may find no point of a series that has rollups
	}
}

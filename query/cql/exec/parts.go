package exec

import (
	"context"

	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// With gives an executor like this one on another cluster and with other guardrails: for the SELECTs that are parts of a query of SQL.
func (x *Executor) With(c Cluster, g *guardrails.Settings) *Executor {
	other := &Executor{common: new(*x.common), cluster: c}
	other.rooms = new(rooms)
	other.SetGuardrails(g)
	return other
}

// WithGuardrails is With for the same cluster.
func (x *Executor) WithGuardrails(g *guardrails.Settings) *Executor {
	other := x.With(x.cluster, g)
	other.direct = x.direct
	return other
}

// Bind checks a read that is run elsewhere. It gives its values in the markers' order, and its time in seconds.
func (x *Executor) Bind(p *plan.Plan, params *Params) (values [][]byte, now int64, err error) {
	r := x.newRequest(context.Background(), p, params)
	defer r.release()
	if err := r.bind(p, params.Values, params.Unset, params.Names); err != nil {
		return nil, 0, err
	}
	for i, unset := range r.env.Unset {
		if unset {
			return nil, 0, p.Places[i].Errorf("Invalid unset value")
		}
	}
	return r.env.Values, r.env.Now, r.guardLevel("read", params.Level, nil, x.guards.Load().ReadLevelsDisallowed)
}

// TokenOf gives the token that a SELECT's page state stands in; false: it is none.
func TokenOf(state []byte) (vnodes.Token, bool) {
	if at, _ := PositionOf(state); at != nil {
		return at.Token, true
	}
	return 0, false
}

// PositionOf gives the place that a SELECT's page state stands at, or nil, and whether its partition has had a live row.
func PositionOf(state []byte) (_ *row.Position, sawRow bool) {
	if len(state) == 0 {
		return nil, false
	}
	s, err := decodePageState(state)
	if err != nil {
		return nil, false
	}
	return &s.position, s.sawRow
}

// PageStateAt gives the page state with which a SELECT without limits goes on from a place.
func PageStateAt(p *plan.Plan, t *schema.Table, values [][]byte, at *row.Position, sawRow bool) []byte {
	s := pageState{
		statement: statementHash(p.Hash, &plan.Env{Values: values}), left: -1, table: tableMark(t), position: *at, sawRow: sawRow,
	}
	return s.append(nil)
}

package pgwire

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A schema change may commit at any time between the planning of a statement and its first row. The statement then gets
// a new plan. That plan may have other columns as long as the client cannot know the old ones: see conn.unseen. So the
// description of a portal is held back until the next response: see conn.undescribed.

// maxReplans bounds the attempts of a statement. Each further attempt requires another schema change.
const maxReplans = 4

// errRetyped ends a portal whose values were decoded for former types. The next Bind decodes them for the new types.
var errRetyped = errorf("40001", "could not serialize access: a schema change has changed the type of a bind "+
	"parameter after its value was bound. Run the transaction again")

// awaitSchemaChanges returns a new statement as it is after the schema changes that it has to wait for. The client
// learns its types before it runs.
func (c *conn) awaitSchemaChanges(ctx context.Context, st *statement) (*statement, error) {
	if st.plan == nil {
		return st, nil
	}
	if changed, err := c.state.AwaitSchemaChanges(ctx, st.plan); !changed {
		return st, err
	}
	return c.prepare(ctx, st.source, st.given)
}

// sendDescription sends the description that was held back, if there is one.
func (c *conn) sendDescription() {
	if p := c.undescribed; p != nil {
		c.undescribed = nil
		c.describe(p)
	}
}

// start takes a portal's locks, gives it the newest plan, and checks that this may run now.
func (c *conn) start(ctx context.Context, p *portal) error {
	old := p.plan
	renewed, err := c.state.Start(ctx, old)
	if err == nil && renewed != old {
		fitsFormats := len(p.formats) <= 1 || len(p.formats) == len(renewed.Columns)
		if err = p.adopt(renewed, fitsFormats && p.origin != nil && p.origin == c.unseen); err == nil {
			err = c.convertValues(p, old.Markers)
		}
		if err != nil {
			p.plan = old // the values have its types
		}
	}
	p.started = err == nil
	return err
}

// run returns a portal's next page. It starts the portal again if a schema change has overtaken the first page.
func (c *conn) run(ctx context.Context, p *portal) (*query.Result, error) {
	first := len(p.params.PageState) == 0 && !p.declared
	if c.state.Last && writesBeforeEncoding(p.plan) { // the commit then follows the rows
		c.state.Last = false
		defer func() { c.state.Last = true }()
	}
	res, err := c.state.Run(ctx, p.plan, &p.params)
	for n := 1; err != nil && first && n < maxReplans && ctx.Err() == nil && c.state.Overtaken(p.plan, err); n++ {
		if err := c.start(ctx, p); err != nil {
			return nil, err
		}
		p.params.Buffer = nil
		res, err = c.state.Run(ctx, p.plan, &p.params)
	}
	c.unseen = nil
	return res, err
}

// convertValues gives a portal's values, which were decoded for other markers, the types of its plan.
func (c *conn) convertValues(p *portal, old []plan.ColumnSpec) (err error) {
	values := slices.Clone(p.params.Values)
	for i, value := range values {
		from, to, oid := old[i].Type, p.plan.Markers[i].Type, p.oids[p.places[i]]
		if value == nil || wire.ReadsAlike(from, to) {
			continue
		}
		intact := oid == oidOf(from) || isInteger(hintOf(oid)) && isInteger(from) // decoding has lost nothing
		if !intact || mayRound(from, to) {
			return errRetyped
		}
		if values[i], err = eval.CastValueIn(value, from, to, c.state.Settings().Zone()); err != nil {
			return errRetyped
		}
	}
	p.params.Values = values
	return nil
}

func isInteger(t *types.Type) bool {
	return t != nil && (t.Kind == types.Smallint || t.Kind == types.Int || t.Kind == types.Bigint)
}

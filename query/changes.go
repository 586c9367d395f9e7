package query

import (
	"context"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/changefeed"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// logged is a Cluster whose tables can have change logs.
type logged interface{ Changes() *changes.Service }

// OpenChanges begins to read a table's change log. That requires SELECT on the table, and masks apply. Both are checked
// again for each page.
func (e *Engine) OpenChanges(ctx context.Context, s *Session, keyspace, table string, r changefeed.Request) (*changefeed.Feed, error) {
	p := &plan.Plan{
		Kind: "READ CHANGES", Body: &plan.Select{}, Tables: []*schema.Table{{Keyspace: keyspace, Name: table}},
		Needs: []plan.Need{{May: schema.MaySelect, On: schema.TableResource(keyspace, table)}},
	}
	err := e.allow(s, p)
	if e.audited(s) {
		e.audit.Ran(s, err, p)
	}
	if err != nil {
		return nil, err
	}
	t, exists := e.exec.Catalog().Table(keyspace, table)
	cluster, ok := e.exec.Cluster().(logged)
	if !exists || !ok {
		return nil, wire.Errorf(wire.CodeInvalid, "Table %s.%s does not exist", types.QuoteName(keyspace), types.QuoteName(table))
	}
	var planned *plan.Plan
	var catalog *schema.Catalog
	return changefeed.Open(ctx, e.exec, cluster.Changes(), t, r, func(t *schema.Table) (_ *schema.Table, masks map[string]*plan.Expr, err error) {
		if now := e.exec.Catalog(); now != catalog {
			m := e.meter(ctx)
			defer m.Reset()
			if t = cluster.Changes().Cluster.View().TableOfLog(t.Log.Storage); t == nil { // it may have been renamed
				return nil, nil, changes.ErrLogGone
			}
			catalog = now
			if planned, err = e.planCQL(m, nil, "SELECT * FROM "+types.QuoteName(t.Keyspace)+"."+types.QuoteName(t.Name), ""); err != nil {
				return nil, nil, err
			}
		}
		if err := e.allow(s, planned); err != nil {
			return nil, nil, err
		}
		masks, err = e.exec.Masks(s.Identity, planned)
		return planned.Tables[0], masks, err
	})
}

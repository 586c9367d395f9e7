package query

import (
	"cmp"
	"context"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// logged is a Cluster whose tables can have change logs.
type logged interface{ Changes() *changes.Service }

// cdcReader returns what computes the rows of a cluster's CDC tables, or nil.
func cdcReader(c exec.Cluster) exec.CDCReader {
	cluster, ok := c.(logged)
	if !ok {
		return nil
	}
	return func(ctx context.Context, read *exec.CDCRead) error {
		return changefeed.ReadCDC(ctx, cluster.Changes(), read)
	}
}

// CDCChange returns the schema change of a CDC table that goes with a change of its base table. It reports false if
// there is none.
func CDCChange(before, now *schema.Catalog, of schema.Target) (Change, bool) {
	has := func(c *schema.Catalog) bool {
		k, ok := c.Keyspace(of.Keyspace)
		return ok && of.Object == "TABLE" && plan.CDCTable(k, k.Tables.Get(of.Name)) != nil
	}
	change := Change{Kind: "UPDATED", Object: "TABLE", Keyspace: of.Keyspace, Name: of.Name + plan.CDCSuffix}
	if !has(before) {
		change.Kind = "CREATED"
	} else if !has(now) {
		change.Kind = "DROPPED"
	}
	return change, has(before) || has(now)
}

// OpenChanges begins to read a table's change log. That requires SELECT on the table, and masks apply. Both are checked
// again for each page.
func (e *Engine) OpenChanges(ctx context.Context, s *Session, keyspace, table string, r changefeed.Request) (*changefeed.Feed, error) {
	p := &plan.Plan{
		Kind: "READ CHANGES", Body: &plan.Select{}, Tables: []*schema.Table{{Keyspace: keyspace, Name: table}},
		Needs: []plan.Need{{May: schema.MaySelect, On: schema.TableResource(keyspace, table)}},
	}
	err := e.allow(s, p)
	e.AuditPlan(s, p, err)
	if err != nil {
		return nil, err
	}
	t, exists := e.exec.Catalog().Table(keyspace, table)
	cluster, ok := e.exec.Cluster().(logged)
	if !exists || !ok {
		return nil, dberr.With(dberr.UndefinedTable,
			wire.Errorf(wire.CodeInvalid, "Table %s does not exist", e.Catalog().NameOf(keyspace, table)))
	}
	var planned *plan.Plan
	var catalog *schema.Catalog
	r.Release = e.version
	if r.After, err = e.exec.LogShownAfter(s.Identity, t); err != nil {
		return nil, err
	}
	return changefeed.Open(ctx, e.exec, cluster.Changes(), t, r, func(t *schema.Table) (_ *schema.Table, masks map[string]*plan.Expr, err error) {
		if now := e.exec.Catalog(); now != catalog {
			m := e.meter(ctx)
			defer m.Reset()
			if t = cluster.Changes().Cluster.View().TableOfLog(t.Log.Storage); t == nil { // it may have been renamed
				return nil, nil, changes.ErrLogGone
			}
			catalog = now
			if planned, err = build.Plan(build.Select(build.NameOf(t), nil), e.schemaIn(m, nil), ""); err != nil {
				return nil, nil, err
			}
		}
		if err := e.allow(s, planned); err != nil {
			return nil, nil, err
		}
		if after, err := e.exec.LogShownAfter(s.Identity, planned.Tables[0]); err != nil || after > r.After {
			return nil, nil, cmp.Or(err, changes.ErrLogGone)
		}
		masks, err = e.exec.Masks(s.Identity, planned)
		return planned.Tables[0], masks, err
	})
}

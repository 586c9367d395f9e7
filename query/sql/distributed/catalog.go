package distributed

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/pgcatalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var (
	_ pgcatalog.Host = (*query)(nil)
	_ sql.Sequences  = (*query)(nil)
)

// NextValue implements sql.Sequences.
func (q *query) NextValue(t *schema.Table, c *schema.Column) (int64, error) {
	return q.exec.Sequences().NextValue(t, c)
}

// SetSequence implements sql.Sequences.
func (q *query) SetSequence(ctx context.Context, t *schema.Table, c *schema.Column, n int64, called bool) error {
	return q.exec.Sequences().Set(ctx, t, c, n, called)
}

// SequencePosition implements sql.Sequences.
func (q *query) SequencePosition(ctx context.Context, t *schema.Table, c *schema.Column) (last int64, called bool, err error) {
	return q.exec.Sequences().Position(ctx, t, c)
}

// Allow implements sql.Sequences.
func (q *query) Allow(need plan.Need) error {
	if !q.terms.Enforced {
		return nil
	}
	return q.exec.Allow(q.terms.Identity, &plan.Plan{Needs: []plan.Need{need}})
}

// Role implements pgcatalog.Host.
func (q *query) Role() (name string, enforced bool) {
	return q.terms.Identity, q.terms.Enforced
}

// TableBytes implements pgcatalog.Host, with the figures of system.size_estimates.
func (q *query) TableBytes(t *schema.Table) int64 {
	estimator, ok := q.Runner.exec.Cluster().(systables.Estimator)
	if !ok {
		eval.FailAs("0A000", "this node cannot estimate the size of a table")
	}
	partitions, mean, err := estimator.Estimate(t.Storage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken})
	eval.Check(err)
	return partitions * mean
}

// LockService implements pgcatalog.Host.
func (r *Runner) LockService() *locks.Service { return r.exec.Cluster().Locks() }

// Activity implements pgcatalog.Host.
func (q *query) Activity() (list []pgcatalog.Activity) {
	long := map[int32]bool{} // by PID
	if q.Statements != nil {
		for _, s := range q.Statements.Running() {
			p, _ := s.Plan.(*plan.Plan)
			if p == nil {
				continue
			}
			pid := p.Settings.Clone().PID
			if body, isSQL := p.Body.(*sql.Statement); pid == 0 && isSQL && body.Copy == nil { // the loop below lists it
				continue
			}
			long[pid] = pid != 0
			list = append(list, pgcatalog.Activity{
				Role: s.Role, Text: p.Text, Session: p.Settings, Kind: p.Kind, Tables: p.Tables, Progress: s.Progress,
				Start: time.Now().Add(-time.Duration(s.Seconds * float64(time.Second))),
			})
		}
	}
	for c, waits := range q.underWay {
		if long[c.plan.Settings.Clone().PID] { // it is that statement, or one of its steps
			continue
		}
		list = append(list, pgcatalog.Activity{
			Role: c.terms.Identity, Text: c.plan.Text, Session: c.plan.Settings, Start: c.begun, Waits: waits,
		})
	}
	return list
}

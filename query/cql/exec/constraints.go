package exec

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file connects the executor to package constraints.

// Constraints returns the checker for work on constraints that no plan describes, such as the build of a unique index.
// With nil params the node itself asks, at QUORUM.
func (x *Executor) Constraints(ctx context.Context, params *Params) constraints.Checker {
	if params == nil {
		params = &Params{Level: consistency.Quorum, Timestamp: NoTimestamp}
	}
	return (&request{x: x, ctx: ctx, params: params}).constraints()
}

// ConstraintCounts returns the node's counts.
func (x *Executor) ConstraintCounts() *constraints.Counts { return &x.constraints.Counts }

func (r *request) constraints() constraints.Checker {
	c := constraints.Checker{Statement: checked{r}, Cluster: r.x.cluster, Sources: &r.x.sources, Node: r.x.constraints}
	c.Transaction, _ = r.x.cluster.(Buffered)
	return c
}

// checked implements constraints.Statement.
type checked struct{ r *request }

func (c checked) Catalog() *schema.Catalog { return c.r.x.Catalog() }
func (c checked) Schema() *plan.Schema     { return c.r.x.Schema() }
func (c checked) Context() context.Context { return c.r.ctx }
func (c checked) Store() constraints.Store { return c.r.x.node }
func (c checked) Move() *constraints.Move  { return c.r.move }

func (c checked) MayRead(t *schema.Table) bool {
	on := schema.TableResource(t.Keyspace, t.Name)
	me, err := c.r.asker()
	return err == nil && me.may(schema.MaySelect, on) && (!t.Masked() || me.may(schema.MayUnmask, on))
}

func (c checked) Allow(needs []plan.Need) error { return (&mutator{r: c.r}).allow(needs) }

func (c checked) NewMeter() *budget.Meter { return budget.NewMeter(c.r.ctx, c.r.x.memory) }

func (c checked) ReadAtQuorum(read txn.Read) ([]byte, error) {
	return c.r.x.beginRead(c.r.ctx, &coordinator.ReadRequest{Level: consistency.Quorum, Table: read.Table, Spec: read.Spec}).wait()
}

func (c checked) RunRound(round *txn.Request) error {
	round.Level, round.Trace = c.r.commitLevel(), c.r.trace
	return c.r.x.cluster.Transact(c.r.ctx, round)
}

func (c checked) Commit(reads []txn.Read, work constraints.Work, decide constraints.Decide) error {
	return c.r.commit(&Txn{Reads: reads, Decide: decide, work: work})
}

func (checked) ClientError(err error) error { return ClientError(transactionError(err, splitAdvice)) }

// Holder is constraints.Checker.Holder for the row of an INSERT. It must not run beside Check or Write.
func (w *RowWriter) Holder(insert Bound, indexes []*schema.Index) (key [][]byte, err error) {
	writes, err := w.build(nil, insert)
	if w.builder.stamp = 0; err != nil || len(writes) == 0 || len(writes[0].Mutation.Rows) == 0 {
		return nil, err
	}
	constraints.UnsetInFreshRows(w.x.Catalog(), writes)
	return w.x.Constraints(context.WithoutCancel(w.ctx), &w.params).Holder(&writes[0], indexes)
}

// Prefetch is constraints.Checker.Prefetch for some rows, as one wave. It must not run beside Check or Write.
func (w *RowWriter) Prefetch(overlap *workers.Overlap, from Buffered, rows []Bound, ownRows bool) {
	writes := make([][]coordinator.Write, len(rows))
	for i, b := range rows {
		writes[i], _ = w.build(nil, b) // Change reports the error.
	}
	w.builder.stamp = 0
	stamp := from.Timestamp()
	read := func(r txn.Read) ([]byte, error) { return from.Peek(w.ctx, r) }
	overlap.Go(len(rows), func(i int) (size int) {
		for _, write := range writes[i] {
			size += w.x.Constraints(w.ctx, &w.params).Prefetch(write, ownRows, stamp, read)
		}
		return size
	})
}

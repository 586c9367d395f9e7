package exec

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// BatchItem is one statement of a protocol-level batch and its values.
type BatchItem struct {
	Plan   *plan.Plan
	Values [][]byte
	Unset  []bool
}

// MaxBatchStatements bounds the statements of one batch: the binary protocol counts them in two bytes.
const MaxBatchStatements = 65535

// Batch runs a protocol-level batch of INSERT, UPDATE and DELETE. Errors are *wire.Error.
func (x *Executor) Batch(ctx context.Context, kind cql.BatchKind, items []BatchItem, params *Params) (*Result, error) {
	r := request{x: x, ctx: ctx, params: params}
	defer r.closeMemory()
	if span := r.traced(); span != nil {
		span.Addf("Parsed and planned: BATCH of %d statement(s)", len(items))
	}
	res, err := r.batch(kind, items)
	if err != nil {
		return nil, ClientError(r.memoryFirst(err))
	}
	res.TraceID = r.trace
	res.Warnings = append(res.Warnings, r.warnings...)
	return res, nil
}

func (r *request) batch(kind cql.BatchKind, items []BatchItem) (*Result, error) {
	if kind != cql.CounterBatch && slices.ContainsFunc(items, func(item BatchItem) bool { return hasConditions(item.Plan.Body) }) {
		return r.conditionalBatch(kind, items)
	}
	if slices.ContainsFunc(items, func(item BatchItem) bool { return writesTransactional(item.Plan.Body) }) {
		b := &batchInRounds{r: r, kind: kind}
		if err := r.eachItem(items, func(w *plan.Write) error { return b.add(w, NoTimestamp) }); err != nil {
			return nil, err
		}
		return b.run()
	}
	writes, planned := make([]coordinator.Write, 0, len(items)), make([]*plan.Write, 0, len(items))
	var repeated *repeatedInsert
	var work sched.Estimate
	for i := range items {
		w, ok := items[i].Plan.Body.(*plan.Write)
		if !ok {
			return nil, notInBatch(i, items[i].Plan)
		}
		work.Add(r.ctx, rowCost)
		planned = append(planned, w)
		if repeated != nil {
			if write, ok := repeated.write(&items[i], len(items)-i); ok {
				writes = append(writes, write)
				continue
			}
		}
		if err := r.bind(items[i].Plan, items[i].Values, items[i].Unset, nil); err != nil {
			return nil, InStatement(i, len(items), err)
		}
		var err error
		if writes, err = r.mutations(writes, w, r.timestamp()); err != nil {
			return nil, InStatement(i, len(items), err)
		}
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
		if i == 0 && len(items) > 1 {
			repeated = r.repeatInsert(items[0].Plan, w)
		}
	}
	if why := plan.CheckBatch(kind, false, planned); why != "" {
		return nil, wire.Errorf(wire.CodeInvalid, "%s", why)
	}
	return r.apply(kind, planned, writes)
}

func hasConditions(body any) bool {
	w, ok := body.(*plan.Write)
	return ok && w.If != nil
}

// conditionalBatch runs a batch of one partition in which some statements have conditions.
func (r *request) conditionalBatch(kind cql.BatchKind, items []BatchItem) (*Result, error) {
	c := &conditional{r: r, batch: true}
	if err := r.eachItem(items, c.add); err != nil {
		return nil, err
	}
	return c.run()
}

// eachItem calls add for each statement of a batch, with its values bound.
func (r *request) eachItem(items []BatchItem, add func(*plan.Write) error) error {
	for i := range items {
		w, ok := items[i].Plan.Body.(*plan.Write)
		if !ok {
			return notInBatch(i, items[i].Plan)
		}
		err := r.bind(items[i].Plan, items[i].Values, items[i].Unset, nil)
		if err == nil {
			err = add(w)
		}
		if err != nil {
			return InStatement(i, len(items), err)
		}
	}
	return nil
}

func notInBatch(i int, p *plan.Plan) error {
	return wire.Errorf(wire.CodeInvalid, "Invalid statement in batch: only UPDATE, INSERT and DELETE statements are allowed (statement %d is a %s)", i+1, p.Kind)
}

func (r *request) batchStatement(b *plan.Batch) (*Result, error) {
	if slices.ContainsFunc(b.Writes, func(w *plan.Write) bool { return w.If != nil }) {
		if b.Timestamp != nil {
			return nil, b.Timestamp.Errorf("Cannot provide custom timestamp for conditional BATCH")
		}
		c := &conditional{r: r, batch: true}
		for _, w := range b.Writes {
			if err := c.add(w); err != nil {
				return nil, err
			}
		}
		return c.run()
	}
	stamp, own := r.timestamp(), NoTimestamp
	if b.Timestamp != nil {
		v, err := b.Timestamp.Eval(&r.env)
		switch {
		case err != nil:
			return nil, err
		case plan.IsUnset(v):
		case len(v) != 8:
			return nil, dberr.With(dberr.NullValue, b.Timestamp.Errorf("Invalid null value of timestamp"))
		default:
			stamp, own = types.Int64(v), types.Int64(v)
		}
	}
	if slices.ContainsFunc(b.Writes, func(w *plan.Write) bool { return w.Table.Transactional() }) {
		rounds := &batchInRounds{r: r, kind: b.Type}
		for _, w := range b.Writes {
			if err := rounds.add(w, own); err != nil {
				return nil, err
			}
		}
		return rounds.run()
	}
	var writes []coordinator.Write
	var work sched.Estimate
	for _, w := range b.Writes {
		work.Add(r.ctx, rowCost)
		var err error
		if writes, err = r.mutations(writes, w, stamp); err != nil {
			return nil, err
		}
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
	}
	return r.apply(b.Type, b.Writes, writes)
}

// apply writes a batch's mutations: one request, one mutation a partition.
func (r *request) apply(kind cql.BatchKind, planned []*plan.Write, writes []coordinator.Write) (*Result, error) {
	if err := r.checkBatchLevel(planned); err != nil {
		return nil, err
	}
	if kind == cql.Unlogged {
		if points := r.asPoints(writes); points != nil {
			req := &coordinator.WriteRequest{Level: r.params.Level, Kind: coordinator.WriteUnloggedBatch, Points: points}
			return &Result{Kind: ResultVoid}, r.send(req)
		}
	}
	writes, err := r.checkBatch(kind, writes)
	if err != nil {
		return nil, err
	}
	req := &coordinator.WriteRequest{Level: r.params.Level, Kind: coordinator.WriteBatch, Writes: writes, Trace: r.trace}
	if kind == cql.Unlogged {
		req.Kind = coordinator.WriteUnloggedBatch
	}
	if len(planned) > 0 && planned[0].Counter { // then all are (plan.CheckBatch)
		req.Kind = coordinator.WriteCounter
	}
	if err := r.send(req); err != nil {
		return nil, err
	}
	return &Result{Kind: ResultVoid}, nil
}

func (r *request) checkBatchLevel(planned []*plan.Write) error {
	for _, w := range planned {
		if err := checkWriteLevel(w, r.params.Level); err != nil {
			return err
		}
	}
	return r.guardWriteLevel()
}

// checkBatch holds a batch to its limits, and returns one mutation for each partition.
func (r *request) checkBatch(kind cql.BatchKind, writes []coordinator.Write) ([]coordinator.Write, error) {
	writes, err := txn.MergeWrites(writes)
	if err != nil {
		return nil, err
	}
	size, tables, seen := 0, []string(nil), make([]row.StorageID, 0, 8)
	for i := range writes {
		size += writes[i].Mutation.Size()
		if t := writes[i].Table; !slices.Contains(seen, t.Storage) {
			seen, tables = append(seen, t.Storage), append(tables, t.FullName())
		}
	}
	if size > plan.MaxBatchSize {
		return nil, wire.Errorf(wire.CodeInvalid, "Batch too large: it has %d bytes, the limit is %d", size, plan.MaxBatchSize)
	}
	return writes, r.guardBatch(kind, tables, len(writes), size)
}

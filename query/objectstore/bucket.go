package objectstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	// maxFailures is how often a statement is sent while replicas fail. The pause between the attempts doubles from
	// firstPause, so they outlast the detection of a dead node.
	maxFailures = 7
	firstPause  = 100 * time.Millisecond
	// maxConflicts is how often a write starts over because another one changed the same key.
	maxConflicts = 64
)

// Bucket is one bucket as a version of the schema has it. A request keeps its Bucket, so it fails if the tables are
// dropped or truncated, and never continues in later tables with the same names. It is safe for concurrent use.
type Bucket struct {
	Name   string
	Table  *schema.Table // the records
	Chunks *schema.Table // nil if it is missing

	CORS      []schema.CORSRule
	Lifecycle []schema.LifecycleRule

	store   *Store
	catalog *schema.Catalog
	plans   sync.Map // of *plan.Plan, by form
}

// explained replaces the error of a statement whose table is gone.
func (b *Bucket) explained(err error) error {
	if err == nil {
		return nil
	}
	now := b.store.exec.Catalog()
	if _, ok := now.Table(b.Table.Keyspace, b.Table.Name); !ok {
		return ErrNoBucket
	}
	for _, t := range []*schema.Table{b.Table, cmp.Or(b.Chunks, b.Table)} {
		if _, ok := now.TableByStorage(t.Storage); !ok {
			return ErrTruncated
		}
	}
	return err
}

// run runs one statement. A zero params.Timestamp stands for the present.
func (b *Bucket) run(ctx context.Context, s statement, params exec.Params) (*exec.Result, error) {
	p, err := b.plan(s.form)
	if err != nil {
		return nil, err
	}
	params.Values, params.Timestamp = s.values, cmp.Or(params.Timestamp, exec.NoTimestamp)
	res, err := b.store.exec.Run(ctx, p, &params)
	return res, b.explained(err)
}

func (b *Bucket) batch(ctx context.Context, level consistency.Level, statements []statement) (*exec.Result, error) {
	items := make([]exec.BatchItem, len(statements))
	for i, s := range statements {
		p, err := b.plan(s.form)
		if err != nil {
			return nil, err
		}
		items[i] = exec.BatchItem{Plan: p, Values: s.values}
	}
	res, err := b.store.exec.Batch(ctx, cql.Unlogged, items, &exec.Params{Level: level, Timestamp: exec.NoTimestamp})
	return res, b.explained(err)
}

// apply runs statements on one shard as a lightweight transaction. At least one must have a condition.
func (b *Bucket) apply(ctx context.Context, statements ...statement) (applied bool, _ error) {
	res, err := b.batch(ctx, consistency.Overlap, statements)
	if err != nil {
		return false, err
	}
	in := wire.NewDecoder(res.Rows)
	applied = types.Bool(in.Bytes())
	for _, c := range res.Columns[1:] { // the values that the conditions met
		if value := in.Bytes(); c.Name == "closing" && value != nil {
			return false, ErrClosing
		}
	}
	return applied, nil
}

// IsTransient reports whether an error is one of busy or failing replicas, so that a later attempt may succeed.
func IsTransient(err error) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && slices.Contains([]wire.ErrorCode{
		wire.CodeUnavailable, wire.CodeOverloaded, wire.CodeBootstrapping, wire.CodeWriteTimeout, wire.CodeReadTimeout,
		wire.CodeReadFailure, wire.CodeWriteFailure, wire.CodeCASUnknown,
	}, e.Code)
}

// retry repeats an idempotent step after transient errors, but not beyond the timeout of the client's service level.
func (b *Bucket) retry(ctx context.Context, step func() error) error {
	began, timeout := time.Now(), coordinator.TimeoutOf(ctx)
	for failures := 1; ; failures++ {
		err := step()
		late := timeout != 0 && time.Since(began) >= timeout
		if !IsTransient(err) || failures == maxFailures || late || clock.Sleep(ctx, firstPause<<(failures-1)) != nil {
			return err
		}
	}
}

// change applies the transaction that prepare returns, and starts over while its conditions fail. The first attempt may
// guess the state, and later ones have to read it. If prepare returns no statements, the change is done.
//
// A transaction that timed out may have been applied. It is repeated only if once is set, which promises that the
// transaction deletes a record that it also requires.
func (b *Bucket) change(ctx context.Context, once bool, prepare func(first bool) ([]statement, error)) error {
	var unsure error // a later refusal may be the effect of that attempt, so this error is reported in its place
	for attempt, failures := 0, 0; attempt < maxConflicts; attempt++ {
		statements, err := prepare(attempt == 0)
		if err != nil {
			return cmp.Or(unsure, err)
		}
		if len(statements) == 0 {
			return nil
		}
		applied, err := b.apply(ctx, statements...)
		pause := time.Duration(attempt) * time.Duration(b.store.opts.NewID()[15]) * 10 * time.Microsecond
		switch {
		case applied:
			return nil
		case once && IsTransient(err) && failures+1 < maxFailures:
			unsure, pause = err, firstPause<<failures
			failures++
		case err != nil:
			return cmp.Or(unsure, err)
		}
		if err := clock.Sleep(ctx, pause); err != nil {
			return cmp.Or(unsure, err)
		}
	}
	return cmp.Or(unsure, ErrContended)
}

package distributed

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A sql.OneWrite runs on its caller's goroutine, without a cursor, a snapshot or operators. Its row is decided and
// written by the same rowChange and exec.RowWriter as the rows of other statements.

// isOneWrite reports whether the statement can run as a sql.OneWrite now. key is that of an UPDATE or DELETE.
func (q *query) isOneWrite(params *exec.Params) (key [][]byte, ok bool) {
	w, level := q.Statement.Write, q.terms.Level
	if w == nil || w.One == nil || q.buffer == nil || params.Draft != nil || level == consistency.Any || level.IsSerial() {
		return nil, false
	}
	// Only a snapshot waits for a large transaction, or for a datacenter that is behind.
	shared := q.Runner.exec.Cluster().Catalog()
	if shared.LockOf(w.Table.Storage) != "" || Rewritten(shared, w.Table) || q.isBehind(level) {
		return nil, false
	}
	if w.Blind == nil {
		if key = w.NamedKey(q.terms.Values); key == nil || q.buffer.Repeatable() {
			return nil, false
		}
	}
	return key, fault.OneWrite.Take()
}

// Only writeOne puts anything back: it has no tasks that could outlive it.
var (
	spareQueries = sync.Pool{New: func() any { return new(query) }}
	spareRuns    = sync.Pool{New: func() any { return new(eval.Run) }}
)

// writeOne runs a statement for which isOneWrite is true. The caller must not use the query afterwards.
func (q *query) writeOne(ctx context.Context, key [][]byte) (*exec.Result, error) {
	limited := &lazyTimeout{Context: ctx, begun: q.begun, timeout: q.Timeout}
	defer limited.stop()
	x, res := q.newRun(limited), &exec.Result{}
	err := q.guard(func() {
		q.listWrite(q)
		defer q.unlistWrite(q)
		q.runWrite(limited, x, func() {
			one := q.Statement.Write.One
			row := &eval.Batch{N: 1, Cols: make([]*eval.Vector, one.Width)}
			one.Input.AddTo(x, row)
			q.answerOne(x, row, q.writeRow(x, row, key), res)
		})
	})
	x.Pace.End()
	if x.Close(); err != nil {
		return nil, err
	}
	q.writer.Release()
	res.Warnings = q.takeWarnings()
	*q, *x = query{}, eval.Run{}
	spareQueries.Put(q)
	spareRuns.Put(x)
	return res, nil
}

// listWrite shows a statement to Queries and Activity, so that an operator finds one that waits for a lock.
func (r *Runner) listWrite(q *query) {
	r.mu.Lock()
	defer r.mu.Unlock()
	put(&r.mu.writes, q, true)
}

func (r *Runner) unlistWrite(q *query) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.writes, q)
}

// writeRow reports whether it has written the row. It then adds the values that RETURNING reads.
func (q *query) writeRow(x *eval.Run, row *eval.Batch, key [][]byte) bool {
	w := q.Statement.Write
	var insert exec.Bound
	if w.Blind != nil {
		values := x.EvalAll(w.Blind.Values, row)
		insert = exec.Bound{Plan: w.Blind.Plan, Values: valuesAt(values, 0)}
		eval.Check(sql.CheckKey(w.Table, w.Blind.Columns, insert.Values))
		putInserted(w, row, values)
	}
	eval.Check(q.exec.CheckRights(q.rights))
	task := x.Pace.(*pace) // the rest mostly waits, and must not rest inside a Paxos round
	task.Pause()
	defer task.Resume()
	if w.Blind != nil && len(w.Arbiters) == 0 {
		eval.Check(q.buffer.Expect(1))
	}
	if w.Key == nil {
		eval.Check(unplaced(q.writer.Write(insert)))
		eval.Check(q.writer.Close())
		return true
	}
	if w.Blind != nil { // a row that is refused is an error also if it conflicts
		eval.Check(unplaced(q.writer.Check(insert)))
		key = valuesAt(x.EvalAll(w.Key.Values, row), 0)
	}
	c := &rowChange{Write: w, x: x, input: row, key: key, need: w.One.Returned}
	written := c.run(q.writer, exec.RowChange{Unread: w.Blind == nil, Filtered: w.Where != nil})
	if written == nil { // no commit checks that the row still had the labels of the plan
		eval.Check(q.checkRewritten())
	}
	for i, value := range written {
		if e := w.Current[i]; c.need.Has(e.Index) {
			x.Reserve(2 * len(value))
			row.Put(e.Index, eval.ValueOf(e.Type, value))
		}
	}
	return written != nil
}

// answerOne gives a result the row of RETURNING, or else the number of rows that were written.
func (q *query) answerOne(x *eval.Run, row *eval.Batch, written bool, res *exec.Result) {
	w := q.Statement.Write
	if !w.Returns {
		var count [8]byte
		res.Rows, res.RowCount = types.AppendElement(make([]byte, 0, 12), types.AppendInt64(count[:0], eval.Truth(written))), 1
		return
	}
	if !written {
		return
	}
	w.One.Returning.AddTo(x, row)
	for _, v := range q.forClient(x.EvalAll(q.Columns, row)) {
		before := len(res.Rows)
		if res.Rows = v.AppendElement(res.Rows, 0); len(res.Rows) > exec.MaxResult {
			eval.Failf("the result is larger than %d MiB; return fewer or smaller values", exec.MaxResult>>20)
		}
		x.Reserve(2 * (len(res.Rows) - before))
	}
	res.RowCount = 1
}

// lazyTimeout is a context that ends at sql_request_timeout. It starts a timer only when a caller waits for it, since a
// timer is a large part of a short statement's cost.
type lazyTimeout struct {
	context.Context
	begun   time.Time
	timeout time.Duration
	started atomic.Pointer[startedTimeout]
}

type startedTimeout struct {
	context.Context
	cancel context.CancelFunc
}

func (l *lazyTimeout) start() context.Context {
	if l.started.Load() == nil {
		ctx, cancel := context.WithDeadlineCause(l.Context, l.begun.Add(l.timeout), timedOut(l.timeout))
		if s := (&startedTimeout{ctx, cancel}); !l.started.CompareAndSwap(nil, s) {
			cancel()
		}
	}
	return l.started.Load().Context
}

func (l *lazyTimeout) current() context.Context {
	if s := l.started.Load(); s != nil {
		return s.Context
	}
	return l.Context
}

func (l *lazyTimeout) stop() {
	if s := l.started.Load(); s != nil {
		s.cancel()
	}
}

// Done implements context.Context.
func (l *lazyTimeout) Done() <-chan struct{} { return l.start().Done() }

// Value implements context.Context. context.Cause finds the timeout through it.
func (l *lazyTimeout) Value(key any) any { return l.current().Value(key) }

// Err implements context.Context.
func (l *lazyTimeout) Err() error {
	if time.Since(l.begun) >= l.timeout {
		return l.start().Err()
	}
	return l.current().Err()
}

package distributed

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// parallelLocks is how many partitions are locked at a time. Each may take a read from another datacenter.
const parallelLocks = 64

// Lock implements sql.Locker.
func (q *query) Lock(x *eval.Run, l *sql.Lock, rows *eval.Batch) {
	if q.buffer == nil {
		return
	}
	t := l.Table
	all := !slices.ContainsFunc(t.Columns, func(c *schema.Column) bool { return c.Kind < schema.Static && c.Mask != nil })
	if all = all && q.rights.MayModify(t); all {
		requests := lockRequests(l, rows)
		x.Pace.Wait(func() { all = q.lockAll(x.Ctx, requests) })
	}
	if !all {
		q.warnings.add([]string{fmt.Sprintf("not all selected rows of %s.%s could be locked: COMMIT checks that they are "+
			"unchanged, but does not conflict with another FOR UPDATE of them", t.Keyspace, t.Name)})
	}
}

// lockAll reports whether all rows could be locked.
func (q *query) lockAll(ctx context.Context, requests []*exec.LockRequest) bool {
	var group errgroup.Group
	var missed atomic.Bool
	group.SetLimit(parallelLocks)
	for _, r := range requests {
		group.Go(func() (err error) {
			defer budget.Recover(&err, "locking rows")
			locked, err := q.buffer.Lock(ctx, r)
			if !locked {
				missed.Store(true)
			}
			return err
		})
	}
	eval.Check(group.Wait())
	return !missed.Load()
}

// lockRequests returns one request for each partition of some rows.
func lockRequests(l *sql.Lock, rows *eval.Batch) (requests []*exec.LockRequest) {
	var columns []*eval.Vector
	for _, e := range l.Key {
		columns = append(columns, rows.Cols[e.Index])
	}
	t, byKey := l.Table, map[string]*exec.LockRequest{}
	for i := range rows.N {
		if slices.ContainsFunc(columns, func(v *eval.Vector) bool { return v.Null[i] }) {
			continue // an outer join has found no row, or the partition has only static values
		}
		values := valuesAt(columns, i)
		key := eval.Must(t.AppendPartitionKey(nil, values[:len(t.PartitionKey)]))
		r := byKey[string(key)]
		if r == nil {
			r = &exec.LockRequest{Table: t, Key: key, Shared: l.Shared}
			byKey[string(key)], requests = r, append(requests, r)
		}
		r.Rows = append(r.Rows, eval.Must(t.AppendClustering([]byte{}, values[len(t.PartitionKey):])))
	}
	return requests
}

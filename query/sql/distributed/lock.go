package distributed

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// FOR UPDATE runs its input twice. The first run finds candidates at the statement's snapshot. Those that are wanted are
// locked, and the second run reads only their newest versions. So a row that no longer meets the conditions drops out.

const (
	// lockedAtOnce is how many rows are locked before they are read again.
	lockedAtOnce = 4096
	// candidateBytes is the memory of a candidate beside its key.
	candidateBytes = 160
)

// candidate is a row that may be locked.
type candidate struct {
	exec.RowKey
	values [][]byte // of its primary key; nil: it is no row of the table, as in an outer join
}

// lockedScan has a scan read only some locked rows.
type lockedScan struct {
	rows  []candidate
	scans *exec.Executor
}

// Lock implements sql.Locker.
func (q *query) Lock(x *eval.Run, l *sql.Lock, need eval.Set, yield func(*eval.Batch) bool) {
	if !q.mayLock(x, l) {
		operators.RowsOf(x, l.Input, need)(yield)
		return
	}
	wanted, seen, memory := l.Wanted(x), map[string]bool{}, eval.Account{Run: x}
	defer memory.Free()
	for most := wanted + sql.LockSlack; ; most *= 8 {
		rows, more := q.findCandidates(x, l, most, seen, &memory)
		for len(rows) > 0 {
			n := min(len(rows), max(1, wanted), lockedAtOnce)
			given, open := q.giveLocked(x, l, q.lockRows(x, l, rows[:n]), need, yield)
			if rows, wanted = rows[n:], wanted-given; !open {
				return
			}
		}
		if !more {
			return
		}
		q.requireSnapshot()
		q.private, q.unbounded, x.Unbounded = true, true, true // other nodes would keep only the first rows
	}
}

// mayLock warns if the role must not hold up the table's writers.
func (q *query) mayLock(x *eval.Run, l *sql.Lock) bool {
	t := l.Scan.Table
	if q.buffer == nil {
		return false
	}
	eval.Must(q.buffer.Lock(x.Ctx, &exec.LockRequest{Table: t}))
	masked := slices.ContainsFunc(t.Columns, func(c *schema.Column) bool { return c.Kind < schema.Static && c.Mask != nil })
	if masked || !q.rights.MayModify(t) {
		q.warnings.add([]string{fmt.Sprintf("the selected rows of %s.%s are not locked, because the role may not MODIFY the table, "+
			"or its primary key is masked", t.Keyspace, t.Name)})
		return false
	}
	return true
}

// findCandidates returns the new keys among the first rows of the input, in their order, and whether it may have more rows.
func (q *query) findCandidates(
	x *eval.Run, l *sql.Lock, most int, seen map[string]bool, memory *eval.Account,
) (list []candidate, more bool) {
	count := 0
	for b := range operators.RowsOf(x, l.Input, eval.ColumnsOf(l.Key...)) {
		for _, c := range keysOf(l.Scan.Table, columnsOf(b, l.Key)) {
			if name := fmt.Sprintf("%q%q", c.Key, c.Clustering); !seen[name] {
				seen[name], list = true, append(list, c)
				memory.Grow(candidateBytes + 3*len(name))
			}
		}
		if count += b.N; count >= most {
			break
		}
	}
	q.confirmReads(x.Ctx)
	return list, count >= most
}

func columnsOf(b *eval.Batch, columns []*eval.Expr) (list []*eval.Vector) {
	for _, e := range columns {
		list = append(list, b.Cols[e.Index])
	}
	return list
}

// keysOf serializes the primary keys of some rows.
func keysOf(t *schema.Table, columns []*eval.Vector) []candidate {
	list := make([]candidate, len(columns[0].Null))
	for i := range list {
		if slices.ContainsFunc(columns, func(v *eval.Vector) bool { return v.Null[i] }) {
			continue // an outer join has found no row, or the partition has only static values
		}
		c := &list[i]
		c.values = valuesAt(columns, i)
		c.Key = eval.Must(t.AppendPartitionKey(nil, c.values[:len(t.PartitionKey)]))
		c.Clustering = eval.Must(t.AppendClustering([]byte{}, c.values[len(t.PartitionKey):]))
	}
	return list
}

var lockPolicies = map[string]locks.Policy{"": locks.Wait, "nowait": locks.NoWait, "skip locked": locks.SkipLocked}

// lockRows returns the candidates that were not skipped.
func (q *query) lockRows(x *eval.Run, l *sql.Lock, rows []candidate) []candidate {
	return q.acquire(x, exec.LockRequest{Table: l.Scan.Table, Shared: l.Shared, Policy: lockPolicies[l.Policy]}, rows)
}

func (q *query) acquire(x *eval.Run, r exec.LockRequest, rows []candidate) (locked []candidate) {
	var real []candidate
	for _, c := range rows {
		if c.values == nil {
			locked = append(locked, c)
		} else {
			real, r.Rows = append(real, c), append(r.Rows, c.RowKey)
		}
	}
	x.Pace.Wait(func() {
		for _, i := range eval.Must(q.buffer.Lock(x.Ctx, &r)) {
			real[i].values = nil
		}
	})
	return append(locked, slices.DeleteFunc(real, func(c candidate) bool { return c.values == nil })...)
}

// giveLocked runs the input for some locked rows. It returns how many rows it gave, and whether more are wanted.
func (q *query) giveLocked(x *eval.Run, l *sql.Lock, rows []candidate, need eval.Set, yield func(*eval.Batch) bool) (given int, open bool) {
	if len(rows) == 0 {
		return 0, true
	}
	keyless := func(c candidate) bool { return c.values == nil }
	if i := slices.IndexFunc(rows, keyless); i >= 0 { // they have nothing to lock or to read again
		if given, open = q.giveRows(x, l, need, true, yield); !open {
			return given, false
		}
		rows = slices.DeleteFunc(rows, keyless)
	}
	outer := q.locked[l.Scan.Number]
	defer func() { q.locked[l.Scan.Number] = outer }()
	q.locked[l.Scan.Number] = &lockedScan{rows, q.scans.Around(q.buffer.Locked(l.Shared))}
	more, open := q.giveRows(x, l, need, false, yield)
	return given + more, open
}

// giveRows yields those rows of the input that have a key of the locked table, or those that have none.
func (q *query) giveRows(x *eval.Run, l *sql.Lock, need eval.Set, keyless bool, yield func(*eval.Batch) bool) (given int, open bool) {
	for b := range operators.RowsOf(x, l.Input, need.Or(eval.ColumnsOf(l.Key...))) {
		key, picked := columnsOf(b, l.Key), []int32{}
		for i := range b.N {
			if slices.ContainsFunc(key, func(v *eval.Vector) bool { return v.Null[i] }) == keyless {
				picked = append(picked, int32(i))
			}
		}
		if given += len(picked); len(picked) > 0 && !yield(b.Pick(picked)) {
			return given, false
		}
	}
	return given, true
}

// tasks returns a task for each row.
func (s *lockedScan) tasks(t *schema.Table) (list []task, where sql.Restriction) {
	for _, c := range s.rows {
		list = append(list, task{key: c.values})
	}
	return list, sql.Restriction{Where: build.Equal(build.Names(slices.Concat(t.PartitionKey, t.Clustering))...)}
}

// lockChanged locks the rows that an UPDATE, DELETE or upsert has found. All statements lock in one order, so two of them
// don't deadlock each other.
func (q *query) lockChanged(x *eval.Run, w *sql.Write, input eval.Rows) {
	var rows []candidate
	for b := range input {
		rows = append(rows, keysOf(w.Table, columnsOf(b, w.Key.Values))...)
	}
	q.acquire(x, exec.LockRequest{Table: w.Table, Writing: true}, rows)
}

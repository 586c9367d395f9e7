package distributed

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// FOR UPDATE runs its input twice. The first run finds candidates at the statement's snapshot. Those that are wanted are
// locked, and the second run reads only their newest versions. So a row that no longer meets the conditions drops out.

// candidateBytes is the memory of a candidate beside its key.
const candidateBytes = 160

// lockedAtOnce is how many rows are locked before they are read again.
var lockedAtOnce = sizes.Vary("distributed.lockedAtOnce", 4096, 2)

// candidate is a row that may be locked.
type candidate struct {
	constraints.RowKey
	values [][]byte // of its primary key; nil: it is no row of the table, as in an outer join
}

func (c candidate) name() string { return fmt.Sprintf("%d %s%s", len(c.Key), c.Key, c.Clustering) }

// lockedScan has a scan read only some locked rows.
type lockedScan struct {
	rows  []candidate
	scans *exec.Executor
}

// Lock implements sql.Locker.
func (q *query) Lock(x *eval.Run, l *sql.Lock, need eval.Set, yield func(*eval.Batch) bool) {
	if !q.mayLock(x, l, need) {
		operators.RowsOf(x, l.Input, need)(yield)
		return
	}
	wanted, memory := l.Wanted(x), eval.Account{Run: x}
	defer memory.Free()
	r := &locking{query: q, x: x, l: l, need: need, yield: yield, given: map[string]int{}}
	if l.Volatile {
		r.lockVolatile()
		return
	}
	for most := wanted + sql.LockSlack; ; most *= 8 {
		memory.Free()
		rows, more := q.findCandidates(x, l, most, &memory)
		if !r.walk(rows, wanted) || !more {
			return
		}
		q.requireSnapshot()
		q.private, q.unbounded, x.Unbounded = true, true, true // other nodes would keep only the first rows
	}
}

// locking is a run of a Lock.
type locking struct {
	*query
	x     *eval.Run
	l     *sql.Lock
	need  eval.Set
	yield func(*eval.Batch) bool
	given map[string]int // how many rows each key that was tried has given
}

// atOnce returns how many rows to lock next, while so many are missing.
func (r *locking) atOnce(missing int) int {
	if r.feedsPages() { // A cursor locks no row before its client asks for it.
		r.x.Pace.Wait(func() { missing = min(missing, r.makeRoom()) })
	}
	if r.l.Limit != nil && !r.l.Limit.IsFixed() && r.l.Order == nil { // any row may be the last
		return 1
	}
	return min(max(1, missing), lockedAtOnce)
}

// feedsPages reports whether each locked row goes straight to the client's pages.
func (r *locking) feedsPages() bool {
	for n := r.Root; r.makeRoom != nil && r.l.Order == nil && r.AllWrites == nil; n = *n.Shape().Inputs[0] {
		switch n.(type) {
		case *operators.Project, *operators.Limit, *operators.Filter, *operators.Apply:
		default:
			return n == r.l
		}
	}
	return false
}

// walk locks and gives candidates in their order, no more at a time than may be wanted. It reports whether more are.
// In a join one key may stand for several rows. It gives them all at once, but each counts only in its place.
func (r *locking) walk(rows []candidate, wanted int) (open bool) {
	for passed, counted := map[string]int{}, 0; len(rows) > 0; {
		n := min(len(rows), r.atOnce(wanted-counted))
		var fresh []candidate
		for _, c := range rows[:n] {
			if _, tried := r.given[c.name()]; !tried {
				r.given[c.name()], fresh = 0, append(fresh, c)
			}
		}
		if !r.give(r.lockRows(r.x, r.l, fresh)) {
			return false
		}
		for _, c := range rows[:n] {
			if name := c.name(); passed[name] < r.given[name] {
				passed[name]++
				counted++
			}
		}
		if rows = rows[n:]; r.l.Order != nil && counted >= wanted { // the sort above would take all rows
			return false
		}
	}
	return true
}

// mayLock reports whether the statement has a transaction to lock for. It fails if the role must not hold up the table's writers.
func (q *query) mayLock(x *eval.Run, l *sql.Lock, need eval.Set) bool {
	t := l.Scan.Table
	if !q.rights.MayModify(t) && q.exec.Catalog().HasPrivileges(t.Keyspace) {
		eval.FailAs("42501", "locking the rows of table %s requires the UPDATE privilege", t.Name)
	}
	if q.buffer == nil {
		return false
	}
	isValue := func(c sql.Selector) bool { return !eval.ColumnsOf(l.Key...).Has(c.Index) }
	keysOnly := len(q.Scans) == 1 && l.Input == l.Scan && !slices.ContainsFunc(l.Scan.Reads(need), isValue)
	eval.Must(q.buffer.Lock(x.Ctx, &exec.LockRequest{Table: t, KeysOnly: keysOnly}))
	if !q.rights.MayModify(t) {
		eval.FailAs("42501", "locking the rows of table %s requires the MODIFY permission: leave out FOR UPDATE or FOR SHARE", t.FullName())
	}
	if slices.ContainsFunc(t.Key(), func(c *schema.Column) bool { return c.Mask != nil }) {
		eval.FailAs("0A000", "the rows of table %s cannot be locked, because its primary key is masked: use LOCK TABLE", t.FullName())
	}
	return true
}

// findCandidates returns the keys of the first rows of the input, in their order, and whether it may have more rows.
func (q *query) findCandidates(x *eval.Run, l *sql.Lock, most int, memory *eval.Account) (list []candidate, more bool) {
	for b := range operators.RowsOf(x, l.Candidates(), eval.ColumnsOf(l.Key...)) {
		for _, c := range keysOf(l.Scan.Table, columnsOf(b, l.Key)) {
			list = append(list, c)
			memory.Grow(candidateBytes + 4*(len(c.Key)+len(c.Clustering)))
		}
		if len(list) >= most {
			break
		}
	}
	q.confirmReads(x.Ctx)
	return list, len(list) >= most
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

var lockModes = map[string]locks.Mode{
	"key share": locks.KeyShare, "share": locks.Share, "no key update": locks.NoKeyUpdate, "update": locks.Update,
}

var lockPolicies = map[string]locks.Policy{"": locks.Wait, "nowait": locks.NoWait, "skip locked": locks.SkipLocked}

// lockRows returns the candidates that were not skipped.
func (q *query) lockRows(x *eval.Run, l *sql.Lock, rows []candidate) []candidate {
	rows = slices.DeleteFunc(rows, func(c candidate) bool { return q.touched.has(l.Scan.Table, c.values) })
	return q.acquire(x, exec.LockRequest{Table: l.Scan.Table, Mode: lockModes[l.Mode], Policy: lockPolicies[l.Policy]}, rows)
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

// give runs the input for some locked rows. It reports whether more rows are wanted.
func (r *locking) give(rows []candidate) (open bool) {
	keyless := func(c candidate) bool { return c.values == nil }
	if slices.ContainsFunc(rows, keyless) && !r.giveRows(true) { // they have nothing to lock or to read again
		return false
	}
	if rows = slices.DeleteFunc(rows, keyless); len(rows) == 0 {
		return true
	}
	defer r.restrictScan(rows)()
	return r.giveRows(false)
}

// restrictScan has the scan read only the newest versions of some locked rows.
func (r *locking) restrictScan(rows []candidate) (restore func()) {
	number := r.l.Scan.Number
	outer := r.locked[number]
	sought := lockPolicies[r.l.Policy] != locks.SkipLocked && !r.l.Scan.NamesOneRow(r.x)
	at := r.snapshotOf(r.l.Scan)
	if outer != nil { // another clause has locked the rows, and may require their newest versions
		at = nil
	}
	put(&r.locked, number, &lockedScan{rows, r.scans.Around(r.buffer.Locked(lockModes[r.l.Mode], sought, at))})
	return func() { put(&r.locked, number, outer) }
}

// giveRows yields those rows of the input that have a key of the locked table, or those that have none.
func (r *locking) giveRows(keyless bool) (open bool) {
	for b := range operators.RowsOf(r.x, r.l.Input, r.need.Or(eval.ColumnsOf(r.l.Key...))) {
		var picked []int32
		for i, c := range keysOf(r.l.Scan.Table, columnsOf(b, r.l.Key)) {
			if (c.values == nil) == keyless {
				picked = append(picked, int32(i))
				r.given[c.name()]++
			}
		}
		if picked != nil && !r.yield(b.Pick(picked)) {
			return false
		}
	}
	return true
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

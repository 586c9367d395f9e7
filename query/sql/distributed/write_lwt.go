package distributed

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/types"
)

const maxLanes = 64

// maxTransactions is how many lightweight transactions of one statement are under way at a time.
var maxTransactions = sizes.Vary[uint64]("distributed.maxTransactions", maxLanes, 1)

// change runs a transaction for each row, and returns the needed columns of those that it wrote, in their order. Rows
// with one key are written one after the other.
func (q *query) change(x *eval.Run, w *sql.Write, rows pickedRows, need eval.Set) *eval.Batch {
	if batch := (batchedChange{q, w, rows}); batch.possible() {
		return batch.run(x, need)
	}
	defer activity.ProgressOf(x.Ctx).Add(rows.N)
	lanes, serial := q.lanesOf(w, rows)
	results := make([][][]byte, rows.N) // the needed values of sql.Write.Current; nil: the row was not written
	keys := make([][2][][]byte, rows.N) // before and after
	sought := w.Scan != nil && !w.Scan.NamesOneRow(x)
	var all sync.WaitGroup
	effects := make(chan struct{}, 1)
	var failure atomic.Pointer[error]
	for _, lane := range lanes {
		if lane == nil {
			continue
		}
		memory := budget.NewMeter(x.Ctx, nil)
		defer memory.Reset()
		run := func() {
			own := q.newRun(x.Ctx)
			own.Pace = nil // it must not rest inside a Paxos round
			defer own.Close()
			err := q.guard(func() {
				var overlap workers.Overlap
				for j := 0; j < len(lane) && failure.Load() == nil; j++ {
					if serial {
						q.prefetch(own, w, &overlap, rows, lane[j:])
					}
					i := lane[j]
					c := &rowChange{Write: w, x: own, input: rows.Slice(i, i+1), key: rows.keys[i], need: need, effects: effects}
					c.touched = &q.touched
					results[i] = c.run(q.writer, exec.RowChange{Uncounted: rows.sweeping, Sought: sought})
					keys[i] = [2][][]byte{c.key, c.movedTo}
					for _, v := range results[i] {
						eval.Check(memory.Charge(2 * len(v)))
					}
				}
			})
			if err != nil {
				failure.CompareAndSwap(nil, &err)
			}
		}
		if len(lane) == rows.N { // nothing would run beside it
			x.Pace.Wait(run)
		} else {
			all.Go(run)
		}
	}
	x.Pace.Wait(all.Wait)
	if err := failure.Load(); err != nil {
		eval.Fail(*err)
	}
	for i := range results {
		if results[i] != nil {
			q.touched.add(w.Table, keys[i][:]...)
		}
	}
	return changedRows(w, rows.Batch, results, need)
}

// lanesOf divides rows into lists that are changed side by side. serial says that all have to be in one list: they may
// meet in a unique index or at a new key, or a transaction checks their constraints, which it does for one row at a time.
func (q *query) lanesOf(w *sql.Write, rows pickedRows) (lanes [maxLanes][]int, serial bool) {
	serial = len(w.Arbiters) > 0 || w.NewKey != nil && w.Kind == "UPDATE" ||
		rows.N > 1 && q.buffer != nil && !q.buffer.Direct() && constraints.NeedsTransaction(q.exec.Catalog(), w.Table)
	for i, key := range rows.keys {
		if w.Kind != "INSERT" && !rows.sweeping && q.touched.has(w.Table, key) {
			continue
		}
		lane := xxhash.Sum64(bytes.Join(key, nil)) % maxTransactions
		if serial {
			lane = 0
		}
		lanes[lane] = append(lanes[lane], i)
	}
	return lanes, serial
}

// prefetch precedes each change of a serial lane. Once the changes wait, it overlaps the reads of the next rows.
func (q *query) prefetch(x *eval.Run, w *sql.Write, overlap *workers.Overlap, rows pickedRows, left []int) {
	s, inserts := cmp.Or(w.Blind, w.Change), w.Kind == "INSERT"
	n := overlap.Next(len(left))
	if n == 0 || q.buffer == nil || s.Plan == nil || rows.sweeping {
		return
	}
	if !inserts && constraints.PartitionsPerRow(q.exec.Catalog(), w.Table) == 0 { // The statement has just read its rows.
		return
	}
	wave := make([]exec.Bound, n)
	checked, unset := withoutEffects(s.Values)
	for k, i := range left[:n] {
		x.Evaluate(checked, rows.Slice(i, i+1), func(values []*eval.Vector) {
			wave[k] = exec.Bound{Plan: s.Plan, Values: valuesAt(values, 0), Unset: unset}
		})
	}
	q.writer.Prefetch(overlap, q.buffer, wave, inserts)
}

func changedRows(w *sql.Write, input *eval.Batch, results [][][]byte, need eval.Set) *eval.Batch {
	written := []int32{}
	for i, values := range results {
		if values != nil {
			written = append(written, int32(i))
		}
	}
	out := input.Pick(written)
	for c, column := range w.Current {
		if !need.Has(column.Index) {
			continue
		}
		var encoded []byte
		for _, i := range written {
			encoded = types.AppendElement(encoded, results[i][c])
		}
		out.Put(column.Index, eval.Decode(encoded, out.N, []*types.Type{column.Type})[0])
	}
	return out
}

// rowChange is the transaction of one row.
type rowChange struct {
	*sql.Write
	x     *eval.Run
	input *eval.Batch // the one row
	key   [][]byte
	need  eval.Set
	held  bool // key is that of the row that has the inserted values in a unique index
	gone  bool // that row was deleted before the last decision

	// effects keeps the side effects of two rows from interleaving. The wait for a mutex would stop a simulation's clock.
	// It is nil if the statement has one row.
	effects chan struct{}

	touched *touchedRows // may be nil
	movedTo [][]byte     // the new key of the last decision, or nil
	result  [][]byte     // of the last decision: the needed values of Current; nil: the row is left as it is
}

func (c *rowChange) onlyStatics() bool { return len(c.key) < len(c.Key.Values) }

// run completes a change with the row's key, and returns result.
func (c *rowChange) run(writer *exec.RowWriter, change exec.RowChange) [][]byte {
	change.RowDecider, change.Moves = c, c.NewKey != nil
	own := c.key
	c.findHolder(writer, own)
	for {
		change.Key = exec.Bound{Plan: c.Key.Plan, Values: c.key}
		if c.onlyStatics() {
			change.Key.Plan = c.Partition.Plan
		}
		_, err := writer.Change(change)
		// Another client may have taken or given up the values of ON CONFLICT since their holder was looked up.
		switch {
		case err == nil && c.gone:
			c.findHolder(writer, own)
		case err != nil && sqlstate.Of(err) == sqlstate.UniqueViolation && !c.held && c.findHolder(writer, own):
		default:
			eval.Check(unplaced(err))
			return c.result
		}
	}
}

// findHolder makes key that of the row which has the inserted values in an index of ON CONFLICT, or else own.
func (c *rowChange) findHolder(writer *exec.RowWriter, own [][]byte) (found bool) {
	if c.key, c.held = own, false; len(c.Arbiters) == 0 {
		return false
	}
	insert := exec.Bound{Plan: c.Blind.Plan}
	c.x.Evaluate(c.Blind.Values, c.input, func(values []*eval.Vector) { insert.Values = valuesAt(values, 0) })
	holder, err := writer.Holder(insert, c.Arbiters)
	if eval.Check(unplaced(err)); holder != nil {
		c.key, c.held = holder, true
	}
	return c.held
}

// rowOf returns the input with the current values that the statement's expressions read.
func (c *rowChange) rowOf(current *plan.Row) *eval.Batch {
	row := &eval.Batch{N: 1, Cols: slices.Clone(c.input.Cols)}
	for i, column := range c.Table.Columns {
		if e := c.Current[i]; c.Uses.Has(e.Index) {
			row.Put(e.Index, eval.ValueOf(e.Type, current.Value(i, column)))
		}
	}
	return row
}

// Matches implements exec.RowDecider.
func (c *rowChange) Matches(current *plan.Row) (matches bool, err error) {
	defer func() { err = unplaced(err) }()
	defer eval.Catch(&err)
	return c.Where == nil || c.meetsWhere(c.rowOf(current)), nil
}

func (c *rowChange) meetsWhere(row *eval.Batch) bool {
	return c.Where == nil || len(c.x.Passing(c.Where, row)) > 0
}

// Decide evaluates the statement for the row as the transaction has read it.
func (c *rowChange) Decide(current *plan.Row, exists bool) (b exec.Bound, err error) {
	defer func() { err = unplaced(err) }()
	defer eval.Catch(&err)
	c.result, c.gone = nil, c.held && !exists
	s := c.Change
	switch {
	case c.gone:
		return b, nil
	case !exists:
		if s = c.Blind; c.Kind != "INSERT" {
			return b, nil
		}
	case c.Unique && !c.held:
		return b, constraints.DuplicateKey(c.Table)
	case c.onlyStatics():
		s = c.Statics
	case s == nil:
		return b, nil
	case c.Kind == "INSERT" && s != c.Blind && c.touched.has(c.Table, c.key):
		eval.FailAs("21000", "ON CONFLICT DO UPDATE cannot affect a row a second time: another part of the statement has written it")
	}
	row := c.rowOf(current)
	if c.effects != nil && (c.Subqueries != nil || eval.AnyEffects(c.Where...) || eval.AnyEffects(c.Recheck...) ||
		s != nil && eval.AnyEffects(s.Values...) || eval.AnyEffects(c.NewKey...)) {
		c.effects <- struct{}{}
		defer func() { <-c.effects }()
	}
	if exists && c.Subqueries != nil {
		row = c.Existing.Through(c.x, row, c.Subqueries, c.Uses)[0]
	}
	if exists && !c.stillMatches(row) {
		return b, nil
	}
	b.Plan = s.Plan
	if exists && c.NewKey != nil {
		b.NewKey = c.newKey(row, current)
	}
	c.x.Evaluate(s.Values, row, func(computed []*eval.Vector) { b.Values = valuesAt(computed, 0) })
	c.result, c.movedTo = c.neededOf(current, s, &b), b.NewKey
	return b, nil
}

// neededOf returns the needed values of a row after a write. The list is never nil.
func (c *rowChange) neededOf(current *plan.Row, s *sql.RowStatement, b *exec.Bound) [][]byte {
	if c.need.Empty() {
		return [][]byte{}
	}
	values := make([][]byte, len(c.Current))
	for i, column := range c.Table.Columns {
		if !c.need.Has(c.Current[i].Index) {
			values[i] = nil
		} else if i < len(b.NewKey) {
			values[i] = b.NewKey[i]
		} else if at := slices.Index(s.Columns, column); at >= 0 {
			values[i] = b.Values[at]
		} else {
			values[i] = bytes.Clone(current.Value(i, column)) // not the whole page
		}
	}
	return values
}

// newKey returns the key that SET gives a row, or nil if it keeps its own.
func (c *rowChange) newKey(row *eval.Batch, current *plan.Row) (key [][]byte) {
	c.x.Evaluate(c.NewKey, row, func(computed []*eval.Vector) { key = valuesAt(computed, 0) })
	eval.Check(sql.CheckKey(c.Table, c.Table.Key(), key))
	for i, column := range c.Table.Key() {
		if !bytes.Equal(key[i], current.Value(i, column)) { // c.key may be an equal one in another form
			return key
		}
	}
	return nil
}

// stillMatches checks a row that exists against WHERE.
func (c *rowChange) stillMatches(row *eval.Batch) bool {
	if !c.meetsWhere(row) {
		return false
	}
	changed := func(column *eval.Expr) bool {
		then, now := c.input.Cols[column.Index], row.Cols[column.Index]
		return !c.onlyStatics() && (then.Null[0] != now.Null[0] || !bytes.Equal(then.Value(0), now.Value(0)))
	}
	for i, condition := range c.Recheck {
		outdates := func(column *eval.Expr) bool { return condition.Columns().Has(column.Index) && changed(column) }
		if slices.ContainsFunc(c.Current, outdates) && len(c.x.Passing(c.Recheck[i:i+1], row)) == 0 {
			return false
		}
	}
	for _, i := range c.Pinned {
		if changed(c.Current[i]) {
			eval.Fail(errChanged(c.Table.Columns[i]))
		}
	}
	checkSame(c.x, c.Write, row)
	return true
}

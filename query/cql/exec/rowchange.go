package exec

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// maxClockWait bounds how long Change waits for this node's clock to pass the timestamp that it wrote.
const maxClockWait = time.Second

// RowChange is a write that depends on the row that it changes.
type RowChange struct {
	// Key is a DELETE that names the row. If it names only a partition, the row is that of the static columns alone,
	// which exists while the partition has no other row.
	Key Bound
	RowDecider
	// Uncounted leaves the row out of Written.
	Uncounted bool
	// Moves allows Decide to return a Bound with NewKey. REQUIRES: the table CanMoveRows.
	Moves bool
	// Sought says that the row was found by conditions that it could also meet under another primary key.
	Sought bool
	// Unread says that this is the only row of an UPDATE or DELETE, which has neither looked for it nor called
	// Buffered.Expect. REQUIRES: the executor runs on a transaction's buffer.
	Unread bool
	// Filtered says that an unread row may exist and yet fail Matches.
	Filtered bool
}

// RowDecider is a statement's part in a RowChange. It receives the row without masks, and must not keep it.
type RowDecider interface {
	// Decide returns what to write, or a Bound without a plan. It receives the row also if that does not exist: its
	// partition may have static values. Decide runs inside a Paxos round, on any goroutine, and again if that round is
	// lost. Only its last answer counts.
	Decide(current *plan.Row, exists bool) (Bound, error)
	// Matches reports whether an existing row meets the statement's conditions. See RowChange.Unread.
	Matches(current *plan.Row) (bool, error)
}

// Change reads and writes a row in one lightweight transaction, and reports whether it wrote.
func (w *RowWriter) Change(change RowChange) (applied bool, err error) {
	leave, err := w.takeTurn(&change)
	if err != nil {
		return false, ClientError(err)
	}
	defer leave()
	stamp, err := w.changeInWindow(change)
	// Rows of one partition share rounds, and large rows may be too much for one. Neither error follows a write.
	if err != nil && (errors.Is(err, errRowsTooLarge) || errors.As(err, new(*coordinator.Overloaded))) {
		w.admit(allChanges)
		err = w.whileOverloaded(func() (err error) {
			stamp, err = w.changeOnce(change)
			return err
		})
		w.changes.Release(allChanges)
	}
	if stamp != 0 {
		w.params.Effects.Note(err)
		w.changed.Store(true)
		if !change.Uncounted {
			w.count(1, err)
		}
	}
	if err != nil {
		return false, w.rowsError(err)
	}
	// The timestamp is above all that was read, and so may be ahead of the clock. The client's next plain write must win.
	if stamp != 0 {
		if ahead := time.Duration(stamp-w.x.cluster.Timestamp()) * time.Microsecond; ahead >= 0 && ahead < maxClockWait {
			time.Sleep(ahead + time.Microsecond)
		}
	}
	return stamp != 0, nil
}

// changeInWindow is changeOnce beside the statement's other changes. A buffered change has no round, and may wait for a lock.
func (w *RowWriter) changeInWindow(change RowChange) (stamp int64, err error) {
	weight, buffered := int64(1), w.x.buffers()
	if !buffered {
		weight = w.window.weight()
	}
	w.admit(weight)
	defer w.changes.Release(weight)
	begun := time.Now()
	if stamp, err = w.changeOnce(change); stamp != 0 && !buffered {
		w.window.note(time.Since(begun))
	}
	return stamp, err
}

// takeTurn waits for the statement's other changes of a partition, if the table has constraints. Such changes are
// transactions, which share no rounds and would preempt each other.
func (w *RowWriter) takeTurn(change *RowChange) (leave func(), err error) {
	key := change.Key
	t := key.Plan.Body.(*plan.Write).Table
	if change.Unread || !constraints.NeedsTransaction(w.x.Catalog(), t) {
		return func() {}, nil
	}
	name := bytes.Join(key.Values[:len(t.PartitionKey)], nil)
	if leave, _, err = w.partitions.Enter(w.ctx, string(name), 0); err != nil {
		return nil, context.Cause(w.ctx)
	}
	return leave, nil
}

// allChanges is the weight of a change that runs alone.
const allChanges = math.MaxInt64

// admit waits until a change of this weight may run. Unlike a mutex, a semaphore lets the simulation's clock advance
// during that wait.
func (w *RowWriter) admit(weight int64) {
	_ = w.changes.Acquire(context.Background(), weight) // fails only if its context ends
}

// rowChange is a RowChange under way.
type rowChange struct {
	RowChange
	r         request
	table     *schema.Table
	partition plan.Partition
	row       []byte // the clustering key; nil: the row of the static columns alone
	stamp     int64  // of what the last round proposed; 0: nothing

	read       storeapi.ReadSpec
	txn        Txn
	evaluation evaluation
}

var rowChanges = sync.Pool{New: func() any { return new(rowChange) }}

// changeOnce returns the timestamp of what it has written or may have, or 0.
func (w *RowWriter) changeOnce(change RowChange) (stamp int64, err error) {
	if err := context.Cause(w.ctx); err != nil {
		return 0, err
	}
	c := rowChanges.Get().(*rowChange)
	c.RowChange, c.table = change, change.Key.Plan.Body.(*plan.Write).Table
	c.r.x, c.r.ctx, c.r.plan, c.r.params = w.x, w.uncancelled, change.Key.Plan, &w.params
	err = c.run(w.ctx)
	w.warn(c.r.warnings)
	switch stamp = c.stamp; {
	case err == nil: // no round refers to it any more
		*c = rowChange{}
		rowChanges.Put(c)
	case errors.As(err, new(*view.SchemaChanged)), c.table.Transactional() && !txn.MayHaveWritten(err):
		stamp = 0 // such as a duplicate in a unique index
	}
	return stamp, err
}

// run changes the row. The statement's context ends only the search for it.
func (c *rowChange) run(statement context.Context) error {
	r := &c.r
	defer r.closeMemory()
	read, err := c.locate()
	if err != nil {
		return err
	}
	c.read = read.Spec
	refusal := r.checkRoundLevels()
	if c.Unread {
		if found, err := c.find(statement, &read, refusal == nil); err != nil || !found {
			return err
		}
	}
	if refusal != nil {
		return refusal
	}
	if !r.x.Catalog().Current(c.table).Transactional() {
		return r.playPlain(read, c.decidePlain)
	}
	// All values are bind parameters, so the evaluation has no results of functions to remember.
	c.evaluation = evaluation{marks: [3]int{2: len(r.warnings)}, sources: r.x.sources}
	r.evaluation = &c.evaluation
	c.txn = Txn{Reads: []txn.Read{read}, byKey: !c.Moves, Decide: c.decideInRound}
	return r.commit(&c.txn)
}

// locate evaluates Key, and returns the read of its row.
func (c *rowChange) locate() (read txn.Read, err error) {
	r, where := &c.r, c.Key.Plan.Body.(*plan.Write).Where
	if err := r.bind(c.Key.Plan, c.Key.Values, nil, nil); err != nil {
		return read, err
	}
	if c.partition, _, err = where.Single(&r.env); err != nil {
		return read, err
	}
	read.Table = c.table
	read.Spec = storeapi.ReadSpec{Storage: c.table.Storage, Token: c.partition.Token, Key: c.partition.Key, Now: r.env.Now}
	switch {
	case len(c.table.Clustering) == 0:
		read.Spec.Slices = txn.OnlyRow
	case len(where.Clustering) == 0:
		read.Spec.RowLimit = 1 // whether the partition has a row
		return read, nil
	default:
		if read.Spec.Slices, _, err = where.Slices(&r.env); err != nil {
			return read, err
		}
	}
	c.row = read.Spec.Slices[0].Start
	return read, nil
}

// find reports whether an unread row has to be decided. A statement must not lock, wait for or be refused for a row that
// fails its conditions. So it reads the row first, unless it can write at once whatever the row holds.
func (c *rowChange) find(ctx context.Context, read *txn.Read, allowed bool) (bool, error) {
	r, b := &c.r, c.r.x.cluster.(Buffered)
	if allowed && !c.Filtered && !c.table.ReadOnly && b.TryRow(c.table, c.partition.Token, c.partition.Key, c.row) {
		return true, nil
	}
	ask := &coordinator.ReadRequest{Level: r.params.Level, Table: c.table, Spec: read.Spec, Waits: true}
	page, err := r.x.beginRead(ctx, ask).wait()
	if err != nil {
		return false, err
	}
	found, err := c.take(page)
	if err == nil && found {
		found, err = c.Matches(&r.env.Row)
	}
	if err != nil || !found {
		return false, err
	}
	return true, b.Expect(1)
}

// take has the request's env look at the row in a page, which may have the rows of other statements too.
func (c *rowChange) take(page []byte) (exists bool, err error) {
	var reader row.PageReader
	var found row.View
	env, unreadable := &c.r.env, c.table.Unreadable()
	at := conditional{table: c.table, partition: c.partition}
	live := func(v row.View) bool { return len(v) > 0 && v.LiveAt(env.Now) }
	reached, hasRows := c.row == nil, false
	for reader.Reset(page); ; {
		switch event, err := reader.Next(); {
		case err != nil:
			return false, err
		case event == row.PagePartition:
			at.before.Static = unreadable.Visible(reader.Header.Static)
		case event == row.PageRow && c.row == nil:
			hasRows = hasRows || live(unreadable.Visible(reader.Row))
		case event == row.PageRow && bytes.Equal(reader.Clustering, c.row):
			found, reached = unreadable.Visible(reader.Row), true
		case event == row.PageEnd && !reached && stopsBefore(reader.Stop(), c.row):
			return false, errRowsTooLarge
		case event == row.PageEnd:
			return live(found) || c.row == nil && !hasRows && live(at.before.Static), at.look(env, c.row, found)
		}
	}
}

func (c *rowChange) decidePlain(page []byte, stamp int64) (*row.Mutation, error) {
	writes, err := c.decideRow(page, stamp)
	if len(writes) == 0 {
		return nil, err
	}
	return &writes[0].Mutation, nil
}

func (c *rowChange) decideInRound(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
	c.r.beginEvaluation(stamp)
	return c.decideRow(pages[0], stamp)
}

// decideRow returns at most one write.
func (c *rowChange) decideRow(page []byte, stamp int64) (_ []coordinator.Write, failed error) {
	defer budget.Recover(&failed, "changing a row") // the round may be another request's too
	c.stamp, c.r.move = 0, nil
	c.r.closeMemory()
	env := &c.r.env
	exists, err := c.take(page)
	if err == nil && exists && txn.StopsBeforeFirstRow(&c.read, c.table.Unreadable(), page) {
		err = txn.ErrNeedsFirstRow
	}
	if err == nil && !exists && c.Sought {
		err = constraints.CheckUnmoved(c.table, page, env.Now)
	}
	if err != nil {
		return nil, err
	}
	b, err := c.Decide(&env.Row, exists)
	if err == nil && b.NewKey != nil {
		c.stamp = stamp
		c.r.move, err = constraints.NewMove(c.table, c.partition, c.row, b.NewKey)
	}
	if err != nil || b.Plan == nil {
		return nil, err
	}
	if err := c.r.bind(b.Plan, b.Values, nil, nil); err != nil {
		return nil, err
	}
	env.Now = env.Row.Now // what was live for Decide stays so
	c.r.stamp = stamp
	writes, err := c.mutate(b)
	if err == nil {
		writes, err = txn.MergeWrites(writes)
	}
	if err != nil || len(writes) == 0 {
		return nil, err
	}
	c.stamp = stamp
	return writes, nil
}

// mutate builds the mutations of a decided write.
func (c *rowChange) mutate(b Bound) (writes []coordinator.Write, err error) {
	w := b.Plan.Body.(*plan.Write)
	if b.Plan.Kind != "UPDATE" {
		return c.r.mutations(nil, w, c.r.stamp)
	}
	m := mutator{r: &c.r, stamp: c.r.stamp, b: builders.Get().(*row.Builder)}
	defer m.release()
	var room [2]updatePart
	for _, part := range c.partsOf(room[:0], w, b.Values) {
		m.w, m.ttl, m.expiry = part.write, part.TTL, part.Expiry
		if writes, err = m.append(writes, c.partition); err != nil {
			return nil, err
		}
	}
	return writes, nil
}

// updatePart is the cells of an UPDATE that have one lifetime.
type updatePart struct {
	row.Lifetime
	write *plan.Write
}

// partsOf splits an UPDATE so that it changes neither whether its row exists nor when it expires. A value expires with
// the value that it replaces. If it replaces a null, it expires with the row.
func (c *rowChange) partsOf(parts []updatePart, w *plan.Write, values [][]byte) []updatePart {
	current := &c.r.env.Row
	whole, exists := current.Cells.Longest(0, current.Cells.Len(), current.Now)
	if !exists {
		whole, _ = current.Static.Longest(0, current.Static.Len(), current.Now)
	}
	mayVanish := slices.ContainsFunc(values, func(v []byte) bool { return v == nil })
	for _, cells := range [][]plan.Cell{w.Cells, w.Statics} {
		for _, cell := range cells {
			if part := (updatePart{c.lifetimeOf(cell.Column, whole), w}); !slices.Contains(parts, part) {
				parts = append(parts, part)
			}
			mayVanish = mayVanish || cell.Column.Type.IsMultiCell()
		}
	}
	for i := 0; i < len(parts) && len(parts) > 1; i++ {
		ofOthers := func(cell plan.Cell) bool { return c.lifetimeOf(cell.Column, whole) != parts[i].Lifetime }
		own := *w
		own.Cells = slices.DeleteFunc(slices.Clone(w.Cells), ofOthers)
		own.Statics = slices.DeleteFunc(slices.Clone(w.Statics), ofOthers)
		parts[i].write = &own
	}
	// A row that CQL's UPDATE created has no marker, and exists only through its values.
	from, to := current.Cells.Span(row.Marker)
	marker, marked := current.Cells.Longest(from, to, current.Now)
	if mayVanish && len(w.Cells) > 0 && !w.Table.Compact && (!marked || marker.Expiry != whole.Expiry) {
		parts = append(parts, updatePart{whole, &plan.Write{Table: w.Table, Where: w.Where, Marker: true}})
	}
	return parts
}

// lifetimeOf returns the lifetime of a column's current value, or ofNull.
func (c *rowChange) lifetimeOf(column *schema.Column, ofNull row.Lifetime) row.Lifetime {
	current := &c.r.env.Row
	cells := &current.Cells
	if column.Kind == schema.Static {
		cells = &current.Static
	}
	from, to := cells.Span(column.ID)
	if l, live := cells.Longest(from, to, current.Now); live {
		return l
	}
	return ofNull
}

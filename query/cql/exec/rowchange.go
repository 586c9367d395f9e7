package exec

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxClockWait bounds how long Change waits for this node's clock to pass the timestamp that it wrote.
const maxClockWait = time.Second

// RowChange is a write that depends on the row that it changes.
type RowChange struct {
	// Key is a DELETE that names the row. If it names only a partition, the row is that of the static columns alone,
	// which exists while the partition has no other row.
	Key Bound
	// Decide returns what to write, or a Bound without a plan. It receives the row without masks, also if the row does
	// not exist: its partition may have static values. Decide runs inside a Paxos round, on any goroutine, and again if
	// that round is lost. Only its last answer counts.
	Decide func(current *plan.Row, exists bool) (Bound, error)
	// Uncounted leaves the row out of Written.
	Uncounted bool
	// Moves allows Decide to return a Bound with NewKey. REQUIRES: the table CanMoveRows.
	Moves bool
	// Sought says that the row was found by conditions that it could also meet under another primary key.
	Sought bool
}

// Change reads and writes a row in one lightweight transaction, and reports whether it wrote.
func (w *RowWriter) Change(change RowChange) (applied bool, err error) {
	leave, err := w.takeTurn(change.Key)
	if err != nil {
		return false, ClientError(err)
	}
	defer leave()
	release := w.admit(1)
	c, err := w.changeOnce(change)
	release()
	// Rows of one partition share rounds, and large rows may be too much for one. Neither error follows a write.
	if errors.Is(err, errRowsTooLarge) || errors.As(err, new(*coordinator.Overloaded)) {
		release = w.admit(allChanges)
		err = w.whileOverloaded(func() (err error) {
			c, err = w.changeOnce(change)
			return err
		})
		release()
	}
	if c.stamp != 0 {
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
	if c.stamp != 0 {
		if ahead := time.Duration(c.stamp-w.x.cluster.Timestamp()) * time.Microsecond; ahead >= 0 && ahead < maxClockWait {
			time.Sleep(ahead + time.Microsecond)
		}
	}
	return c.stamp != 0, nil
}

// takeTurn waits for the statement's other changes of a partition, if the table has constraints. Such changes are
// transactions, which share no rounds and would preempt each other.
func (w *RowWriter) takeTurn(key Bound) (leave func(), err error) {
	t := key.Plan.Body.(*plan.Write).Table
	if !constraints.NeedsTransaction(w.x.Catalog(), t) {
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
func (w *RowWriter) admit(weight int64) (release func()) {
	_ = w.changes.Acquire(context.Background(), weight) // fails only if its context ends
	return func() { w.changes.Release(weight) }
}

// rowChange is a RowChange under way.
type rowChange struct {
	conditional
	RowChange
	stamp int64 // of what the last round proposed; 0: nothing
}

func (w *RowWriter) changeOnce(change RowChange) (*rowChange, error) {
	r := &request{x: w.x, ctx: context.WithoutCancel(w.ctx), plan: change.Key.Plan, params: &w.params}
	defer r.closeMemory()
	c := &rowChange{conditional: conditional{r: r, moves: change.Moves}, RowChange: change}
	if err := context.Cause(w.ctx); err != nil {
		return c, err
	}
	key := change.Key.Plan.Body.(*plan.Write)
	if err := r.bind(change.Key.Plan, change.Key.Values, nil, nil); err != nil {
		return c, err
	}
	if err := c.add(key); err != nil {
		return c, err
	}
	if g := &c.items[0]; len(key.Where.Clustering) == len(key.Table.Clustering) {
		g.row = g.rows[0].Start
	}
	err := c.play(c.decideRow)
	refused := errors.As(err, new(*view.SchemaChanged))
	if refused || err != nil && c.table.Transactional() && !txn.MayHaveWritten(err) { // such as a duplicate in a unique index
		c.stamp = 0
	}
	w.warn(r.warnings)
	return c, err
}

func (c *rowChange) decideRow(page []byte, stamp int64) (_ *row.Mutation, failed error) {
	defer budget.Recover(&failed, "changing a row") // the round may be another request's too
	c.stamp, c.r.move = 0, nil
	c.r.closeMemory()
	if err := c.take(page); err != nil {
		return nil, err
	}
	env, key := &c.r.env, c.items[0].row
	view := c.before.Rows[string(key)]
	exists := len(view) > 0 && view.LiveAt(env.Now)
	if key == nil {
		view, exists = nil, len(c.order) == 0 && len(c.before.Static) > 0 && c.before.Static.LiveAt(env.Now)
	}
	if !exists && c.Sought {
		if err := constraints.CheckUnmoved(c.table, page, env.Now); err != nil {
			return nil, err
		}
	}
	if err := c.look(env, key, view); err != nil {
		return nil, err
	}
	b, err := c.Decide(&env.Row, exists)
	if err == nil && b.NewKey != nil {
		c.stamp = stamp
		c.r.move, err = constraints.NewMove(c.table, c.partition, key, b.NewKey)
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
	return &writes[0].Mutation, nil
}

// mutate builds the mutations of a decided write.
func (c *rowChange) mutate(b Bound) (writes []coordinator.Write, err error) {
	w := b.Plan.Body.(*plan.Write)
	if b.Plan.Kind != "UPDATE" {
		return c.r.mutations(nil, w, c.r.stamp)
	}
	m := mutator{r: c.r, stamp: c.r.stamp, b: builders.Get().(*row.Builder), given: &c.before}
	defer m.release()
	for _, part := range c.partsOf(w, b.Values) {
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
func (c *rowChange) partsOf(w *plan.Write, values [][]byte) (parts []updatePart) {
	current := &c.r.env.Row
	partFor := func(l row.Lifetime) *plan.Write {
		i := slices.IndexFunc(parts, func(p updatePart) bool { return p.Lifetime == l })
		if i < 0 {
			empty := *w
			empty.Cells, empty.Statics = nil, nil
			i, parts = len(parts), append(parts, updatePart{l, &empty})
		}
		return parts[i].write
	}
	whole, exists := current.Cells.Longest(0, current.Cells.Len(), current.Now)
	if !exists {
		whole, _ = current.Static.Longest(0, current.Static.Len(), current.Now)
	}
	mayVanish := slices.ContainsFunc(values, func(v []byte) bool { return v == nil })
	for _, cell := range slices.Concat(w.Cells, w.Statics) {
		static, cells := cell.Column.Kind == schema.Static, &current.Cells
		if static {
			cells = &current.Static
		}
		from, to := cells.Span(cell.Column.ID)
		l, live := cells.Longest(from, to, current.Now)
		if !live {
			l = whole
		}
		if part := partFor(l); static {
			part.Statics = append(part.Statics, cell)
		} else {
			part.Cells = append(part.Cells, cell)
		}
		mayVanish = mayVanish || cell.Column.Type.IsMultiCell()
	}
	// A row that CQL's UPDATE created has no marker, and exists only through its values.
	from, to := current.Cells.Span(row.Marker)
	marker, marked := current.Cells.Longest(from, to, current.Now)
	if mayVanish && len(w.Cells) > 0 && !w.Table.Compact && (!marked || marker.Expiry != whole.Expiry) {
		parts = append(parts, updatePart{whole, &plan.Write{Table: w.Table, Where: w.Where, Marker: true}})
	}
	return parts
}

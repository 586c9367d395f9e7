package constraints

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file orders the obligations that writes leave, and runs the actions CASCADE, SET NULL and SET DEFAULT.

const (
	// obligationsAtOnce and childrenAtOnce bound the values, and the children of all of them, that one wave works on.
	obligationsAtOnce = 32
	childrenAtOnce    = 512
)

// On a transaction's buffer, waves may be smaller. In one round they may not, because maxWaves limits their number.
var (
	bufferedObligations = sizes.Vary("constraints.bufferedObligations", obligationsAtOnce, 1)
	bufferedChildren    = sizes.Vary("constraints.bufferedChildren", childrenAtOnce, 2)
)

// childrenPerValue returns how many entries a wave with so many values reads for each value.
func (c Checker) childrenPerValue(values int) int {
	if c.buffers() {
		return max(1, bufferedChildren/values)
	}
	return childrenAtOnce / values
}

// cause is the write that an Obligation stems from.
type cause uint8

const (
	inserted cause = iota // a child has got the value
	deleted
	updated
	expiring // the parent has got a TTL
)

// Obligation is a value of a foreign key that children may have without a parent, or a row that lacks its claim in a
// deferrable unique index.
type Obligation struct {
	constraint row.StorageID // the hidden table of the foreign key or index
	claimant   *rowRef       // nil for a foreign key, which has the members below

	values      [][]byte // as a reference has them
	replacement [][]byte // the new values of an updated parent
	cause       cause
	action      schema.Action
	from        []byte // the first entry that has not been looked at
}

func owe(f reference, why cause) Obligation {
	o := Obligation{constraint: f.link.References, cause: why, from: markerKey}
	for _, v := range f.values {
		o.values = append(o.values, bytes.Clone(v)) // so that its page is not retained
	}
	return o
}

// in returns the obligation's value. Its link is nil if the foreign key has been dropped.
func (o *Obligation) in(catalog *schema.Catalog) reference {
	return reference{catalog.Link(o.constraint), o.values}
}

// Deferrable returns the hidden table of the constraint if its check may wait for COMMIT, and otherwise 0. initially says
// that the check waits unless SET CONSTRAINTS says otherwise.
func (o *Obligation) Deferrable(catalog *schema.Catalog) (constraint row.StorageID, initially bool) {
	if _, x := o.Unique(catalog); x != nil {
		return o.constraint, x.Shape.Deferred
	}
	if l := catalog.Link(o.constraint); l != nil && l.Deferrable && o.action == schema.NoAction {
		return o.constraint, l.Deferred
	}
	return 0, false
}

// Bytes estimates the obligation's memory.
func (o *Obligation) Bytes() int {
	n := 128
	if o.claimant != nil {
		n += 64 + len(o.claimant.partition.Key) + len(o.claimant.clustering)
	}
	for _, v := range slices.Concat(o.values, o.replacement) {
		n += 32 + len(v)
	}
	return n
}

// agenda orders obligations. Actions come first, each with all that follows from it: an update of children must not meet
// those that a later one gives the same value.
type agenda struct {
	actions []Obligation // the next one is last
	checks  []Obligation
}

func (a *agenda) add(list []Obligation) {
	for _, o := range slices.Backward(list) {
		if o.action >= schema.Cascade {
			a.actions = append(a.actions, o)
		} else {
			a.checks = append(a.checks, o)
		}
	}
}

// next returns the obligations of the next wave, or nil.
func (a *agenda) next(most int) (batch []Obligation) {
	stack := &a.actions
	if len(*stack) == 0 {
		stack = &a.checks
	}
	// Obligations can share a wave unless they give one child different values.
	shares := func(o Obligation) bool {
		return o.action <= schema.Restrict || o.action == schema.Cascade && o.cause == deleted
	}
	for n := len(*stack) - 1; n >= 0 && len(batch) < most; n-- {
		if batch != nil && (!shares(batch[0]) || !shares((*stack)[n])) {
			break
		}
		batch, *stack = append(batch, (*stack)[n]), (*stack)[:n]
	}
	return batch
}

// Settle finishes obligations on a transaction's buffer, and those that arise from them. It returns those for which
// defers is true. Errors are *wire.Error.
func (c Checker) Settle(ctx context.Context, owed []Obligation, defers func(*Obligation) bool) (deferred []Obligation, _ error) {
	var open agenda
	for {
		open.add(slices.DeleteFunc(owed, func(o Obligation) bool {
			later := defers(&o)
			if later {
				deferred = append(deferred, o)
			}
			return later
		}))
		work := &Work{settles: open.next(bufferedObligations)}
		if work.settles == nil {
			return deferred, nil
		}
		nothing := func([][]byte, int64) ([]coordinator.Write, error) { return nil, nil }
		if err := cmp.Or(context.Cause(ctx), c.Transact(&txn.Request{}, work, nothing)); err != nil {
			return nil, c.ClientError(err)
		}
		owed = work.owed
	}
}

// discharge runs the wave of some obligations, which are all actions or all checks.
func (e *enforcer) discharge(batch []Obligation) error {
	if err := e.claimOwed(batch); err != nil {
		return err
	}
	batch = slices.DeleteFunc(slices.Clone(batch), func(o Obligation) bool { return e.catalog.Link(o.constraint) == nil })
	if len(batch) == 0 {
		return nil
	}
	if batch[0].action < schema.Cascade {
		return e.verify(batch)
	}
	lists, err := e.childrenOf(batch, e.childrenPerValue(len(batch)), txn.ForWrite)
	if err != nil {
		return err
	}
	var all []rowRef
	for _, list := range lists {
		all = append(all, list.children...)
	}
	if err := e.fetch(all); err != nil {
		return err
	}
	var w wave
	var rest []Obligation
	for i, o := range batch {
		for _, child := range lists[i].children {
			if err := e.act(&w, &o, child); err != nil {
				return err
			}
		}
		if o.from = lists[i].next; o.from == nil && o.action == schema.SetDefault { // the default may be the value that went
			o.from, o.action = markerKey, schema.NoAction
		}
		if o.from != nil {
			rest = append(rest, o)
		}
	}
	err = e.apply(w.writes, w.moves, true)
	e.owed = append(e.owed, rest...)
	return err
}

// wave is the changes that actions make.
type wave struct {
	writes []coordinator.Write
	moves  []Move
}

// childWith returns a fetched child if it has an obligation's value, and otherwise nil.
func (c *rowReader) childWith(f reference, child rowRef) (*plan.Row, error) {
	r, err := c.rowAfter(child)
	if err != nil || !bytes.Equal(referenceIn(r, f.link).key(), f.key()) {
		return nil, err
	}
	return r, nil
}

// act adds an action on one child to a wave.
func (e *enforcer) act(w *wave, o *Obligation, child rowRef) error {
	f := o.in(e.catalog)
	r, err := e.childWith(f, child)
	if r == nil || err != nil {
		return err
	}
	var b row.Builder
	if o.action == schema.Cascade && o.cause == deleted {
		e.work.deleted++
		b.Delete(e.stamp())
		w.writes = append(w.writes, child.write(b.Append(nil)))
		return nil
	}
	e.work.updated++
	key, t := slices.Concat(r.KeyValues, r.Clustering), child.table
	b.Add(e.cellOf(r, row.Marker, []byte{})) // the row stays, also if it has no other value
	for i, c := range f.link.From {
		value, err := e.replacement(o, t, c, i)
		switch {
		case err != nil:
			return err
		case c.Kind == schema.Regular:
			b.Add(e.cellOf(r, c.ID, value))
		case value == nil:
			return plan.NullIn(c, wire.Errorf(wire.CodeInvalid, "null value in primary key column %s of table %s",
				c.Name, t.FullName()).WithState(sqlstate.NotNullViolation).InTable(t.Keyspace, t.Name))
		default:
			key[slices.Index(t.Columns, c)] = value
		}
	}
	move, err := NewMove(t, child.partition, child.clustering, key)
	if err == nil && !move.to.is(child) {
		err = checkMovable(t)
	}
	w.writes, w.moves = append(w.writes, child.write(b.Append(nil))), append(w.moves, *move)
	return err
}

// replacement returns the value that an action gives one column of a child.
func (e *enforcer) replacement(o *Obligation, t *schema.Table, c *schema.Column, i int) ([]byte, error) {
	switch {
	case o.action == schema.SetDefault:
		term, err := plan.DefaultIn(e.Schema(), t, c)
		if term == nil || err != nil {
			return nil, err
		}
		memory := e.NewMeter()
		value, err := term.Eval(&plan.Env{Sources: e.Sources, Now: e.now, Scratch: memory})
		memory.Reset()
		if err != nil {
			return nil, err
		}
		value, err = c.Fit(value)
		return value, plan.FitError(err)
	case o.action == schema.SetNull, o.replacement[i] == nil:
		return nil, nil
	}
	value, ok := narrow(c, o.replacement[i])
	if !ok {
		return nil, wire.Errorf(wire.CodeInvalid, "the new key does not fit column %s of table %s", c.Name, t.FullName()).WithState(sqlstate.NumericValueOutOfRange)
	}
	return value, nil
}

// checkMovable fails unless the rows of a table can get another primary key.
func checkMovable(t *schema.Table) error {
	if t.CanMoveRows() {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "the primary key of a row of table %s cannot be changed: insert a row with the "+
		"new key, and delete the old row", t.FullName()).WithState(sqlstate.FeatureNotSupported)
}

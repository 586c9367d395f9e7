package sequence

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file reads and moves the positions of sequences. A rollback does not move them back.

// NextValue takes the next number of a sequence. It implements plan.Sources.Next.
func (x *Sequences) NextValue(t *schema.Table, c *schema.Column) (n int64, err error) {
	if x.ifRewound(t, c, func(r *rewind) {
		var end int64
		if n, end, err = take(numbersOf(t, c), r.next, 1); err == nil {
			err = x.moveRewound(context.Background(), t, c, r, end)
		}
	}) {
		return n, err
	}
	return x.node.next(t, c)
}

// Position returns the arguments of a Set after which no number is given twice.
func (x *Sequences) Position(ctx context.Context, t *schema.Table, c *schema.Column) (last int64, called bool, err error) {
	s, r := x.node, sequenceState{}
	if home := s.homeOf(t, c); home != nil {
		r, err = s.read(ctx, home, t, c)
	}
	next := int64(0)
	if r.next != nil {
		next = *r.next
	} else if err == nil {
		next, err = s.start(ctx, t, c)
	}
	b := s.blockOf(sequenceID{t.Storage, columnKey(c)})
	b.turn <- struct{}{}
	if r.next != nil && s.holds(b, t, c) && b.end == next { // no other node has reserved higher numbers
		next = b.next
	}
	<-b.turn
	x.ifRewound(t, c, func(r *rewind) { next = r.next })
	numbers := numbersOf(t, c)
	if last = next - numbers.Increment; next == numbers.Start || last < numbers.Min || last > numbers.Max {
		return next, false, err
	}
	return last, true, err
}

// Set makes a sequence continue with a number, or after that number if called is true, like setval.
func (x *Sequences) Set(ctx context.Context, t *schema.Table, c *schema.Column, n int64, called bool) error {
	numbers := numbersOf(t, c)
	if n < numbers.Min || n > numbers.Max {
		return wire.Errorf(wire.CodeInvalid, "value %d is out of the sequence's bounds (%d..%d)", n, numbers.Min,
			numbers.Max).WithState(sqlstate.NumericValueOutOfRange)
	}
	if called && numbers.Left(n) > 0 {
		n += numbers.Increment
	}
	var err error
	if x.ifRewound(t, c, func(r *rewind) { err = x.moveRewound(ctx, t, c, r, n) }) {
		return err
	}
	if c == nil || !x.node.isMoving(t, c) {
		err = x.node.set(ctx, t, c, n)
		if c == nil || !x.node.isMoving(t, c) { // otherwise the other session may have missed the write
			return err
		}
	}
	return errMoving("set", t, c)
}

// set makes all nodes continue with a number.
func (s *allocator) set(ctx context.Context, t *schema.Table, c *schema.Column, n int64) error {
	begun := false
	home, err := s.swap(ctx, t, c, func(next *int64) (int64, error) {
		begun = next != nil
		return n, nil
	})
	if err != nil || !begun {
		return err
	}
	return s.revoke(ctx, home)
}

// revoke makes all nodes give up their blocks of the sequences in a table. They do when it gets a new epoch, which only a
// real change gives it.
func (s *allocator) revoke(ctx context.Context, home *schema.Table) error {
	const mark = schema.AdvancingMark
	comment := strings.TrimSuffix(home.Options.Comment, mark)
	for _, text := range []string{comment + mark, comment} {
		if _, err := s.run(ctx, home.Keyspace, build.SetOptions(build.NameOf(home), build.Option("comment", text))); err != nil {
			return err
		}
	}
	return nil
}

// ColumnsOf returns a table's serial and identity columns, or for a table of CREATE SEQUENCE one nil column.
func ColumnsOf(t *schema.Table) (columns []*schema.Column) {
	if t.Options.IsSequence() {
		return []*schema.Column{nil}
	}
	for _, c := range t.Columns {
		if IsSerial(c) {
			columns = append(columns, c)
		}
	}
	return columns
}

// FirstUnreserved returns the first number that no node has reserved, or nil if the sequence has not begun.
func (x *Sequences) FirstUnreserved(ctx context.Context, t *schema.Table, c *schema.Column) (*int64, error) {
	home := x.node.homeOf(t, c)
	if home == nil {
		return nil, nil
	}
	r, err := x.node.read(ctx, home, t, c)
	return r.next, err
}

// IsBehind reports whether a sequence gives one number before another.
func IsBehind(t *schema.Table, c *schema.Column, n, other int64) bool {
	return n != other && n < other == (numbersOf(t, c).Increment > 0)
}

// Raise makes a sequence give no number that comes before least.
func (x *Sequences) Raise(ctx context.Context, t *schema.Table, c *schema.Column, least int64) error {
	home, err := x.node.raise(ctx, t, c, least)
	if err != nil {
		return err
	}
	return x.node.revoke(ctx, home)
}

// KeepAfterTruncate makes a table's sequences continue after the table is truncated. It cancels a restart that was
// rolled back, and adopts the position of a staged row.
func (x *Sequences) KeepAfterTruncate(ctx context.Context, t *schema.Table) error {
	for _, c := range t.Columns {
		x.ifRewound(t, c, func(r *rewind) { r.storage = 0 })
		home := x.node.homeOf(t, c)
		for done := home == nil || !IsSerial(c); !done; {
			r, err := x.node.read(ctx, home, t, c)
			if done = r.next == nil || r.stored[1] == nil && !r.inherited; err == nil && !done {
				done, err = x.node.replace(ctx, home, r, *r.next, nil)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// RestartAfterTruncate makes a table's sequences begin anew once the table is truncated. Until then they continue.
func (x *Sequences) RestartAfterTruncate(ctx context.Context, t *schema.Table) error {
	catalog, committed := x.node.committed(), t
	if _, ok := catalog.Table(t.Keyspace, plan.SequencesTable); !ok {
		return nil
	}
	for stored := range catalog.Keyspaces[t.Keyspace].Tables.Having(schema.WithSerial) {
		if stored.ID == t.ID { // t has another storage if its transaction has truncated it before
			committed = stored
		}
	}
	for _, c := range t.Columns {
		if !IsSerial(c) {
			continue
		}
		x.ifRewound(t, c, func(r *rewind) { r.storage = t.Storage })
		restart := build.Update(sequencesTable, sequenceRow, "restart_after")
		restart.IfExists = true
		if _, err := x.node.run(ctx, t.Keyspace, restart, storageValue(committed), t.ID[:], []byte(columnKey(c))); err != nil {
			return err
		}
	}
	return nil
}

// HoldsPositions reports whether a table has the columns of CreateTable.
func HoldsPositions(t *schema.Table) bool {
	return slices.EqualFunc(t.Columns, []string{"table_id", "column_id", "next", "restart_after"},
		func(c *schema.Column, name string) bool { return c.Name == name })
}

// Advance makes a table's sequences continue above its rows, after rows were written with numbers of their own.
func (x *Sequences) Advance(ctx context.Context, t *schema.Table) error {
	homes := map[[16]byte]*schema.Table{}
	for _, c := range t.Columns {
		home, err := x.advanceColumn(ctx, t, c)
		if err != nil {
			return err
		}
		if home != nil {
			homes[home.ID] = home
		}
	}
	for _, home := range homes {
		if err := x.node.revoke(ctx, home); err != nil {
			return err
		}
	}
	return nil
}

// advanceColumn moves a column's sequence beyond the column's values. It returns the table with the sequence's
// row, or nil if no node can have a block of it.
func (x *Sequences) advanceColumn(ctx context.Context, t *schema.Table, c *schema.Column) (*schema.Table, error) {
	s, catalog := x.node, x.node.committed()
	if x.draft != nil {
		catalog = x.draft.Catalog()
	}
	of, column := t, c
	if named, ok := catalog.Table(plan.NamedSequenceOf(t, c)); ok && named.Options.IsSequence() && named.Options.Sequence().Increment > 0 {
		of, column = named, nil
	} else if home := s.homeOf(t, c); !IsSerial(c) || home == nil {
		return nil, nil
	} else if r, err := s.read(ctx, home, t, c); r.next == nil {
		return nil, err
	}
	numbers := numbersOf(of, column)
	if column == nil {
		numbers = &schema.Sequence{Start: numbers.Start, Increment: 1, Min: math.MinInt64, Max: math.MaxInt64}
	} else if numbers.Cycle { // its rows don't show where it is
		return s.homeOf(t, c), nil
	}
	first, err := s.beyond(ctx, t, c, numbers)
	if err != nil {
		return nil, err
	}
	x.ifRewound(of, column, func(r *rewind) {
		next := r.next
		if IsBehind(of, column, next, first) {
			next = first
		}
		err = x.moveRewound(ctx, of, column, r, next)
	})
	if err != nil {
		return nil, err
	}
	return s.raise(ctx, of, column, first)
}

// raise moves a sequence up to a number, and never back. It returns the table with the sequence's row.
func (s *allocator) raise(ctx context.Context, t *schema.Table, c *schema.Column, least int64) (*schema.Table, error) {
	return s.swap(ctx, t, c, func(next *int64) (int64, error) {
		if next != nil && IsBehind(t, c, least, *next) {
			return *next, nil
		}
		return least, nil
	})
}

// Inherit makes a restored column's sequence continue where its original's was, if the keyspace has the original's
// row. Advance must follow.
func (x *Sequences) Inherit(ctx context.Context, t *schema.Table, c *schema.Column, original Key) error {
	home := x.node.homeOf(t, c)
	if home == nil || !IsSerial(c) {
		return nil
	}
	r, err := x.node.readCommitted(ctx, home, original)
	if err == nil && r.next != nil {
		_, err = x.node.raise(ctx, t, c, *r.next)
	}
	return err
}

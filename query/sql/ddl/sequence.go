package ddl

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// withOptions returns a sequence with other options. The zero sequence is a new one.
func withOptions(q schema.Sequence, o *syntax.SequenceOptions) schema.Sequence {
	creates, oldLimit := q.Type == "", schema.SequenceLimits[q.Type]
	q.Type = cmp.Or(longNames[o.Type], o.Type, q.Type, "bigint")
	q.Increment = *cmp.Or(o.Increment, new(cmp.Or(q.Increment, 1)))
	least, most := int64(1), schema.SequenceLimits[q.Type]
	if q.Increment < 0 {
		least, most = -most-1, -1
	}
	if creates || o.NoMin {
		q.Min = least
	} else if q.Min == -oldLimit-1 {
		q.Min = -schema.SequenceLimits[q.Type] - 1
	}
	if creates || o.NoMax {
		q.Max = most
	} else if q.Max == oldLimit {
		q.Max = schema.SequenceLimits[q.Type]
	}
	if q.Min, q.Max, q.Cycle = *cmp.Or(o.Min, &q.Min), *cmp.Or(o.Max, &q.Max), *cmp.Or(o.Cycle, &q.Cycle); creates {
		q.Start = q.First()
	}
	q.Start = *cmp.Or(o.Start, &q.Start)
	return q
}

// numbers returns the option of a sequence after CREATE or ALTER SEQUENCE.
func (s *script) numbers(keyspace string, q schema.Sequence, o *syntax.SequenceOptions) (option cql.Property, err error) {
	if q = withOptions(q, o); o.Owner != nil {
		if err := s.checkOwner(keyspace, o); err != nil {
			return option, err
		}
		q.Table, q.Column = o.Owner.Name, o.Column
	}
	if err := q.Check(); err != nil {
		return option, s.errorf(sqlstate.InvalidParameterValue, "%v", err)
	}
	return sequenceOption(&q), nil
}

func sequenceOption(q *schema.Sequence) cql.Property {
	option, entries := build.MapOption(schema.OptionSequence), q.Map()
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		option.Map = append(option.Map, cql.Pair{Key: key, Value: entries[key]})
	}
	return option
}

// checkOwner checks the column of OWNED BY, for a sequence of a keyspace.
func (s *script) checkOwner(keyspace string, o *syntax.SequenceOptions) error {
	if o.Owner.Name == "" {
		return nil
	}
	t, err := s.table(keyspaceOf(s.DDL, o.Owner, s.schema, s.keyspace), o.Owner.Name, false)
	if err != nil {
		return err
	}
	if t.Keyspace != keyspace {
		return s.errorf(sqlstate.NotInPrerequisiteState, "a sequence must be in the same schema as table %s, which owns it", t.Name)
	}
	_, err = s.column(t, o.Column, false)
	return cmp.Or(err, s.need(t, schema.MayAlter))
}

// sequenceChange alters a sequence that exists.
type sequenceChange struct {
	script *script
	table  *schema.Table  // stores a sequence of CREATE SEQUENCE, or has the column
	column *schema.Column // a serial or identity column; nil for CREATE SEQUENCE
}

// setOwner gives a sequence to another column, or for empty names to none. Whoever may change the column may do that.
func (seq sequenceChange) setOwner(table, column string) error {
	q := seq.table.Options.Sequence()
	q.Table, q.Column = table, column
	p, err := planCQL(build.SetOptions(build.NameOf(seq.table), sequenceOption(q)), seq.script.schema)
	if err != nil {
		return seq.script.placed(err)
	}
	return seq.script.addImplied(p)
}

func (s *script) createSequence(keyspace, name string) error {
	if err := s.prepareTemporary(keyspace); err != nil {
		return err
	}
	k, err := s.existingKeyspace(keyspace)
	if err != nil {
		return err
	}
	if isTaken(k, name) {
		return s.exists(sqlstate.DuplicateTable, "relation", keyspace, name)
	}
	option, err := s.numbers(keyspace, schema.Sequence{}, s.Sequence)
	if err != nil {
		return err
	}
	create := sequence.CreateTable(cql.Name{Keyspace: keyspace, Name: name}, option)
	create.IfNotExists = s.If
	return s.addCQL(create)
}

func (seq sequenceChange) alter(a *syntax.Action) error {
	s, t := seq.script, seq.table
	if err := s.need(t, schema.MayAlter); err != nil {
		return err
	}
	o := &a.Sequence
	switch {
	case a.Verb == syntax.RenameTable && isTaken(s.keyspaceOf(t), a.To):
		return s.errTaken(t.Keyspace, a.To)
	case seq.column != nil:
		return seq.alterIdentity(a)
	case a.Verb == syntax.RenameTable:
		return seq.rename(a.To)
	}
	option, err := s.numbers(t.Keyspace, *t.Options.Sequence(), o)
	if err != nil {
		return err
	}
	// Its row has the next number, which follows from the last one by the increment.
	last, called, err := s.engine.Sequences().Position(s.ctx, t, nil)
	if err := cmp.Or(err, s.setOptions(t, cql.With{Options: []cql.Property{option}})); err != nil {
		return err
	}
	if now := s.current(t); o.Restart {
		seq.addMove(*cmp.Or(o.RestartAt, &now.Options.Sequence().Start), false, true)
	} else if called && o.Increment != nil || !called && o.Start != nil {
		seq.addMove(last, called, now.Options.Sequence().Increment > 0 != (t.Options.Sequence().Increment > 0))
	}
	return nil
}

// addMove adds the step that sets the position of the sequence, whose table is as it was before the statement. A rollback puts it
// back, unless it has come further since. If it may rewind, other sessions see that only after COMMIT.
func (seq sequenceChange) addMove(to int64, called, rewinds bool) {
	s, t, c := seq.script, seq.table, seq.column
	x, now := s.engine.Sequences(), s.current(t)
	var altered *schema.Column
	if c != nil {
		altered = now.ColumnAt(c.Ref())
	}
	if c != nil && s.engine.Draft() != nil {
		s.locks.pending.Renumbered = append(s.locks.pending.Renumbered, t)
	}
	s.addWork(func() error {
		was, begun, err := x.Position(s.ctx, t, c)
		if err != nil {
			return err
		}
		s.engine.OnRollback(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), undoTimeout)
			defer cancel()
			is, used, err := x.Position(ctx, t, c)
			if err == nil && (sequence.IsBehind(t, c, is, was) || is == was && begun && !used) {
				_ = x.Set(ctx, t, c, was, begun) // a rollback cannot fail, and the manual says so
			}
		})
		if rewinds {
			undo, err := x.Rewind(s.ctx, now, altered)
			if s.engine.OnRollback(undo); err != nil {
				return err
			}
		}
		return x.Set(s.ctx, now, altered, to, called)
	})
}

// alterIdentity is alter for the sequence of a column, whose type it has.
func (seq sequenceChange) alterIdentity(a *syntax.Action) error {
	s, t, c := seq.script, seq.table, seq.column
	q, _ := plan.SequenceOf(c)
	o, before := &a.Sequence, s.schema
	moves := o.Owner != nil && (o.Column != c.Name || o.Owner.Name != t.Name)
	was := q
	switch {
	case (moves || !o.CountsUp()) && seq.canDetach() && s.Kind == "ALTER SEQUENCE":
		detached, err := seq.detach()
		if err != nil {
			return err
		}
		return sequenceChange{s, detached, nil}.alter(a)
	case moves:
		return s.errorf(sqlstate.FeatureNotSupported, "the sequence of column %s belongs to it: use CREATE SEQUENCE "+
			"and SET DEFAULT nextval(…)", c.Name)
	case q.HasOptions() || !o.CountsUp():
		options := *o
		options.Type = ""
		numbers := withOptions(q.Numbers(c), &options)
		if err := numbers.Check(); err != nil {
			return s.errorf(sqlstate.InvalidParameterValue, "%v", err)
		}
		q = q.WithNumbers(t, c, numbers)
	}
	if q.Start = *cmp.Or(o.Start, &q.Start); a.Verb == syntax.RenameTable {
		q.Name = a.To
	}
	if a.Identity != nil {
		q.Always, q.ByDefault = a.Identity.Always, !a.Identity.Always
	}
	term, err := plan.CheckDefault(c, q.Term())
	if err != nil {
		return s.placed(err)
	}
	if term != c.Default {
		err = cmp.Or(s.add(editPlan(t, c, schema.ColumnEdit{Default: &term})), seq.keepsNames(before))
	}
	if o.Restart {
		seq.addMove(*cmp.Or(o.RestartAt, &q.Start), false, true)
	}
	if err != nil || q.Options == was.Options {
		return err
	}
	if !o.Restart { // its row has the next number, which follows from the last one by the increment
		last, called, err := s.engine.Sequences().Position(s.ctx, t, c)
		if err != nil {
			return err
		}
		seq.addMove(last, called, q.Options.Increment < 0 != (was.Options.Increment < 0))
	}
	return s.requireDraftFor(t)
}

// use is a column of a table.
type use struct {
	table  *schema.Table
	column *schema.Column
}

// columnsWith returns the columns of all tables for which a test holds.
func (s *script) columnsWith(test func(*schema.Table, *schema.Column) bool) (list []use) {
	for _, t := range s.allTables() {
		for _, c := range t.Columns {
			if test(t, c) {
				list = append(list, use{t, c})
			}
		}
	}
	return list
}

// users returns the columns whose default is the next number of a sequence of CREATE SEQUENCE.
func (seq sequenceChange) users() []use {
	return seq.script.columnsWith(func(t *schema.Table, c *schema.Column) bool {
		keyspace, name := plan.NamedSequenceOf(t, c)
		return keyspace == seq.table.Keyspace && name == seq.table.Name
	})
}

func (seq sequenceChange) rename(to string) error {
	before := seq.script.schema
	if err := seq.script.add(sqlPlan(seq.table, schema.SQLChange{RenameTo: to})); err != nil {
		return err
	}
	for _, u := range seq.users() {
		term := plan.NextOf(u.table.Keyspace, &schema.Table{Keyspace: seq.table.Keyspace, Name: to})
		if err := seq.script.addAll(editPlan(u.table, u.column, schema.ColumnEdit{Default: &term})); err != nil {
			return err
		}
	}
	return cmp.Or(seq.script.followRename(before, seq.table.Keyspace, seq.table.Name, to), seq.keepsNames(before))
}

// keepsNames ends the renaming of a sequence. A view may also read one as a table.
func (seq sequenceChange) keepsNames(before *plan.Schema) error {
	s := seq.script
	return cmp.Or(references{script: s, before: before}.keep(), s.keepsFormulas(before), s.keepsViews(before))
}

// ownedSequences returns the sequences of CREATE SEQUENCE that belong to some columns.
func (s *script) ownedSequences(t *schema.Table, columns []*schema.Column) (owned []*schema.Table) {
	names := build.Names(columns)
	for _, other := range s.keyspaceOf(t).Tables.Sorted() {
		if other.Options.IsSequence() && other.Options.Sequence().Table == t.Name && slices.Contains(names, other.Options.Sequence().Column) {
			owned = append(owned, other)
		}
	}
	return owned
}

// The sequence of a serial or identity column is a part of its table. The methods below move it: to the table's copy, or to a
// sequence of its own. Other sessions must not draw from it meanwhile (Locks.Renumbered).

// moveTo has a new sequence go on where this sequence is. After a rollback, this sequence goes on where the new one is.
func (seq sequenceChange) moveTo(to use) error {
	sql.KeepCurrval(seq.script.ctx, seq.table, seq.column, to.table, to.column)
	x := seq.script.engine.Sequences()
	last, called, err := x.Position(seq.script.ctx, seq.table, seq.column)
	if err == nil && called {
		err = x.Set(seq.script.ctx, to.table, to.column, last, true)
		q, _ := plan.SequenceOf(seq.column)
		last += q.Numbers(seq.column).Increment
	}
	seq.script.engine.OnRollback(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(seq.script.ctx), undoTimeout)
		defer cancel()
		if next, _ := x.FirstUnreserved(ctx, to.table, to.column); next != nil && sequence.IsBehind(to.table, to.column, last, *next) {
			_ = x.Raise(ctx, seq.table, seq.column, *next) // a rollback cannot fail
		}
	})
	return err
}

// canDetach reports whether a column is a serial one of a database.
func (seq sequenceChange) canDetach() bool {
	s, t := seq.script, seq.table
	q, ok := plan.SequenceOf(seq.column)
	return ok && q.Name != "" && !q.Always && !q.ByDefault && dialect.DeclaredNames.In(s.keyspaceOf(t)) && !t.MayGetPlainWrites()
}

// detach makes the sequence of a serial column one of CREATE SEQUENCE, which the column owns and has as its default.
func (seq sequenceChange) detach() (*schema.Table, error) {
	s, t, c := seq.script, seq.table, seq.column
	serial, _ := plan.SequenceOf(c)
	q := serial.Numbers(c)
	q.Table, q.Column = t.Name, c.Name
	create, err := planCQL(sequence.CreateTable(cql.Name{Keyspace: t.Keyspace, Name: serial.Name}, sequenceOption(&q)), s.schema)
	if err != nil {
		return nil, s.placed(err)
	}
	named := &schema.Table{Keyspace: t.Keyspace, Name: serial.Name}
	s.locks.pending.Renumbered = append(s.locks.pending.Renumbered, t)
	create = s.succeeding(t.SerialResource(c), create)
	if err := s.addImplied(create, editPlan(t, c, schema.ColumnEdit{Default: new(plan.NextOf(t.Keyspace, named))})); err != nil {
		return nil, err
	}
	if err := s.flush(); err != nil {
		return nil, err
	}
	return s.current(named), sequenceChange{s, s.current(t), c}.moveTo(use{table: s.current(named)})
}

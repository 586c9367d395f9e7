package ddl

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A sequence is named by its table and a nil column, or by a serial or identity column and its table.

// numbers returns the option of a sequence after CREATE or ALTER SEQUENCE.
func (s *script) numbers(keyspace string, q schema.Sequence, o *syntax.SequenceOptions) (option cql.Property, err error) {
	creates, oldLimit := q.Type == "", schema.SequenceLimits[q.Type]
	q.Type = cmp.Or(longNames[o.Type], o.Type, q.Type, "bigint")
	q.Increment = *cmp.Or(o.Increment, new(cmp.Or(q.Increment, 1)))
	least, most := int64(1), schema.SequenceLimits[q.Type]
	if q.Increment < 0 {
		least, most = -most-1, -1
	}
	if creates || o.NoMin || q.Min == -oldLimit-1 {
		q.Min = least
	}
	if creates || o.NoMax || q.Max == oldLimit {
		q.Max = most
	}
	if q.Min, q.Max, q.Cycle = *cmp.Or(o.Min, &q.Min), *cmp.Or(o.Max, &q.Max), *cmp.Or(o.Cycle, &q.Cycle); creates {
		q.Start = q.First()
	}
	if q.Start = *cmp.Or(o.Start, &q.Start); o.Owner != nil {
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

// setOwner gives a sequence to another column, or for empty names to none. Whoever may change the column may do that.
func (s *script) setOwner(sequence *schema.Table, table, column string) error {
	q := sequence.Options.Sequence()
	q.Table, q.Column = table, column
	p, err := planCQL(build.SetOptions(build.NameOf(sequence), sequenceOption(q)), s.schema)
	if err != nil {
		return s.placed(err)
	}
	p.Needs = nil
	return s.addAll(p)
}

func (s *script) createSequence(keyspace, name string) error {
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
	create := exec.CreateSequenceTable(cql.Name{Keyspace: keyspace, Name: name}, option)
	create.IfNotExists = s.If
	return s.addCQL(create)
}

func (s *script) alterSequence(t *schema.Table, c *schema.Column, a *syntax.Action) error {
	if err := s.need(t, schema.MayAlter); err != nil {
		return err
	}
	o := &a.Sequence
	switch {
	case a.Verb == syntax.RenameTable && isTaken(s.keyspaceOf(t), a.To):
		return s.errorf(sqlstate.DuplicateTable, "relation %s.%s already exists", t.Keyspace, a.To)
	case c != nil:
		return s.alterIdentity(t, c, a)
	case a.Verb == syntax.RenameTable:
		return s.renameSequence(t, a.To)
	}
	option, err := s.numbers(t.Keyspace, *t.Options.Sequence(), o)
	if err != nil {
		return err
	}
	// Its row has the next number, which follows from the last one by the increment.
	last, called, err := s.engine.Sequences().SequencePosition(s.ctx, t, nil)
	if err := cmp.Or(err, s.setOptions(t, cql.With{Options: []cql.Property{option}})); err != nil {
		return err
	}
	if now := s.current(t); o.Restart {
		s.addMove(t, nil, *cmp.Or(o.RestartAt, &now.Options.Sequence().Start), false, true)
	} else if called && o.Increment != nil || !called && o.Start != nil {
		s.addMove(t, nil, last, called, now.Options.Sequence().Increment > 0 != (t.Options.Sequence().Increment > 0))
	}
	return nil
}

// addMove adds the step that sets the position of a sequence, which t has as it was before the statement. A rollback puts it
// back, unless it has come further since. If it may rewind, other sessions see that only after COMMIT.
func (s *script) addMove(t *schema.Table, c *schema.Column, to int64, called, rewinds bool) {
	x, now := s.engine.Sequences(), s.current(t)
	if c != nil && s.engine.Draft() != nil {
		s.locks.Renumbered = append(s.locks.Renumbered, t)
	}
	s.addWork(func() error {
		was, begun, err := x.SequencePosition(s.ctx, t, c)
		if err != nil {
			return err
		}
		s.engine.OnRollback(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), undoTimeout)
			defer cancel()
			is, used, err := x.SequencePosition(ctx, t, c)
			if err == nil && (exec.IsBehind(t, c, is, was) || is == was && begun && !used) {
				_ = x.SetSequence(ctx, t, c, was, begun) // a rollback cannot fail, and the manual says so
			}
		})
		if rewinds {
			undo, err := x.Rewind(s.ctx, now, c)
			if s.engine.OnRollback(undo); err != nil {
				return err
			}
		}
		return x.SetSequence(s.ctx, now, c, to, called)
	})
}

// alterIdentity is alterSequence for the sequence of a column, whose type it has.
func (s *script) alterIdentity(t *schema.Table, c *schema.Column, a *syntax.Action) error {
	q, _ := plan.SequenceOf(c)
	o, before := &a.Sequence, s.schema
	if !o.CountsUp() || o.Owner != nil && (o.Column != c.Name || o.Owner.Name != t.Name) {
		if s.canDetach(t, c) && s.Kind == "ALTER SEQUENCE" {
			detached, err := s.detach(t, c)
			if err != nil {
				return err
			}
			return s.alterSequence(detached, nil, a)
		}
		return s.errorf(sqlstate.FeatureNotSupported, "the sequence of column %s belongs to it, and counts up by 1: use CREATE SEQUENCE "+
			"and SET DEFAULT nextval(…)", c.Name)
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
		err = cmp.Or(s.add(editPlan(t, c, schema.ColumnEdit{Default: &term})), s.keepsNames(before))
	}
	if o.Restart {
		s.addMove(t, c, *cmp.Or(o.RestartAt, &q.Start), false, true)
	}
	return err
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

// usersOf returns the columns whose default is the next number of a sequence of CREATE SEQUENCE.
func (s *script) usersOf(sequence *schema.Table) []use {
	return s.columnsWith(func(t *schema.Table, c *schema.Column) bool {
		keyspace, name := plan.NamedSequenceOf(t, c)
		return keyspace == sequence.Keyspace && name == sequence.Name
	})
}

func (s *script) renameSequence(t *schema.Table, to string) error {
	before := s.schema
	if err := s.add(sqlPlan(t, schema.SQLChange{RenameTo: to})); err != nil {
		return err
	}
	for _, u := range s.usersOf(t) {
		term := plan.NextOf(u.table.Keyspace, &schema.Table{Keyspace: t.Keyspace, Name: to})
		if err := s.addAll(editPlan(u.table, u.column, schema.ColumnEdit{Default: &term})); err != nil {
			return err
		}
	}
	return cmp.Or(s.followRename(before, t.Keyspace, t.Name, to), s.keepsNames(before))
}

// keepsNames ends the renaming of a sequence. A view may also read one as a table.
func (s *script) keepsNames(before *plan.Schema) error {
	return cmp.Or(references{script: s, before: before}.keep(), s.keepsFormulas(before), s.keepsViews(before))
}

func (s *script) dropSequence(keyspace, name string) error {
	var t *schema.Table
	var c *schema.Column
	if k, ok := s.schema.Catalog.Keyspace(keyspace); ok {
		t, c = plan.FindSequence(k, name)
	}
	if t == nil {
		return s.missing(s.If, sqlstate.UndefinedTable, "sequence "+name)
	}
	users := []use{{t, c}}
	if c == nil {
		users = s.usersOf(t)
	}
	if len(users) > 0 && !s.Cascade {
		return s.errorf(dependentObjects, "the default of column %s of table %s depends on sequence %s: drop it first, or use CASCADE",
			users[0].column.Name, users[0].table.Name, name)
	}
	if err := s.dropDefaults(users); err != nil {
		return err
	}
	if c == nil {
		return s.add(dropPlan(t))
	}
	return nil
}

// dropDefaults drops the defaults of the columns that use a sequence which is being dropped.
func (s *script) dropDefaults(users []use) error {
	for _, u := range users {
		s.remark("drop cascades to the default of column %s of table %s", u.column.Name, u.table.Name)
		if err := s.addAll(editPlan(u.table, u.column, schema.ColumnEdit{Default: new("")})); err != nil {
			return err
		}
	}
	return nil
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

// dropOwnedSequences drops the sequences of columns that are gone, unless another column has one as its default.
func (s *script) dropOwnedSequences(t *schema.Table, columns ...*schema.Column) (err error) {
	for _, q := range s.ownedSequences(t, columns) {
		switch {
		case err != nil, s.drops(q):
		case slices.ContainsFunc(s.usersOf(q), func(u use) bool { return s.Kind != "DROP TABLE" || !s.drops(u.table) }):
			err = s.setOwner(q, "", "")
		default:
			err = s.addAll(dropPlan(q))
		}
	}
	return err
}

// sequenceTerm returns the default nextval('name'), or "" if it has to be stored as it is written.
func (s *script) sequenceTerm(t *schema.Table, c *schema.Column, e *syntax.Expr) (string, error) {
	name, bad := syntax.ParseName(sql.SequenceIn(e))
	if bad != nil || s.isStored {
		return "", nil
	}
	switch q, of := sql.FindSequence(s.schema, s.keyspace, name); {
	case q != nil && of == nil:
		return plan.NextOf(t.Keyspace, q), s.need(q, schema.MayModify)
	case of != nil && of == c: // the default that it has
		return c.Default, nil
	}
	return "", nil
}

package ddl

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file rebuilds a table with another key or other types. They decide how rows are stored, so the rows are copied:
//
//  1. The table becomes read-only. A fence waits for the writes in flight, and later ones are refused.
//  2. A new table is created and filled. A plain table is read at consistency level ALL, so that no acknowledged write is missed.
//  3. If it has fewer rows than were copied, two of them had the same key.
//  4. One schema change drops the old table and gives the new one its name.
//  5. The table stays read-only until it has its indexes again. Then it gets its constraints.
//
// A transactional table is rebuilt in a draft. Of a plain one, a failure undoes 1 and 2. After a crash, the old table is whole
// and read-only, and the statement can be run again.

// rebuild replaces a table with a copy that has another key or other types.
type rebuild struct {
	script *script
	table  *schema.Table
	copied *schema.Table // nil until add has planned the copy

	// The layout of the copy:
	key     [][]string // nil: a hidden one
	keyName string
	columns []*schema.Column  // the declared ones
	using   map[string]string // by column, the SQL of the values that are not copied as they are
	indexes []*schema.Index   // set by placeKey
}

// newRebuild returns a rebuild that keeps the layout of a table. The caller changes the layout, and then calls add.
func newRebuild(s *script, t *schema.Table) *rebuild {
	r := &rebuild{script: s, table: t, keyName: t.Constraints.KeyName, columns: slices.Clone(t.Declared()), using: map[string]string{}}
	if t.HiddenKey() == nil {
		r.key = append([][]string{build.Names(t.PartitionKey)}, slices.Collect(slices.Chunk(build.Names(t.Clustering), 1))...)
	}
	return r
}

// addPrimaryKey gives a table with a hidden key a declared one, as pg_dump does after it has loaded the rows.
func (r *rebuild) addPrimaryKey(d *syntax.TableDefinition) error {
	if r.table.DeclaredKey() != nil {
		return r.script.errorf(invalidDefinition, "multiple primary keys for table %s are not allowed", r.table.Name)
	}
	if u := primaryIndex(d, r.script.keyspaceOf(r.table), r.columns); u != nil {
		return r.addPrimaryIndex(u)
	}
	r.key, r.keyName = d.Key, cmp.Or(d.KeyName, r.script.shortKeyName(r.table))
	if d.KeyName == r.table.Name+schema.KeyIndexSuffix {
		r.keyName = ""
	}
	return r.add()
}

// keyNamed returns the table whose primary key has a name, or nil.
func keyNamed(k *schema.Keyspace, name string) *schema.Table {
	for t := range k.Tables.All() {
		if t.HiddenKey() == nil && t.KeyName() == name {
			return t
		}
	}
	return nil
}

// canRebuild reports whether a table is rebuilt in a draft, which keeps all that it has.
func (s *script) canRebuild(t *schema.Table) bool {
	return dialect.MovableKeys.On(t) && t.CanMoveRows()
}

func (r *rebuild) add() (err error) {
	s, t := r.script, r.table
	if err := r.check(); err != nil {
		return err
	}
	r.placeKey()
	inDraft, links := s.canRebuild(t), []*schema.Link(nil)
	if inDraft {
		if sequence.ColumnsOf(t) != nil {
			s.locks.pending.Renumbered = append(s.locks.pending.Renumbered, t)
		}
		if links, err = r.unlink(); err != nil {
			return err
		}
	}
	if err := s.add(sqlPlan(t, schema.SQLChange{ReadOnly: new(true)})); err != nil {
		return err
	}
	s.undoneBy(sqlPlan(t, schema.SQLChange{ReadOnly: new(false)}))
	s.addFence(t)
	// The name is new for each attempt, so that two attempts at once share no table.
	name := fmt.Sprint(sequence.CopyPrefix(t), s.engine.Timestamp())
	create, err := r.copyPlan(name)
	if err != nil {
		return err
	}
	if err := s.add(create); err != nil {
		return err
	}
	r.copied, _ = s.schema.Catalog.Table(t.Keyspace, name)
	s.undoneBy(dropPlan(r.copied))
	s.addWork(r.copyRows)
	if err := r.swap(); err != nil || !inDraft {
		return err
	}
	return r.restoreConstraints(links)
}

func (r *rebuild) check() error {
	s, t := r.script, r.table
	switch {
	case t.IsLog():
		return s.errorf(sqlstate.FeatureNotSupported, "log table %s cannot get a primary key or other types: "+
			"create a new table and fill it with INSERT INTO … SELECT", t.Name)
	case t.Log != nil && !t.LogsOnlyForRecovery(): // for recovery, the copy has a log of its own
		return s.errorf(sqlstate.FeatureNotSupported, "table %s has a change log, whose changes have the old key and types: "+
			"set cdc = false, run this statement, and enable cdc again", t.Name)
	case len(t.Views) > 0 || t.Masked() || !s.canRebuild(t) && len(t.Indexes) > len(t.Indexes.Unique()):
		return s.errorf(sqlstate.FeatureNotSupported, "table %s has indexes, materialized views or masks that cannot be copied: "+
			"drop them, run this statement, and create them again", t.Name)
	case !s.canRebuild(t) && len(s.Actions) > 1:
		return s.errorf(sqlstate.FeatureNotSupported, "ADD PRIMARY KEY must be the only action of its ALTER TABLE")
	}
	return s.need(t, schema.MaySelect, schema.MayModify)
}

// swap adds the steps that replace a table with its copy.
func (r *rebuild) swap() error {
	s, t := r.script, r.table
	for _, x := range t.Indexes {
		if err := s.addCQL(&cql.DropIndex{Index: cql.Name{Keyspace: t.Keyspace, Name: x.Name}, IfExists: true}); err != nil {
			return err
		}
		s.undoneBy(indexPlan(t, x))
	}
	indexes := r.indexes
	// Until the unique indexes are back, a write could add a duplicate.
	swap := sqlPlan(r.copied, schema.SQLChange{RenameTo: t.Name, Replaces: &s.current(t).ID, ReadOnly: new(len(indexes) > 0)})
	swap.Needs = []plan.Need{{May: schema.MayAlter, On: schema.TableResource(t.Keyspace, t.Name)}}
	if err := s.add(swap); err != nil || len(indexes) == 0 {
		return err
	}
	unlock, now := sqlPlan(t, schema.SQLChange{ReadOnly: new(false)}), s.current(t)
	s.addWork(func() error {
		s.undo = []*plan.Plan{unlock} // the old table is gone
		return nil
	})
	if s.canRebuild(t) { // the draft has the table to itself, and has to write the claims
		if err := s.add(unlock); err != nil {
			return err
		}
	}
	for _, x := range indexes {
		moved := *x
		if moved.Shape = x.Shape.In(t, now); x.Unique == nil && x.Shape == nil && !x.IsGlobal() &&
			slices.Equal(build.Names(now.PartitionKey), []string{x.Column}) {
			moved.Shape = &schema.Shape{Terms: []schema.Term{{Value: schema.ColumnExpression(now.PartitionKey[0])}}}
		}
		moved.Shape = s.shapeByValue(now, &moved)
		if err := s.add(indexPlan(now, &moved)); err != nil {
			return err
		}
	}
	return s.add(unlock)
}

// storedChecks returns the CHECK terms that the catalog has for a column.
func storedChecks(c *schema.Column) (checks []cql.Check, err error) {
	for _, k := range c.Checks {
		check := cql.Check{Of: k.Of, Op: k.Op, Name: k.Name}
		if k.Op != "" {
			if check.Value, err = cql.ParseTerm(k.Text); err != nil {
				return nil, err
			}
		}
		checks = append(checks, check)
	}
	return checks, nil
}

// copyPlan creates the copy of the table.
func (r *rebuild) copyPlan(name string) (*plan.Plan, error) {
	s, t := r.script, r.table
	create := &cql.CreateTable{Table: cql.Name{Keyspace: t.Keyspace, Name: name}}
	for _, c := range r.columns {
		checks, err := storedChecks(c)
		if err != nil {
			return nil, s.placed(err)
		}
		if c.Kind < schema.Static && !slices.Contains(slices.Concat(r.key...), c.Name) {
			checks = append(checks, cql.Check{Of: schema.Mandatory})
		}
		d, err := definition(c, checks)
		if err != nil {
			return nil, s.placed(err)
		}
		if create.Columns = append(create.Columns, d); c.Kind == schema.Clustering && r.key != nil {
			create.Order = append(create.Order, cql.Ordering{Column: d.Name, Desc: c.Desc})
		}
	}
	slices.SortFunc(create.Order, func(a, b cql.Ordering) int {
		names := build.Names(t.Clustering)
		return slices.Index(names, a.Column.Name) - slices.Index(names, b.Column.Name)
	})
	if err := s.setKey(create, r.key); err != nil {
		return nil, err
	}
	if t.Transactional() {
		addKeyIndex(create, s.keyspaceOf(t), t.Name, r.columns, r.key)
	}
	p, err := planCQL(create, s.schema)
	if err != nil {
		return nil, s.placed(err)
	}
	change := p.Body.(*plan.Change)
	if change.Options = maps.Clone(t.Options.Given()); r.key != nil && s.canRebuild(t) && (r.keyName != "" || dialect.DeclaredNames.In(s.keyspaceOf(t))) {
		change.SQL().Constraint = &schema.ConstraintChange{KeyName: cmp.Or(r.keyName, t.Name+schema.KeyIndexSuffix)}
	}
	return p, nil
}

func (r *rebuild) copyRows() error {
	s, from, copied := r.script, r.table, r.copied
	level := consistency.All
	if !from.MayGetPlainWrites() { // the fence has brought its writes to a quorum
		level = consistency.Quorum
	}
	locked, _ := s.engine.Schema().Catalog.Table(from.Keyspace, from.Name)
	progress := activity.ProgressOf(s.ctx)
	progress.Phase("scanning table", 0)
	if err := s.eachLastingRow(s.ctx, from, level, nil, func(_, _ [][]byte) { progress.Add(1) }); err != nil {
		return err
	}
	for _, column := range slices.Concat(r.key...) {
		if c, _ := from.Column(column); c != nil && c.Kind == schema.PartitionKey {
			continue
		}
		query := fmt.Sprintf("SELECT count(*) FROM %s WHERE %s IS NULL", nameOf(from), quote(column))
		if nulls, err := s.rows.count(query, level); err != nil {
			return err
		} else if nulls > 0 {
			return s.errorf(sqlstate.NotNullViolation, "column %s of table %s contains null values", column, from.Name)
		}
	}
	var values []string
	for _, c := range r.columns {
		values = append(values, cmp.Or(r.using[c.Name], quote(c.Name)))
	}
	insert := fmt.Sprintf("INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM %s", nameOf(copied),
		sql.QuoteColumns(r.columns), strings.Join(values, ", "), nameOf(from))
	written, err := s.rows.fill(insert, level, exec.FillsAndCounts)
	if err != nil {
		return err
	}
	distinct, err := s.rows.count("SELECT count(*) FROM "+nameOf(copied), level)
	if err != nil {
		return err
	}
	if distinct != written && sql.RefusesDuplicates(copied) {
		named := *copied
		named.Name = from.Name
		return constraints.DuplicateKey(&named)
	}
	if distinct != written {
		return s.errorf(sqlstate.UniqueViolation, "could not add the primary key: %d rows of table %s have the key of another row",
			written-distinct, from.Name)
	}
	now, _ := s.engine.Schema().Catalog.Table(from.Keyspace, from.Name)
	if now == nil || locked == nil || now.Epoch != locked.Epoch || now.NextColumn != from.NextColumn {
		return s.errorf(sqlstate.NotInPrerequisiteState, "table %s was altered concurrently: try again", from.Name)
	}
	return r.copySequences(now)
}

// copySequences has the serial and identity columns of a table's copy go on where the table's are.
func (r *rebuild) copySequences(from *schema.Table) error {
	to, _ := r.script.engine.Schema().Catalog.Table(r.copied.Keyspace, r.copied.Name)
	for _, c := range sequence.ColumnsOf(from) {
		column, _ := to.Column(c.Name)
		if err := (sequenceChange{r.script, from, c}).moveTo(use{to, column}); err != nil {
			return err
		}
	}
	return nil
}

// changes reports whether the copy defines a column of the table anew.
func (r *rebuild) changes(c *schema.Column) bool {
	old, _ := r.table.Column(c.Name)
	return !slices.Contains(r.columns, old)
}

// unlink drops the foreign keys of a table and those that refer to it, and returns them for relink.
func (r *rebuild) unlink() (links []*schema.Link, err error) {
	s, t := r.script, r.table
	if err := s.flush(); err != nil {
		return nil, err
	}
	t = s.current(t)
	all := slices.Concat(s.schema.Catalog.LinksOf(t), s.schema.Catalog.LinksTo(t))
	for _, l := range all { // a writer locks a parent before its children, and another order would deadlock
		if l.Parent.ID != t.ID && !slices.ContainsFunc(l.From, r.changes) { // PostgreSQL leaves such a parent unlocked too.
			continue
		}
		if err := s.engine.Draft().Lock(s.ctx, l.Parent); err != nil {
			return nil, err
		}
	}
	for _, l := range all {
		if !slices.Contains(links, l) {
			links, err = append(links, l), cmp.Or(err, s.dropLink(l))
		}
	}
	return links, err
}

// restoreConstraints gives a table that was rebuilt the constraints that it had, and the foreign keys that unlink has dropped.
func (r *rebuild) restoreConstraints(links []*schema.Link) (err error) {
	s, old := r.script, r.table
	t := s.current(old)
	for _, g := range old.Constraints.Generated {
		c, _ := t.Column(old.ColumnAt(g.Column).Name)
		err = cmp.Or(err, s.add(constraintPlan(t,
			schema.ConstraintChange{Generated: &schema.Generated{Column: c.Ref(), Value: g.Value.In(old, t)}})))
	}
	for _, k := range old.Constraints.Checks {
		check := &schema.RowCheck{Name: k.Name, Condition: k.Condition.In(old, t), NotValid: k.NotValid}
		if err = cmp.Or(err, s.add(constraintPlan(t, schema.ConstraintChange{Check: check}))); err == nil && !check.NotValid {
			err = (expressions{s, t}).verifyCheck(check)
		}
	}
	err = cmp.Or(err, s.checkFormulas(s.current(t)))
	for i := 0; i < len(links) && err == nil; i++ {
		err = s.relink(links[i])
	}
	if err != nil {
		return err
	}
	return s.flush()
}

package ddl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func (s *script) alterTable() error {
	return s.eachName(func(keyspace, name string) error {
		if s.schema.Catalog.SQLView(keyspace, name) != "" && len(s.Actions) == 1 && s.Actions[0].Verb == syntax.SetOwner {
			s.notice(noOwners) // pg_dump writes ALTER TABLE for a view
			return nil
		}
		k := s.schema.Catalog.Keyspaces[keyspace]
		renamed := k != nil && len(s.Actions) == 1 && s.Actions[0].Verb == syntax.RenameTable && k.MovedWithBucket(name, s.Actions[0].To)
		t, err := s.table(keyspace, name, s.If || renamed)
		if t == nil {
			return err
		}
		if err := s.need(t, schema.MayAlter); err != nil {
			return err
		}
		for i := range s.Actions {
			s.at = s.Actions[i].At
			if err := s.act(s.current(t), &s.Actions[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *script) act(t *schema.Table, a *syntax.Action) error {
	switch a.Verb {
	case syntax.AddColumn:
		return s.addColumnWithUnique(t, a)
	case syntax.AddPrimaryKey:
		return s.addPrimaryKey(t, a.Table.Key)
	case syntax.AddUnique:
		return s.addUnique(t, a.Table.Unique[0], true)
	case syntax.DropConstraint:
		return s.dropConstraint(t, a)
	case syntax.RenameTable:
		return s.renameTable(t, a.To)
	case syntax.ResetReadOnly:
		return s.add(sqlPlan(t, schema.SQLChange{ReadOnly: new(false)}))
	case syntax.SetOptions:
		return s.setOptions(t, a.Table.With)
	case syntax.SetTablespace:
		return s.setTablespace(t, a.To)
	case syntax.SetOwner:
		s.notice(noOwners)
		return nil
	}
	c, err := s.column(t, a.Column, a.If && a.Verb != syntax.DropIdentity)
	if c == nil {
		return err
	}
	switch a.Verb {
	case syntax.DropColumn:
		return s.dropColumn(t, c, a.Cascade)
	case syntax.RenameColumn:
		return s.renameColumn(t, c, a.To)
	case syntax.SetNotNull:
		return s.setNotNull(t, c)
	case syntax.DropIdentity:
		if _, ok := plan.SequenceOf(c); !ok {
			return s.missing(a.If, sqlstate.NotInPrerequisiteState, "the identity of column "+c.Name)
		}
	case syntax.DropNotNull:
		if c.Kind < schema.Static {
			return s.errorf(invalidDefinition, "column %s is in the primary key", c.Name)
		}
		return s.add(editPlan(t, c, schema.ColumnEdit{NotNull: new(false)}))
	}
	term, err := s.defaultTerm(c, a.Default, a.Identity)
	if err != nil {
		return err
	}
	return s.add(editPlan(t, c, schema.ColumnEdit{Default: &term}))
}

const invalidDefinition = "42P16"

// addColumn adds the column, gives it its default, fills the existing rows, and only then requires a value.
func (s *script) addColumn(t *schema.Table, a *syntax.Action) error {
	if _, ok := t.Column(a.Column); ok && a.If {
		s.remark("column %s of table %s already exists, skipping", a.Column, t.Name)
		return nil
	} else if ok {
		return s.errorf(sqlstate.DuplicateColumn, "column %s of table %s already exists", a.Column, t.Name)
	}
	columns, err := s.columnsOf(s.schema.Catalog.Keyspaces[t.Keyspace], &a.Table)
	if err != nil {
		return err
	}
	c, notNull := columns[0], a.Table.Columns[0].NotNull
	term := c.Default
	c.Default = ""
	if term != "" && t.IsLog() {
		return s.errorf(sqlstate.FeatureNotSupported, "log table %s is append-only, so its rows cannot get the DEFAULT of a new column: "+
			"add the column without DEFAULT, and then use ALTER COLUMN %s SET DEFAULT for later rows", t.Name, c.Name)
	}
	definitions, err := s.definitions(&syntax.TableDefinition{Checks: a.Table.Checks}, columns)
	if err != nil {
		return err
	}
	before := s.engine.Timestamp()
	if err := s.addCQL(&cql.AlterTable{Table: build.NameOf(t), Add: definitions}); err != nil {
		return err
	}
	s.undoneBy(alterPlan(t, schema.Change{Dropped: []string{c.Name}}))
	if (term != "" || notNull) && len(t.Views) > 0 {
		return s.errorf(sqlstate.FeatureNotSupported, "table %s has materialized views, so a failed ADD COLUMN could not be undone: "+
			"add the column without DEFAULT and NOT NULL, and set them afterwards", t.Name)
	}
	if term != "" {
		if err := s.need(t, schema.MaySelect, schema.MayModify); err != nil {
			return err
		}
		if err := s.add(editPlan(t, c, schema.ColumnEdit{Default: &term})); err != nil {
			return err
		}
		s.addFence(t)
		if t.Transactional() || a.Table.Columns[0].Identity != nil {
			s.addUpdate(t, c)
		} else if err := s.addFill(t, c, term, before); err != nil {
			return err
		}
	}
	if notNull {
		return s.setNotNull(t, c)
	}
	return nil
}

// setNotNull looks for nulls twice: first so that a statement which will fail disturbs no writer, and again for what
// was written before the constraint took effect.
func (s *script) setNotNull(t *schema.Table, c *schema.Column) error {
	if c.NotNull() {
		return nil
	}
	needs := []schema.Permissions{schema.MaySelect}
	if c.Mask != nil {
		needs = append(needs, schema.MayUnmask)
	}
	if err := s.need(t, needs...); err != nil {
		return err
	}
	var nulls int64
	scan := func(level consistency.Level) (err error) {
		query := fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s WHERE %s IS NULL LIMIT 1) AS q", nameOf(t), quote(c.Name))
		nulls, err = s.count(query, level)
		return err
	}
	check := func(err error) error {
		if err == nil && nulls > 0 {
			return s.errorf(sqlstate.NotNullViolation, "column %s of table %s contains null values", c.Name, t.Name)
		}
		return err
	}
	s.addWork(func() error { return check(scan(consistency.Quorum)) })
	if err := s.add(editPlan(t, c, schema.ColumnEdit{NotNull: new(true)})); err != nil {
		return err
	}
	s.undoneBy(editPlan(t, c, schema.ColumnEdit{NotNull: new(false)}))
	s.addFence(t)
	s.addWork(func() error { return check(s.scanFenced(t, scan)) })
	return nil
}

func (s *script) dropColumn(t *schema.Table, c *schema.Column, cascade bool) error {
	before := s.schema
	if err := s.dropMaterializedViews(t, cascade); err != nil {
		return err
	}
	for _, x := range t.Indexes {
		if !indexes(x, c) {
			continue
		}
		if err := s.dropIndex(t.Keyspace, x.Name); err != nil {
			return err
		}
	}
	if err := s.addCQL(&cql.AlterTable{Table: build.NameOf(t), Drop: []cql.Ident{{Name: c.Name}}}); err != nil {
		return err
	}
	for _, k := range c.Checks { // a constraint with a name may have terms on other columns
		if k.Name == "" {
			continue
		}
		if _, err := s.removeCheck(s.current(t), k.Name); err != nil {
			return err
		}
	}
	return s.dropBrokenViews(before, cascade)
}

func (s *script) renameColumn(t *schema.Table, c *schema.Column, to string) error {
	if _, ok := t.Column(to); ok {
		return s.errorf(sqlstate.DuplicateColumn, "column %s of table %s already exists", to, t.Name)
	}
	change := schema.Change{Renamed: [][2]string{{c.Name, to}}}
	if c.Kind >= schema.Static || slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return indexes(x, c) }) {
		change.SQL().RenameAny = true
	}
	return s.rename(t, change)
}

// renameTable needs what dropping the table and creating another would need.
func (s *script) renameTable(t *schema.Table, to string) error {
	if k := s.schema.Catalog.Keyspaces[t.Keyspace]; k.Tables.Get(to) != nil || k.SQLViews[to] != "" || k.View(to) != nil {
		return s.errorf(sqlstate.DuplicateTable, "relation %s.%s already exists", t.Keyspace, to)
	}
	if err := s.need(t, schema.MayDrop); err != nil {
		return err
	}
	if err := s.engine.Allow(changePlan(schema.Change{}, schema.MayCreate, schema.TablesResource(t.Keyspace))); err != nil {
		return err
	}
	return s.rename(t, schema.Change{More: schema.More{SQL: &schema.SQLChange{RenameTo: to}}})
}

// rename refuses a name that a view reads: views are stored as text, and would not follow.
func (s *script) rename(t *schema.Table, change schema.Change) error {
	before := s.schema
	if err := s.add(alterPlan(t, change)); err != nil {
		return err
	}
	broken, err := brokenViews(before, s.schema)
	if len(broken) > 0 {
		return s.errorf(dependentObjects, "view %s reads the old name: drop the view, rename, and create the view again",
			strings.Join(broken[0][:], "."))
	}
	return err
}

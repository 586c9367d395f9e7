package ddl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// alterRelation is ALTER TABLE, VIEW, INDEX and SEQUENCE. As in PostgreSQL, the first can rename all of them.
func (s *script) alterRelation(keyspace, name string) error {
	k, a := s.schema.Catalog.Keyspaces[keyspace], &s.Actions[0]
	if k != nil && len(s.Actions) == 1 {
		sequence, column := plan.FindSequence(k, name)
		on, index := k.Index(name)
		isTable := k.Tables.Get(name) != nil && !k.Tables.Get(name).Options.IsSequence() && s.Kind == "ALTER TABLE"
		switch s.at = a.At; {
		case a.Verb == syntax.SetOwner && !isTable && isTaken(k, name):
			return s.ownerNamed(a.To).ofRelation(k, name)
		case sequence != nil && !isTable && (a.Verb == syntax.RenameTable || a.Verb == syntax.AlterSequence):
			return sequenceChange{s, sequence, column}.alter(a)
		case a.Verb == syntax.Tune && s.Kind == "ALTER INDEX":
			return s.requireRelation(keyspace, name)
		case isTable || a.Verb != syntax.RenameTable:
		case k.SQLViews[name] != "":
			return s.renameView(k, name, a.To)
		case index != nil && !on.IsKeyIndex(index):
			return s.renameIndex(on, name, a.To)
		case keyNamed(k, name) != nil:
			return namedConstraint{s, keyNamed(k, name), name}.rename(a.To)
		}
	}
	if s.at = s.Names[0].At; s.Kind != "ALTER TABLE" {
		what := strings.ToLower(strings.TrimPrefix(s.Kind, "ALTER ")) + " " + name
		if k != nil && isTaken(k, name) {
			return s.errorf(sqlstate.FeatureNotSupported, "this %s is not supported for %s", s.Kind, name)
		}
		return s.missing(s.If, sqlstate.UndefinedTable, what)
	}
	renamed := k != nil && len(s.Actions) == 1 && a.Verb == syntax.RenameTable && k.MovedWithBucket(name, a.To)
	t, err := s.table(keyspace, name, s.If || renamed)
	if t == nil {
		return err
	}
	err = s.need(t, schema.MayAlter)
	for _, group := range inPasses(s.Actions) {
		switch s.at = group[0].At; {
		case err != nil:
		case group[0].Verb == syntax.SetType:
			err = newRebuild(s, s.current(t)).setTypes(group)
		default:
			err = s.act(s.current(t), &group[0])
		}
	}
	if err == nil && len(s.Actions) > 1 && len(s.steps) > 1 {
		return s.requireDraftFor(t)
	}
	return err
}

func (s *script) act(t *schema.Table, a *syntax.Action) error {
	switch a.Verb {
	case syntax.AddColumn:
		s.adding = a.Column
		defer func() { s.adding = "" }()
		return s.addColumn(t, a)
	case syntax.AddPrimaryKey, syntax.AddUnique, syntax.AddConstraint:
		return s.addKeyAndConstraints(t, &a.Table)
	case syntax.DropConstraint:
		return namedConstraint{s, t, a.To}.drop(a)
	case syntax.RenameConstraint:
		return namedConstraint{s, t, a.Column}.rename(a.To)
	case syntax.ValidateConstraint:
		return namedConstraint{s, t, a.To}.validate()
	case syntax.AlterConstraint:
		return namedConstraint{s, t, a.To}.setTiming(&a.Table.Foreign[0])
	case syntax.RenameTable:
		return s.renameTable(t, a.To)
	case syntax.ResetReadOnly:
		return s.add(sqlPlan(t, schema.SQLChange{ReadOnly: new(false)}))
	case syntax.SetOptions:
		return s.setOptions(t, a.Table.With)
	case syntax.SetTablespace:
		return s.setTablespace(t, a.To)
	case syntax.SetOwner:
		return s.ownerNamed(a.To).ofTable(t)
	case syntax.AdoptIndex:
		return s.adoptIndex(t, a)
	case syntax.Tune:
		if a.Column == "" {
			return nil
		}
	}
	c, err := s.column(t, a.Column, a.If && a.Verb != syntax.DropIdentity)
	if c == nil {
		return err
	}
	return columnChange{s, t, c}.alter(a)
}

// columnChange alters a column, and checks or fills its values in the existing rows.
type columnChange struct {
	script *script
	table  *schema.Table
	column *schema.Column
}

func (ch columnChange) alter(a *syntax.Action) error {
	s, t, c := ch.script, ch.table, ch.column
	switch a.Verb {
	case syntax.Tune:
		return nil
	case syntax.DropColumn:
		return dropper{s, a.Cascade}.dropColumn(t, c)
	case syntax.RenameColumn:
		return ch.rename(a.To)
	case syntax.SetNotNull:
		return ch.setNotNull()
	case syntax.SetExpression:
		return s.setGenerated(t, c, a.Default, false)
	case syntax.AlterSequence, syntax.DropIdentity:
		if _, ok := plan.SequenceOf(c); !ok {
			return s.missing(a.If, sqlstate.NotInPrerequisiteState, "the identity of column "+c.Name)
		}
		if a.Verb == syntax.AlterSequence {
			return sequenceChange{s, t, c}.alter(a)
		}
	case syntax.DropNotNull:
		if c.Kind < schema.Static || slices.Contains(t.DeclaredKey(), c) {
			return s.errorf(invalidDefinition, "column %s is in the primary key", c.Name)
		}
		return s.add(editPlan(t, c, schema.ColumnEdit{NotNull: new(false)}))
	}
	if t.Constraints.GenerationOf(c) != nil {
		return s.errorf(sqlstate.SyntaxError, "column %s is generated, so it has no default", c.Name)
	}
	term, err := columnDefault{script: s, table: t, column: c}.term(a.Default, a.Identity)
	if err != nil {
		return err
	}
	if a.Identity != nil { // the column may have the position of an earlier identity
		s.addWork(func() error {
			if next, err := s.engine.Sequences().FirstUnreserved(s.ctx, t, c); next == nil {
				return err
			}
			identity := *c
			identity.Default = term
			q, _ := plan.SequenceOf(&identity)
			if q.HasOptions() {
				return s.engine.Sequences().Set(s.ctx, t, &identity, q.Start, false)
			}
			return s.engine.Sequences().Raise(s.ctx, t, c, q.Start)
		})
	} else if a.Verb == syntax.SetDefault && term != c.Default && (sequenceChange{s, t, c}).canDetach() &&
		dialect.LastingSequences.In(s.keyspaceOf(t)) {
		if _, err := (sequenceChange{s, t, c}).detach(); err != nil {
			return err
		}
	}
	return s.add(editPlan(t, c, schema.ColumnEdit{Default: &term}))
}

const invalidDefinition = "42P16"

// addColumn adds the column with a missing value if it can. Otherwise it gives the column its default, fills the existing
// rows, and only then requires a value.
func (s *script) addColumn(t *schema.Table, a *syntax.Action) error {
	worksOnRows := a.Table.Columns[0].Default != nil || a.Table.Columns[0].NotNull
	if c, ok := t.Column(a.Column); ok && a.If {
		s.remark("column %s of table %s already exists, skipping", a.Column, t.Name)
		if worksOnRows && (columnChange{s, t, c}).mayBeUndone() {
			return s.add(columnChange{s, t, c}.touching(schema.ColumnEdit{}))
		}
		return nil
	} else if ok {
		return s.errorf(sqlstate.DuplicateColumn, "column %s of table %s already exists", a.Column, t.Name)
	}
	columns, err := columnDefiner{s, s.keyspaceOf(t)}.columnsOf(t.Name, &a.Table)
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
	rest := a.Table
	definitions, rowChecks, err := columnDefiner{s, s.keyspaceOf(t)}.definitions(&syntax.TableDefinition{Checks: a.Table.Checks}, columns)
	if err != nil {
		return err
	}
	rest.Checks = rowChecks
	if added, err := s.addWithMissing(t, a, definitions, term); err != nil {
		return err
	} else if added {
		return s.addKeyAndConstraints(s.current(t), &rest)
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
		if err := cmp.Or(s.need(t, schema.MaySelect, schema.MayModify), s.requireDraftFor(t)); err != nil {
			return err
		}
		if err := s.add(editPlan(t, c, schema.ColumnEdit{Default: &term})); err != nil {
			return err
		}
		s.guard.watch(s, t)
		s.addFence(t)
		if _, isSQL := (&schema.Declaration{Default: term}).SQLDefault(); isSQL || t.Transactional() || a.Table.Columns[0].Identity != nil {
			err = columnChange{s, t, c}.addUpdate()
		} else {
			err = columnChange{s, t, c}.addFill(term, before)
		}
		if err != nil {
			return err
		}
	}
	if err := s.addKeyAndConstraints(s.current(t), &rest); err != nil || !notNull {
		return err
	}
	c, _ = s.current(t).Column(c.Name)
	return columnChange{s, s.current(t), c}.setNotNull()
}

// setNotNull looks for nulls twice: first so that a statement which will fail disturbs no writer, and again for what
// was written before the constraint took effect.
func (ch columnChange) setNotNull() error {
	s, t, c := ch.script, ch.table, ch.column
	needs := []schema.Permissions{schema.MaySelect}
	if c.Mask != nil {
		needs = append(needs, schema.MayUnmask)
	}
	forbidden := s.need(t, needs...)
	if c.NotNull() && (!ch.mayBeUndone() || forbidden != nil) {
		return nil
	}
	if err := cmp.Or(forbidden, s.requireDraftFor(t)); err != nil {
		return err
	}
	if s.engine.Draft() != nil && excludesNull(t, c) {
		return s.add(ch.touching(schema.ColumnEdit{NotNull: new(true)}))
	}
	var nulls int64
	scan := func(level consistency.Level) (err error) {
		activity.ProgressOf(s.ctx).Phase(validating, 0)
		query := fmt.Sprintf("SELECT count(*) FROM (SELECT 1 FROM %s WHERE %s IS NULL LIMIT 1) AS q", nameOf(t), quote(c.Name))
		nulls, err = s.rows.count(query, level)
		return err
	}
	check := func(err error) error {
		if err == nil && nulls > 0 {
			return s.errorf(sqlstate.NotNullViolation, "column %s of table %s contains null values", c.Name, t.Name)
		}
		return err
	}
	if s.engine.Draft() == nil { // a draft has locked the table anyway
		s.addWork(func() error { return check(scan(consistency.Quorum)) })
	}
	if err := s.add(ch.touching(schema.ColumnEdit{NotNull: new(true)})); err != nil {
		return err
	}
	s.undoneBy(editPlan(t, c, schema.ColumnEdit{NotNull: new(c.NotNull())}))
	s.guard.watch(s, t)
	s.addFence(t)
	s.addWork(func() error { return check(ch.scanFenced(scan)) })
	return nil
}

func (ch columnChange) rename(to string) error {
	s, t, c := ch.script, ch.table, ch.column
	if _, ok := t.Column(to); ok {
		return s.errorf(sqlstate.DuplicateColumn, "column %s of table %s already exists", to, t.Name)
	}
	change := schema.Change{Renamed: [][2]string{{c.Name, to}}}
	if c.Kind >= schema.Static || slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Covers(c) }) {
		change.SQL().RenameAny = true
	}
	before := s.schema
	if err := ch.addRenaming(alterPlan(t, change), to); err != nil {
		return err
	}
	for _, q := range s.ownedSequences(t, []*schema.Column{c}) {
		if err := (sequenceChange{s, q, nil}).setOwner(t.Name, to); err != nil {
			return err
		}
	}
	return s.keepsViews(before)
}

// renameTable needs what dropping the table and creating another would need.
func (s *script) renameTable(t *schema.Table, to string) error {
	if k := s.schema.Catalog.Keyspaces[t.Keyspace]; k.Tables.Get(to) != nil || k.SQLViews[to] != "" || k.View(to) != nil {
		return s.errTaken(t.Keyspace, to)
	}
	if err := s.need(t, schema.MayDrop); err != nil {
		return err
	}
	if err := s.engine.Allow(changePlan(schema.Change{}, schema.MayCreate, schema.TablesResource(t.Keyspace))); err != nil {
		return err
	}
	change := schema.SQLChange{RenameTo: to}
	if dialect.DeclaredNames.In(s.keyspaceOf(t)) && t.HiddenKey() == nil { // the key keeps its name
		change.Constraint = &schema.ConstraintChange{KeyName: t.KeyName()}
	}
	before := s.schema
	if err := s.add(sqlPlan(t, change)); err != nil {
		return err
	}
	for _, q := range s.ownedSequences(t, t.Columns) {
		if err := (sequenceChange{s, q, nil}).setOwner(to, q.Options.Sequence().Column); err != nil {
			return err
		}
	}
	if err := s.followRename(before, t.Keyspace, t.Name, to); err != nil {
		return err
	}
	return s.keepsViews(before)
}

// followRename has the views that read a table or a view of a schema read it by its new name.
func (s *script) followRename(before *plan.Schema, keyspace, from, to string) error {
	if !dialect.DependentViews.In(before.Catalog.Keyspaces[keyspace]) {
		return nil
	}
	return s.replaceViews(sql.FollowRename(before, keyspace, from, to))
}

// replaceViews gives views texts that mean the same, which requires no permission.
func (s *script) replaceViews(changes []schema.Change) error {
	for _, change := range changes {
		if err := s.addAll(&plan.Plan{Body: &plan.Change{Change: change}, Kind: "CREATE VIEW"}); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) renameView(k *schema.Keyspace, from, to string) error {
	if isTaken(k, to) {
		return s.errTaken(k.Name, to)
	}
	before, create := s.schema, schema.Change{Op: schema.CreateSQLView, Keyspace: k.Name, Name: to}
	create.Options = map[string]string{schema.DefinitionOption: k.SQLViews[from]}
	view := schema.TableResource(k.Name, from)
	p := s.succeeding(view, changePlan(create, schema.MayCreate, schema.TablesResource(k.Name)))
	if s.schema.Catalog.Roles.OwnerOf(view) != "" {
		p.Needs = append(p.Needs, plan.Need{May: schema.MayAlter, On: view})
	}
	if err := s.addAll(p); err != nil {
		return err
	}
	if err := cmp.Or(s.followRename(before, k.Name, from, to), s.dropView(k.Name, from)); err != nil {
		return err
	}
	return s.keepsViews(before)
}

// keepsViews refuses the change of a name that a view still reads: views are stored as text.
func (s *script) keepsViews(before *plan.Schema) error {
	broken, err := brokenViews(before, s.schema)
	if len(broken) > 0 {
		return s.errorf(dependentObjects, "view %s reads the old name: drop the view, rename, and create the view again",
			strings.Join(broken[0][:], "."))
	}
	return err
}

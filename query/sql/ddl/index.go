package ddl

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// newIndex translates a CREATE INDEX or a UNIQUE constraint.
type newIndex struct {
	script     *script
	table      *schema.Table
	def        *syntax.IndexDefinition
	constraint bool
}

func (n newIndex) create() error {
	s, t, x := n.script, n.table, n.def
	for _, name := range x.Columns {
		if _, err := s.column(t, name, false); err != nil {
			return err
		}
	}
	switch _, same := s.keyspaceOf(t).Index(x.Name); {
	case same != nil && n.constraint:
		return s.errTaken(t.Keyspace, x.Name)
	case same != nil:
		return s.exists(sqlstate.DuplicateTable, "index", t.Keyspace, x.Name)
	case isShaped(x, s.keyspaceOf(t), t.Columns), !n.constraint && n.needsShape():
		return n.addShaped()
	case x.Global:
		return n.addGlobal()
	case x.Unique && !x.ByForm && s.mayHaveTwoZeros(t, x.Columns):
		return n.addShaped()
	case x.Unique:
		return n.addUnique()
	}
	// An index only makes queries faster, so less than was asked for is no reason to fail.
	c, _ := t.Column(x.Columns[0])
	indexed := slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Column == c.Name && x.Class() == "" })
	repeats := indexed && x.Name == "" && (s.If || len(x.Columns) == 1)
	if repeats || c.Kind == schema.PartitionKey && len(t.PartitionKey) == 1 {
		s.notice("no index was created: rows of %s are already found by column %s", t.Name, c.Name)
		return s.need(t, schema.MayAlter)
	}
	if len(x.Columns) > 1 {
		s.notice("an index has one column: only %s is indexed", c.Name)
	}
	create := build.CreateIndex(build.NameOf(t), x.Name, c.Name)
	create.IfNotExists, create.Options = s.If, duplicateOption(t, c)
	if c.Type.IsCollection() && !c.Type.IsMultiCell() {
		create.Targets[0].Of = "full"
	}
	return s.addCQL(create)
}

// duplicateOption returns the clause that lets a column have a further index, which stays when the others are dropped.
func duplicateOption(t *schema.Table, c *schema.Column) []cql.Property {
	taken := map[string]bool{}
	for _, x := range t.Indexes {
		if x.Column == c.Name && x.Class() == "" && x.Unique == nil {
			taken[x.Options[schema.OptionDuplicate]] = true
		}
	}
	if !taken[""] {
		return nil
	}
	n := 1
	for taken[strconv.Itoa(n)] {
		n++
	}
	return build.IndexOptions(map[string]string{schema.OptionDuplicate: strconv.Itoa(n)})
}

// addUnique builds a unique index over the table's rows.
func (n newIndex) addUnique() error {
	var options map[string]string
	suffix := "idx"
	if n.constraint {
		options, suffix = map[string]string{schema.OptionConstraint: "true"}, "key"
	}
	name := cmp.Or(n.def.Name, n.script.uniqueName(n.table, n.def.Columns, suffix, nil))
	create := build.CreateIndex(build.NameOf(n.table), name, n.def.Columns...)
	create.Unique, create.Options = true, build.IndexOptions(options)
	return n.script.addCQL(create)
}

// addGlobal is CREATE INDEX … USING global.
func (n newIndex) addGlobal() error {
	s, x := n.script, n.def
	switch {
	case x.Unique:
		return s.errorf(sqlstate.FeatureNotSupported, "a unique index cannot be global: create a unique index and a global index")
	case len(x.Columns) > 1:
		return s.errorf(sqlstate.FeatureNotSupported, "a global index has one column: index the most selective one")
	}
	create := build.CreateIndex(build.NameOf(n.table), x.Name, x.Columns[0])
	create.IfNotExists, create.Using = s.If, "global"
	return s.addCQL(create)
}

// needsShape reports whether an index has more than a plain one can have. A database records all that was declared.
func (n newIndex) needsShape() bool {
	s, t, x := n.script, n.table, n.def
	if x.Columns == nil || x.Where != nil || x.Include != nil || x.NullsEqual || x.Method != "" {
		return true
	}
	if x.Global || x.Terms == nil {
		return false
	}
	if !dialect.DeclaredNames.In(s.keyspaceOf(t)) {
		c, _ := t.Column(x.Columns[0])
		sorts := (&schema.Index{Column: c.Name}).CanSort(t)
		return sorts && !x.Unique && (len(x.Columns) > 1 || c.Kind == schema.PartitionKey)
	}
	plain := func(term syntax.IndexTerm) bool { return !term.Desc && !term.NullsFirst && term.Class == "" }
	return !x.Unique || slices.ContainsFunc(x.Terms, func(term syntax.IndexTerm) bool { return !plain(term) })
}

// shape returns the shape of an index or of a UNIQUE constraint, and the words for its name.
func (n newIndex) shape() (shape *schema.Shape, words []string, err error) {
	s, t, x := n.script, n.table, n.def
	shape, words = &schema.Shape{NullsEqual: x.NullsEqual && x.Unique, Method: x.Method}, x.Columns
	shape.Primary, shape.Deferrable, shape.Deferred = x.Primary, x.Deferrable, x.Deferred
	for i := 0; x.Terms == nil && i < len(x.Columns); i++ {
		c, _ := t.Column(x.Columns[i])
		shape.Terms = append(shape.Terms, schema.Term{Value: schema.ColumnExpression(c)})
	}
	for _, term := range x.Terms {
		value, err := (expressions{s, t}).store(term.Expr, nil, true)
		if err != nil {
			return nil, nil, err
		}
		shape.Terms = append(shape.Terms, schema.Term{Value: value, Class: term.Class, Desc: term.Desc, NullsFirst: term.NullsFirst})
		if x.Columns == nil {
			words = append(words, wordFor(term.Expr))
		}
	}
	if x.Where != nil {
		where, err := (expressions{s, t}).store(x.Where, plan.Truth, true)
		if shape.Where = &where; err != nil {
			return nil, nil, err
		}
	}
	for _, name := range x.Include {
		c, err := s.column(t, name, false)
		if err != nil {
			return nil, nil, err
		}
		shape.Include = append(shape.Include, c.Ref())
	}
	return shape, slices.Concat(words, x.Include), nil
}

// wordFor returns what stands for a term in the name that PostgreSQL gives an index.
func wordFor(e *syntax.Expr) string {
	switch {
	case e.Kind == syntax.Name:
		return e.Path[len(e.Path)-1]
	case e.Kind == syntax.Call && e.Text[0] >= 'a' && e.Text[0] <= 'z':
		return e.Text
	}
	return "expr"
}

func (n newIndex) addShaped() error {
	s, t, x := n.script, n.table, n.def
	switch {
	case !dialect.Constraints.On(t) || x.Global:
		return s.errorf(sqlstate.FeatureNotSupported, "only a local index of a table in a schema or a database can have an expression, "+
			"WHERE, INCLUDE, NULLS NOT DISTINCT, DEFERRABLE or another method than btree")
	case x.Unique && x.Method != "":
		return s.errorf(sqlstate.FeatureNotSupported, "an index USING %s cannot be unique", x.Method)
	}
	shape, words, err := n.shape()
	if err != nil {
		return err
	}
	if shape.Columns() == nil {
		return s.errorf(sqlstate.FeatureNotSupported, "an index must depend on a column")
	}
	index, suffix := &schema.Index{Name: x.Name, Shape: shape}, "idx"
	if x.Unique {
		index.Unique = &schema.Unique{Columns: x.Columns}
	}
	if x.Unique && shape.IsComputed() {
		index.Unique.Columns = build.Names(t.ColumnsAt(shape.Columns()))
		shape.ByValue = !x.ByForm
	}
	if !x.ByForm {
		index.Shape = s.shapeByValue(t, index)
	}
	if n.constraint {
		index.Options, suffix = map[string]string{schema.OptionConstraint: "true"}, "key"
	}
	if x.Primary {
		words, suffix = nil, "pkey"
	}
	if index.Name == "" {
		index.Name = s.freeName(t, words, suffix, func(name string) bool { return isTaken(s.keyspaceOf(t), name) })
	}
	if !x.Unique && (x.Method != "" || !shape.Terms[0].Value.IsColumn() && !plan.CanSort(t, shape, sql.CompileFormula)) {
		s.remark("index %s is recorded, but queries do not use it: it has entries only as a btree of numbers, texts, times, "+
			"uuids or booleans, whose expressions name no type or function of the schema", index.Name)
	}
	if !x.Unique && shape.IsComputed() {
		if err := (expressions{s, t}).verifyTerms(shape); err != nil {
			return err
		}
	}
	if err := s.add(indexPlan(t, index)); err != nil || x.Unique || s.Kind != "CREATE INDEX" {
		return err
	}
	s.undoneBy(dropIndexPlan(t, index))
	s.addWork(func() error { return context.Cause(s.ctx) }) // a cancelled build leaves no index
	return nil
}

// indexPlan is the plan that gives a table an index like x.
func indexPlan(t *schema.Table, x *schema.Index) *plan.Plan {
	change := schema.Change{Op: schema.CreateIndex, Keyspace: t.Keyspace, Name: t.Name}
	change.Index = schema.IndexDef{Name: x.Name, Column: x.Column, Target: x.Target, Using: x.Using, Options: maps.Clone(x.Options)}
	if x.Shape != nil {
		change.SQL().Shape = x.Shape
	}
	if x.Unique != nil {
		change.Index = schema.IndexDef{Name: x.Name, Column: x.Unique.Columns[0]}
		change.More.Txn = &schema.TxnChange{Unique: []schema.UniqueDef{{Name: x.Name, Columns: x.Unique.Columns, Constraint: x.IsConstraint()}}}
	}
	p := changePlan(change, schema.MayAlter, schema.TableResource(t.Keyspace, t.Name))
	p.Kind = "CREATE INDEX"
	return p
}

func dropIndexPlan(t *schema.Table, x *schema.Index) *plan.Plan {
	drop := schema.Change{Op: schema.DropIndex, Keyspace: t.Keyspace, Name: x.Name}
	return &plan.Plan{Body: &plan.Change{Change: drop}, Kind: "DROP INDEX"}
}

// needsIndex reports whether a foreign key finds its parents by an index, and has no other for that.
func needsIndex(l *schema.Link, x *schema.Index) bool {
	others := *l.Parent
	others.Indexes = slices.DeleteFunc(slices.Clone(others.Indexes), func(o *schema.Index) bool { return o == x })
	_, found := others.KeyOver(l.To)
	return !found
}

func (s *script) renameIndex(t *schema.Table, from, to string) error {
	return s.nameIndex(t, from, to, false)
}

// nameIndex renames an index, or makes it the constraint with a name.
func (s *script) nameIndex(t *schema.Table, from, to string, constraint bool) error {
	if isTaken(s.keyspaceOf(t), to) && (!constraint || to != from) {
		return s.errTaken(t.Keyspace, to)
	}
	if !schema.IsPlainName(to) && !dialect.QuotedNames.On(t) || len(to) > schema.MaxTableName {
		return s.errorf("42602", "the name of an index may have only letters, digits and underscores")
	}
	change := schema.Change{Op: schema.ChangeDraft, Keyspace: t.Keyspace, Name: t.Name, Index: schema.IndexDef{Name: from}}
	change.More.Draft = &schema.DraftChange{Step: schema.RenameIndex, To: to, Values: constraint}
	return s.addAll(changePlan(change, schema.MayAlter, schema.TableResource(t.Keyspace, t.Name)))
}

// adoptIndex is ADD CONSTRAINT … USING INDEX. For a primary key or a deferrable constraint it replaces the index, and
// so reads the rows again.
func (s *script) adoptIndex(t *schema.Table, a *syntax.Action) error {
	on, x := s.keyspaceOf(t).Index(a.To)
	isExpression := func(term schema.Term) bool { return !term.Value.IsColumn() }
	switch {
	case x == nil || on.Name != t.Name:
		return s.missing(false, sqlstate.UndefinedObject, "index "+a.To+" of table "+t.Name)
	case x.IsConstraint():
		return s.errorf(sqlstate.NotInPrerequisiteState, "index %s already belongs to a constraint", x.Name)
	case x.Unique == nil, x.Shape != nil && (x.Shape.Where != nil || slices.ContainsFunc(x.Shape.Terms, isExpression)):
		return s.errorf(sqlstate.WrongObjectType, "index %s must be unique, and have no expression and no WHERE", x.Name)
	case x.Shape != nil && x.Shape.Include != nil:
		return s.errorf(sqlstate.FeatureNotSupported, "a key cannot have INCLUDE, which index %s has", x.Name)
	}
	def := a.Table
	if def.Unique = slices.Clone(def.Unique); def.Unique == nil {
		def.Key = slices.Collect(slices.Chunk(x.Unique.Columns, 1))
	} else {
		def.Unique[0].Columns, def.Unique[0].NullsEqual = x.Unique.Columns, x.Shape != nil && x.Shape.NullsEqual
	}
	if err := s.mayConstrain(t, "USING INDEX"); err != nil {
		return err
	}
	if def.Unique != nil && !def.Unique[0].Deferrable && suitsConstraint(t, x) {
		if err := s.engine.Draft().Lock(s.ctx, t); err != nil {
			return err
		}
		return s.nameIndex(t, x.Name, cmp.Or(def.Unique[0].Name, x.Name), true)
	}
	if err := (dropper{script: s}).dropIndex(t.Keyspace, x.Name); err != nil {
		return err
	}
	return s.addKeyAndConstraints(s.current(t), &def)
}

// suitsConstraint reports whether a unique index over columns is what a UNIQUE constraint would have built.
func suitsConstraint(t *schema.Table, x *schema.Index) bool {
	special := func(term schema.Term) bool { return term.Desc || term.NullsFirst || term.Class != "" }
	return x.Unique.Stage == schema.UniqueReady && !t.IsKeyIndex(x) && !slices.ContainsFunc(x.KeyTerms(t), special)
}

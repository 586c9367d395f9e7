package ddl

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// HiddenKey is the name of the key of a table that is declared without one.
const HiddenKey = "nodedb_rowid"

func (s *script) createTable(keyspace, name string) error {
	if err := s.prepareTemporary(keyspace); err != nil {
		return err
	}
	k, err := s.existingKeyspace(keyspace)
	switch n := (newTable{s, k, name, s.Table}); {
	case err != nil:
	case k.Tables.Get(name) != nil || k.SQLViews[name] != "" || k.View(name) != nil:
		return s.exists(sqlstate.DuplicateTable, "relation", keyspace, name)
	case s.Table.Query != "":
		err = n.createAs()
	default:
		err = n.createWithColumns()
	}
	if err == nil && s.Table.DropOnCommit {
		if err = s.flush(); err == nil {
			s.engine.Draft().DropAtCommit(s.schema.Catalog.Keyspaces[keyspace].Tables.Get(name))
		}
	}
	return err
}

// newTable translates a CREATE TABLE.
type newTable struct {
	script   *script
	keyspace *schema.Keyspace
	name     string
	def      *syntax.TableDefinition
}

func (n newTable) createWithColumns() error {
	s, k, name := n.script, n.keyspace, n.name
	at := s.at
	n.def = new(*n.def) // the statement may run again
	columns, models, err := n.expandColumns()
	if err != nil {
		return err
	}
	n.def = n.withPrimaryIndex(columns)
	isPlain := func(u syntax.IndexDefinition) bool { return !isShaped(&u, k, columns) }
	definitions, rowChecks, err := columnDefiner{s, k}.definitions(n.def, columns)
	if err != nil {
		return err
	}
	s.at = at
	err = n.addCreate(columns, &cql.CreateTable{
		Table: cql.Name{Keyspace: k.Name, Name: name}, Columns: definitions, Unique: uniqueDefinitions(n.def, isPlain),
		IfNotExists: s.If, // for a client that races with another
	})
	if err != nil {
		return err
	}
	s.created = schema.TableResource(k.Name, name)[0]
	rest := *n.def
	rest.Checks = rowChecks
	rest.Unique = slices.DeleteFunc(slices.Clone(rest.Unique), isPlain)
	t := s.schema.Catalog.Keyspaces[k.Name].Tables.Get(name)
	for _, m := range models {
		if err := m.copyConstraints(t); err != nil {
			return err
		}
	}
	return s.addConstraints(s.current(t), &rest, true)
}

// uniqueDefinitions returns a new table's UNIQUE constraints. As in PostgreSQL, one that repeats the primary key
// or an earlier constraint is left out. So is one that needs a shape.
func uniqueDefinitions(t *syntax.TableDefinition, isPlain func(syntax.IndexDefinition) bool) (list []cql.UniqueConstraint) {
	have := [][]string{slices.Concat(t.Key...)}
	for _, u := range t.Unique {
		if !isPlain(u) || slices.ContainsFunc(have, func(columns []string) bool { return slices.Equal(columns, u.Columns) }) {
			continue
		}
		have = append(have, u.Columns)
		list = append(list, cql.UniqueConstraint{Name: cql.Ident{Name: u.Name}, Columns: build.Idents(u.Columns)})
	}
	return list
}

func definition(c *schema.Column, checks []cql.Check) (d cql.ColumnDef, err error) {
	d = build.Define(c.Name, c.Type)
	d.SQLType, d.Comment, d.Checks = c.SQLType, c.Comment, checks
	if c.Default != "" {
		d.Default, err = cql.ParseTerm(c.Default)
	}
	return d, err
}

// addCreate gives the CREATE TABLE of some columns the statement's key and options, and adds it.
func (n newTable) addCreate(columns []*schema.Column, create *cql.CreateTable) error {
	with, err := n.placement()
	if err != nil {
		return err
	}
	if err := n.script.setKey(create, n.def.Key); err != nil {
		return err
	}
	create.Options, create.Order, create.CompactStorage = with.Options, with.Order, with.CompactStorage
	n.script.nameUniques(create)
	t, err := n.preview(create)
	if err != nil {
		return err
	}
	if n.takesDefaultTablespace(t, with) {
		with = with.Plus(schema.OptionTablespace, n.defaultTablespace())
	}
	byDefault := n.transactionalByDefault(t, with)
	if byDefault {
		with = with.Plus(schema.OptionTransactionalMode, schema.ModeMixedReads)
	}
	if byDefault || t.Transactional() {
		addKeyIndex(create, n.keyspace, t.Name, columns, n.def.Key)
	}
	create.Options = with.Options
	p, err := planCQL(create, n.script.schema)
	if err != nil {
		return n.script.placed(err)
	}
	name := n.def.KeyName
	if name == "" && n.def.Key != nil {
		name = n.script.shortKeyName(t)
	}
	if name != "" && name != t.KeyName() && dialect.Constraints.In(n.keyspace) {
		p.Body.(*plan.Change).SQL().Constraint = &schema.ConstraintChange{KeyName: name}
	}
	return n.script.add(p)
}

// addKeyIndex gives a new transactional table a key index, if its key needs one.
func addKeyIndex(create *cql.CreateTable, k *schema.Keyspace, table string, columns []*schema.Column, key [][]string) {
	notInPartitionKey := func(c *schema.Column) bool { return key == nil || !slices.Contains(key[0], c.Name) }
	if !dialect.StrictWrites.In(k) || !schema.NeedsKeyIndex(slices.DeleteFunc(slices.Clone(columns), notInPartitionKey)) {
		return
	}
	index := cql.UniqueConstraint{Name: cql.Ident{Name: keyIndexName(k, table)}, Columns: build.Idents(slices.Concat(key...))}
	create.Unique = append(create.Unique, index)
}

func keyIndexName(k *schema.Keyspace, table string) string {
	for n, suffix := 1, schema.KeyIndexSuffix; ; n++ { // a table that was renamed may have the name
		name := syntax.Truncate(table, schema.MaxTableName-len(suffix)) + suffix
		if _, taken := k.Index(name); taken == nil {
			return name
		}
		suffix = fmt.Sprintf("_%d%s", n, schema.KeyIndexSuffix)
	}
}

// setKey checks a new table's columns, and gives it a primary key. Without a key, the table gets a hidden one.
func (s *script) setKey(create *cql.CreateTable, key [][]string) error {
	declared := map[string]bool{}
	for _, c := range create.Columns {
		if declared[c.Name.Name] {
			return s.errorf(sqlstate.DuplicateColumn, "column %s is specified more than once", c.Name.Name)
		}
		declared[c.Name.Name] = true
	}
	for _, column := range slices.Concat(key...) {
		if !declared[column] {
			return s.errorf(sqlstate.UndefinedColumn, "column %s of the primary key does not exist", column)
		}
	}
	if key != nil {
		create.PartitionKey, create.Clustering = build.Idents(key[0]), build.Idents(slices.Concat(key[1:]...))
	} else if !s.With().Has("series") { // a log table has a hidden key of its own
		hidden := build.Define(HiddenKey, types.UUIDType)
		hidden.Hidden, hidden.Default = true, build.Call("uuid")
		create.Columns, create.PartitionKey = append(create.Columns, hidden), []cql.Ident{hidden.Name}
	}
	return nil
}

func (n newTable) createAs() error {
	s, k, name := n.script, n.keyspace, n.name
	columns, err := n.columnsOfQuery()
	if err != nil {
		return err
	}
	definitions, _, err := columnDefiner{s, k}.definitions(&syntax.TableDefinition{}, columns)
	if err != nil {
		return err
	}
	if n.def.NoData {
		s.result.Tag = "CREATE TABLE AS"
	}
	// IF NOT EXISTS is not passed on: the loser of a race must not fill, or drop, the winner's table.
	create := &cql.CreateTable{Table: cql.Name{Keyspace: k.Name, Name: name}, Columns: definitions}
	if err := n.addCreate(columns, create); err != nil || n.def.NoData {
		return err
	}
	t, _ := s.schema.Catalog.Table(k.Name, name)
	s.undoneBy(dropPlan(t))
	// With a key, the statement is nodedb's own, and its tag is CREATE TABLE.
	s.addQueryRows(nameOf(t)+" ("+sql.QuoteColumns(columns)+")", n.def.Query, n.def.Key == nil)
	return s.requireDraftFor(t)
}

// TableAs returns the statement that runs a CREATE TABLE … AS whose table CQL has planned.
func TableAs(into *sql.Into, keyspace string) *Statement {
	return &Statement{DDL: &syntax.DDL{Kind: "CREATE TABLE"}, keyspace: keyspace, into: into}
}

// createInto adds the steps of a statement of TableAs. It does not use add, which would reword CQL's errors.
func (s *script) createInto() {
	create := s.into.Create.Body.(*plan.Change)
	s.steps = append(s.steps, step{plan: s.into.Create})
	s.undoneBy(dropPlan(&schema.Table{Keyspace: create.Keyspace, Name: create.Name}))
	s.addQueryRows(s.into.Table, s.into.Query, false)
}

// StepsAsClient reports whether each step is audited, and has the timestamp and other parameters of the client's request.
func (st *Statement) StepsAsClient() bool { return st.into != nil }

// addQueryRows adds the step that fills the table of a CREATE TABLE … AS.
func (s *script) addQueryRows(target, query string, countInTag bool) {
	s.addWork(func() error {
		rows, err := s.rows.fill("INSERT INTO "+target+" SELECT * FROM ("+query+")", s.params.Level, exec.FillsTable)
		s.result.Warnings = append(s.result.Warnings, s.rows.warnings...)
		if countInTag {
			s.result.Tag = fmt.Sprintf("SELECT %d", rows)
		}
		return err
	})
}

func (n newTable) columnsOfQuery() (columns []*schema.Column, err error) {
	p, err := n.script.rows.planSQL(n.def.Query)
	if err == nil {
		err = n.script.engine.Allow(p)
	}
	if err != nil {
		return nil, n.script.placed(err)
	}
	if len(n.def.Names) > len(p.Columns) {
		return nil, n.script.errorf(sqlstate.SyntaxError, "too many column names were specified")
	}
	for i, spec := range p.Columns {
		name := ""
		if i < len(n.def.Names) {
			name = n.def.Names[i]
		}
		c, err := columnDefiner{n.script, n.keyspace}.columnFor(cmp.Or(name, spec.Name), p.Body.(*sql.Statement).Columns[i].Type)
		if err != nil {
			return nil, err
		}
		if dialect.CopiedTypes.In(n.keyspace) {
			keepDeclaredType(n.keyspace, c, p.Body.(*sql.Statement), i)
		}
		if err := (columnDefiner{n.script, n.keyspace}).collate(c, p.Body.(*sql.Statement).CollationOf(i)); err != nil {
			return nil, err
		}
		columns = append(columns, c)
	}
	return columns, nil
}

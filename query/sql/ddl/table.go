package ddl

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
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
	switch {
	case err != nil:
	case k.Tables.Get(name) != nil || k.SQLViews[name] != "" || k.View(name) != nil:
		return s.exists(sqlstate.DuplicateTable, "relation", keyspace, name)
	case s.Table.Query != "":
		err = s.createTableAs(k, name)
	default:
		err = s.createWithColumns(k, name)
	}
	if err == nil && s.Table.DropOnCommit {
		if err = s.flush(); err == nil {
			s.engine.Draft().DropAtCommit(s.schema.Catalog.Keyspaces[keyspace].Tables.Get(name))
		}
	}
	return err
}

func (s *script) createWithColumns(k *schema.Keyspace, name string) error {
	at := s.at
	columns, err := s.columnsOf(k, name, s.Table)
	if err != nil {
		return err
	}
	definitions, rowChecks, err := s.definitions(k, s.Table, columns)
	if err != nil {
		return err
	}
	s.at = at
	err = s.addCreate(k, columns, &cql.CreateTable{
		Table: cql.Name{Keyspace: k.Name, Name: name}, Columns: definitions, Unique: uniqueDefinitions(s.Table),
		IfNotExists: s.If, // for a client that races with another
	})
	if err != nil {
		return err
	}
	rest := *s.Table
	rest.Checks = rowChecks
	rest.Unique = slices.DeleteFunc(slices.Clone(rest.Unique), func(u syntax.IndexDefinition) bool { return !u.NullsEqual })
	return s.addConstraints(s.schema.Catalog.Keyspaces[k.Name].Tables.Get(name), &rest, true)
}

// columnsOf returns new columns with their types and defaults.
func (s *script) columnsOf(k *schema.Keyspace, table string, t *syntax.TableDefinition) (columns []*schema.Column, err error) {
	if len(t.Columns) > schema.MaxColumns {
		return nil, s.errorf(sqlstate.ProgramLimitExceeded, "a table may have at most %d columns", schema.MaxColumns)
	}
	for _, d := range t.Columns {
		s.at = d.At
		c, err := s.typed(k, d.Name, d.Type)
		if err != nil {
			return nil, err
		}
		if c.Default, err = s.defaultTerm(&schema.Table{Keyspace: k.Name, Name: table}, c, d.Default, d.Identity); err != nil {
			return nil, err
		}
		columns = append(columns, c)
	}
	return columns, nil
}

// definitions returns the columns as CQL's CREATE TABLE defines them, with their constraints. rowChecks are those that the
// rules of columns cannot express. In a database that is all of them, since only those have names in their errors.
func (s *script) definitions(
	k *schema.Keyspace, t *syntax.TableDefinition, columns []*schema.Column,
) (list []cql.ColumnDef, rowChecks []syntax.Check, err error) {
	checks, key := map[string][]cql.Check{}, slices.Concat(t.Key...)
	for _, d := range t.Columns {
		if d.NotNull && !slices.Contains(key, d.Name) {
			checks[d.Name] = []cql.Check{{Of: schema.Mandatory}}
		}
	}
	for _, check := range t.Checks {
		terms := map[string][]cql.Check{}
		if inDatabase(k) || !asRules(check.Condition, columns, terms) {
			rowChecks = append(rowChecks, check)
			continue
		}
		name := s.checkName(check.Name)
		for column, list := range terms {
			for _, term := range list {
				term.Name = name
				checks[column] = append(checks[column], term)
			}
		}
	}
	for _, c := range columns {
		d, err := definition(c, checks[c.Name])
		if err != nil {
			return nil, nil, s.placed(err)
		}
		list = append(list, d)
	}
	return list, rowChecks, nil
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
func (s *script) addCreate(k *schema.Keyspace, columns []*schema.Column, create *cql.CreateTable) error {
	with, err := s.placement()
	if err != nil {
		return err
	}
	if err := s.setKey(create, s.Table.Key); err != nil {
		return err
	}
	create.Options, create.Order, create.CompactStorage = with.Options, with.Order, with.CompactStorage
	t, err := s.preview(create)
	if err != nil {
		return err
	}
	if s.takesDefaultTablespace(t, with) {
		with = with.Plus(schema.OptionTablespace, s.defaultTablespace())
	}
	byDefault := s.transactionalByDefault(k, t, with)
	if byDefault {
		with = with.Plus(schema.OptionTransactionalMode, schema.ModeMixedReads)
	}
	if byDefault || t.Transactional() {
		addKeyIndex(create, k, t.Name, columns, s.Table.Key)
	}
	create.Options = with.Options
	p, err := planCQL(create, s.schema)
	if err != nil {
		return s.placed(err)
	}
	if name := s.Table.KeyName; name != "" && name != t.KeyName() && k.SQL && s.engine.HasConstraints() {
		p.Body.(*plan.Change).SQL().Constraint = &schema.ConstraintChange{KeyName: name}
	}
	return s.add(p)
}

// addKeyIndex gives a new transactional table a key index, if its key needs one.
func addKeyIndex(create *cql.CreateTable, k *schema.Keyspace, table string, columns []*schema.Column, key [][]string) {
	notInPartitionKey := func(c *schema.Column) bool { return key == nil || !slices.Contains(key[0], c.Name) }
	if !k.SQL || !schema.NeedsKeyIndex(slices.DeleteFunc(slices.Clone(columns), notInPartitionKey)) {
		return
	}
	for n, suffix := 1, schema.KeyIndexSuffix; ; n++ { // a table that was renamed may have the name
		name := table[:min(len(table), schema.MaxTableName-len(suffix))] + suffix
		if _, taken := k.Index(name); taken == nil {
			index := cql.UniqueConstraint{Name: cql.Ident{Name: name}, Columns: build.Idents(slices.Concat(key...))}
			create.Unique = append(create.Unique, index)
			return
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

func (s *script) createTableAs(k *schema.Keyspace, name string) error {
	columns, err := s.columnsOfQuery(k)
	if err != nil {
		return err
	}
	definitions, _, err := s.definitions(k, &syntax.TableDefinition{}, columns)
	if err != nil {
		return err
	}
	if s.Table.NoData {
		s.result.Tag = "CREATE TABLE AS"
	}
	// IF NOT EXISTS is not passed on: the loser of a race must not fill, or drop, the winner's table.
	create := &cql.CreateTable{Table: cql.Name{Keyspace: k.Name, Name: name}, Columns: definitions}
	if err := s.addCreate(k, columns, create); err != nil || s.Table.NoData {
		return err
	}
	t, _ := s.schema.Catalog.Table(k.Name, name)
	s.undoneBy(dropPlan(t))
	s.addWork(func() error {
		insert := fmt.Sprintf("INSERT INTO %s (%s) SELECT * FROM (%s) AS q", nameOf(t), quoteAll(build.Names(columns)), s.Table.Query)
		rows, err := s.count(insert, s.params.Level)
		if s.Table.Key == nil { // with a key, the statement is nodedb's own, and its tag is CREATE TABLE
			s.result.Tag = fmt.Sprintf("SELECT %d", rows)
		}
		return err
	})
	return s.requireDraftFor(t)
}

func (s *script) columnsOfQuery(k *schema.Keyspace) (columns []*schema.Column, err error) {
	p, err := s.planSQL(s.Table.Query)
	if err == nil {
		err = s.engine.Allow(p)
	}
	if err != nil {
		return nil, s.placed(err)
	}
	if len(s.Table.Names) > len(p.Columns) {
		return nil, s.errorf(sqlstate.SyntaxError, "too many column names were specified")
	}
	for i, spec := range p.Columns {
		name := ""
		if i < len(s.Table.Names) {
			name = s.Table.Names[i]
		}
		c, err := s.columnFor(k, cmp.Or(name, spec.Name), p.Body.(*sql.Statement).Columns[i].Type)
		if err != nil {
			return nil, err
		}
		if inDatabase(k) {
			keepDeclaredType(k, c, p.Body.(*sql.Statement), i)
		}
		columns = append(columns, c)
	}
	return columns, nil
}

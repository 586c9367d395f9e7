package ddl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// HiddenKey is the name of the key of a table that is declared without one.
const HiddenKey = "nodedb_rowid"

func (s *script) createTable() error {
	return s.eachName(func(keyspace, name string) error {
		k, err := s.existingKeyspace(keyspace)
		if err != nil {
			return err
		}
		if k.Tables[name] != nil || k.SQLViews[name] != "" || k.View(name) != nil {
			return s.exists(sqlstate.DuplicateTable, "relation", keyspace, name)
		}
		if s.Table.Query != "" {
			return s.createTableAs(k, name)
		}
		at := s.at
		columns, err := s.columnsOf(k, s.Table)
		if err != nil {
			return err
		}
		definitions, err := s.definitions(s.Table, columns)
		if err != nil {
			return err
		}
		s.at = at
		definitions = append(definitions, uniqueDefinitions(s.Table)...)
		return s.addCreate(k, s.ifNotExists()+quote(keyspace, name), columns, definitions, s.Table.Key)
	})
}

// columnsOf returns new columns with their types and defaults.
func (s *script) columnsOf(k *schema.Keyspace, t *syntax.TableDefinition) (columns []*schema.Column, err error) {
	if len(t.Columns) > schema.MaxColumns {
		return nil, s.errorf(sqlstate.ProgramLimitExceeded, "a table may have at most %d columns", schema.MaxColumns)
	}
	for _, d := range t.Columns {
		s.at = d.At
		c, err := s.typed(k, d.Name, d.Type)
		if err != nil {
			return nil, err
		}
		if c.Default, err = s.defaultTerm(c, d.Default, d.Identity); err != nil {
			return nil, err
		}
		columns = append(columns, c)
	}
	return columns, nil
}

// definitions returns the columns as CQL's CREATE TABLE defines them, with their constraints.
func (s *script) definitions(t *syntax.TableDefinition, columns []*schema.Column) (list []string, err error) {
	checks, key := map[string][]string{}, slices.Concat(t.Key...)
	for _, d := range t.Columns {
		if d.NotNull && !slices.Contains(key, d.Name) {
			checks[d.Name] = []string{schema.Mandatory}
		}
	}
	for _, check := range t.Checks {
		terms := map[string][]string{}
		if err := s.addCheck(check.Condition, columns, terms); err != nil {
			return nil, err
		}
		name := s.checkName(check.Name)
		for column, list := range terms {
			for _, term := range list {
				checks[column] = append(checks[column], term+name)
			}
		}
	}
	for _, c := range columns {
		list = append(list, definition(c, checks[c.Name]))
	}
	return list, nil
}

func definition(c *schema.Column, checks []string) string {
	text := quote(c.Name) + " " + c.Type.String()
	if c.SQLType != "" {
		text += " SQL TYPE " + literal(c.SQLType)
	}
	if c.Default != "" {
		text += " DEFAULT " + c.Default
	}
	if c.Comment != "" {
		text += " COMMENT " + literal(c.Comment)
	}
	if len(checks) > 0 {
		text += " CHECK " + strings.Join(checks, " AND ")
	}
	return text
}

// addCreate adds the CREATE TABLE of some columns. Without a key, the table gets a hidden one.
func (s *script) addCreate(k *schema.Keyspace, name string, columns []*schema.Column, definitions []string, key [][]string) error {
	with, err := s.placement()
	if err != nil {
		return err
	}
	text, err := s.createText(name, columns, definitions, key)
	if err != nil {
		return err
	}
	t, err := s.preview(text + with.String())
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
		if text, err = s.createText(name, columns, withKeyIndex(definitions, k, t.Name, columns, key), key); err != nil {
			return err
		}
	}
	return s.addCQL(text + with.String())
}

// withKeyIndex adds a key index to the definitions of a transactional table, if its key needs one.
func withKeyIndex(definitions []string, k *schema.Keyspace, table string, columns []*schema.Column, key [][]string) []string {
	notInPartitionKey := func(c *schema.Column) bool { return key == nil || !slices.Contains(key[0], c.Name) }
	if !k.SQL || !schema.NeedsKeyIndex(slices.DeleteFunc(slices.Clone(columns), notInPartitionKey)) {
		return definitions
	}
	for n, suffix := 1, schema.KeyIndexSuffix; ; n++ { // a table that was renamed may have the name
		name := table[:min(len(table), schema.MaxTableName-len(suffix))] + suffix
		if _, taken := k.Index(name); taken == nil {
			return append(definitions, "CONSTRAINT "+quote(name)+" UNIQUE ("+quoteAll(slices.Concat(key...))+")")
		}
		suffix = fmt.Sprintf("_%d%s", n, schema.KeyIndexSuffix)
	}
}

func (s *script) createText(name string, columns []*schema.Column, definitions []string, key [][]string) (string, error) {
	declared := map[string]bool{}
	for _, c := range columns {
		if declared[c.Name] {
			return "", s.errorf(sqlstate.DuplicateColumn, "column %s is specified more than once", c.Name)
		}
		declared[c.Name] = true
	}
	for _, column := range slices.Concat(key...) {
		if !declared[column] {
			return "", s.errorf(sqlstate.UndefinedColumn, "column %s of the primary key does not exist", column)
		}
	}
	if key == nil && s.Table.With.Has("series") { // a log table has a hidden key of its own
		return fmt.Sprintf("CREATE TABLE %s (%s)", name, strings.Join(definitions, ", ")), nil
	}
	last := HiddenKey + " uuid HIDDEN DEFAULT uuid() PRIMARY KEY"
	if key != nil {
		parts := []string{"(" + quoteAll(key[0]) + ")"}
		for _, clustering := range key[1:] {
			parts = append(parts, quoteAll(clustering))
		}
		last = "PRIMARY KEY (" + strings.Join(parts, ", ") + ")"
	}
	return fmt.Sprintf("CREATE TABLE %s (%s, %s)", name, strings.Join(definitions, ", "), last), nil
}

func (s *script) createTableAs(k *schema.Keyspace, name string) error {
	columns, err := s.columnsOfQuery(k)
	if err != nil {
		return err
	}
	var definitions []string
	for _, c := range columns {
		definitions = append(definitions, definition(c, nil))
	}
	if s.Table.NoData {
		s.result.Tag = "CREATE TABLE AS"
	}
	// IF NOT EXISTS is not passed on: the loser of a race must not fill, or drop, the winner's table.
	if err := s.addCreate(k, quote(k.Name, name), columns, definitions, s.Table.Key); err != nil || s.Table.NoData {
		return err
	}
	t, _ := s.schema.Catalog.Table(k.Name, name)
	s.undoneBy(dropPlan(t))
	s.addWork(func() error {
		insert := fmt.Sprintf("INSERT INTO %s (%s) SELECT * FROM (%s) AS q", nameOf(t), quoteAll(namesOf(columns)), s.Table.Query)
		rows, err := s.count(insert, s.params.Level)
		if s.Table.Key == nil { // with a key, the statement is nodedb's own, and its tag is CREATE TABLE
			s.result.Tag = fmt.Sprintf("SELECT %d", rows)
		}
		return err
	})
	return nil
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
		columns = append(columns, c)
	}
	return columns, nil
}

package planner

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// truncateNames applies dialect.TruncatedNames to the text, so that stored texts and other nodes get the short names
// too. Earlier releases and CQL store longer names, which stay reachable.
func (st *Statement) truncateNames() {
	if !st.has(dialect.TruncatedNames) || len(st.Text) > limits.Statement {
		return
	}
	var stored map[string]bool
	text := syntax.TruncateNames(st.Text, func(name string) bool {
		if stored == nil {
			stored = longNames(st.Catalog, st.Settings.OwnDatabase(), st.Text)
		}
		return stored[name] || strings.HasSuffix(name, schema.KeyIndexSuffix) // DESCRIBE prints those
	})
	if text != st.Text && !definesLoginName(st.Text) {
		st.Text = text
	}
}

// definesLoginName reports whether a statement is about a role or a database, whose names a login does not truncate.
func definesLoginName(text string) bool {
	words := syntax.Words(text, 2)
	return len(words) == 2 && syntax.IsDDL(text) && slices.Contains([]string{"role", "user", "group", "database"}, words[1])
}

// longNames returns the names above syntax.MaxName of the roles, and of all that is in the session's database or in
// another that a statement names.
func longNames(catalog *schema.Catalog, database, text string) map[string]bool {
	found, databases := nameSet{}, map[string]bool{database: true}
	syntax.RewriteReferences(text, func(r syntax.Reference) []string {
		if len(r.Path) > 2 && (r.Path[0] == dbname.Default || catalog.HasDatabase(r.Path[0])) {
			databases[r.Path[0]] = true
		}
		return nil
	})
	found.add(catalog.Roles.Names()...)
	for _, k := range catalog.Keyspaces {
		if databases[k.Place.Database] || databases[dbname.Default] {
			found.addKeyspace(k)
		}
	}
	return found
}

// nameSet collects long names.
type nameSet map[string]bool

func (s nameSet) add(names ...string) {
	for _, name := range names {
		if len(name) > syntax.MaxName {
			s[name] = true
		}
	}
}

func (s nameSet) addKeyspace(k *schema.Keyspace) {
	s.add(k.SchemaName())
	for name := range k.Enums {
		s.add(name)
	}
	for _, t := range k.Types {
		s.add(t.Fields...)
	}
	for _, f := range k.Functions {
		s.add(f.Name)
	}
	for name, definition := range k.SQLViews {
		s.add(name)
		syntax.TruncateNames(definition, func(column string) bool {
			s.add(column)
			return true
		})
	}
	for t := range k.Tables.All() {
		s.addTable(t)
	}
}

func (s nameSet) addTable(t *schema.Table) {
	s.add(t.Name, t.KeyName())
	for _, c := range t.Columns {
		if s.add(c.Name); c.Default != "" {
			s.add(plan.SequenceName(t, c))
		}
		for _, check := range c.Checks {
			s.add(check.Name)
		}
	}
	for _, x := range t.Indexes {
		s.add(x.Name)
	}
	for _, v := range t.Views {
		s.add(v.Name)
	}
	for _, check := range t.Constraints.Checks {
		s.add(check.Name)
	}
	for _, key := range t.Constraints.ForeignKeys {
		s.add(key.Name)
	}
}

// withKeyspaceNames returns the text with CQL's names of tables in place of those such as shop.public.orders.
func (st *Statement) withKeyspaceNames() string {
	if len(st.Text) > limits.Statement {
		return st.Text
	}
	return syntax.RewriteReferences(st.Text, func(r syntax.Reference) []string {
		if !st.namesDatabase(r) || st.CheckSchema(r.Path[0], r.Path[1]) != nil {
			return nil
		}
		return []string{dbname.Keyspace(r.Path[0], r.Path[1]), r.Path[2]}
	})
}

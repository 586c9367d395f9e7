package sql

import (
	"slices"
	"time"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// Semantics numbers the meaning of SQL's functions, casts and operators. Nodes run parts of each other's queries only
// if they agree on it. Raise it in a release that changes any result.
const Semantics = 7

// zone returns the session's time zone.
func (b *binder) zone() *time.Location {
	if b.inSchema {
		return time.UTC
	}
	return b.plan.Settings.Zone()
}

// session returns the session that the statement is planned for. Other sessions can then not share the plan.
func (b *binder) session() *settings.Session {
	b.Personal = true
	if b.plan.Settings == nil {
		return &settings.Session{Database: settings.DefaultDatabase}
	}
	return b.plan.Settings
}

// has reports whether a rule holds for the text that is being bound. Inside a view, that is a rule of the view's database.
func (b *binder) has(rule dialect.Rule) bool {
	b.tested = b.tested.With(rule)
	return b.rules.Has(rule) || b.inSchema && rule == dialect.PostgresCasts
}

// follow sets the rules of the statement.
func (b *binder) follow(rules dialect.Rules) { b.rules, b.plan.Rules = rules, rules }

// rulesOfTables returns the rules that follow from the table that the statement writes, or else from those that it reads.
func (b *binder) rulesOfTables() dialect.Rules {
	if n := len(b.AllWrites); n > 0 {
		return b.plan.Rules.Over(b.schema.Catalog, b.AllWrites[n-1].Table)
	}
	return b.plan.Rules.Over(b.schema.Catalog, b.plan.Tables...)
}

// nameOf returns the name of a relation with the keyspace that it is written with, if any.
func (b *binder) nameOf(f *syntax.From) cql.Name {
	if err := b.schema.CheckSchema(f.Database, f.Keyspace); err != nil {
		b.at = f.At
		eval.Check(sqlstate.Default(sqlstate.UndefinedTable, dberr.With(dberr.UndefinedTable, err)))
	}
	return cql.Name{Keyspace: eval.Must(b.schema.KeyspaceOf(f.Database, f.Keyspace)), Name: f.Name}
}

// keyspaceOf returns the keyspace of a table or view, which may be named without one.
func (b *binder) keyspaceOf(f *syntax.From) string {
	if f.Keyspace != "" {
		return b.nameOf(f).Keyspace
	}
	return b.schema.Resolve(b.plan.Session, f.Name)
}

// inside has names mean what they do in a stored text of a keyspace, until leave is called.
func (b *binder) inside(keyspace string) (leave func()) {
	names, rules, session, qualified := b.schema, b.rules, b.plan.Session, b.plan.Qualified
	b.schema, b.plan.Session = names.Inside(keyspace), keyspace
	b.rules = dialect.OfSession(b.schema.Settings).In(b.schema.Catalog.Keyspaces[keyspace])
	return func() { b.schema, b.rules, b.plan.Session, b.plan.Qualified = names, rules, session, qualified }
}

// searchPath lists the existing schemas in which names without a keyspace are looked up.
func (b *binder) searchPath() (path []string) {
	b.plan.Qualified = false
	names := []string{b.plan.Session}
	if s := b.schema.Settings; s != nil && len(s.Path) > 0 {
		names = s.Path
	}
	for _, name := range names {
		_, ok := b.schema.Keyspace(name)
		if name = b.schema.SchemaName(name); (ok || name == "pg_catalog" || name == "information_schema") && !slices.Contains(path, name) {
			path = append(path, name)
		}
	}
	return path
}

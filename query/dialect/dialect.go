// Package dialect decides whether a statement has Cassandra's meaning or PostgreSQL's. The answer depends on the client
// and on the namespace, and it is given here once, as one rule for each difference. Other packages test a rule, and
// never ask for the port, the language or the kind of keyspace. Start reading at Table, in rules.go.
package dialect

import (
	"strings"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Language is a client's choice of the engine that reads its statements first.
type Language uint8

// The languages.
const (
	Auto Language = iota // CQL answers what it can, and SQL the rest
	SQL                  // SQL answers, except for the clauses that only CQL has
)

// String returns the name that ParseLanguage accepts.
func (l Language) String() string { return [...]string{"auto", "sql"}[l] }

// ParseLanguage returns the language with a name, in any case.
func ParseLanguage(name string) (Language, error) {
	for _, l := range []Language{Auto, SQL} {
		if strings.EqualFold(name, l.String()) {
			return l, nil
		}
	}
	return 0, wire.Errorf(wire.CodeInvalid, "unknown language %.40q: use auto or sql", name)
}

// Interface is how a client reaches the node.
type Interface uint8

// The interfaces.
const (
	Driver   Interface = iota // a CQL driver, whose requests each stand alone
	Direct                    // HTTP, or the shell outside a SQL session: their requests stand alone too
	Shell                     // a SQL session on the CQL port
	Postgres                  // a SQL session on the PostgreSQL port, or any client that has named a database
)

// InterfaceOf returns the interface of a SQL session with these settings, which may be nil.
func InterfaceOf(s *settings.Session) Interface {
	if s != nil && s.Postgres {
		return Postgres
	}
	return Shell
}

// Client is the sender of a statement.
type Client struct {
	Interface Interface
	Language  Language
}

// Namespace is a kind of keyspace. Each kind has the rules of the kinds before it.
type Namespace uint8

// The namespaces.
const (
	Keyspace Namespace = iota // made by CREATE KEYSPACE
	Schema                    // made by CREATE SCHEMA outside a database
	Database                  // a schema of a database that CREATE DATABASE has made
)

// Rules is a set of rules. The empty set gives Cassandra's meaning to everything.
type Rules uint64

// Has reports whether a rule is in the set.
func (r Rules) Has(rule Rule) bool { return r&(1<<rule) != 0 }

// With returns the set with a further rule.
func (r Rules) With(rule Rule) Rules { return r | 1<<rule }

// cells is Table by interface, language and namespace.
var cells = func() (all [Postgres + 1][SQL + 1][Database + 1]Rules) {
	for rule, row := range Table {
		for _, c := range row.Clients {
			for n := row.From; n <= Database; n++ {
				all[c.Interface][c.Language][n] |= 1 << rule
			}
		}
	}
	return all
}()

// For returns the rules of a client in a namespace.
func For(c Client, n Namespace) Rules { return cells[c.Interface][c.Language][n] }

// Rules returns the client's rules of statements in a session with these settings, which may be nil.
func (c Client) Rules(s *settings.Session) Rules {
	if s.OwnDatabase() == "" {
		return For(c, Keyspace)
	}
	return For(c, Database)
}

// OfSession returns the rules of the SQL that is bound with these settings. Replicas and stored texts know no more of
// a client than that. Without a table, a PostgreSQL client gets PostgreSQL's casts.
func OfSession(s *settings.Session) Rules {
	r := Client{InterfaceOf(s), SQL}.Rules(s)
	if r.Has(PostgresTypes) {
		return r.With(PostgresCasts)
	}
	return r
}

// ofTables has all rules of tables.
const ofTables = ^Rules(1<<FirstOfTables - 1)

// In returns the set with the rules of tables that hold in a keyspace. For nil, the set stays as it is.
func (r Rules) In(k *schema.Keyspace) Rules {
	switch {
	case k == nil:
		return r
	case k.Place.Database != "":
		return r&^ofTables | For(Client{}, Database)&ofTables
	case k.SQL:
		return r&^ofTables | For(Client{}, Schema)&ofTables
	}
	return r &^ ofTables
}

// Over is In for the tables of a statement: a rule holds if it holds for one of them. System tables don't count.
func (r Rules) Over(catalog *schema.Catalog, tables ...*schema.Table) Rules {
	var all Rules
	found := false
	for _, t := range tables {
		if k := catalog.Keyspaces[t.Keyspace]; k != nil && !t.Virtual {
			all, found = all|r.In(k), true
		}
	}
	if !found {
		return r
	}
	return all
}

// In reports whether a rule of tables holds in a keyspace, which may be nil.
func (r Rule) In(k *schema.Keyspace) bool {
	return k != nil && (k.Place.Database != "" && Table[r].From == Database || k.SQL && Table[r].From == Schema)
}

// On is In for a table's keyspace. REQUIRES: the rule holds from Schema on, because a table doesn't know its database.
func (r Rule) On(t *schema.Table) bool { return t.SQL && Table[r].From == Schema }

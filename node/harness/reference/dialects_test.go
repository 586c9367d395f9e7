package reference

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
)

const dialectsIntro = `# Dialect rules

A statement has Cassandra's meaning unless a rule below gives it PostgreSQL's. A table's namespace is a keyspace, a schema outside a
database, or a database. [CQL or SQL](../concepts/cql-or-sql.md) explains the languages of clients.
`

func dialectsPage() string {
	p := newPage(dialectsIntro)
	p.table("## Statements", "These rules decide what a client may send, and how results look. They go by the client, and by the "+
		"database that its session has entered. "+
		"The shell and HTTP count as PostgreSQL clients once they name a database. "+
		"Otherwise the shell counts as HTTP, except in a transaction or with the language `sql`.", "rule", "clients", "where", "otherwise")
	for _, r := range dialect.Table[:dialect.FirstOfTables] {
		p.row(r.With, clientsOf(r), namespaces[r.From], r.Without)
	}
	p.table("## Tables", "These rules decide what is stored and which rows match. They go by the table's namespace, for every "+
		"client and either syntax. A write follows the table that it writes, and a query each rule that holds for one of its tables.",
		"rule", "where", "otherwise")
	for _, r := range dialect.Table[dialect.FirstOfTables:] {
		p.row(r.With, namespaces[r.From], r.Without)
	}
	return p.String()
}

var namespaces = []string{dialect.Keyspace: "everywhere", dialect.Schema: "schemas and databases", dialect.Database: "databases"}

func clientsOf(r dialect.Row) string {
	interfaces := []string{
		dialect.Driver: "CQL drivers", dialect.Direct: "HTTP", dialect.Shell: "the shell", dialect.Postgres: "PostgreSQL clients",
	}
	if len(r.Clients) == 2*len(interfaces) {
		return "all"
	}
	var list []string
	for i, name := range interfaces {
		own := slices.DeleteFunc(slices.Clone(r.Clients), func(c dialect.Client) bool { return int(c.Interface) != i })
		if len(own) == 1 {
			name += " with " + code(own[0].Language.String())
		}
		if len(own) > 1 && i == int(dialect.Shell) {
			name += " in a transaction or with " + code("sql")
		}
		if len(own) > 0 {
			list = append(list, name)
		}
	}
	return strings.Join(list, "; ")
}

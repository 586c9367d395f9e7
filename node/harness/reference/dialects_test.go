package reference

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
)

const dialectsIntro = `# Dialect rules

A statement has Cassandra's meaning unless a rule below gives it PostgreSQL's. That depends on the client, on its
[language](../concepts/cql-or-sql.md), and on the namespace: a keyspace, a schema outside a database, or a database.
`

func dialectsPage() string {
	p := newPage(dialectsIntro)
	p.table("## Statements", "These rules go by the database that the session has entered, whichever tables a statement names. "+
		"The shell and HTTP count as PostgreSQL clients once they name a database. "+
		"Otherwise the shell counts as HTTP, except in a transaction or with the language `sql`.", "rule", "clients", "where", "otherwise")
	for _, r := range dialect.Table[:dialect.FirstOfTables] {
		p.row(r.With, clientsOf(r), namespaces[r.From], r.Without)
	}
	p.table("## Tables", "These rules go by the table's namespace, for every client.", "rule", "where", "otherwise")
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

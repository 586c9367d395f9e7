package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/postgres/pgtext"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Inside a database, the language is sql, shell.keyspace is the name of a schema, and results have the types of package
// pgtext. Backslash commands then query pg_catalog in the user's session, as psql does.

// connectCommand is \c [DATABASE]. If it fails, a script ends, because the rest is meant for that database.
func (s *shell) connectCommand(ctx context.Context, name string) error {
	if name == "" {
		return s.say("You are connected to database %q. Databases: %s.", cmp.Or(s.database, dbname.Default),
			printable(strings.Join(s.words.databaseNames(ctx), ", ")))
	}
	if err := s.enter(ctx, unquoted(name), ""); err != nil {
		s.quit = !s.interactive
		return err
	}
	return s.say("You are now connected to database %q.", cmp.Or(s.database, dbname.Default))
}

// connectionInfo is \conninfo.
func (s *shell) connectionInfo(ctx context.Context, _ string) error {
	if err := s.connected(ctx); err != nil {
		return err
	}
	return s.say("You are connected to database %q of %s at %s, as %q.", cmp.Or(s.database, dbname.Default),
		s.clusterName(), s.conn.Addr(), cmp.Or(s.o.User, "anonymous"))
}

// noteIfDatabase follows a USE among the keyspaces, which MySQL's users expect to enter a database.
func (s *shell) noteIfDatabase(ctx context.Context, keyspace string) {
	if s.interactive && s.server.isNodedb && keyspace != dbname.Default &&
		slices.Contains(s.words.databaseNames(ctx), keyspace) {
		s.explainToUser(fmt.Sprintf(`Note: %s is a database, but USE has selected it as a keyspace. \c %[1]s enters it, `+
			`so that statements behave as in PostgreSQL.`, keyspace))
	}
}

const usableQuery = `SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_namespace WHERE nspname = %[1]s),
	EXISTS (SELECT 1 FROM pg_catalog.pg_database WHERE datname = %[1]s)`

// useInDatabase is USE inside a database. It selects a schema, or else enters a database.
func (s *shell) useInDatabase(ctx context.Context, statement, name string) error {
	res, err := s.askSession(ctx, fmt.Sprintf(usableQuery, types.QuoteString(name)), s.params())
	if err != nil {
		return err
	}
	found := res.Next()
	switch owner, _ := dbname.Split(name); {
	case found && string(res.Row()[0]) == "t":
		return s.statement(ctx, "SET search_path = "+types.QuoteString(name))
	case owner == s.database || dbname.IsShared(name): // the name of a schema's keyspace
		return s.statement(ctx, statement)
	case found && string(res.Row()[1]) == "t":
		return s.connectCommand(ctx, quote(name))
	}
	s.quit = !s.interactive // the rest is meant for other tables
	return fmt.Errorf(`%q is neither a schema of database %q nor a database: \dn and \l list them. `+
		`For a keyspace, first run \c nodedb`, name, s.database)
}

// enter replaces the SQL session by one in a database, with an optional schema as its search path. The default database
// has the keyspaces. After an error, the shell is where it was.
func (s *shell) enter(ctx context.Context, database, schema string) error {
	if s.noticeLostSession(); s.sql.transaction != noTransaction {
		return errors.New("cannot change the database in a transaction: first run COMMIT or ROLLBACK")
	}
	if err := s.connected(ctx); err != nil {
		return err
	}
	oldSQL, oldDatabase, oldKeyspace := s.sql, s.database, s.keyspace
	s.sql, s.database, s.keyspace = sqlSession{}, database, schema
	if database == dbname.Default {
		s.database, s.language = "", strings.ToLower(cmp.Or(s.o.Language, languageAuto))
	} else if err := s.openSQL(ctx); err != nil {
		s.sql.close()
		s.sql, s.database, s.keyspace = oldSQL, oldDatabase, oldKeyspace
		return err
	} else {
		s.language, s.keyspace = languageSQL, s.sql.keyspace
	}
	oldSQL.close()
	s.keyspaceIsNew, s.words.names, s.words.columnsOfDatabase = true, nil, nil
	if s.database != "" {
		s.words.columnsOfDatabase = s.columnsOfDatabase
		if !s.levelGiven {
			s.level = consistency.LocalQuorum // as on the PostgreSQL port
		}
	}
	return nil
}

// The queries of the backslash commands.
const (
	databasesQuery = `SELECT datname AS "Name", pg_get_userbyid(datdba) AS "Owner" FROM pg_catalog.pg_database d ORDER BY 1`
	userSchemas    = `n.nspname NOT IN ('pg_catalog', 'information_schema')`
	schemasQuery   = `SELECT nspname AS "Name", pg_get_userbyid(nspowner) AS "Owner" FROM pg_catalog.pg_namespace n WHERE ` +
		userSchemas + ` ORDER BY 1`
	relationsQuery = `SELECT n.nspname AS "Schema", c.relname AS "Name", CASE c.relkind WHEN 'r' THEN 'table'
		WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'S' THEN 'sequence' ELSE 'index' END AS "Type",
		pg_get_userbyid(c.relowner) AS "Owner"
		FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
		WHERE ` + userSchemas + ` AND c.relkind IN (%s) AND n.nspname LIKE %s AND c.relname LIKE %s ORDER BY 1, 2`
	attributesQuery = `SELECT attname AS "Column", format_type(atttypid, atttypmod) AS "Type",
		CASE WHEN attnotnull THEN 'not null' END AS "Nullable",
		CASE WHEN attidentity = 'a' THEN 'generated always as identity'
			WHEN attidentity = 'd' THEN 'generated by default as identity'
			WHEN attgenerated = 's' THEN 'generated always as (' || pg_get_expr(adbin, adrelid) || ') stored'
			ELSE pg_get_expr(adbin, adrelid) END AS "Default"
		FROM pg_catalog.pg_attribute LEFT JOIN pg_catalog.pg_attrdef ON adrelid = attrelid AND adnum = attnum
		WHERE attrelid = %s::regclass AND attnum > 0 ORDER BY attnum`
	footerQuery = `SELECT 'Constraints:', conname || ' ' || pg_get_constraintdef(oid) FROM pg_catalog.pg_constraint
			WHERE conrelid = %[1]s::regclass
		UNION ALL SELECT 'Indexes:', pg_get_indexdef(indexrelid) FROM pg_catalog.pg_index
			WHERE indrelid = %[1]s::regclass AND NOT indisprimary
		UNION ALL SELECT 'Referenced by:', conrelid::regclass::text || ' ' || pg_get_constraintdef(oid)
			FROM pg_catalog.pg_constraint WHERE confrelid = %[1]s::regclass ORDER BY 1, 2`
)

// databaseBackslashes returns the commands that exist only inside a database, or have another meaning there.
func (s *shell) databaseBackslashes() []backslash {
	show := func(query string) func(context.Context, string) error {
		return func(ctx context.Context, _ string) error { return s.showCatalog(ctx, query) }
	}
	list := func(kinds string) func(context.Context, string) error {
		return func(ctx context.Context, pattern string) error {
			schema, name, qualified := strings.Cut(cmp.Or(pattern, "*"), ".")
			if !qualified {
				schema, name = "*", schema
			}
			return s.showCatalog(ctx, fmt.Sprintf(relationsQuery, kinds, likePattern(schema), likePattern(name)))
		}
	}
	return []backslash{
		{`\d`, "[NAME]", "list tables, views and sequences, or describe one", func(ctx context.Context, name string) error {
			if name == "" || strings.HasSuffix(name, "*") {
				return list("'r', 'v', 'm', 'S'")(ctx, name)
			}
			return s.describeRelation(ctx, name)
		}},
		{`\dt`, "[PATTERN]", "list tables, such as sales.*", list("'r'")},
		{`\dv`, "[PATTERN]", "list views", list("'v', 'm'")},
		{`\di`, "[PATTERN]", "list indexes", list("'i'")},
		{`\ds`, "[PATTERN]", "list sequences", list("'S'")},
		{`\dn`, "", "list schemas", show(schemasQuery)},
		{`\l`, "", "list databases", show(databasesQuery)},
		{`\copy`, "…", "run PostgreSQL's COPY with a local file", func(ctx context.Context, rest string) error {
			return s.copyInDatabase(ctx, "COPY "+rest, nil)
		}},
	}
}

var likeSymbols = strings.NewReplacer("*", "%", "?", "_", "%", `\%`, "_", `\_`)

// likePattern converts a part of psql's pattern to a literal for LIKE.
func likePattern(part string) string {
	if !strings.HasPrefix(part, `"`) {
		part = strings.ToLower(part)
	}
	return types.QuoteString(likeSymbols.Replace(unquoted(part)))
}

// askSession sends a statement of a command in the user's session, and awaits its first page.
func (s *shell) askSession(ctx context.Context, text string, p *wire.Params) (*wire.Result, error) {
	if s.noticeLostSession(); s.sql.transaction == abandonedTransaction {
		return nil, s.skipAbandoned(text)
	}
	res, err := s.firstPage(ctx, text, p)
	if refusal, ok := errors.AsType[*wire.Error](err); ok { // the user has not written this text
		refusal.Message = placeInMessage.ReplaceAllString(refusal.Message, "")
	}
	return res, err
}

func (s *shell) showCatalog(ctx context.Context, query string) error {
	p := s.params()
	res, err := s.askSession(ctx, query, p)
	if err != nil {
		return err
	}
	return s.show(ctx, query, p, res)
}

// describeRelation is \d NAME.
func (s *shell) describeRelation(ctx context.Context, name string) error {
	err := s.showCatalog(ctx, fmt.Sprintf(attributesQuery, types.QuoteString(name)))
	if err != nil || !slices.Contains([]string{"", "table", "vertical"}, s.format()) { // other formats have only rows
		return err
	}
	p := s.params()
	query := fmt.Sprintf(footerQuery, types.QuoteString(name))
	res, err := s.askSession(ctx, query, p)
	for heading := ""; err == nil; res, err = s.page(ctx, query, p) {
		for res.Next() {
			if string(res.Row()[0]) != heading {
				heading = string(res.Row()[0])
				_, _ = fmt.Fprintln(s.out, heading)
			}
			_, _ = fmt.Fprintln(s.out, "    "+printable(string(res.Row()[1]))) // Flush reports an error
		}
		if p.PageState = res.PageState; p.PageState == nil || res.Err() != nil {
			return cmp.Or(res.Err(), s.out.Flush())
		}
	}
	return err
}

// columnsOfDatabase returns the schema, table and name of each column, for completion. It has a session of its own,
// because an error or a timeout would end the user's transaction.
func (s *shell) columnsOfDatabase(ctx context.Context) ([][][]byte, error) {
	conn, err := s.dial(ctx, s.conn.Addr(), true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // it has only read
	_, rows, err := s.rowsOn(ctx, conn, "SELECT table_schema, table_name, column_name FROM information_schema.columns")
	return rows, err
}

// databaseNames lists the databases. A server that refuses the query has none.
func (s *suggester) databaseNames(ctx context.Context) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, catalogWait)
	defer cancel()
	_, rows, _ := s.rows(ctx, databasesQuery)
	for _, r := range rows {
		names = append(names, string(r[0]))
	}
	return names
}

// appendShown appends a value as tables show it. Inside a database, NULL is empty, as in psql.
func appendShown(dst []byte, t *types.Type, value []byte) []byte {
	if pgtext.NameOf(t) != "" {
		return append(dst, value...)
	}
	return t.AppendText(dst, value)
}

package shell

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

// use runs the statement USE name. Inside a database, it selects a schema, or else goes to another database or to a
// keyspace. script has what follows the statement, and may be nil.
func (s *shell) use(ctx context.Context, script *splitter, statement, name string) error {
	owner, _ := dbname.Split(name)
	if s.leftByUse {
		if err := s.enterIfDatabase(ctx, owner); err != nil {
			return err
		}
	}
	if s.database == "" || name == s.database {
		return s.statement(ctx, statement)
	}
	isSchema, isDatabase, err := s.findNamespace(ctx, name)
	switch {
	case err != nil:
		return err
	case isSchema:
		return s.statement(ctx, "SET search_path = "+types.QuoteString(name))
	case isDatabase:
		return s.connectCommand(ctx, quote(name))
	}
	// The server refuses a name that is no keyspace. Otherwise it only sets the search path.
	err = s.statement(ctx, statement)
	if err != nil || owner == s.database || dbname.IsShared(name) || createsSchema(script, name) {
		return err
	}
	database := s.database
	if s.sql.transaction != noTransaction {
		return s.say("Warning: USE has only set the search path, because a transaction cannot leave database %q.", database)
	}
	if err := s.enter(ctx, dbname.Default, name); err != nil {
		return err
	}
	s.leftByUse = true
	return s.say(`You have left database %q for keyspace %q. \c %s returns.`, database, name, quote(database))
}

func (s *shell) enterIfDatabase(ctx context.Context, name string) error {
	_, isDatabase, err := s.findNamespace(ctx, name)
	if err != nil || !isDatabase || name == dbname.Default {
		return err
	}
	return s.connectCommand(ctx, quote(name))
}

const namespaceQuery = `SELECT (SELECT min(nspname) FROM pg_catalog.pg_namespace WHERE nspname = %[1]s),
	(SELECT min(datname) FROM pg_catalog.pg_database WHERE datname = %[1]s)`

// findNamespace looks for a name among the schemas of the current database, and among the databases.
func (s *shell) findNamespace(ctx context.Context, name string) (isSchema, isDatabase bool, err error) {
	res, err := s.askSession(ctx, fmt.Sprintf(namespaceQuery, types.QuoteString(name)), s.params())
	if err != nil {
		return false, false, err
	}
	if !res.Next() {
		return false, false, res.Err()
	}
	return res.Row()[0] != nil, res.Row()[1] != nil, nil
}

// createsSchema reports whether the rest of a script creates a schema. A script may select a schema before that.
func createsSchema(script *splitter, name string) bool {
	create := regexp.MustCompile(`(?i)\bcreate\s+schema\s+(if\s+not\s+exists\s+)?"?` + regexp.QuoteMeta(name) + `\b`)
	return script != nil && create.MatchString(script.script[script.at.Offset:])
}

// noteIfDatabase follows a USE among the keyspaces, which MySQL's users expect to enter a database.
func (s *shell) noteIfDatabase(ctx context.Context, keyspace string) {
	if s.interactive && s.server.isNodedb && keyspace != dbname.Default &&
		slices.Contains(s.words.databaseNames(ctx), keyspace) {
		s.explainToUser(fmt.Sprintf(`Note: %s is a database, but USE has selected it as a keyspace. \c %[1]s enters it, `+
			`so that statements behave as in PostgreSQL.`, keyspace))
	}
}

package integration

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/sqlsession"
)

// client is the smallest server around a Connection.
type client struct {
	*sqlsession.Connection
	t       *testing.T
	notices []string      // their SQLSTATEs
	driver  *query.Engine // if not nil, statements go to it as those of a CQL driver do
	direct  bool          // or as those of HTTP do
}

func connect(t *testing.T, e *query.Engine, database string) *client {
	return connectAs(t, e, database, dialect.Client{Interface: dialect.Shell, Language: dialect.SQL})
}

func connectAs(t *testing.T, e *query.Engine, database string, as dialect.Client) *client {
	c, memory := &client{t: t}, e.Memory().Open()
	var pid int32
	if as.Interface == dialect.Postgres {
		pid = 1 + int32(as.Language)
	}
	if c.direct = as.Interface == dialect.Direct; c.direct || as.Interface == dialect.Driver {
		c.driver = e
	}
	t.Cleanup(memory.Close)
	c.Connection = sqlsession.Open(e.ForSessions(), query.NewSession("", nil), sqlsession.Options{
		PID: pid, Settings: [][2]string{{"language", as.Language.String()}},
		Database: database, Memory: memory, Notify: func(_, state, _ string) { c.notices = append(c.notices, state) },
	})
	t.Cleanup(c.Close)
	c.Last = true
	return c
}

// run returns a result that begins with a text, or else the statement's kind.
func (c *client) run(text string) (string, error) { return c.runUnder(c.t.Context(), text) }

func (c *client) runUnder(ctx context.Context, text string) (string, error) {
	params := &query.Params{Level: c.Level(), Timestamp: query.NoTimestamp}
	if c.driver != nil {
		s := &query.Session{Keyspace: c.Keyspace(), Language: c.Session().Language, Settings: c.Settings(), Direct: c.direct}
		res, err := c.driver.Query(ctx, s, text, params)
		return outcome(text, res), err
	}
	cmd, _ := syntax.ParseCommand(text)
	if err := c.Admit(cmd); err != nil {
		return "", err
	}
	if cmd != nil {
		return c.Command(ctx, cmd)
	}
	p, err := c.Plan(ctx, c.Session().Language, text, nil)
	if err == nil {
		p, err = c.Start(ctx, p)
	}
	if err != nil {
		return "", err
	}
	res, err := c.Run(ctx, p, params)
	return outcome(text, res), err
}

var statementKind = regexp.MustCompile(`^\w+( TABLE| DATABASE)?`)

func outcome(text string, res *query.Result) string {
	if res != nil && len(res.Columns) > 0 && res.Columns[0].Name == "type_of" {
		return eval.TypeName(res.Columns[0].Type)
	}
	if res != nil && res.RowCount == 1 && strings.HasSuffix(text, "-- count") {
		return "counted"
	}
	if res == nil || res.RowCount == 0 || !res.Columns[0].Type.IsText() {
		return statementKind.FindString(strings.Replace(text, " TEMP", "", 1))
	}
	return string(res.Rows[4:]) // a value follows its length
}

// want runs a request, and compares the SQLSTATEs of its notices, followed by its result or its error.
func (c *client) want(text, want string) {
	c.t.Helper()
	c.notices = nil
	got, err := c.run(text)
	if err == nil {
		err = c.Finish(c.t.Context())
	}
	if err != nil {
		got = sqlsession.StateOf(c.Fail(err))
	}
	if got = strings.Join(append(c.notices, got), " "); got != want {
		c.t.Fatalf("%s: got %q, %v; want %q", text, got, err, want)
	}
}

func TestConnectionWithoutAProtocol(t *testing.T) {
	const items, name = "SELECT string_agg(k, ',' ORDER BY k) FROM items", "SELECT current_setting('application_name')"
	e := nodetest.Start(t).Nodes[0].Engine()
	connect(t, e, "").want("CREATE DATABASE shop", "CREATE DATABASE")
	connect(t, e, "shop").want("CREATE TABLE items (k text PRIMARY KEY)", "CREATE TABLE")

	t.Run("a savepoint restores rows and settings", func(t *testing.T) {
		a, b := connect(t, e, "shop"), connect(t, e, "shop")
		a.want("BEGIN", "BEGIN")
		a.want("SET application_name = 'kept'", "SET")
		a.want("INSERT INTO items VALUES ('a')", "INSERT")
		a.want("SAVEPOINT s", "SAVEPOINT")
		a.want("SET application_name = 'undone'", "SET")
		a.want("INSERT INTO items VALUES ('b')", "INSERT")
		a.want(items, "a,b")
		a.want("INSERT INTO items VALUES ('a')", "23505")
		a.want(items, sqlstate.InFailedTransaction)
		a.want("ROLLBACK TO s", "ROLLBACK")
		a.want(name, "kept")
		a.want("SET LOCAL application_name = 'local'", "SET")
		b.want(items, "")
		a.want("COMMIT", "COMMIT")
		b.want(items, "a")
		a.want(name, "kept")
		a.want("COMMIT", sqlstate.NoActiveTransaction+" COMMIT")
	})
	t.Run("a lock lasts until its transaction ends", func(t *testing.T) {
		a, b := connect(t, e, "shop"), connect(t, e, "shop")
		a.want("BEGIN", "BEGIN")
		a.want("LOCK TABLE items", "LOCK TABLE")
		b.want("BEGIN", "BEGIN")
		b.want("LOCK TABLE items NOWAIT", "55P03")
		b.want("COMMIT AND CHAIN", "ROLLBACK")
		a.want("ROLLBACK", "ROLLBACK")
		b.want("LOCK TABLE items", "LOCK TABLE")
	})
	t.Run("a temporary table belongs to its connection", func(t *testing.T) {
		const count = "SELECT count(*)::text FROM notes"
		a, b := connect(t, e, "shop"), connect(t, e, "shop")
		a.want("CREATE TEMP TABLE notes (k int PRIMARY KEY)", "CREATE TABLE")
		a.want(count, "0")
		b.want(count, sqlstate.UndefinedTable)
		a.want("DISCARD ALL", "DISCARD ALL")
		a.want(count, sqlstate.UndefinedTable)
	})
}

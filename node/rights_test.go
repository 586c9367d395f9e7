package node_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/crypto/bcrypt"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// rights is a secured node with the tables ks.t, of six rows, and ks.masked, of two.
type rights struct {
	*testing.T
	address  string
	admin    *wire.Client
	password string // the administrator's
}

func newRights(t *testing.T, address string, settings ...string) rights {
	r := rights{T: t, address: address}
	r.password = secured(t, address, append(settings, "postgres_port", fmt.Sprint(sqlPort))...)
	r.admin = r.dial("admin", r.password)
	r.run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v text)",
		"CREATE TABLE ks.masked (email text MASKED WITH DEFAULT PRIMARY KEY, v int)",
		"INSERT INTO ks.masked (email, v) VALUES ('a', 1)", "INSERT INTO ks.masked (email, v) VALUES ('b', 2)")
	for k := range 6 {
		r.run(fmt.Sprintf("INSERT INTO ks.t (k, v) VALUES (%d, 'clear')", k))
	}
	return r
}

func (r rights) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r rights) dial(user, password string) *wire.Client {
	r.Helper()
	c, err := wire.Dial(r.Context(), at(r.address, cqlPort), wire.ClientOptions{User: user, Password: password})
	r.must(err)
	r.Cleanup(func() { _ = c.Close() })
	return c
}

// sqlAs connects to the PostgreSQL port.
func (r rights) sqlAs(user, password string) *pgconn.PgConn {
	r.Helper()
	c, err := pgconn.Connect(r.Context(), "postgres://"+url.UserPassword(user, password).String()+"@"+
		at(r.address, sqlPort)+"/ks?sslmode=disable")
	r.must(err)
	r.Cleanup(func() { _ = c.Conn().Close() })
	return c
}

// run runs statements as the administrator.
func (r rights) run(statements ...string) {
	r.Helper()
	for _, statement := range statements {
		if _, err := r.admin.Query(r.Context(), statement, nil); err != nil {
			r.Fatalf("%s: %v", statement, err)
		}
	}
}

// recreate returns the statements that make ann a new role, with the password "ann" and some grants.
func (r rights) recreate(grants ...string) []string {
	hash, err := bcrypt.GenerateFromPassword([]byte("ann"), bcrypt.MinCost)
	r.must(err)
	all := []string{"DROP ROLE IF EXISTS ann", fmt.Sprintf("CREATE ROLE ann WITH LOGIN = true AND HASHED PASSWORD = '%s'", hash)}
	for _, grant := range grants {
		all = append(all, "GRANT "+grant+" TO ann")
	}
	return all
}

// ann connects as a new role with some grants.
func (r rights) ann(grants ...string) *wire.Client {
	r.run(r.recreate(grants...)...)
	return r.dial("ann", "ann")
}

// text returns a statement's values and warnings, or its error.
func (r rights) text(c *wire.Client, statement string) string {
	res, err := c.Query(r.Context(), statement, nil)
	if err != nil {
		return err.Error()
	}
	rows, err := res.All()
	r.must(err)
	return fmt.Sprintf("%d rows %s %s", len(rows), rows, res.Warnings)
}

func (r rights) want(c *wire.Client, statement, want string) {
	r.Helper()
	if got := r.text(c, statement); !strings.Contains(got, want) {
		r.Errorf("%s: got %s, want %s", statement, got, want)
	}
}

// post sends an HTTP request as ann.
func (r rights) post(path string, body io.Reader, header ...string) (int, string) {
	r.Helper()
	request, err := http.NewRequestWithContext(r.Context(), http.MethodPost, "http://"+at(r.address, httpPort)+path, body)
	r.must(err)
	request.SetBasicAuth("ann", "ann")
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultClient.Do(request)
	r.must(err)
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(response.Body)
	r.must(err)
	return response.StatusCode, string(answer)
}

// pager opens a result as ann. Each call of next returns the following page of two rows, or its error.
type pager func(r rights, statement string) (next func() string)

func nativePager(r rights, statement string) func() string {
	c, params := r.dial("ann", "ann"), wire.Params{Consistency: 1, PageSize: 2}
	prepared, err := c.Prepare(r.Context(), statement)
	r.must(err)
	return func() string {
		res, err := c.Execute(r.Context(), prepared, &params)
		if err != nil {
			return "error: " + err.Error()
		}
		params.PageState = res.PageState
		rows, err := res.All()
		r.must(err)
		return fmt.Sprintf("%s", rows)
	}
}

func portalPager(r rights, statement string) func() string {
	front := r.sqlAs("ann", "ann").Frontend()
	front.Send(&pgproto3.Parse{Query: statement})
	front.Send(&pgproto3.Bind{})
	return func() (page string) {
		front.Send(&pgproto3.Execute{MaxRows: 2})
		front.Send(&pgproto3.Flush{})
		r.must(front.Flush())
		for {
			m, err := front.Receive()
			r.must(err)
			switch m := m.(type) {
			case *pgproto3.DataRow:
				page += string(m.Values[0])
			case *pgproto3.ErrorResponse:
				return page + "error: " + m.Message
			case *pgproto3.PortalSuspended, *pgproto3.CommandComplete:
				return page
			}
		}
	}
}

func TestRightsApplyToTheNextPage(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r := newRights(t, "127.72.1.1")
	const mask = "ALTER TABLE ks.t ALTER v MASKED WITH DEFAULT"
	const sql = "SELECT v FROM ks.t x ORDER BY k" // all rows are read before the first page
	for _, result := range []struct {
		open      pager
		statement string
	}{{nativePager, "SELECT v FROM ks.t"}, {nativePager, sql}, {portalPager, sql}} {
		for _, c := range []struct {
			before, change []string
			want           string // a page that may be masked is checked by not being clear
		}{
			{nil, []string{"ALTER ROLE ann WITH PASSWORD = 'rotated'"}, "clear"},
			{nil, []string{"ALTER ROLE ann WITH LOGIN = false"}, "not permitted to log in"},
			{nil, []string{"DROP ROLE ann"}, "doesn't exist any more"},
			{nil, r.recreate("ALL ON KEYSPACE ks"), "created again"},
			{nil, []string{"REVOKE SELECT ON ks.t FROM ann"}, "no SELECT permission"},
			{nil, []string{mask}, ""},
			{[]string{mask, "GRANT UNMASK ON ks.t TO ann"}, []string{"REVOKE UNMASK ON ks.t FROM ann"}, ""},
		} {
			r.run("ALTER TABLE ks.t ALTER v DROP MASKED")
			r.run(append(r.recreate("SELECT ON ks.t"), c.before...)...)
			next := result.open(r, result.statement)
			if got := next(); !strings.Contains(got, "clear") {
				t.Fatalf("%s: the first page is %s", result.statement, got)
			}
			r.run(c.change...)
			if got := next(); !strings.Contains(got, c.want) || c.want != "clear" && strings.Contains(got, "clear") {
				t.Errorf("%s, after %s: got %s, want %q", result.statement, c.change, got, c.want)
			}
		}
	}
}

func TestRevokeEndsARunningInsertSelect(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r := newRights(t, "127.72.8.1")
	r.run("CREATE TABLE ks.copy (k int PRIMARY KEY)")
	ann, answer := r.ann("SELECT ON ks.t", "MODIFY ON ks.copy"), make(chan error, 1)
	go func() { // 1.7 million rows
		_, err := ann.Query(t.Context(),
			"INSERT INTO ks.copy (k) SELECT a.k FROM ks.t a, ks.t b, ks.t c, ks.t d, ks.t e, ks.t f, ks.t g, ks.t h", nil)
		answer <- err
	}()
	for len(answer) == 0 && strings.HasPrefix(r.text(r.admin, "SELECT k FROM ks.copy LIMIT 1"), "0 rows") {
		continue // until it has begun to write
	}
	r.run("REVOKE SELECT ON ks.t FROM ann")
	got := fmt.Sprint(<-answer)
	if !strings.Contains(got, "no SELECT permission") || !strings.Contains(got, "rows were already written and are not rolled back") {
		t.Error(got)
	}
}

// TestEndedLoginClosesItsConnection: the driver has to reconnect, or it would be refused forever.
func TestEndedLoginClosesItsConnection(t *testing.T) {
	r := newRights(t, "127.72.2.1")
	old := r.ann()
	r.run(r.recreate()...)
	r.want(old, "SELECT * FROM system_schema.no_such_table", "created again")
	<-old.Done()
}

func TestTracesArePrivateAndHaveNoPasswords(t *testing.T) {
	r := newRights(t, "127.72.3.1")
	for _, statement := range []string{
		"CREATE ROLE a WITH PASSWORD = 'hunter2'", "CREATE ROLE a WITH PASSWORD = 'hunter2'",
		"CREATE ROLE b WITH PASSWORD 'hunter2'", "CREATE ROLE b WITH PASSWORD = hunter2",
		`CREATE ROLE b WITH PASSWORD = "hunter2"`, "CREATE ROLE b WITH PASSWORD = 'it's hunter2'",
		"CREATE ROLE b WITH PASSWORD = 'a'hunter2'", "CREATE ROLE b WITH PASSWORD = 'hunter2",
		"CREATE ROLE b# WITH PASSWORD = 'hunter2'", "CREATE ROLE 'b WITH PASSWORD = 'hunter2'",
		"CRATE ROLL b WITH PASWORD = 'hunter2'", "CREATE USER b IDENTIFIED BY 'hunter2'", "ALTER USER b 'hunter2'",
		"SELECT 1; ALTER ROLE b WITH PASSWORD : 'hunter2'", "ALTER ROLE b WITH HASHED PASSWORD = 'hunter2'",
		`CREATE "ROLE b WITH PASSWORD = 'hunter2'`,
	} {
		if _, err := r.admin.Trace(t.Context(), statement, nil); strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%s: %v", statement, err)
		}
	}
	const sessions, events = "SELECT parameters FROM system_traces.sessions", "SELECT activity FROM system_traces.events"
	if all := r.text(r.admin, sessions) + r.text(r.admin, events); strings.Contains(all, "hunter2") {
		t.Errorf("the traces have a password: %s", all)
	}
	ann := r.ann()
	r.want(ann, events, "0 rows [] ")
	_, err := ann.Trace(t.Context(), "SELECT key FROM system.local", nil)
	r.must(err)
	r.want(ann, sessions, "1 rows")
	r.want(ann, events, "Parsed and planned")
	r.want(ann, "SELECT s.request FROM system_traces.sessions s", "1 rows")
	r.want(r.ann(), sessions, "0 rows [] ")
	r.want(r.ann("SELECT ON KEYSPACE system_traces"), sessions, "17 rows")
}

func TestSQLScansMaskedPartitionKey(t *testing.T) {
	r := newRights(t, "127.72.4.1")
	ann := r.ann("SELECT ON KEYSPACE ks")
	r.want(ann, "SELECT email FROM ks.masked m", "2 rows [[****] [****]]")
	r.want(ann, "SELECT email FROM ks.masked m WHERE email = 'a'", "0 rows")
	r.want(ann, "SELECT a.email FROM ks.masked a JOIN ks.masked b ON a.email = b.email", "4 rows")
	r.want(ann, "SELECT v FROM ks.masked WHERE token(email) > 0", "SELECT_MASKED")
}

// TestWritesKeepMasks: no write shows a masked value, or finds a row by one, without the permission that it lists.
func TestWritesKeepMasks(t *testing.T) {
	r := newRights(t, "127.46.5.1")
	r.must(r.sqlAs("admin", r.password).Exec(t.Context(), `CREATE SCHEMA app;
		CREATE TABLE app.p (id integer PRIMARY KEY, team integer, code text, n integer, tag text UNIQUE, UNIQUE (team, code));
		CREATE TABLE app.keyed (code text PRIMARY KEY, n integer);
		ALTER TABLE app.p ALTER code MASKED WITH DEFAULT; ALTER TABLE app.keyed ALTER code MASKED WITH DEFAULT;
		INSERT INTO app.p VALUES (1, 1, 'secret', 0, 'a'), (2, 2, 'secret', 0, 'b');
		INSERT INTO app.keyed VALUES ('secret', 0)`).Close())
	const byCode = "INSERT INTO app.p (id, team, code) VALUES (9, 1, 'secret') ON CONFLICT "
	const nothing, lookup, unmask = 0, 1, 2
	for given, grant := range []string{nothing: "SELECT", lookup: "SELECT_MASKED", unmask: "UNMASK"} {
		r.run(r.recreate("SELECT, MODIFY, " + grant + " ON ALL KEYSPACES")...)
		ann := r.sqlAs("ann", "ann")
		for _, c := range []struct {
			needs     int
			statement string
		}{
			{lookup, byCode + "(team, code) DO UPDATE SET n = 1 RETURNING id"},
			{lookup, byCode + "ON CONSTRAINT p_team_code_key DO UPDATE SET n = 1"},
			{lookup, "INSERT INTO app.keyed VALUES ('secret', 1) ON CONFLICT (code) DO UPDATE SET n = 1"},
			{lookup, "INSERT INTO ks.masked (email) VALUES ('a') RETURNING v"},
			{lookup, "INSERT INTO ks.masked (email) VALUES ('a') ON CONFLICT DO NOTHING"},
			{nothing, byCode + "DO NOTHING"},
			{nothing, "INSERT INTO app.keyed VALUES ('secret', 1) ON CONFLICT DO NOTHING"},
			{nothing, "INSERT INTO app.keyed (code) VALUES ('" + grant + "') RETURNING n"},
			{nothing, "INSERT INTO app.p (id, tag) VALUES (9, 'a') ON CONFLICT (tag) DO UPDATE SET n = 1 RETURNING id"},
			{unmask, "INSERT INTO app.p (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET n = length(p.code)"},
			{unmask, "UPDATE app.p SET n = 1 RETURNING to_json(p)"},
			{unmask, "UPDATE app.p SET n = 1 RETURNING (SELECT max(i) FROM generate_series(1, length(code)) i)"},
			{unmask, "UPDATE app.keyed SET n = 1 WHERE code = 'secret'"},
			{unmask, "DELETE FROM app.p WHERE id = 7 RETURNING code"},
			{unmask, "UPDATE ks.masked SET v = 1 WHERE email = 'a' IF v = 5"},
		} {
			err := ann.Exec(t.Context(), c.statement).Close()
			if refused := strings.Contains(fmt.Sprint(err), "42501"); refused != (given < c.needs) || !refused && err != nil {
				t.Errorf("with %s, %s: got %v", grant, c.statement, err)
			}
		}
		const duplicate = "UPDATE app.p SET team = 1 WHERE id = 2"
		for _, statement := range []string{duplicate, "BEGIN; " + duplicate + "; COMMIT"} {
			got := fmt.Sprint(ann.Exec(t.Context(), statement).Close())
			if !strings.Contains(got, "23505") || strings.Contains(got, "secret") != (given == unmask) {
				t.Errorf("with %s, %s: got %s", grant, statement, got)
			}
		}
	}
}

func TestGlobalIndexKeepsMasks(t *testing.T) {
	r := newRights(t, "127.61.9.1")
	r.run("CREATE INDEX by_v ON ks.t (v) USING 'global'", "ALTER TABLE ks.t ALTER v MASKED WITH DEFAULT")
	r.want(r.admin, "SELECT k FROM ks.t WHERE v = 'clear'", "6 rows")
	r.want(r.admin, `SELECT * FROM ks."by_v$entries"`, "does not exist")
	r.want(r.ann(), "SELECT k FROM ks.t WHERE v = 'clear'", "SELECT permission")
	ann := r.ann("SELECT ON KEYSPACE ks")
	r.want(ann, "SELECT k FROM ks.t WHERE v IN ('clear')", "SELECT_MASKED")
	r.want(ann, "SELECT k FROM ks.t m WHERE v = 'clear'", "0 rows")
	r.want(ann, "SELECT k FROM ks.t m WHERE v = '****'", "6 rows")
}

func TestGuardrailsInSQL(t *testing.T) {
	r := newRights(t, "127.72.5.1", "partition_keys_in_select_warn_threshold", "1",
		"partition_keys_in_select_fail_threshold", "2", "read_consistency_levels_warned", "ONE,LOCAL_ONE,QUORUM,LOCAL_QUORUM",
		"column_value_size_warn_threshold", "4B")
	r.want(r.admin, "SELECT v FROM ks.t x WHERE k = 1", "read_consistency_levels")
	r.want(r.admin, "SELECT v FROM ks.t x WHERE k IN (1, 2)", "warning threshold of 1")
	r.want(r.admin, "SELECT v FROM ks.t x WHERE k IN (1, 2, 3)", "failure threshold of 2")
	r.want(r.admin, "SELECT a.v FROM ks.t a JOIN ks.t b ON a.k + 1 = b.k", "5 rows")
	r.want(r.admin, "INSERT INTO ks.t SELECT * FROM ks.t", "column_value_size")
}

func TestInternalKeyspacesAndReplays(t *testing.T) {
	r := newRights(t, "127.72.6.1")
	const replication = " WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
	ann := r.ann("ALL ON ALL KEYSPACES")
	r.want(ann, "CREATE KEYSPACE nodedb_http"+replication, "Only superusers")
	r.want(ann, "CREATE KEYSPACE nodedb_import"+replication, "GRANT ALL ON KEYSPACE nodedb_import")
	lwt := func() (int, string) {
		const body = `{"cql": "INSERT INTO ks.t (k, v) VALUES (1, 'other') IF NOT EXISTS"}`
		return r.post("/v1/query", strings.NewReader(body), "Idempotency-Key", "one")
	}
	for range 2 {
		if status, answer := lwt(); status != http.StatusOK || !strings.Contains(answer, "clear") {
			t.Fatal(status, answer)
		}
	}
	for _, statement := range []string{
		"SELECT * FROM nodedb_http.answers", "SELECT * FROM nodedb_http.answers a", "TRUNCATE nodedb_http.answers",
		"DROP TABLE nodedb_http.answers", "DROP KEYSPACE nodedb_http", "GRANT SELECT ON KEYSPACE nodedb_http TO ann",
	} {
		r.want(ann, statement, "Only superusers")
	}
	r.run("CREATE KEYSPACE nodedb_import" + replication)
	r.want(ann, "DROP KEYSPACE nodedb_import", "no DROP permission")
	r.run("GRANT ALL ON KEYSPACE nodedb_import TO ann", "REVOKE ALL ON ALL KEYSPACES FROM ann")
	r.want(ann, "CREATE KEYSPACE IF NOT EXISTS nodedb_import"+replication, "0 rows")
	if status, answer := lwt(); status != http.StatusForbidden || strings.Contains(answer, "clear") {
		t.Errorf("a replay after REVOKE: %d %s", status, answer)
	}
}

// unread fails the test if the server asks for the body.
type unread struct{ t *testing.T }

func (u unread) Read([]byte) (int, error) {
	u.t.Error("the body was read")
	return 0, io.EOF
}

func TestUploadIsAuthorizedBeforeItIsRead(t *testing.T) {
	r := newRights(t, "127.72.7.1")
	r.run(r.recreate("SELECT ON KEYSPACE ks")...)
	for _, path := range []string{"/v1/load/ks/t", "/v1/load/ks/t?dry-run=true", "/v1/load/ks/new?create=true"} {
		header := []string{"Expect", "100-continue", "Connection", "close"}
		if status, answer := r.post(path, io.MultiReader(strings.NewReader("P"), unread{t}), header...); status != http.StatusForbidden {
			t.Errorf("%s: %d %s", path, status, answer)
		}
	}
	r.run("GRANT CREATE ON KEYSPACE ks TO ann")
	if status, answer := r.post("/v1/load/ks/new?create=true", strings.NewReader("k\n1\n")); status != http.StatusOK {
		t.Errorf("with CREATE: %d %s", status, answer)
	}
}

func TestReaderCannotLockRows(t *testing.T) {
	r := newRights(t, "127.46.6.1")
	admin := r.sqlAs("admin", r.password)
	r.must(admin.Exec(t.Context(), "CREATE SCHEMA app; CREATE TABLE app.n (id integer PRIMARY KEY, n integer); "+
		"INSERT INTO app.n VALUES (1, 0)").Close())
	for grant, conflicts := range map[string]bool{"SELECT": false, "SELECT, MODIFY": true} {
		r.run(r.recreate(grant + " ON ALL KEYSPACES")...)
		ann := r.sqlAs("ann", "ann")
		err := ann.Exec(t.Context(), "BEGIN; SELECT * FROM app.n WHERE id = 1 FOR UPDATE").Close()
		if strings.Contains(fmt.Sprint(err), "42501") == conflicts {
			t.Errorf("FOR UPDATE with %s gave %v", grant, err)
		}
		err = admin.Exec(t.Context(), "SELECT * FROM app.n WHERE id = 1 FOR UPDATE NOWAIT").Close()
		if strings.Contains(fmt.Sprint(err), "55P03") != conflicts {
			t.Errorf("after FOR UPDATE with %s, another lock gave %v", grant, err)
		}
		r.must(ann.Exec(t.Context(), "COMMIT").Close())
	}
}

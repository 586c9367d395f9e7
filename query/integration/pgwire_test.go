package integration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/disk"
)

var address = loopback.Or(fmt.Sprintf("127.71.%d.9", 1+os.Getpid()%250))

// startPostgreSQL runs a node, and gives where its administrator's password comes.
func startPostgreSQL(t testing.TB, c *config.Config) chan string {
	c.Listen, c.Data, c.PostgresPort = address, "data", 15432
	c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = 0, 0, 0, 0
	password := make(chan string, 1)
	n := eval.Must(node.Start(t.Context(), node.Options{Config: c, FS: disk.Crashable(), Logger: slog.New(slog.DiscardHandler), Progress: func(string) {},
		Fatal: func(err error) { t.Error(err) }, Administrator: func(_, p string) { password <- p }}))
	t.Cleanup(func() { eval.Check(n.Close(context.Background())) })
	return password
}

func connectPostgreSQL(t *testing.T, more string) (*pgx.Conn, error) {
	return pgx.Connect(t.Context(), "port=15432 dbname=ks user=admin password=none sslmode=disable host="+address+" "+more)
}

func open(t *testing.T) *pgx.Conn {
	startPostgreSQL(t, config.Default())
	c := eval.Must(connectPostgreSQL(t, ""))
	says(t, c, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE TABLE t (k int PRIMARY KEY, v text)", "CREATE TABLE")
	return c
}

func stateOf(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return fmt.Sprint(err)
}

// says holds a statement's tag, or its SQLSTATE.
func says(t *testing.T, c *pgx.Conn, text, want string, args ...any) {
	t.Helper()
	if tag, err := c.Exec(t.Context(), text, args...); tag.String() != want && stateOf(err) != want {
		t.Errorf("%s: got %s, %v; want %s", text, tag, err, want)
	}
}

func TestValuesComeBack(t *testing.T) {
	c := open(t)
	var number pgtype.Numeric
	eval.Check(number.Scan("-123456789012345678901.05"))
	for i, v := range []struct {
		of    string
		value any
		text  string
	}{
		{"boolean", true, "true"}, {"tinyint", int16(-3), "-3"}, {"bigint", int64(1 << 40), "1099511627776"}, {"float", float32(1.1), "1.1"}, {"double", 1e20, "1e+20"},
		{"text", "'; é $1", "'; é $1"}, {"text", "", ""}, {"blob", []byte{0, 255}, `\x00ff`}, {"decimal", number, "-123456789012345678901.05"},
		{"date", time.Date(1969, 7, 20, 0, 0, 0, 0, time.UTC), "1969-07-20"}, {"timestamp", time.UnixMilli(1500), "1970-01-01 00:00:01.5+00"},
		{"time", pgtype.Time{Microseconds: 61e6, Valid: true}, "00:01:01"}, {"uuid", [16]byte{1}, "01000000-0000-0000-0000-000000000000"}, {"list<int>", []int{1, 2}, "[1, 2]"},
	} {
		says(t, c, fmt.Sprintf("ALTER TABLE t ADD c%d %s", i, v.of), "ALTER TABLE")
		says(t, c, fmt.Sprintf("INSERT INTO t (k, c%d) VALUES ($2, $1)", i), "INSERT 0 1", v.value, 1)
		for format := range int16(2) {
			var got any
			var text string
			err := c.QueryRow(t.Context(), fmt.Sprintf("SELECT c%d, c%[1]d::text FROM t WHERE c%[1]d = $1", i), pgx.QueryResultFormats{format}, v.value).Scan(&got, &text)
			if at, ok := got.(time.Time); ok {
				got = at.In(v.value.(time.Time).Location())
			}
			if err != nil || fmt.Sprint(got) != fmt.Sprint(v.value) || text != v.text {
				t.Errorf("%s, format %d: %v, %s, %v", v.of, format, got, text, err)
			}
		}
	}
}

func TestStatements(t *testing.T) {
	c := open(t)
	for _, step := range [][2]string{
		{"INSERT INTO t (k) SELECT * FROM generate_series(1, 5)", "INSERT 0 5"}, {"UPDATE t SET v = 'a' WHERE k = 9 IF EXISTS", "UPDATE 0"},
		{"SELECT * FROM t WHERE k > 3", "SELECT 2"}, {"SELECT * FROM generate_series(1, 9000)", "SELECT 9000"}, {"SELECT FROM", "42601"}, {"SELECT $1", "08P01"},
		{"BEGIN", "BEGIN"}, {"DELETE FROM t WHERE k = 1", "DELETE 1"}, {"ROLLBACK", "ROLLBACK"},
		{"SET consistency = three; SELECT * FROM t", "58000"}, {"SET consistency TO one", "SET"}, {"SHOW nothing", "42704"},
		{"SELECT * FROM information_schema.columns WHERE table_schema = current_schema()", "SELECT 2"},
		{"SELECT * FROM pg_attribute WHERE attrelid = 't'::regclass AND format_type(atttypid, NULL) = 'integer'", "SELECT 1"},
	} {
		says(t, c, step[0], step[1])
	}
	says(t, c, "SELECT * FROM t WHERE k = $1", "SELECT 1", 1)
	says(t, c, "SELECT * FROM t WHERE k = ANY($1)", "SELECT 2", `{1,"2",77}`)
	says(t, c, "ALTER TABLE t DROP v", "ALTER TABLE")
	says(t, c, "SELECT * FROM t WHERE k = $1", "0A000", 1)
	says(t, c, "SELECT * FROM t WHERE k = $1", "SELECT 1", 1)
}

func TestLanguage(t *testing.T) {
	c := open(t)
	says(t, c, "INSERT INTO t (k) SELECT * FROM generate_series(1, 2)", "INSERT 0 2")
	for _, step := range [][2]string{
		{"SHOW language", "sql"}, {"SELECT avg(k) FROM t", "1.5000000000000000"}, {"SELECT JSON k FROM t WHERE k = 1", `{"k": 1}`},
		{"SET language = 'auto'"}, {"SHOW language", "auto"}, {"SELECT avg(k) FROM t", "1.5000000000000000"},
		{"SELECT log(k * 50) FROM t WHERE k = 2", "4"}, {"SELECT log(k * 50) FROM t x WHERE k = 2", "2"},
		{"SET language TO sql"}, {"SELECT log(k * 50) FROM t WHERE k = 2", "2"},
		{"SET language = auto"}, {"DEALLOCATE ALL"}, {"SHOW language", "auto"}, {"DISCARD ALL"}, {"SHOW language", "sql"},
		{"SET language = auto"}, {"SET language TO DEFAULT"}, {"SHOW language", "sql"},
	} {
		results, err := c.PgConn().Exec(t.Context(), step[0]).ReadAll()
		if err != nil || step[1] != "" && string(results[0].Rows[0][0]) != step[1] {
			t.Errorf("%s: got %+v, %v; want %s", step[0], results, err, step[1])
		}
	}
	says(t, c, "SELECT JSON k FROM t WHERE k = $1", "SELECT 1", 1)
	says(t, c, "SET language = auto", "SET")
	says(t, c, "SELECT k FROM t WHERE k = $1", "SELECT 1", 1)
}

func TestPortalsAndCancel(t *testing.T) {
	c := open(t).PgConn()
	f := c.Frontend()
	for _, m := range []pgproto3.FrontendMessage{&pgproto3.Parse{Query: "SELECT * FROM generate_series(1, 3)"}, &pgproto3.Bind{}, &pgproto3.Execute{MaxRows: 2},
		&pgproto3.Execute{MaxRows: 2}, &pgproto3.Bind{PreparedStatement: "none"}, &pgproto3.Execute{}, &pgproto3.Sync{},
		&pgproto3.Query{String: "SET consistency = one; SELECT count(*) FROM generate_series(1, 1000000000000)"}} {
		f.Send(m)
	}
	eval.Check(f.Flush())
	for want := range strings.FieldsSeq("ParseComplete BindComplete DataRow DataRow PortalSuspended DataRow CommandComplete ErrorResponse ReadyForQuery CommandComplete") {
		if got := fmt.Sprintf("%T", eval.Must(f.Receive())); got != "*pgproto3."+want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
	eval.Check(c.CancelRequest(t.Context()))
	m := eval.Must(f.Receive())
	if _, planned := m.(*pgproto3.RowDescription); planned { // else it was cancelled while it was planned
		m = eval.Must(f.Receive())
	}
	if e, ok := m.(*pgproto3.ErrorResponse); !ok || e.Code != "57014" {
		t.Error(m)
	}
}

func TestCancelStopsPlanning(t *testing.T) {
	c := open(t).PgConn()
	f := c.Frontend()
	var terms []string
	for i := range 12_000 { // planning compares each term of one branch with each of the other, for seconds
		terms = append(terms, fmt.Sprint("k=", i))
	}
	f.Send(&pgproto3.Query{String: "SET consistency = one; SELECT k FROM t WHERE (" +
		strings.Join(terms[:6000], " AND ") + ") OR (" + strings.Join(terms[6000:], " AND ") + ")"})
	eval.Check(f.Flush())
	eval.Must(f.Receive()) // SET is done
	eval.Check(c.CancelRequest(t.Context()))
	m := eval.Must(f.Receive())
	if e, ok := m.(*pgproto3.ErrorResponse); !ok || e.Code != "57014" {
		t.Errorf("got %T %v, want the cancellation before the columns", m, m)
	}
}

func TestLoginByCertificate(t *testing.T) {
	dir, c := t.TempDir(), config.Default()
	eval.Check(errors.Join(certs.Found(dir), certs.IssueNode(dir, address), certs.IssueClient(dir, "admin")))
	c.Authenticator, c.ClientEncryption = "PasswordAuthenticator", "required"
	c.RequireClientAuth, c.CertificateRoles, c.TLSCA = true, true, filepath.Join(dir, "ca.pem")
	c.TLSCert, c.TLSKey = filepath.Join(dir, address+".pem"), filepath.Join(dir, address+".key")
	<-startPostgreSQL(t, c)
	admin, err := connectPostgreSQL(t, fmt.Sprintf("sslmode=verify-full sslrootcert=%s sslcert=%[2]s.pem sslkey=%[2]s.key",
		c.TLSCA, filepath.Join(dir, "admin")))
	if err != nil {
		t.Fatal(err)
	}
	says(t, admin, "SELECT * FROM system_auth.roles", "SELECT 1")
}

func TestLoginsAndTLS(t *testing.T) {
	dir, c := t.TempDir(), config.Default()
	eval.Check(errors.Join(certs.Found(dir), certs.IssueNode(dir, address)))
	c.Authenticator, c.Authorizer, c.ClientEncryption = "PasswordAuthenticator", "CassandraAuthorizer", "required"
	c.TLSCert, c.TLSKey = filepath.Join(dir, address+".pem"), filepath.Join(dir, address+".key")
	c.AuditLog = filepath.Join(dir, "audit")
	password, secure := " password="+<-startPostgreSQL(t, c), "sslmode=verify-full sslrootcert="+filepath.Join(dir, "ca.pem")
	for with, want := range map[string]string{password: "28000", secure: "28P01"} {
		if _, err := connectPostgreSQL(t, with); stateOf(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	checkCancelEndsTLS(t, filepath.Join(dir, "ca.pem"))
	admin := eval.Must(connectPostgreSQL(t, secure+password))
	says(t, admin, "CREATE ROLE guest WITH PASSWORD = 'none' AND LOGIN = true; SELECT * FROM system_auth.roles", "SELECT 2")
	says(t, eval.Must(connectPostgreSQL(t, secure+" user=guest")), "SELECT * FROM system_auth.roles", "42501")
	if log := eval.Must(os.ReadFile(c.AuditLog)); !regexp.MustCompile(`"client":"[\d.]+","role":"guest","category":"AUTH"`).Match(log) {
		t.Errorf("logins are checked and kept by address, without the port:\n%s", log)
	}
}

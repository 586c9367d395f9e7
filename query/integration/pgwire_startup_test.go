package integration

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/sql/eval"
)

// answers checks the summary of the responses to a simple query.
func answers(t *testing.T, c *pgconn.PgConn, request, want string) {
	t.Helper()
	if got := exchange(c, request); !strings.Contains(got, want) {
		t.Errorf("%s: got %s, want %s", request, got, want)
	}
}

func TestStartupParameters(t *testing.T) {
	open(t)
	for given, want := range map[string]string{
		``: `"ks" "LOCAL_QUORUM" "UTC" "off" ""`,
		`search_path=a,b TimeZone=Asia/Tokyo application_name=x`:                  `"a,b" "LOCAL_QUORUM" "Asia/Tokyo" "off" "x"`,
		`options='-c consistency=all --default-transaction-read-only=on'`:         `"ks" "ALL" "UTC" "on" ""`,
		`options='-csearch_path=a,\\ b -c application_name=x' application_name=y`: `"a, b" "LOCAL_QUORUM" "UTC" "off" "y"`,
	} {
		c := eval.Must(connectPostgreSQL(t, given))
		answers(t, c.PgConn(), "SET search_path = z; SET consistency = two; DISCARD ALL", "DISCARD ALL")
		answers(t, c.PgConn(), "SELECT current_setting('search_path'), current_setting('consistency'), current_setting('timezone'), "+
			"current_setting('transaction_read_only'), current_setting('application_name')", want)
	}
}

// Drivers take settings from their environment, and some of their users cannot change those.
func TestNoSettingPreventsALogin(t *testing.T) {
	open(t)
	for given, named := range map[string]string{
		`geqo=off`: "geqo", `TimeZone=PST`: "PST", `client_encoding=LATIN1`: "LATIN1", `DateStyle=iso,dmy`: "dmy",
		`options='-x -c consistency=all'`: "-x", `replication=database`: "replication", `extra_float_digits=0`: "extra_float_digits",
	} {
		cfg := eval.Must(pgconn.ParseConfig("port=15432 sslmode=disable application_name=x host=" + address + " " + given))
		var warnings []string
		cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { warnings = append(warnings, n.Severity+" "+n.Message) }
		c, err := pgconn.ConnectConfig(t.Context(), cfg)
		if err != nil || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "WARNING") || !strings.Contains(warnings[0], named) {
			t.Errorf("%s: got %v and %q, want one warning about %s", given, err, warnings, named)
			continue
		}
		for name, want := range map[string]string{
			"application_name": "x", "TimeZone": "UTC", "client_encoding": "UTF8", "DateStyle": "ISO, MDY",
		} {
			if got := c.ParameterStatus(name); got != want {
				t.Errorf("%s: the client is told that %s is %q, want %q", given, name, got, want)
			}
		}
		if named == "-x" {
			answers(t, c, "SHOW consistency", `"ALL"`)
		}
	}
}

// libpq sends a CancelRequest over TLS, and reports a failure if the connection ends without TLS's closing alert.
func checkCancelEndsTLS(t *testing.T, caFile string) {
	t.Helper()
	socket := eval.Must(net.Dial("tcp", net.JoinHostPort(address, "15432")))
	defer func() { _ = socket.Close() }()
	eval.Must(socket.Write(encoded(&pgproto3.SSLRequest{})))
	eval.Must(socket.Read(make([]byte, 1)))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(eval.Must(os.ReadFile(caFile)))
	// Version 1.3 would hide the type of a record.
	secure := tls.Client(socket, &tls.Config{RootCAs: roots, ServerName: address, MaxVersion: tls.VersionTLS12})
	eval.Must(secure.Write(encoded(&pgproto3.CancelRequest{ProcessID: 1, SecretKey: make([]byte, 4)})))
	const alertRecord = 21
	if rest, err := io.ReadAll(socket); err != nil || len(rest) == 0 || rest[0] != alertRecord {
		t.Errorf("the connection ended with %x, %v; want an alert", rest, err)
	}
}

// greet sends a startup packet of a protocol version, and returns the first response.
func greet(t *testing.T, version uint32, parameters map[string]string) pgproto3.BackendMessage {
	socket := eval.Must(net.Dial("tcp", net.JoinHostPort(address, "15432")))
	t.Cleanup(func() { _ = socket.Close() })
	packet := encoded(&pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: parameters})
	binary.BigEndian.PutUint32(packet[4:], version)
	eval.Must(socket.Write(packet))
	return eval.Must(pgproto3.NewFrontend(socket, socket).Receive())
}

func TestVersionNegotiation(t *testing.T) {
	startPostgreSQL(t, config.Default())
	for _, c := range []struct {
		version      uint32
		option, want string
	}{
		{3 << 16, "application_name", "*pgproto3.AuthenticationOk"},
		{3<<16 | 2, "application_name", "NegotiateProtocolVersion &{196608 []}"},
		{3<<16 | 9999, "_pq_.test", "NegotiateProtocolVersion &{196608 [_pq_.test]}"},
		{3 << 16, "_pq_.test", "NegotiateProtocolVersion &{196608 [_pq_.test]}"},
		{4 << 16, "application_name", "0A000"},
	} {
		m := greet(t, c.version, map[string]string{"user": "u", c.option: "x"})
		if got := fmt.Sprintf("%T %[1]v", m); !strings.Contains(got, c.want) {
			t.Errorf("%x: got %s, want %s", c.version, got, c.want)
		}
	}
}

// startSleeping returns once a long statement runs.
func startSleeping(c *pgconn.PgConn) {
	c.Frontend().Send(&pgproto3.Query{String: "RESET ALL; SELECT pg_sleep(600)"})
	eval.Check(c.Frontend().Flush())
	eval.Must(c.Frontend().Receive()) // RESET is done
}

func wantError(t *testing.T, c *pgconn.PgConn, state string) {
	t.Helper()
	eval.Check(c.Conn().SetDeadline(time.Now().Add(20 * time.Second)))
	for {
		if e, ok := eval.Must(c.Frontend().Receive()).(*pgproto3.ErrorResponse); ok {
			if e.Code != state {
				t.Errorf("got %v, want %s", e, state)
			}
			return
		}
	}
}

func TestCancelAtTheConnectionLimit(t *testing.T) {
	c := open(t).PgConn()
	for range pgwire.MaxConnections - 1 {
		greet(t, pgproto3.ProtocolVersion30, map[string]string{"user": "u"})
	}
	if _, err := connectPostgreSQL(t, ""); stateOf(err) != "53300" {
		t.Fatalf("got %v, want too many connections", err)
	}
	startSleeping(c)
	eval.Check(c.CancelRequest(t.Context()))
	wantError(t, c, "57014")
}

func TestIdleTimeouts(t *testing.T) {
	startPostgreSQL(t, config.Default())
	for statement, state := range map[string]string{
		"SET idle_session_timeout = 1": "57P05", "BEGIN; SET idle_in_transaction_session_timeout = 1": "25P03",
	} {
		c := eval.Must(connectPostgreSQL(t, "")).PgConn()
		answers(t, c, statement, "SET")
		wantError(t, c, state)
	}
}

func TestSCRAMAndRoles(t *testing.T) {
	c := config.Default()
	c.Authenticator, c.Authorizer = "PasswordAuthenticator", "CassandraAuthorizer"
	password := <-startPostgreSQL(t, c)
	admin := eval.Must(connectPostgreSQL(t, "require_auth=scram-sha-256 password="+password))
	says(t, admin, "CREATE ROLE ann WITH PASSWORD = 'pässwörd' AND LOGIN = true", "CREATE ROLE")
	var hash string
	eval.Check(admin.QueryRow(t.Context(), "SELECT salted_hash FROM system_auth.roles WHERE role = 'ann'").Scan(&hash))
	if len(hash) != 60 {
		t.Errorf("salted_hash is more than bcrypt's hash: %s", hash)
	}
	says(t, admin, "CREATE ROLE old WITH HASHED PASSWORD = '"+hash+"' AND LOGIN = true", "CREATE ROLE")
	old := eval.Must(connectPostgreSQL(t, "require_auth=password user=old password=pässwörd")).PgConn()
	ann := eval.Must(connectPostgreSQL(t, "require_auth=scram-sha-256 user=ann password=pässwörd")).PgConn()
	answers(t, ann, "SELECT current_user, current_setting('is_superuser'), current_database()", `"ann" "off" "ks"`)
	for _, user := range []string{"ann", "old", "nobody"} {
		if _, err := connectPostgreSQL(t, "user="+user); stateOf(err) != "28P01" {
			t.Errorf("%s with a wrong password: %v", user, err)
		}
	}

	answers(t, ann, "DECLARE c CURSOR WITH HOLD FOR SELECT * FROM system_auth.roles", "42501")
	answers(t, ann, "BEGIN; LOCK system_auth.roles IN ACCESS SHARE MODE", "42501")
	answers(t, ann, "ROLLBACK", "ROLLBACK")
	startSleeping(old)
	cancel := fmt.Sprintf("SELECT pg_cancel_backend(%d)", old.PID())
	answers(t, ann, cancel, "42501")
	answers(t, admin.PgConn(), cancel, `["t"]`)
	wantError(t, old, "57014")
}

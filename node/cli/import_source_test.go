package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/types"
)

const importKeyspace = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};"

// relayFrames copies frames, and drops those for which edit returns nil.
func relayFrames(from, to net.Conn, edit func(h wire.Header, body []byte) []byte) {
	defer func() { _ = to.Close() }()
	for head := make([]byte, len(wire.Header{}.Append(nil))); ; {
		if _, err := io.ReadFull(from, head); err != nil {
			return
		}
		h, bad := wire.DecodeHeader(head)
		body := make([]byte, h.Length)
		if _, err := io.ReadFull(from, body); cmp.Or(bad, err) != nil {
			return
		}
		if body = edit(h, body); body != nil {
			_, _ = to.Write(append(h.Append(nil), body...))
		}
	}
}

// asCassandra serves a node with protocol 4 and without row markers. refuse may fail any prepared statement.
func asCassandra(t *testing.T, db *nodetest.Cluster, refuse func(*wire.Params) *wire.Error) string {
	return relayAsCassandra(t, db, func(h wire.Header, body []byte) *wire.Error {
		var request wire.Execute
		if h.Op == wire.OpExecute && request.Decode(body, h.Version) == nil {
			return refuse(&request.Params)
		}
		return nil
	})
}

// relayAsCassandra is asCassandra for all requests. inspect may refuse a request, or change its body in place.
func relayAsCassandra(t *testing.T, db *nodetest.Cluster, inspect func(wire.Header, []byte) *wire.Error) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); running.Wait() })
	serve := func(client net.Conn) {
		server, err := net.Dial("tcp", db.Hosts()[0])
		if err != nil {
			t.Error(err)
			return
		}
		running.Go(func() { relayFrames(server, client, func(_ wire.Header, body []byte) []byte { return body }) })
		relayFrames(client, server, func(h wire.Header, body []byte) []byte {
			var refusal *wire.Error
			switch {
			case h.Version > wire.V4:
				refusal = wire.Errorf(wire.CodeProtocol, "unsupported protocol version")
			case bytes.Contains(body, []byte("row_writetime")):
				refusal = wire.Errorf(wire.CodeInvalid, "unknown function")
			default:
				refusal = inspect(h, body)
			}
			if refusal == nil {
				return body
			}
			frame := wire.BeginFrame(nil, wire.Header{Version: h.Version, Response: true, Stream: h.Stream, Op: wire.OpError})
			_, _ = client.Write(wire.EndFrame(refusal.Append(frame, h.Version), 0))
			return nil
		})
	}
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() { serve(client) })
		}
	})
	return listener.Addr().String()
}

func wantImport(t *testing.T, args string, status int, texts ...string) string {
	t.Helper()
	defer useLogin(credentials.Me{})
	output, got := runCaptured(t, "import "+args)
	for _, text := range texts {
		if got != status || !strings.Contains(output, text) {
			t.Fatalf("import %s: want status %d and %q, got %d:\n%s", args, status, text, got, output)
		}
	}
	return output
}

// firstValue runs a query as a role whose password is its name.
func firstValue(t *testing.T, db *nodetest.Cluster, role, query string) ([]byte, error) {
	s, err := session.Open(t.Context(), session.Options{Hosts: db.Hosts(), Consistency: uint16(consistency.One),
		Connect: wire.ClientOptions{User: role, Password: role}})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	rows, err := s.Rows(t.Context(), query)
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0][0], nil
}

func TestImportFromAStrainedSource(t *testing.T) {
	source, target := nodetest.Start(t), nodetest.Start(t)
	source.Exec(importKeyspace + `CREATE TABLE ks.t (p int, c int, v int, PRIMARY KEY (p, c)); SET language = 'sql';
		INSERT INTO ks.t (p, c, v) SELECT g % 40, g, g FROM generate_series(1, 120) g`)
	through := func(refusal *wire.Error, fails func(p *wire.Params, after, to int64) bool) string {
		return asCassandra(t, source, func(p *wire.Params) *wire.Error {
			if len(p.Values) == 2 && len(p.Values[0]) == 8 && fails(p, types.Int64(p.Values[0]), types.Int64(p.Values[1])) {
				return refusal
			}
			return nil
		}) + " " + target.Hosts()[0]
	}
	tombstones := wire.Errorf(wire.CodeReadFailure, "READ_TOO_MANY_TOMBSTONES")
	wantImport(t, through(tombstones, func(p *wire.Params, after, to int64) bool {
		return p.PageSize > 1 || to-after > 1<<58 || to-after > 1<<56 && p.PageState != nil
	}), 0, "120 rows read", "120 written")
	wantImport(t, through(wire.Errorf(wire.CodeReadTimeout, "timed out"), func(p *wire.Params, _, _ int64) bool {
		return p.PageSize > 2
	})+" --verify", 0, "120 rows compared", " 0 differ")

	value, err := firstValue(t, source, "", "SELECT token(p) FROM ks.t WHERE p = 7")
	if err != nil {
		t.Fatal(err)
	}
	token := types.Int64(value)
	wantImport(t, through(tombstones, func(p *wire.Params, after, to int64) bool {
		return after < token && token <= to && (p.PageSize > 1 || p.PageState != nil)
	}), exitFailed, "the partition p = 7", "tombstone_failure_threshold")
	wantImport(t, through(tombstones, func(_ *wire.Params, after, to int64) bool {
		return after < token && token <= to
	}), exitFailed, fmt.Sprint("token(p) = ", token))
}

func TestImportOfKeysAtConsistencyOne(t *testing.T) {
	source, target := nodetest.Start(t), nodetest.Start(t)
	source.Exec(importKeyspace + `CREATE TABLE ks.t (k int PRIMARY KEY) WITH default_time_to_live = 9000;
		INSERT INTO ks.t (k) VALUES (1); INSERT INTO ks.t (k) VALUES (2)`)
	var quorums atomic.Int32
	args := asCassandra(t, source, func(p *wire.Params) *wire.Error {
		if p.Consistency == uint16(consistency.LocalQuorum) {
			quorums.Add(1)
		}
		return nil
	}) + " " + target.Hosts()[0] + " --source-consistency "
	wantImport(t, args+"any", exitUsage, "LOCAL_QUORUM")
	wantImport(t, args+"one", 0, "needs care (key_only): ks.t", "may never expire here")
	ttl, err := firstValue(t, target, "", "SELECT row_ttl(k) FROM ks.t")
	if err != nil || ttl != nil || quorums.Load() != 0 {
		t.Errorf("TTL %v (%v), after %d reads at a quorum", ttl, err, quorums.Load())
	}
	source.Exec("DELETE FROM ks.t WHERE k = 2")
	if wantImport(t, args+"one", 0, " 1 deleted"); quorums.Load() == 0 {
		t.Error("a row was deleted on the word of one replica")
	}
}

func TestImportOfRolesWithAClientCertificate(t *testing.T) {
	keys := t.TempDir()
	if err := errors.Join(certs.Found(keys), certs.IssueNode(keys, "127.0.0.1"), certs.IssueClient(keys, "me")); err != nil {
		t.Fatal(err)
	}
	set := nodetest.Setting
	source := nodetest.Start(t, set("client_encryption", "required"), set("require_client_auth", "true"),
		set("tls_ca", keys+"/ca.pem"), set("tls_cert", keys+"/127.0.0.1.pem"), set("tls_key", keys+"/127.0.0.1.key"))
	target := nodetest.Start(t, set("authenticator", "PasswordAuthenticator"), set("authorizer", "CassandraAuthorizer"))
	role := func(name string, superuser bool) string {
		hash, _ := bcrypt.GenerateFromPassword([]byte(name), bcrypt.MinCost)
		return fmt.Sprintf("CREATE ROLE %s WITH LOGIN = true AND SUPERUSER = %t AND HASHED PASSWORD = '%s';", name, superuser, hash)
	}
	target.Exec(role("boss", true))
	source.Exec(importKeyspace + role("app", false) + role("cassandra", true) + `CREATE ROLE boss; CREATE ROLE readers;
		CREATE TABLE ks."T" (k int PRIMARY KEY); CREATE TABLE ks.secret (k int PRIMARY KEY);
		GRANT SELECT ON ks."T" TO readers; GRANT readers TO app; GRANT boss TO app`)
	args := fmt.Sprintf("%s %s -u boss -p boss --roles --source-ca %s/ca.pem", source.Hosts()[0], target.Hosts()[0], keys)
	wantImport(t, args, exitFailed, "the source")
	args += fmt.Sprintf(" --source-cert %s/me.pem --source-key %[1]s/me.key", keys)
	wantImport(t, args, 0, "roles: 2 new, 2 skipped, 2 grants", "default password", "membership in boss", "SCRAM")
	target.Exec("REVOKE readers FROM app; TRUNCATE nodedb_import.marks") // as if the import had been killed before this grant
	wantImport(t, args, 0, "roles: 0 new, 2 skipped, 1 grants")
	if _, err := firstValue(t, target, "app", `SELECT * FROM ks."T"`); err != nil {
		t.Error(err)
	}
	if _, err := firstValue(t, target, "app", "SELECT * FROM ks.secret"); err == nil {
		t.Error("app has the rights of the target's role boss")
	}
	res, err := http.Post(strings.Replace(target.URL(), "//", "//app:app@", 1)+"/v1/query", "application/json",
		strings.NewReader(`{"cql": "SELECT * FROM ks.\"T\""}`))
	if err != nil {
		t.Fatal(err)
	}
	if _ = res.Body.Close(); res.StatusCode != http.StatusOK {
		t.Error("over HTTP:", res.Status)
	}
}

func TestImportCheck(t *testing.T) {
	source, target := nodetest.Start(t), nodetest.Start(t)
	source.Exec(importKeyspace + `CREATE ROLE app; CREATE TABLE ks.a (k int PRIMARY KEY, n counter);
		CREATE TABLE ks.b (k int PRIMARY KEY, l list<int>); CREATE TABLE ks.c (k int PRIMARY KEY) WITH cdc = true`)
	target.Exec(importKeyspace + "CREATE TABLE ks.a (x int PRIMARY KEY); CREATE TABLE ks.b (k int PRIMARY KEY, l text)")
	before := target.Nodes[0].MetadataState().Catalog
	args := fmt.Sprintf("%s %s --check --roles --http-port %d", source.Hosts()[0], target.Hosts()[0],
		vnodes.ParseAddress(target.Nodes[0].Endpoints().HTTP).Port())
	output := wantImport(t, args+" --json", exitFault, "ks.c: skipped the option cdc")
	var got importCheck
	if err := json.Unmarshal([]byte(output), &got); err != nil || len(got.Problems) != 2 || len(got.Care) != 2 ||
		got.FreeBytes == nil || len(got.Roles.Created) != 1 {
		t.Errorf("%v: %s", err, output)
	}
	wantImport(t, args+" --only ks.c", 0, "1 tables checked, 0 problems")
	if after := target.Nodes[0].MetadataState().Catalog; after.Epoch != before.Epoch || len(after.Roles.Names()) > 0 {
		t.Error("the check changed the target")
	}
	for needed, problems := range map[int64]int{850: 0, 851: 1} {
		r := importCheck{Report: &migrate.Report{NeededBytes: needed}}
		r.compareDisk(&api.Tablespaces{Tablespaces: []api.Tablespace{
			{Name: "default", FreeBytes: 1000}, {Name: "cold", FreeBytes: 1000}}})
		if len(r.Problems) != problems {
			t.Errorf("%d of 1000 bytes: %v", needed, r.Problems)
		}
	}
}

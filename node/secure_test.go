package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// The ports of the nodes that secured starts. Their tests run one at a time, so they can share them on 127.0.0.1.
var (
	cqlPort  = loopback.Ports()
	httpPort = cqlPort + 1
	sqlPort  = cqlPort + 2
)

// at returns IP:PORT of the node that secured has started for an address.
func at(address string, port int) string { return fmt.Sprint(loopback.Or(address), ":", port) }

// secured runs a node that asks for passwords, and gives its address and the first administrator's password.
func secured(t *testing.T, address string, settings ...string) (password string) {
	t.Helper()
	c := config.Default()
	for i := 0; i < len(settings); i += 2 {
		if err := c.Set(settings[i], settings[i+1]); err != nil {
			t.Fatal(err)
		}
	}
	c.Listen, c.Data, c.Authenticator, c.Authorizer = loopback.Or(address), "data", "PasswordAuthenticator", "CassandraAuthorizer"
	c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = cqlPort, httpPort, 0, 0
	made := make(chan string, 1)
	n, err := node.Start(t.Context(), node.Options{
		Config: c, FS: disk.Crashable(), Logger: slog.New(slog.DiscardHandler), Administrator: func(_, password string) { made <- password },
		Fatal: func(err error) { t.Errorf("the node stopped: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return <-made
}

// who may use the operations of the HTTP API: everybody, whoever may log in, roles with grants on the table, or superusers. What the statements of a query need is another matter.
var who = map[string]string{
	"influx-ping": "everybody", "influx-health": "everybody", "influx-write": "grants", "influx-write-v2": "grants", "influx-query": "grants",
	"livez": "everybody", "readyz": "everybody", "accessKey": "logins", "accessKeys": "logins", "revokeAccessKey": "logins",
	"statements": "logins", "resetStatements": "superusers",
	"queries": "superusers", "cancelQuery": "superusers", "slow": "superusers", "histograms": "superusers", "settings": "superusers", "changeSetting": "superusers",
	"jobs": "superusers", "profile": "superusers", "usage": "superusers", "moveSpan": "superusers", "splitSpans": "superusers",
	"node": "logins", "nodeTables": "logins", "endpoints": "logins", "doctor": "superusers", "flush": "superusers", "compact": "superusers", "drain": "superusers",
	"snapshots": "superusers", "takeSnapshot": "superusers", "cutSnapshot": "superusers", "lockWaits": "superusers",
	"renewSnapshot": "superusers",
	"clearSnapshot": "superusers", "snapshotFile": "superusers", "restore": "superusers",
	"restoreCatalog": "superusers", "restoreState": "superusers", "hiddenRows": "superusers", "checkBucket": "superusers",
	"logHeads": "superusers", "logBatches": "superusers", "replicaRanges": "superusers", "replicaRows": "superusers",
	"query": "logins", "batch": "logins", "load": "grants", "changes": "grants", "schema": "logins", "ring": "logins", "metrics": "logins", "openapi": "logins",
	"undo": "grants", "undo-changes": "grants",
	"promWrite": "grants", "promQuery": "grants", "promQueryRange": "grants", "promSeries": "grants", "promLabels": "grants",
	"promQueryForm": "grants", "promQueryRangeForm": "grants", "promSeriesForm": "grants", "promLabelsForm": "grants",
	"promFormatForm": "logins", "promExemplarsForm": "logins",
	"promLabelValues": "grants", "promMetadata": "grants",
	"promFormat": "logins", "promBuildInfo": "logins", "promRules": "logins", "promAlerts": "logins", "promExemplars": "logins",
	"promTargets": "logins", "promTargetMetadata": "logins", "promScrapePools": "logins", "promAlertmanagers": "logins",
	"promFlags": "logins", "promConfig": "logins", "promHealthy": "everybody", "promReady": "everybody",
	"ringPlan": "logins", "planRecovery": "logins", "repairStatus": "logins", "tables": "logins", "history": "logins", "token": "logins",
	"replica": "superusers", "remove": "superusers", "decommission": "superusers", "applyPlan": "superusers", "cancelPlan": "superusers", "recover": "superusers", "repair": "superusers", "scrub": "superusers", "hot": "superusers",
	"planReplication": "superusers", "applyReplication": "superusers",
	"tablespaces": "superusers", "planFailover": "logins", "failover": "superusers", "failback": "superusers",
	"holdUpgrade": "superusers", "finishUpgrade": "superusers", "rowCounts": "logins", "logout": "logins",
}

// TestWhoMayUseHTTP asks every route that the API's own description has, as nobody and as a role without any permission.
func TestWhoMayUseHTTP(t *testing.T) {
	const address = "127.46.1.1"
	password := secured(t, address)
	ask := func(method, path, user, password string) (int, []byte) {
		sent := ""
		switch path {
		case "/v1/undo/k.t":
			sent = "{}"
		case "/v1/batch?database=d":
			sent = `{"database": "d", "statements": [{"cql": "SELECT 1"}, {"cql": "DELETE FROM t"}]}`
		}
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+at(address, httpPort)+path, strings.NewReader(sent))
		if err != nil {
			t.Fatal(err)
		}
		if user != "" {
			r.SetBasicAuth(user, password)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, body
	}
	c, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "admin", Password: password})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	for _, statement := range []string{
		"CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true", "CREATE ROLE bob WITH PASSWORD = 'bob' AND LOGIN = true",
		"GRANT ALL ON ALL KEYSPACES TO bob", "CREATE SCHEMA o", "CREATE TABLE o.t (k bigint PRIMARY KEY) WITH ordered = true",
		"CREATE DATABASE d", "CREATE TABLE d.t (k int PRIMARY KEY)",
	} {
		if _, err := c.Query(t.Context(), statement, nil); err != nil {
			t.Fatal(err)
		}
	}
	ask(http.MethodPost, "/v1/spans/o/t/split?at=424242", "admin", password)
	for role, reads := range map[string]bool{"ann": false, "bob": true} {
		if status, body := ask(http.MethodPost, "/v1/batch?database=d", role, role); (status == http.StatusOK) != reads {
			t.Errorf("%s, who may use the database: %t, gets %s", role, reads, body)
		}
		_, counts := ask(http.MethodGet, "/v1/rows?table=o.t", role, role)
		if strings.Contains(string(counts), "counted") != reads {
			t.Errorf("%s, who may read the table: %t, is told its rows as %s", role, reads, counts)
		}
		if _, plan := ask(http.MethodGet, "/v1/ring-plan", role, role); strings.Contains(string(plan), "42424") != reads {
			t.Errorf("%s, who may read the table: %t, sees its spans as %s", role, reads, plan)
		}
		if status, body := ask(http.MethodGet, "/v1/endpoints/o/t?key=1", role, role); (status == http.StatusOK) != reads {
			t.Errorf("%s, who may read the table: %t, is told the replicas of a key as %s", role, reads, body)
		}
	}
	_, body := ask(http.MethodGet, "/openapi.json", "ann", "ann")
	var doc struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	if err := json.Unmarshal(body, &doc); err != nil || len(doc.Paths) == 0 {
		t.Fatalf("%s: %v", body, err)
	}
	seen := map[string]bool{}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			seen[op.OperationID] = true
			filled := strings.NewReplacer("changes/{table}", "changes/k.t", "undo/{table}", "undo/k.t",
				"{keyspace}", "k", "{table}", "t", "{host_id}", "127.46.1.9").Replace(path)
			if strings.HasPrefix(op.OperationID, "influx-") {
				filled += "?db=k&bucket=k&q=CREATE+DATABASE+influx"
			}
			anonymous, _ := ask(strings.ToUpper(method), filled, "", "")
			known, _ := ask(strings.ToUpper(method), filled, "ann", "ann")
			got := "logins"
			switch {
			case anonymous != http.StatusUnauthorized:
				got = "everybody"
			case known == http.StatusForbidden:
				got = "superusers"
				if granted, _ := ask(strings.ToUpper(method), filled, "bob", "bob"); granted != http.StatusForbidden {
					got = "grants"
				}
			}
			if got != who[op.OperationID] {
				t.Errorf("%s %s (%s) is for %s, want %q: %d as nobody, %d as a role", method, path, op.OperationID, got, who[op.OperationID], anonymous, known)
			}
		}
	}
	if len(seen) != len(who) {
		t.Errorf("there are %v", slices.Sorted(maps.Keys(seen)))
	}
	for _, path := range []string{"/v1/ring", "/", "/console/main.js"} {
		wrong, _ := ask(http.MethodGet, path, "ann", "wrong")
		if right, _ := ask(http.MethodGet, path, "ann", "ann"); wrong != http.StatusUnauthorized || right != http.StatusOK {
			t.Errorf("%s: %d with a wrong password, %d with the right one", path, wrong, right)
		}
	}
}

// TestDriverLogsIn: gocql logs in, is held to its permissions, and to what they are from one request to the next.
func TestDriverLogsIn(t *testing.T) {
	const address = "127.46.2.1"
	connect := func(user, password string) (*gocql.Session, error) {
		cluster := gocql.NewCluster(at(address, cqlPort))
		cluster.Authenticator = gocql.PasswordAuthenticator{Username: user, Password: password}
		cluster.Logger = quiet{}
		return cluster.CreateSession()
	}
	admin, err := connect("admin", secured(t, address))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	do := func(s *gocql.Session, statement string, want string) {
		t.Helper()
		if got := fmt.Sprint(s.Query(statement).Exec()); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", statement, got, want)
		}
	}
	for _, statement := range []string{
		"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE ks.t (k int PRIMARY KEY, v int)",
		"CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true", "GRANT MODIFY ON ks.t TO ann",
	} {
		do(admin, statement, "<nil>")
	}
	if _, err := connect("ann", "wrong"); err == nil || !strings.Contains(err.Error(), "Provided username ann and/or password are incorrect") {
		t.Error(err)
	}
	ann, err := connect("ann", "ann")
	if err != nil {
		t.Fatal(err)
	}
	defer ann.Close()
	const insert, read, refused = "INSERT INTO ks.t (k, v) VALUES (1, 2)", "SELECT v FROM ks.t WHERE k = 1", "User ann has no %s permission on <table ks.t> or any of its parents"
	do(ann, insert, "<nil>")
	do(ann, read, fmt.Sprintf(refused, "SELECT"))
	do(admin, "GRANT SELECT ON KEYSPACE ks TO ann", "<nil>")
	do(ann, read, "<nil>")
	do(admin, "REVOKE MODIFY ON ks.t FROM ann", "<nil>")
	do(ann, insert, fmt.Sprintf(refused, "MODIFY"))
	batch := ann.Batch(gocql.LoggedBatch)
	batch.Query(insert)
	if err := batch.Exec(); err == nil || !strings.Contains(err.Error(), fmt.Sprintf(refused, "MODIFY")) {
		t.Errorf("a batch: %v", err)
	}
	for _, statement := range []string{"GRANT ALL ON ALL ROLES TO ann", "CREATE ROLE boss WITH SUPERUSER = true AND LOGIN = true"} {
		do(admin, statement, "<nil>")
	}
	for _, statement := range []string{"ALTER ROLE admin WITH PASSWORD = 'mine'", "GRANT boss TO ann", "DROP ROLE boss", "CREATE ROLE b WITH SUPERUSER = true", "ALTER ROLE ann WITH SUPERUSER = true"} {
		do(ann, statement, "superuser status") // who manages all roles is no superuser, and becomes none
	}
	do(admin, "DROP ROLE ann", "<nil>")
	do(ann, read, "The role ann doesn't exist any more")
}

// TestAudit: each statement that is asked for has its line, also one that is begun without a worker, and no line has a value, a password, or what is about other keyspaces.
func TestAudit(t *testing.T) {
	const address = "127.46.3.1"
	file := filepath.Join(t.TempDir(), "audit.json")
	password := secured(t, address, "audit_log", file, "audit_keyspaces", "ks", "audit_categories", "QUERY,DML,DDL,DCL,AUTH,ERROR,ADMIN")
	c, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "admin", Password: password})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	const replication = " WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
	for _, statement := range []string{
		"CREATE KEYSPACE ks" + replication, "CREATE KEYSPACE other" + replication, "CREATE TABLE ks.t (k int PRIMARY KEY, v text)", "CREATE TABLE other.t (k int PRIMARY KEY)",
		"INSERT INTO ks.t (k, v) VALUES (1, 'secret')", "INSERT INTO other.t (k) VALUES (1)", "CREATE ROLE ann WITH PASSWORD = 'secret' AND LOGIN = true", "SELECT v FROM ks.t WHERE v = 'secret' ALLOW FILTERING",
		"SELEKT 'secret'", "BEGIN BATCH DELETE FROM ks.t WHERE k = 1 APPLY BATCH",
	} {
		_, _ = c.Query(t.Context(), statement, nil) // one is none
	}
	insert, err := c.Prepare(t.Context(), "INSERT INTO ks.t (k, v) VALUES (?, ?)")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Execute(t.Context(), insert, &wire.Params{Consistency: 1, Values: [][]byte{{0, 0, 0, 1}, []byte("secret")}}); err != nil {
		t.Fatal(err)
	}
	if _, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "ann", Password: "wrong secret"}); err == nil {
		t.Error("a wrong password")
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), "secret") || strings.Contains(string(text), password) {
		t.Errorf("it says too much:\n%s", text)
	}
	var got []string
	for line := range strings.Lines(string(text)) {
		var e struct {
			Role, Category, Kind, Error string
			Names                       []string
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatal(err)
		}
		got = append(got, strings.TrimSpace(strings.Join([]string{e.Role, e.Category, e.Kind, strings.Join(e.Names, ","), e.Error}, " ")))
	}
	want := []string{
		"admin AUTH LOGIN", "admin DDL CREATE KEYSPACE ks", "admin DDL CREATE TABLE ks.t", "admin DML INSERT ks.t", "admin DCL CREATE ROLE ann", "admin QUERY SELECT ks.t",
		"admin ERROR unknown  syntax error", "admin DML BATCH ks.t", "admin DML INSERT ks.t", "ann AUTH LOGIN  bad credentials",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}

// TestAuditOfCredentialsAndGrants: the log says who got a token or key, who was refused administration, and what was granted.
func TestAuditOfCredentialsAndGrants(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit.json")
	r := newRights(t, "127.46.4.1", "audit_log", file)
	r.run(r.recreate()...)
	r.run("CREATE ROLE readers")
	admin, read := r.sqlAs("admin", r.password), 0
	logged := func(want ...string) {
		t.Helper()
		text, err := os.ReadFile(file)
		r.must(err)
		got := regexp.MustCompile(`"time":"[^"]*","client":"[^"]*",|"`).ReplaceAllString(string(text[read:]), "")
		got = regexp.MustCompile(`expires:[^}]*`).ReplaceAllString(got, "expires")
		if read = len(text); want != nil && got != "{"+strings.Join(want, "}\n{")+"}\n" {
			t.Errorf("got\n%swant %q", got, want)
		}
	}
	logged()
	_, answer := r.post("/v1/token?for=720h", nil)
	logged("role:ann,category:AUTH,kind:ISSUE TOKEN,expires")
	var issued struct{ Token string }
	r.must(json.Unmarshal([]byte(answer), &issued))
	r.post("/v1/access-key", nil)
	logged("role:ann,category:AUTH,kind:ISSUE ACCESS KEY")
	for path, kind := range map[string]string{"/v1/token": "TOKEN", "/v1/access-key": "ACCESS KEY"} {
		r.post(path, nil, "Authorization", "Bearer "+issued.Token)
		logged("role:ann,category:AUTH,kind:ISSUE " + kind + ",error:unauthorized")
	}
	for _, site := range []string{"same-origin", "cross-site"} {
		r.post("/v1/snapshots/x/take", nil, "Sec-Fetch-Site", site)
		logged("role:ann,category:ADMIN,kind:POST /v1/snapshots/x/take,error:unauthorized")
	}

	const dcl = "role:admin,category:DCL,kind:"
	r.run("GRANT SELECT, UNMASK ON ks.t TO ann", "REVOKE MODIFY ON ALL KEYSPACES FROM ann", "GRANT readers TO ann")
	logged(dcl+"GRANT,names:[ann],permissions:[SELECT,UNMASK],resource:data/ks/t",
		dcl+"REVOKE,names:[ann],permissions:[MODIFY],resource:data", dcl+"GRANT,names:[readers,ann]")
	r.must(admin.Exec(t.Context(), "GRANT ALL PRIVILEGES ON ALL TABLES IN SCHEMA ks TO ann").Close())
	logged(dcl+"GRANT,names:[ann],permissions:[SELECT,MODIFY],resource:data/ks/masked",
		dcl+"GRANT,names:[ann],permissions:[SELECT,MODIFY],resource:data/ks/t", dcl+"GRANT,names:[ann]")
}

// quiet is a logger of gocql.
type quiet struct{}

func (quiet) Error(string, ...gocql.LogField)   {}
func (quiet) Warning(string, ...gocql.LogField) {}
func (quiet) Info(string, ...gocql.LogField)    {}
func (quiet) Debug(string, ...gocql.LogField)   {}

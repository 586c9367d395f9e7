package node_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/query/server/httpapi"
)

// wantSQL checks the rows and the tag of a script's last statement, or its error.
func (r rights) wantSQL(c *pgconn.PgConn, script, want string) {
	r.Helper()
	results, err := c.Exec(r.Context(), script).ReadAll()
	got := fmt.Sprint(err)
	if err == nil {
		got = fmt.Sprintf("%s %s", results[len(results)-1].Rows, results[len(results)-1].CommandTag)
	}
	if !strings.Contains(got, want) {
		r.Errorf("%s: got %s, want %s", script, got, want)
	}
}

func TestServiceLevels(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit.json")
	r := newRights(t, "127.46.72.1", "audit_log", audit, "audit_categories", "DCL")
	driver := r.ann("ALL ON KEYSPACE ks")
	admin, ann := r.sqlAs("admin", r.password), r.sqlAs("ann", "ann")
	const show, endless = "SHOW statement_timeout", "SELECT count(*) FROM generate_series(1, 100000000000)"
	for _, step := range []struct {
		conn       *pgconn.PgConn
		text, want string
	}{
		{admin, "CREATE SERVICE LEVEL l WITH shares = 250 AND timeout = 1m", "[] CREATE SERVICE LEVEL"},
		{admin, "CREATE SERVICE_LEVEL l", "already exists"},
		{admin, "ALTER SERVICE LEVEL l WITH shares = 1001", "from 1 to 1000"},
		{admin, "ALTER SERVICE LEVEL l shares = 1", "WITH"},
		{admin, "ATTACH SERVICE LEVEL l TO nobody", "Role nobody doesn't exist"},
		{admin, "BEGIN; CREATE SERVICE LEVEL m; ROLLBACK; LIST SERVICE LEVEL m", "m doesn't exist"},
		{admin, "BEGIN; CREATE SERVICE LEVEL m; ATTACH SERVICE LEVEL l TO ann; COMMIT", "[] COMMIT"},
		{admin, "LIST ALL SERVICE LEVELS", "[[l 00:01:00  250 20.00% t] [m   1000 80.00% t]]"},
		{admin, "LIST ALL ATTACHED SERVICE LEVELS", "[[ann l]]"},
		{ann, "LIST EFFECTIVE SERVICE LEVEL OF ann", "[[workload_type l unspecified] [timeout l 1m] [shares l 250] [allow_scans l true]]"},
		{ann, "DETACH SERVICE LEVEL FROM ann", "42501"},
		{ann, "SELECT v FROM t WHERE k = 1 USING TIMEOUT 1m", "[[clear]]"},
		{ann, "DELETE FROM t USING TIMEOUT 1m WHERE k = 1", "DELETE 1"},
		{ann, "TRUNCATE t USING TIMEOUT 1m", "[] TRUNCATE"},
		{ann, show, "[[1min]]"},
		{ann, "SET statement_timeout = '1min'", "[] SET"},
		{admin, "ALTER SERVICE LEVEL l WITH timeout = 2m", "[] ALTER"},
		{ann, show, "[[1min]]"},
		{ann, "SET statement_timeout = 0; " + show, "[[0]]"},
		{ann, "RESET statement_timeout; SELECT current_setting('statement_timeout')", "[[2min]]"},
		{admin, "ALTER SERVICE LEVEL l WITH timeout = 20ms", "[] ALTER"},
		{ann, endless, "57014"},
	} {
		r.wantSQL(step.conn, step.text, step.want)
	}
	r.want(driver, endless, "20ms (the timeout of the role's service level)")
	for text, want := range map[string]int{
		endless: http.StatusGatewayTimeout, "DROP SERVICE LEVEL l": http.StatusForbidden,
	} {
		if status, answer := r.post("/v1/query", strings.NewReader(fmt.Sprintf(`{"cql": %q}`, text))); status != want {
			t.Errorf("%s over HTTP: %d %s", text, status, answer)
		}
	}
	r.run("DROP SERVICE LEVEL l")
	r.wantSQL(ann, show, "[[0]]")
	events, err := os.ReadFile(audit)
	if r.must(err); !strings.Contains(string(events), `"kind":"ATTACH SERVICE LEVEL","names":["l","ann"]}`) {
		t.Errorf("the audit log has %s", events)
	}
}

const scanRefusal = "Service level app forbids role ann to scan"

func TestAServiceLevelForbidsScans(t *testing.T) {
	r := newRights(t, "127.46.72.2")
	driver := r.ann("ALL ON KEYSPACE ks")
	r.run("CREATE TABLE ks.c (p int, c int, v int, w int, PRIMARY KEY (p, c))", "CREATE INDEX ON ks.c (v)",
		"INSERT INTO ks.c (p, c, v, w) VALUES (1, 1, 1, 1)", "CREATE TABLE ks.o (k int PRIMARY KEY) WITH ordered = true",
		"CREATE SERVICE LEVEL app WITH allow_scans = false", "CREATE ROLE apps", "GRANT apps TO ann", "ATTACH SERVICE LEVEL app TO apps")
	admin, ann := r.sqlAs("admin", r.password), r.sqlAs("ann", "ann")
	for statement, scans := range map[string]bool{
		"SELECT * FROM ks.t": true, "SELECT count(*) FROM ks.t": true, "SELECT DISTINCT p FROM ks.c": true, "SELECT v FROM ks.masked": true,
		"SELECT * FROM ks.c WHERE w = 1 ALLOW FILTERING": true, "SELECT * FROM ks.c WHERE c = 1 ALLOW FILTERING": true,
		"SELECT * FROM ks.t WHERE token(k) > 0": true, "SELECT w, count(*) FROM ks.c GROUP BY w HAVING count(*) > 0": true,
		"SELECT * FROM ks.t WHERE k IN (1, 2)": false, "SELECT count(*) FROM ks.c WHERE p = 1": false,
		"SELECT * FROM ks.c WHERE v = 1": false, "SELECT * FROM ks.c WHERE v = 1 AND w = 1 ALLOW FILTERING": false,
		"SELECT * FROM ks.c WHERE p = 1 AND w = 1 ALLOW FILTERING": false, "SELECT * FROM ks.o WHERE k > 1 AND k < 5": false,
		"SELECT * FROM system.local": false, "SELECT * FROM system_schema.tables": false,
		"SELECT t.v FROM ks.c JOIN ks.t ON t.k = c.w WHERE c.p = 1": false,
	} {
		_, overCQL := driver.Query(t.Context(), statement, nil)
		_, overSQL := ann.Exec(t.Context(), statement).ReadAll()
		_, overHTTP := r.post("/v1/query", strings.NewReader(fmt.Sprintf(`{"cql": %q}`, statement)))
		for i, got := range []string{fmt.Sprint(overCQL), fmt.Sprint(overSQL), string(overHTTP)} {
			if strings.Contains(got, scanRefusal) != scans || !scans && i < 2 && got != "<nil>" {
				t.Errorf("%s on protocol %d: %s", statement, i, got)
			}
		}
		r.run(statement)
	}
	for _, step := range []struct {
		conn       *pgconn.PgConn
		text, want string
	}{
		{ann, "UPDATE t SET v = 'x' WHERE v = 'clear'", scanRefusal},
		{ann, "DELETE FROM t WHERE v = 'clear'", "42501"},
		{ann, "INSERT INTO o (k) SELECT k FROM t", scanRefusal},
		{ann, "COPY t TO STDOUT", scanRefusal},
		{ann, "CREATE TABLE copied AS SELECT k FROM t", scanRefusal},
		{ann, "BEGIN; SELECT * FROM t", scanRefusal},
		{ann, "ROLLBACK; EXPLAIN SELECT * FROM t WHERE v || '' = 'x'", "Scan"},
		{ann, "SELECT count(*) FROM pg_catalog.pg_class WHERE relname = 'masked'", "[[1]]"},
		{ann, "SELECT * FROM t WHERE 1 = 0", "[] SELECT 0"},
		{ann, "SELECT count(*) FROM t WHERE v = 'clear' AND false", "[[0]]"},
		{ann, "SELECT * FROM t WHERE 1 = 1", scanRefusal},
		{ann, "CREATE TEMP TABLE mine (a int); INSERT INTO mine VALUES (7); SELECT a FROM mine", "[[7]]"},
		{ann, "SELECT rows_returned FROM system_views.statements WHERE statement LIKE 'INSERT INTO mine%'", "[[0]]"},
		{ann, "SELECT sum(errors), bool_and(scans) FROM system_views.statements WHERE statement = 'SELECT * FROM ks.t'", "[[3 t]]"},
		{ann, "SELECT errors, scans FROM system_views.statements WHERE statement = 'COPY t TO STDOUT'", "[[1 t]]"},
		{ann, "SELECT bool_and(scans) FROM system_views.statements WHERE statement LIKE '%token(k)%'", "[[t]]"},
		{admin, "CREATE SCHEMA s; GRANT ALL ON KEYSPACE s TO ann", "[] GRANT"},
		{ann, "CREATE TABLE s.t (k int PRIMARY KEY, v int); INSERT INTO s.t VALUES (1, 1)", "INSERT 0 1"},
		{ann, "ALTER TABLE s.t ADD CHECK (v > 1)", "23514"}, // the node reads the rows for itself
		{ann, "ALTER TABLE s.t ALTER v SET NOT NULL", "[] ALTER TABLE"},
		{ann, "ALTER TABLE s.t ALTER v TYPE text", "[] ALTER TABLE"},
		{ann, "CREATE UNIQUE INDEX ON s.t (v)", "[] CREATE INDEX"},
		{ann, "CREATE TABLE s.child (k int PRIMARY KEY, t int); INSERT INTO s.child VALUES (1, 1)", "INSERT 0 1"},
		{ann, "ALTER TABLE s.child ADD FOREIGN KEY (t) REFERENCES s.t ON DELETE CASCADE", "[] ALTER TABLE"},
		{ann, "DELETE FROM s.t WHERE k = 1", "DELETE 1"},
		{ann, "LIST EFFECTIVE SERVICE LEVEL OF ann", "[allow_scans app false]"},
		{admin, "ALTER SERVICE LEVEL app WITH allow_scans = 1", "true, false or null"},
		{admin, "ALTER SERVICE LEVEL app WITH allow_scans = true", "[] ALTER"},
		{ann, "SELECT count(*) FROM t WHERE v = 'clear'", "[[6]]"},
	} {
		r.wantSQL(step.conn, step.text, step.want)
	}
}

func TestAServiceLevelForbidsDynamoDBsScan(t *testing.T) {
	const address = "127.46.72.3"
	r := rights{T: t, address: address, password: secured(t, address, "dynamodb_port", fmt.Sprint(sqlPort))}
	r.admin = r.dial("admin", r.password)
	r.run(r.recreate("SELECT ON ALL KEYSPACES")...)
	r.run("CREATE SERVICE LEVEL app WITH allow_scans = false", "ATTACH SERVICE LEVEL app TO ann")
	var admin, ann httpapi.AccessKey
	postAs(t, address, "/v1/access-key", basic("admin", r.password), &admin)
	postAs(t, address, "/v1/access-key", basic("ann", "ann"), &ann)
	askDynamoDB(t, address, admin, "CreateTable", `"TableName":"things",`+itemsTable)
	for key, want := range map[*httpapi.AccessKey]string{&ann: scanRefusal, &admin: `"Count":0`} {
		if got := askDynamoDB(t, address, *key, "Scan", `"TableName":"things"`); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

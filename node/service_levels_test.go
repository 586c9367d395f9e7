package node_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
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
		{admin, "LIST ALL SERVICE LEVELS", "[[l 00:01:00  250 20.00%] [m   1000 80.00%]]"},
		{admin, "LIST ALL ATTACHED SERVICE LEVELS", "[[ann l]]"},
		{ann, "LIST EFFECTIVE SERVICE LEVEL OF ann", "[[workload_type l unspecified] [timeout l 1m] [shares l 250]]"},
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

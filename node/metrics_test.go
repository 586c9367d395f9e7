package node_test

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// scrape returns the series of /metrics, read as ann.
func (r rights) scrape() map[string]float64 {
	r.Helper()
	request, err := http.NewRequestWithContext(r.Context(), http.MethodGet, "http://"+at(r.address, httpPort)+"/metrics", nil)
	r.must(err)
	request.SetBasicAuth("ann", "ann")
	response, err := http.DefaultClient.Do(request)
	r.must(err)
	defer func() { _ = response.Body.Close() }()
	page, err := io.ReadAll(response.Body)
	r.must(err)
	series := map[string]float64{}
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "nodedb_") {
			i := strings.LastIndexByte(line, ' ')
			series[line[:i]], err = strconv.ParseFloat(strings.TrimSpace(line[i:]), 64)
			r.must(err)
		}
	}
	return series
}

// wantCounted checks that an action is counted as exactly one request, and as one error if kind is not empty.
func (r rights) wantCounted(protocol, operation, kind, what string, action func()) {
	r.Helper()
	labels := `{operation="` + operation + `",protocol="` + protocol + `"}`
	want := map[string]float64{"nodedb_requests_total" + labels: 1, "nodedb_request_duration_seconds_count" + labels: 1}
	if kind != "" {
		want[`nodedb_request_errors_total{kind="`+kind+`",protocol="`+protocol+`"}`] = 1
	}
	before := r.scrape()
	action()
	after := r.scrape()
	for name, value := range after {
		counts := strings.Contains(name, "protocol=") && !strings.Contains(name, "_bucket") && !strings.Contains(name, "_sum")
		if counts && value-before[name] != want[name] {
			r.Errorf("%s over %s: %s grew by %v, want %v", what, protocol, name, value-before[name], want[name])
		}
	}
	sum := "nodedb_request_duration_seconds_sum" + labels
	if took := after[sum] - before[sum]; kind == "" && took <= 0 || took > 60 {
		r.Errorf("%s over %s took %v s", what, protocol, took)
	}
}

func TestRequestsAreCountedByProtocol(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r := newRights(t, "127.72.20.1")
	r.run("CREATE KEYSPACE wide WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE wide.t (k int PRIMARY KEY)")
	cql := r.ann("ALL ON ks.t", "ALL ON wide.t")
	postgres, err := pgconn.Connect(t.Context(), "postgres://ann:ann@"+at(r.address, sqlPort)+"/ks?sslmode=disable")
	r.must(err)
	defer func() { _ = postgres.Close(t.Context()) }()
	quorum := &wire.Params{Consistency: uint16(consistency.Quorum)}

	// The counts show how each statement ended.
	for protocol, run := range map[string]func(string){
		"cql":      func(s string) { _, _ = cql.Query(t.Context(), s, quorum) },
		"http":     func(s string) { r.post("/v1/query", strings.NewReader(`{"cql": "`+s+`"}`)) },
		"postgres": func(s string) { _, _ = postgres.Exec(t.Context(), s).ReadAll() },
	} {
		for _, c := range []struct{ statement, operation, kind string }{
			{"SELECT v FROM ks.t WHERE k = 1", "read", ""},
			{"SELECT a.v FROM ks.t a JOIN ks.t b ON a.k = b.k", "sql", ""},
			{"INSERT INTO ks.t (k, v) VALUES (1, 'a')", "write", ""},
			{"UPDATE ks.t SET v = 'b' WHERE k = 1 IF EXISTS", "lwt", ""},
			{"BEGIN BATCH DELETE FROM ks.t WHERE k = 8; DELETE FROM ks.t WHERE k = 9; APPLY BATCH", "batch", ""},
			{"DROP TABLE ks.masked", "schema", "unauthorized"},
			{"INSERT INTO wide.t (k) VALUES (1)", "write", "unavailable"},
			{"SELEKT", "other", "invalid"},
		} {
			if protocol == "postgres" && c.operation == "read" {
				c.operation = "sql"
			}
			r.wantCounted(protocol, c.operation, c.kind, c.statement, func() { run(c.statement) })
		}
	}

	for statement, operation := range map[string]string{"SELECT v FROM ks.t WHERE k = 1": "read", "DELETE FROM ks.t WHERE k = 7": "write"} {
		prepared, err := cql.Prepare(t.Context(), statement)
		r.must(err)
		r.wantCounted("cql", operation, "", "prepared "+statement, func() {
			_, err := cql.Execute(t.Context(), prepared, quorum)
			r.must(err)
		})
	}
	r.wantCounted("http", "load", "", "an upload", func() { r.post("/v1/load/ks/t", strings.NewReader("k,v\n1,a\n2,b\n")) })
	r.wantCounted("http", "other", "unauthorized", "a wrong token", func() {
		r.post("/v1/query", strings.NewReader("{}"), "Authorization", "Bearer wrong")
	})
	r.wantCounted("postgres", "other", "unauthorized", "a wrong password", func() {
		_, _ = pgconn.Connect(t.Context(), "postgres://ann:wrong@"+at(r.address, sqlPort)+"/ks?sslmode=disable")
	})
}

func TestTableMetricsFollowTheSchema(t *testing.T) {
	r := newRights(t, "127.72.21.1")
	r.run(r.recreate()...)
	r.run("SELECT * FROM ks.t WHERE k = 1", "SELECT * FROM ks.t WHERE k = 2", "DELETE FROM ks.t WHERE k = 1 IF EXISTS",
		"BEGIN BATCH DELETE FROM ks.t WHERE k = 2; DELETE FROM ks.masked WHERE email = 'a'; APPLY BATCH", "SELECT k FROM ks.t")
	const labels = `{keyspace="ks",table="t"}`
	series := r.scrape()
	for name, want := range map[string]float64{
		"nodedb_table_reads_total" + labels: 2, "nodedb_table_writes_total" + labels: 8,
		`nodedb_table_writes_total{keyspace="ks",table="masked"}`: 3,
	} {
		if series[name] != want {
			t.Errorf("%s is %v, want %v", name, series[name], want)
		}
	}
	if _, ok := series["nodedb_table_size_bytes"+labels]; !ok || series["nodedb_table_range_reads_total"+labels] == 0 {
		t.Error("the table has no size, or its scan was not counted")
	}
	r.run("DROP TABLE ks.t")
	for name := range r.scrape() {
		if strings.HasSuffix(name, labels) {
			t.Errorf("the dropped table still has the series %s", name)
		}
	}
}

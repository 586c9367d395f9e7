package node_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// sender talks to one node as InfluxDB's clients do.
type sender struct {
	t       *testing.T
	url     string
	headers []string
}

func (s sender) with(name, value string) sender {
	s.headers = append([]string{name, value}, s.headers...)
	return s
}

func (s sender) post(path, body string) (status int, text string) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.url+path, strings.NewReader(body))
	if err != nil {
		s.t.Error(err)
		return 0, ""
	}
	for i := 0; i < len(s.headers); i += 2 {
		r.Header.Set(s.headers[i], s.headers[i+1])
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		s.t.Error(err)
		return 0, ""
	}
	defer func() { _ = answer.Body.Close() }()
	b, err := io.ReadAll(answer.Body)
	if err != nil {
		s.t.Error(err)
	}
	return answer.StatusCode, string(b)
}

// expect checks the status of a request, and that InfluxDB's member "error" has some texts.
func (s sender) expect(status int, path, body string, texts ...string) {
	s.t.Helper()
	got, text := s.post(path, body)
	var answer struct{ Error string }
	if got != status || status >= 400 && json.Unmarshal([]byte(text), &answer) != nil {
		s.t.Errorf("%s %.200q: %d %s, want %d", path, body, got, text, status)
	}
	for _, want := range texts {
		if !strings.Contains(answer.Error, want) {
			s.t.Errorf("%s %.200q: the error lacks %q: %s", path, body, want, answer.Error)
		}
	}
}

// rows checks the rows of a query, as JSON arrays.
func (s sender) rows(query, want string) {
	s.t.Helper()
	body, err := json.Marshal(map[string]string{"cql": query})
	if err != nil {
		s.t.Fatal(err)
	}
	status, text := s.with("Content-Type", "application/json").post("/v1/query", string(body))
	var answer struct {
		Columns []struct{ Name string }
		Rows    []map[string]json.RawMessage
	}
	err = json.Unmarshal([]byte(text), &answer)
	var rows []string
	for _, row := range answer.Rows {
		var values []string
		for _, c := range answer.Columns {
			values = append(values, string(row[c.Name]))
		}
		rows = append(rows, "["+strings.Join(values, ",")+"]")
	}
	if err != nil || status != http.StatusOK || "["+strings.Join(rows, ",")+"]" != want {
		s.t.Errorf("%s\n got %.600s\nwant %s", query, text, want)
	}
}

func gzipped(t *testing.T, text string) string {
	var b bytes.Buffer
	z, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed) // the level is valid
	if _, err := io.WriteString(z, text); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestLineProtocolCreatesTablesAndColumns(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t).URL()}
	s.expect(200, "/query?q="+url.QueryEscape(`CREATE DATABASE "my-db"`), "")
	s.expect(204, "/write?db=my-db", "cpu,zone=z,host=a load=0.5,n=1i 1700000000000000001\n"+
		"cpu,host=a,zone=z n=2i,load=1.5 1700000000000000000\ncpu,host=b n=3u 1700000000000000000")
	s.with("Content-Encoding", "gzip").expect(204, "/api/v2/write?bucket=my-db/autogen&precision=s",
		gzipped(t, `cpu,host=b up=true,The\ "note"="a \"b\"" 1700000000`))
	s.rows(`SELECT tags['zone'], time, time_nanos, load, n FROM my_db.cpu WHERE tags['host'] = 'a' ORDER BY time, time_nanos`,
		`[["z","2023-11-14 22:13:20.000Z",0,1.5,2],["z","2023-11-14 22:13:20.000Z",1,0.5,1]]`)
	s.rows(`SELECT n, up, "The ""note""" FROM my_db.cpu WHERE tags = {'host': 'b'} AND time = 1700000000000 AND time_nanos = 0`,
		`[[3,true,"a \"b\""]]`)
	s.rows(`SELECT tags['host'], tags['zone'], sum(n) FROM my_db.cpu GROUP BY tags ORDER BY 1`, `[["a","z",3],["b",null,3]]`)

	s.expect(204, "/write?db=new&rp=week", "a.b v=1 -1\nnow v=1")
	s.rows(`SELECT tags['_measurement'], time, time_nanos, v FROM new_week.a_b ORDER BY v`,
		`[["a.b","1969-12-31 23:59:59.999Z",999999,1]]`)
	s.rows(`SELECT count(*) FROM new_week.now WHERE time > now() - interval '1 hour'`, `[[1]]`)
}

func TestTheLastValueOfAFieldCounts(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t).URL()}
	s.expect(204, "/write?db=d", "m a=9,b=9 2\nm a=5,a=4 1\nm a=3,c=\"x\" 2\nm a=2 2")
	s.expect(204, "/write?db=d", "m b=1 2")
	s.rows(`SELECT time_nanos, a, b, c FROM d.m`, `[[1,4,null,null],[2,2,1,"x"]]`)
}

func TestLineProtocolFillsTablesMadeBeforehand(t *testing.T) {
	c := nodetest.Start(t)
	c.Exec(`CREATE KEYSPACE d WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE d.a (host text, at timestamp, f float, i int, PRIMARY KEY (host, at))
			WITH CLUSTERING ORDER BY (at DESC) AND series = {};
		CREATE TABLE d.b (host text, rest frozen<map<text, text>>, at bigint, PRIMARY KEY ((host, rest), at)) WITH series = {'unit': 'us'};
		CREATE TABLE d.checked (host text, at timestamp, v double CHECK v > 0, PRIMARY KEY (host, at)) WITH series = {};
		CREATE TABLE d.plain (host text, at timestamp, v double, PRIMARY KEY (host, at))`)
	s := sender{t: t, url: c.URL()}
	s.expect(204, "/write?db=d&precision=us", "a,host=h f=0.5,i=-2i 1000\na,host=h i=3i 2000\nb,z=1,host=h v=1 7")
	s.rows(`SELECT at, f, i FROM d.a WHERE host = 'h'`, `[["1970-01-01 00:00:00.002Z",null,3],["1970-01-01 00:00:00.001Z",0.5,-2]]`)
	s.rows(`SELECT v FROM d.b WHERE host = 'h' AND rest = {'z': '1'} AND at = 7`, `[[1]]`)
	s.expect(400, "/write?db=d", "a i=1i\na,host=h,x=y i=1i\na,host=h i=2147483648i\nchecked,host=h v=-1\nplain,host=h v=1",
		`line 1: the tag "host" is missing`, `no column for the tag "x"`, "out of range", "has a CHECK", "WITH series", "dropped=5 written=0")
}

func TestBadLinesAreRejectedAndTheRestIsWritten(t *testing.T) {
	c := nodetest.Start(t)
	s, now := sender{t: t, url: c.URL()}, time.Now()
	s.expect(204, "/write?db=d", "m v=1")
	c.Exec(`ALTER TABLE d.m WITH series = {'keep': '30d'}`)
	var tags, fields strings.Builder
	for i := range ingest.MaxColumns {
		fmt.Fprintf(&fields, ",f%d=1", i)
		if i <= ingest.MaxTags {
			fmt.Fprintf(&tags, ",t%d=1", i)
		}
	}
	bad := [][2]string{
		{"m v=", "line 2: unable to parse 'm v=': missing field value"},
		{"m v=NaN", "invalid number"},
		{"m v=1i,other=1", `field type conflict: the field "v" is of type integer, but its column in the table m is double`},
		{"m time=1", `invalid field name "time"`},
		{"m,a=1,a=2 v=1", "duplicate tags"},
		{"m,a=\xff v=1", "not valid UTF-8"},
		{"m u=9223372036854775808u", "out of range"},
		{fmt.Sprint("m v=1 ", now.AddDate(5, 0, 0).UnixNano()), "in the future"},
		{fmt.Sprint("fresh v=1 ", now.AddDate(5, 0, 0).UnixNano()), "in the future"},
		{fmt.Sprint("m v=1 ", now.AddDate(-5, 0, 0).UnixNano()), "points beyond retention policy"},
		{fmt.Sprint("fresh v=1 ", now.Unix()), "would be about now in units of 1s"},
		{"m" + tags.String() + " v=1", "the limit is 128"},
		{"m v=1" + fields.String(), "more than 1000 columns"},
		{"m,a=" + strings.Repeat("x", ingest.MaxKeyBytes) + " v=1", "the tags of a series have"},
		{`m s="` + strings.Repeat("x", ingest.MaxPointBytes+1) + `"`, "the strings of a point have"},
	}
	for i, b := range bad {
		s.expect(400, "/write?db=d", fmt.Sprintf("m,good=%d v=1\n%s\nm,better=%d v=1\n", i, b[0], i), "partial write", b[1], "dropped=1 written=2")
	}
	s.rows(`SELECT count(*) FROM d.m`, fmt.Sprintf("[[%d]]", 1+2*len(bad)))
	s.rows(`SELECT column_name FROM system_schema.columns WHERE keyspace_name = 'd'`, `[["tags"],["time"],["time_nanos"],["v"]]`)
}

func TestRejectionsAreAccountedFor(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t).URL()}
	s.expect(400, "/write?db=d", "m v=1 1\nm s=\"open 2\nm v=1 3\n\nm v=1 4\n", "line 2: ", "over 4 lines", "dropped=3 written=1")
	s.expect(400, "/write?db=d", "m s=\"open 5\nm v=1 6\nm s=\"x\" 7\nm v=1 8", "over 3 lines", "dropped=3 written=1")
	s.expect(400, "/write?db=d", "m w=18446744073709551615u 1\nm w=1.5 1", "out of range", "dropped=1 written=1")
	s.rows(`SELECT count(*), sum(w) FROM d.m`, `[[2,1.5]]`)
	s.expect(400, "/write?db=system", "m v=1", "partial write: System keyspace")
}

func TestBadRequestsWriteNothing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := sender{t: t, url: nodetest.Start(t).URL()}
	zipped := s.with("Content-Encoding", "gzip")
	s.expect(400, "/write", "m v=1", "database is required")
	s.expect(400, "/write?db=d&precision=d", "m v=1", "invalid precision")
	s.expect(400, "/write?db=d&consistency=serial", "m v=1", "invalid consistency")
	s.expect(400, "/write?db=d&precision=h", "m v=1 9999999999", "time outside range")
	s.expect(400, "/write?db=system", "local v=1")
	s.expect(400, "/query?q=SELECT+1", "", "InfluxQL is not supported")
	s.with("Content-Encoding", "br").expect(415, "/write?db=d", "m v=1")
	zipped.expect(400, "/write?db=d", "m v=1 1700000000000000000", "invalid header")
	whole := gzipped(t, "m v=1\n")
	zipped.expect(400, "/write?db=d", whole[:len(whole)-4], "nothing was written")
	zipped.expect(413, "/write?db=d", gzipped(t, "m v=1"+strings.Repeat("\n", 33<<20)), "smaller batches")
	s.rows(`SELECT count(*) FROM system_schema.keyspaces WHERE keyspace_name = 'd'`, `[[0]]`)
}

func TestKnownSeriesGoOnBeyondTheLimit(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t, nodetest.Setting("max_active_series", "2")).URL()}
	s.expect(204, "/write?db=d", "m,id=1 v=1 1\nm,id=2 v=1 1")
	s.expect(400, "/write?db=d", "m,id=3 v=1 1\nm,id=3 v=1 2\nm,id=1 v=1 2", "max_active_series", "dropped=2 written=1")
	s.rows(`SELECT count(*) FROM d.m`, `[[3]]`)
}

// The body becomes several messages, for four nodes that each hold a part of the series.
func TestALargeBatchReachesAllReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const points = 40_000
	c := nodetest.Start(t, nodetest.Nodes(4), nodetest.Setting("write_request_timeout", "1m"))
	var body strings.Builder
	for i := range points {
		fmt.Fprintf(&body, "m%d,id=%d v=%di,s=\"%0100d\" %d\n", i%2, i%500, i, i, i)
	}
	s := sender{t: t, url: c.URL()}
	s.expect(204, "/write?db=d&consistency=all", body.String())
	s.rows(`SELECT count(*), sum(v) FROM (SELECT v FROM d.m0 UNION ALL SELECT v FROM d.m1) a`, fmt.Sprintf("[[%d,%d]]", points, points*(points-1)/2))
}

// Three nodes create the same table and columns at once, and one of them disagrees about a type.
func TestNodesRaceToCreateColumns(t *testing.T) {
	c := nodetest.Start(t, nodetest.Nodes(3), nodetest.Setting("write_request_timeout", "1m"))
	var all sync.WaitGroup
	statuses := make([]int, len(c.Nodes))
	for i, n := range c.Nodes {
		all.Go(func() {
			s := sender{t: t, url: "http://" + n.Endpoints().HTTP}
			var text string
			statuses[i], text = s.post("/write?db=d", fmt.Sprintf("m,n=%d own%d=1,v=1 1\nm,n=%d disputed=%s 2", i, i, i, []string{"1", "1", "1i"}[i]))
			if statuses[i] != 204 && (statuses[i] != 400 || !strings.Contains(text, "field type conflict")) {
				t.Errorf("node %d: %d %s", i, statuses[i], text)
			}
		})
	}
	all.Wait()
	accepted, ok := map[string]int{"[204 204 400]": 2, "[400 400 204]": 1}[fmt.Sprint(statuses)]
	if !ok {
		t.Fatal(statuses)
	}
	sender{t: t, url: c.URL()}.rows(`SELECT count(v), count(own0) + count(own1) + count(own2), count(*) FILTER (WHERE disputed = 1) FROM d.m`,
		fmt.Sprintf("[[3,3,%d]]", accepted))
}

func TestSendersRetryWhenReplicasAreMissing(t *testing.T) {
	c := nodetest.Start(t)
	c.Exec(`CREATE KEYSPACE d WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}`)
	s := sender{t: t, url: c.URL()}
	s.expect(503, "/write?db=d", "m v=1\nbroken", "Cannot achieve consistency level")
	s.expect(204, "/write?db=d&consistency=one", "m v=1")
}

func TestPointsStayOutOfRollupTables(t *testing.T) {
	c := nodetest.Start(t)
	const points = " (host text, at timestamp, v double, PRIMARY KEY (host, at)) WITH series = {'keep': '1d', 'rollup': '1h'"
	c.Exec(`CREATE KEYSPACE d WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
CREATE TABLE d.cpu` + points + `, 'keep_rollup': '9d'};
CREATE TABLE d.mem` + points + `, 'keep_rollup': '9d'};
CREATE TABLE d.disk` + points + `};
CREATE TABLE d.cpu_1h (host text, at timestamp, at_count bigint, at_first timestamp, at_last timestamp, v_sum double,
  PRIMARY KEY (host, at)) WITH series = {}`)
	s := sender{t: t, url: c.URL()}
	s.expect(400, "/write?db=d", "cpu_1h,host=a v_sum=1\ncpu.1h,host=a v_sum=1\nmem_1h v=1\ndisk_1h v=1\ncpu_2h v=1\ncpu,host=a v=1",
		"d.cpu_1h is reserved for the rollups of cpu", "d.mem_1h is reserved", "dropped=3 written=3")
	s.rows("SELECT count(*) FROM d.cpu_1h", "[[0]]")
}

func TestRefusedTablesShareAnAuditEvent(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const address = "127.46.1.2"
	audit := filepath.Join(t.TempDir(), "audit")
	nobody := sender{t: t, url: "http://" + at(address, httpPort)}
	admin := nobody.with("Authorization", basic("admin", secured(t, address, "audit_log", audit)))
	admin.expect(204, "/write?db=d", "m v=1")
	admin.with("Content-Type", "application/json").expect(200, "/v1/query", `{"cql": "CREATE ROLE ann WITH PASSWORD = 'a' AND LOGIN = true"}`)
	var lines strings.Builder
	for i := range 200 {
		fmt.Fprintf(&lines, "t%d v=1\n", i)
	}
	// First she may not write to the tables, and then not create them: the first CREATE TABLE has its own event.
	for on, want := range [][2]string{{"d.m", `"names":["d.t0","d.t1",`}, {"KEYSPACE d", `"names":["d.t1","d.t2",`}} {
		admin.with("Content-Type", "application/json").expect(200, "/v1/query", `{"cql": "GRANT MODIFY ON `+want[0]+` TO ann"}`)
		nobody.with("Authorization", "Token ann:a").expect(400, "/write?db=d", lines.String()+"m v=2", "dropped=200 written=1")
		events, err := os.ReadFile(audit)
		if n := bytes.Count(events, []byte(`"error":"unauthorized"`)); n != 1+2*on || !bytes.Contains(events, []byte(want[1])) {
			t.Errorf("%d refusals are audited, or %s is not (%v):\n%.3000s", n, want[1], err, events)
		}
	}
}

func TestLineProtocolNeedsPermissions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const address = "127.46.1.1"
	audit := filepath.Join(t.TempDir(), "audit")
	password := secured(t, address, "audit_log", audit)
	nobody := sender{t: t, url: "http://" + at(address, httpPort)}
	admin, ann := nobody.with("Authorization", "Token admin:"+password), nobody.with("Authorization", "Token ann:a:b")
	nobody.expect(401, "/write?db=d", "m v=1", "authentication is required")
	nobody.expect(401, "/write?db=d&u=admin&p=wrong", "m v=1")
	nobody.expect(204, "/write?db=d&u=admin&p="+url.QueryEscape(password), "m v=1\nother v=1")
	run := func(statement string) {
		t.Helper()
		r := nobody.with("Authorization", basic("admin", password)).with("Content-Type", "application/json")
		if status, text := r.post("/v1/query", fmt.Sprintf(`{"cql": %q}`, statement)); status != 200 {
			t.Fatal(text)
		}
	}
	run("CREATE ROLE ann WITH PASSWORD = 'a:b' AND LOGIN = true")
	ann.expect(403, "/write?db=d", "m v=1", "no MODIFY permission")
	ann.expect(403, "/query?q=CREATE+DATABASE+e", "", "no CREATE permission")
	run("GRANT MODIFY ON d.m TO ann")
	ann.expect(204, "/write?db=d", "m v=2")
	ann.expect(403, "/write?db=d", "other v=2")
	ann.expect(400, "/write?db=d", "m v=3\nm v=4,w=1 1\nfresh v=1", "no ALTER permission", "d.fresh", "dropped=2 written=1")
	run("GRANT CREATE ON KEYSPACE d TO ann")
	ann.expect(204, "/write?db=d", "fresh v=1")
	ann.expect(204, "/write?db=d", "fresh w=1")
	ann.expect(403, "/write?db=d", "other v=2")

	_, text := nobody.with("Authorization", basic("ann", "a:b")).post("/v1/token", "")
	var issued struct{ Token string }
	if err := json.Unmarshal([]byte(text), &issued); err != nil {
		t.Fatal(err)
	}
	nobody.with("Authorization", "Token "+issued.Token).expect(204, "/api/v2/write?bucket=d", "m v=5")
	admin.expect(204, "/api/v2/write?bucket=d", "m v=6")
	nobody.with("Authorization", basic("admin", password)).rows("SELECT v FROM d.m", "[[1],[2],[3],[5],[6]]")

	events, err := os.ReadFile(audit)
	for _, want := range []string{
		`"role":"ann","category":"DML","kind":"WRITE POINTS","names":["d.m"]}`,
		`"role":"ann","category":"DML","kind":"WRITE POINTS","names":["d.other"],"error":"unauthorized"}`,
		`"role":"ann","category":"DDL","kind":"CREATE TABLE","names":["d.fresh"]}`,
	} {
		if !bytes.Contains(events, []byte(want)) {
			t.Errorf("the audit log lacks %s (%v):\n%s", want, err, events)
		}
	}
}

func basic(user, password string) string {
	r := http.Request{Header: http.Header{}}
	r.SetBasicAuth(user, password)
	return r.Header.Get("Authorization")
}

func TestSourcesWithTheSameNameStayApart(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t).URL()}
	s.rows("CREATE KEYSPACE old_db WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "[]")
	s.rows("CREATE TABLE old_db.a_b (tags frozen<map<text, text>>, time timestamp, PRIMARY KEY (tags, time)) WITH series = {}", "[]")
	for range 2 {
		for _, db := range []string{"m&rp=week", "m_week", "m-week", url.QueryEscape("温度"), url.QueryEscape("湿度"), "old-db"} {
			s.expect(204, "/write?db="+db, "\uFEFFa.b v=1 1700000000000000000")
		}
		s.expect(204, "/write?db=d", "温度 v=1 1700000000000000000\n湿度 v=\"wet\" 1700000000000000000")
		s.expect(204, "/write?keyspace=m_week", "a.b v=1 1700000001000000000")
	}
	s.rows(`SELECT count(*), count(DISTINCT keyspace_name) FROM system_schema.tables WHERE table_name LIKE 'a\_b%'`, "[[6,6]]")
	s.rows(`SELECT count(*) FROM m_week.a_b`, "[[2]]")
	s.rows(`SELECT tags->>'_measurement', v FROM d."__"`, `[["温度",1]]`)
	s.rows(`SELECT comment FROM system_schema.tables t WHERE keyspace_name = 'd' AND table_name <> '__'`,
		`[["Line protocol: database \"d\", policy \"\", measurement \"湿度\""]]`)
}

func TestTwoSourcesDoNotMixInAKeyspace(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t).URL()}
	s.expect(204, "/write?keyspace=old_db", "m v=1 1")
	s.expect(204, "/write?db=old-db", "m v=1 2")
	status, text := s.post("/write?db=old.db", "m v=1 3")
	_, own, _ := strings.Cut(text, "create the keyspace ")
	if own, _, _ = strings.Cut(own, " "); status != http.StatusServiceUnavailable {
		t.Fatal(status, text)
	}
	s.rows("CREATE KEYSPACE "+own, "[]")
	s.expect(204, "/write?db=old.db", "m v=1 3")
	s.expect(204, "/write?db=old-db", "m v=1 4")
	s.rows("SELECT count(*) FROM old_db.m", "[[3]]")
	s.rows("SELECT count(*) FROM "+own+".m", "[[1]]")
}

func TestATableOfMillisecondsRejectsFinerPoints(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t).URL()}
	s.rows("CREATE KEYSPACE d", "[]")
	s.rows("CREATE TABLE d.m (host text, time timestamp, v double, PRIMARY KEY (host, time)) WITH series = {}", "[]")
	s.expect(400, "/write?db=d", "m,host=a v=1 1706695200000000000\nm,host=a v=2 1706695200000100000", "line 2", `precision = "1ms"`)
	s.expect(204, "/write?db=d", "m,host=a v=3")
	s.rows("SELECT v FROM d.m WHERE host = 'a'", "[[1],[3]]")
}

// The comments are those that a restore under another name, and a rename, leave.
func TestCommentsOfOtherNamesDivertNoPoints(t *testing.T) {
	s := sender{t: t, url: nodetest.Start(t).URL()}
	s.expect(204, "/write?keyspace=copy", "cpu2 v=1 1")
	s.rows(`ALTER TABLE copy.cpu2 WITH comment = 'Line protocol: database "prod", policy "", measurement "cpu"'`, "[]")
	s.expect(204, "/write?db=copy", "cpu2 v=1 2")
	s.rows("SELECT count(*) FROM copy.cpu2", "[[2]]")
}

func TestSourcesRaceForAKeyspace(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("write_request_timeout", "1m"))
	var all sync.WaitGroup
	for i, db := range []string{"r-1", "r.1", "r_1"} {
		all.Go(func() {
			s, line := sender{t: t, url: "http://" + c.Nodes[i%2].Endpoints().HTTP}, fmt.Sprintf("m%d v=1 1", i)
			if status, _ := s.post("/write?db="+db, line); status == http.StatusServiceUnavailable { // it has lost
				s.expect(204, "/write?db="+db, line)
			}
			s.expect(204, "/write?db="+db, "same v=1 1")
		})
	}
	all.Wait()
	c.Exec("CREATE KEYSPACE caught_up WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	sender{t: t, url: c.URL()}.rows("SELECT count(*) FROM system_schema.tables t WHERE table_name = 'same'", "[[3]]")
}

func TestDeletedSeriesMakeRoomOnEveryNode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	cluster := nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("max_active_series", "2"))
	s, other := sender{t: t, url: cluster.URL()}, sender{t: t, url: "http://" + cluster.Nodes[1].Endpoints().HTTP}
	s.expect(204, "/write?db=d", "m,id=1 v=1\nm,id=2 v=1")
	other.rows("DELETE FROM d.m WHERE tags = {'id': '1'}", "[]")
	s.expect(400, "/write?db=d", "m,id=2 v=1\nm,id=3 v=1\nm,id=4 v=1", "dropped=1 written=2")
	s.rows("TRUNCATE d.m", "[]")
	s.expect(204, "/write?db=d", "m,id=5 v=1\nm,id=6 v=1")
}

package integration

import (
	"fmt"
	"math"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/server/prometheus"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var stale = math.Float64frombits(value.StaleNaN)

// vector is the whole answer to an instant query whose samples are like `"a":"b" 1.5`.
func vector(seconds int, samples ...string) string {
	for i, s := range samples {
		at := strings.LastIndexByte(s, ' ')
		samples[i] = fmt.Sprintf(`{"metric":{%s},"value":[%d,"%s"]}`, s[:max(at, 0)], epoch+seconds, s[at+1:])
	}
	return `200 {"status":"success","data":{"resultType":"vector","result":[` + strings.Join(samples, ",") + `]}}`
}

func nativeHistogram(seconds int64, low, high int64) prompb.Histogram {
	return prompb.FromIntHistogram((epoch+seconds)*1000, &histogram.Histogram{
		Count: uint64(low + high), Sum: float64(low + 2*high),
		PositiveSpans: []histogram.Span{{Length: 2}}, PositiveBuckets: []int64{low, high - low},
	})
}

// TestQueriesOfACluster has each series on two of three nodes, so that a selector reads several ranges.
func TestQueriesOfACluster(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	cluster, c := startPrometheus(t, nodetest.Nodes(3))
	c.want(c.instant("up", 0), `200 …"result":[]},"warnings":["the table prometheus.samples does not exist`)
	cluster.Exec("CREATE KEYSPACE prometheus WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
	latency := seriesOf("latency")
	latency.Histograms = []prompb.Histogram{nativeHistogram(0, 1, 1), nativeHistogram(10, 3, 5), nativeHistogram(20, 1, 0)}
	all := []prompb.TimeSeries{
		seriesOf("requests job=api code=200", 0, 10, 20, 5, 15), // it resets
		seriesOf("requests job=api code=500 empty=", 1, 2, stale),
		seriesOf(`odd a/b="é"`, math.NaN(), math.Inf(-1), 1e-7, 1e21),
		latency,
	}
	for i := range 100 {
		all = append(all, seriesOf(fmt.Sprintf("many n=%d", i), float64(i)))
	}
	c.want(c.write(all...), "204")
	c.url = "http://" + cluster.Nodes[2].Endpoints().HTTP
	t.Run("instant", func(t *testing.T) { instantQueries(prometheusClient{t: t, url: c.url}) })
	t.Run("range", func(t *testing.T) { rangeQueries(prometheusClient{t: t, url: c.url}) })
	t.Run("listings", func(t *testing.T) { listings(prometheusClient{t: t, url: c.url}) })

	cluster.Exec("DELETE FROM prometheus.samples WHERE tags = {'__name__': 'many', 'n': '99'}")
	c.want(c.instant("max(many)", 0), vector(0, "98"))
	c.want(c.get("label/n/values", "match[]", `{n=~"9[89]"}`), `"data":["98"]}`)
	c.want(c.send(http.MethodGet, "/metrics", nil), `nodedb_requests_total{operation="promql",protocol="http"} `)

	if err := cluster.Nodes[1].Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.want(c.get("query", "query", "count(many)", "time", fmt.Sprint(epoch), "consistency", "one"), vector(0, "99"))
	c.want(c.get("query", "query", "count(many)", "consistency", "all"), `"status":"error"`)
	c.want(c.writeBody("?consistency=all", c.encode(&prompb.WriteRequest{Timeseries: all})), "503 ")
}

func instantQueries(c prometheusClient) {
	const ok, failed = `"code":"200","job":"api"`, `"code":"500","job":"api"`
	for _, q := range []struct {
		text    string
		seconds int
		samples []string
	}{
		{"requests", -1, nil},
		{"requests", 19, []string{`"__name__":"requests",` + ok + " 10", `"__name__":"requests",` + failed + " 2"}},
		{"+requests * 1", 20, []string{ok + " 20"}}, // the other has gone stale
		{"requests * 1", 40 + 299, []string{ok + " 15"}},
		{"requests * 1", 40 + 300, nil}, // beyond the lookback
		{"count_over_time(requests[20s])", 20, []string{ok + " 2", failed + " 1"}},
		{`resets(requests{code!="500",empty=""}[1m])`, 40, []string{ok + " 1"}},
		{`sum(requests offset 30s) + sum(requests @ 1700000020)`, 40, []string{"32"}},
		{`sum(many{n=~"1.",n!~".[5-9]"})`, 0, []string{"60"}},
		{`count({__name__=~".+"})`, 0, []string{"104"}},
		{`max_over_time(sum(requests)[40s:10s])`, 40, []string{"20"}},
		{`{"a/b"=~".+"} * 1`, 0, []string{`"a/b":"\"é\"" NaN`}},
		{"sum(odd)", 10, []string{"-Inf"}}, {"sum(odd)", 20, []string{"1e-07"}}, {"sum(odd)", 30, []string{"1e+21"}},
		{"histogram_count(latency)", 10, []string{"8"}},
		{"histogram_quantile(0.375, latency)", 10, []string{"1"}},
		{"resets(latency[1m])", 20, []string{"1"}},
	} {
		c.want(q.text+": "+c.instant(q.text, q.seconds), q.text+": "+vector(q.seconds, q.samples...))
	}
	c.want(c.instant("latency", 0), `"histogram":[1700000000,{"count":"2","sum":"3","buckets":[[0,"0.5","1","1"],[0,"1","2","1"]]}]`)
	c.want(c.get("query", "query", "1+1", "time", "2023-11-14T22:13:20.5Z"), `{"resultType":"scalar","result":[1700000000.5,"2"]}`)
	c.want(c.instant(`"a"`, 0), `{"resultType":"string","result":[1700000000,"a"]}`)
	c.want(c.instant(`increase(requests{code="200"}[40s])`, 40), `"33.33333333333333"]}]},"infos":["PromQL info: metric might not be a counter`)
	c.want(c.post("query", "query", "requests", "time", fmt.Sprint(epoch+50), "lookback_delta", "5s"), vector(50))
	c.want(c.post("query", "query", "many * 1", "time", fmt.Sprint(epoch), "limit", "1"),
		`"result":[{"metric":{"n":"0"},"value":[1700000000,"0"]}]},"warnings":["results truncated due to limit"]}`)
}

func rangeQueries(c prometheusClient) {
	over := func(query string, seconds int, step string) string {
		return c.post("query_range", "query", query, "start", fmt.Sprint(epoch), "end", fmt.Sprint(epoch+seconds), "step", step)
	}
	c.want(over("sum by (code) (requests)", 30, "15s"), `200 {"status":"success","data":{"resultType":"matrix","result":[`+
		`{"metric":{"code":"200"},"values":[[1700000000,"0"],[1700000015,"10"],[1700000030,"5"]]},`+
		`{"metric":{"code":"500"},"values":[[1700000000,"1"],[1700000015,"2"]]}]}}`)
	c.want(over("latency", 10, "10"), `"histograms":[[1700000000,{"count":"2"…[1700000010,{"count":"8"`)
	// More samples than the smallest engines hold.
	if got := strings.Count(over("many", 250, "0.25"), `[17000`); got != 100*1001 {
		c.t.Errorf("%d points, want %d", got, 100*1001)
	}
}

func listings(c prometheusClient) {
	const begin = `200 {"status":"success","data":`
	c.want(c.get("labels"), begin+`["__name__","a/b","code","job","n"]}`)
	c.want(c.post("labels", "match[]", "requests", "limit", "2"), begin+`["__name__","code"],"warnings"`)
	c.want(c.get("label/__name__/values", "start", "-292273086-05-16T16:47:06Z", "end", "292277025-08-18T07:12:54.999999999Z"),
		begin+`["latency","many","odd","requests"]}`)
	c.want(c.get("label/__name__/values", "start", fmt.Sprint(epoch+30), "end", fmt.Sprint(epoch+30)), begin+`["odd","requests"]}`)
	c.want(c.get("label/U__a_2f_b/values"), begin+`["\"é\""]}`)
	c.want(c.get("label/absent/values"), begin+`[]}`)
	c.want(c.post("series", "match[]", `{code="500"}`, "match[]", `{job="api"}`),
		begin+`[{"__name__":"requests","code":"200","job":"api"},{"__name__":"requests","code":"500","job":"api"}]}`)
	c.want(c.get("format_query", "query", "sum( a{b='c'} )by(d)"), begin+`"sum by (d) (a{b=\"c\"})"}`)
	c.want(c.get("rules"), begin+`{"groups":[]}}`)
	c.want(c.post("query_exemplars", "query", "a"), begin+`[]}`)

	c.want(c.get("metadata"), begin+`{}}`)
	for _, help := range []string{"Old.", "Requests."} {
		c.want(c.writeBody("", c.encode(&prompb.WriteRequest{Metadata: []prompb.MetricMetadata{
			{Type: prompb.MetricMetadata_COUNTER, MetricFamilyName: "requests", Help: help},
			{Type: prompb.MetricMetadata_HISTOGRAM, MetricFamilyName: "latency", Unit: "seconds"},
		}})), "204")
	}
	const latency = `{"latency":[{"type":"histogram","unit":"seconds","help":""}]`
	c.want(c.get("metadata"), begin+latency+`,"requests":[{"type":"counter","unit":"","help":"Requests."}]}}`)
	c.want(c.get("metadata", "metric", "latency"), begin+latency+"}}")
}

func TestTablesThatUsersMade(t *testing.T) {
	t.Parallel()
	cluster, c := startPrometheus(t)
	for keyspace, table := range map[string]string{
		"descending": "(tags frozen<map<text, text>>, time timestamp, value double, PRIMARY KEY (tags, time)) " +
			"WITH CLUSTERING ORDER BY (time DESC) AND series = {}",
		"nanos": "(tags frozen<map<text, text>>, time bigint, value double, PRIMARY KEY (tags, time)) WITH series = {'unit': 'ns'}",
		"plain": "(tags text PRIMARY KEY, value double)",
	} {
		cluster.Exec(fmt.Sprintf("CREATE KEYSPACE %s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};"+
			"CREATE TABLE %[1]s.samples %s", keyspace, table))
		written := c.writeBody("?keyspace="+keyspace, c.encode(&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{seriesOf("a", 0, 1, 2, 3)}}))
		read := c.get("query", "keyspace", keyspace, "query", "a[20s]", "time", fmt.Sprint(epoch+20))
		if keyspace == "plain" {
			c.want(written, "400 ")
			c.want(read, "422 …PromQL cannot read plain.samples")
			continue
		}
		c.want(written, "204")
		c.want(read, `"values":[[1700000010,"1"],[1700000020,"2"]]`)
		c.want(c.get("labels", "keyspace", keyspace), `"data":["__name__"]`)
	}
	cluster.Exec("INSERT INTO descending.samples (tags, time, value) VALUES ({'': 'unnamed', '__name__': 'b'}, 1700000000000, -1)")
	c.want(c.get("query", "keyspace", "descending", "query", "abs(b)", "time", fmt.Sprint(epoch)), `{"metric":{},"value":[1700000000,"1"]}`)
	c.want(c.get("labels", "keyspace", "descending"), `"data":["__name__"]`)
}

func TestBadQueries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	_, c := startPrometheus(t, nodetest.Setting("request_memory_limit", "16MiB"))
	c.want(c.write(seriesOf("a x=1", 1), seriesOf("a x=2", 1), seriesOf("long", make([]float64, 3000)...)), "204")
	const bad, failed = `400 {"status":"error","errorType":"bad_data","error":"`, `422 {"status":"error","errorType":"execution","error":"`
	doubling := `label_replace(vector(1), "l", "0123456789", "", "")`
	for range 12 {
		doubling = `label_join(` + doubling + `, "l", ""` + strings.Repeat(`, "l"`, 10) + `)`
	}
	for _, q := range [][2]string{
		{"", bad + `invalid parameter \"query\"`},
		{"sum(", bad + `…parse error`},
		{"a + on() a", failed + "found duplicate series"},
		{doubling, failed + "…request_memory_limit"},
		{"count_over_time(vector(1)[5m:1ms])", failed + "…request_memory_limit"},
		{"max_over_time(max_over_time(vector(1)[50s:1ms])[50s:1ms])", failed + "a function would visit"},
		{"max_over_time(max_over_time(long[1d] offset -1d)[100s:1ms])", failed + "a function would visit"},
		{"count_over_time(nothing[100y:1ms])", failed + "the subqueries have"},
		{"count_over_time(count_over_time(nothing[1ms:1s/1000])[50y*2:1y])", failed + "the subqueries have"},
		{`a{x="` + strings.Repeat("1", prometheus.MaxQueryBytes) + `"}`, bad + "…the limit is 65536"},
		{strings.Repeat("1", 5*prometheus.MaxQueryBytes), bad + "cannot read the parameters"},
		{"1" + strings.Repeat("+1", prometheus.MaxTokens), bad + "…limit of 8192"},
		{"1" + strings.Repeat("+1", prometheus.MaxDepth), bad + "…limit of 256"},
		{`a{x=~"` + strings.Repeat("a{1000}", 101) + `"}`, bad + "…regular expressions exceed"},
	} {
		c.want(c.instant(q[0], 0), q[1])
	}
	var brief []prompb.TimeSeries
	for i := range 600 {
		brief = append(brief, seriesOf(fmt.Sprint("brief n=", i), 1))
	}
	c.want(c.write(brief...), "204")
	for query, want := range map[string]string{ // each series of an operator's result has room for all steps
		"rate(brief[1h])": "200 ", "sum by (other) (brief)": "200 ", "sum(a) + sum(brief)": "200 ",
		"sum by (n) (brief)": failed, "sum(a) + sum(brief * 2)": failed,
	} {
		answer := c.post("query_range", "query", query, "start", fmt.Sprint(epoch), "end", fmt.Sprint(epoch+5000*600), "step", "600")
		c.want(query+": "+answer, query+": "+want)
	}
	c.want(c.instant("count(topk(1e9, brief)) + count(topk by (n) (3, brief))", 0), vector(0, "1200"))
	c.want(c.instant("topk by (n) (1e9, brief)", 0), failed+"…request_memory_limit")
	c.want(c.get("query", "query", "a", "time", "NaN"), bad+`invalid parameter \"time\"`)
	c.want(c.get("query", "query", "a", "limit", "-1"), bad+`invalid parameter \"limit\"`)
	c.want(c.get("query", "query", "a", "consistency", "most"), bad+"invalid consistency")
	c.want(c.post("query", "query", "a", "keyspace", "other"), bad+"the parameter keyspace must be in the URL")
	c.want(c.get("query_range", "query", "a", "start", "0", "end", "11001", "step", "1"), bad+"exceeded maximum resolution")
	c.want(c.get("query_range", "query", "a", "start", "1", "end", "0", "step", "1"), bad+`invalid parameter \"end\"`)
	c.want(c.get("query_range", "query", "a", "start", "0", "end", "1", "step", "0"), bad+`invalid parameter \"step\"`)
	c.want(c.get("query_range", "query", "a[1m]", "start", "0", "end", "1", "step", "1"), bad+"…invalid expression type")
	c.want(c.get("series"), bad+`invalid parameter \"match[]\"`)
	c.want(c.get("series", "match[]", `{x=""}`), bad+"…non-empty matcher")
	c.want(c.instant("sum(a)", 0), vector(0, "2"))
}

// endlessPromQL has 400 million steps of operators, each of which notices a cancellation.
var endlessPromQL = `count_over_time((nothing{secret="value"}` + strings.Repeat(" + nothing", 200) + `)[2000s:1ms])`

func TestOperatorsSeeAndCancelQueries(t *testing.T) {
	t.Parallel()
	_, c := startPrometheus(t)
	ended := make(chan string, 1)
	go func() {
		answer, err := c.try(http.MethodGet, "/api/v1/query?"+formOf([]string{"query", endlessPromQL}), nil)
		ended <- fmt.Sprint(answer, err)
	}()
	var listed string
	for tick := time.Tick(time.Millisecond); !strings.Contains(listed, "PromQL"); listed = c.send(http.MethodGet, "/v1/queries", nil) {
		select {
		case answer := <-ended:
			t.Fatalf("the query ended by itself: %s", answer)
		case <-tick:
		}
	}
	c.want(listed, `"statement":"PromQL: count_over_time((nothing{secret=?} + nothing …","keyspace":"prometheus"`)
	id := regexp.MustCompile(`"id":(\d+)`).FindStringSubmatch(listed)[1]
	c.want(c.send(http.MethodPost, "/v1/queries/"+id+"/cancel", nil), "200 ")
	c.want(<-ended, "422 …cancelled by an operator")
	c.want(c.get("query", "query", endlessPromQL, "timeout", "10ms"), `503 {"status":"error","errorType":"timeout"`)
}

func TestPermissionsAndMasks(t *testing.T) {
	t.Parallel()
	audit := t.TempDir() + "/audit.log"
	cluster, c := startPrometheus(t, nodetest.Setting("authenticator", "PasswordAuthenticator"), nodetest.Setting("audit_log", audit),
		nodetest.Setting("authorizer", "CassandraAuthorizer"), nodetest.Setting("dynamic_data_masking_enabled", "true"))
	cluster.Exec(`CREATE KEYSPACE prometheus WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true`)
	c.want(c.instant("a", 0), "401 ")
	c.role = "ann"
	c.want(c.write(seriesOf("a", 7)), "403 ")
	cluster.Exec("GRANT MODIFY ON KEYSPACE prometheus TO ann; GRANT CREATE ON KEYSPACE prometheus TO ann")
	c.want(c.write(seriesOf("a", 7)), "204")
	cluster.Exec("REVOKE ALL ON prometheus.samples FROM ann") // its creator got all permissions
	for _, answer := range []string{c.instant("a", 0), c.get("labels"), c.get("label/a/values"), c.get("series", "match[]", "a")} {
		c.want(answer, `403 {"status":"error","errorType":"forbidden","error":"User ann has no SELECT permission`)
	}
	cluster.Exec("GRANT SELECT ON prometheus.samples TO ann")
	c.want(c.instant("sum(a)", 0), vector(0, "7"))
	cluster.Exec("ALTER TABLE prometheus.samples ALTER value MASKED WITH DEFAULT")
	c.want(c.instant("sum(a)", 0), "403 …no UNMASK permission")
	cluster.Exec("GRANT UNMASK ON prometheus.samples TO ann")
	c.want(c.instant("sum(a)", 0), vector(0, "7"))
	logged, err := os.ReadFile(audit)
	c.want(fmt.Sprint(string(logged), err), `"role":"ann","category":"QUERY","kind":"PROMQL","names":["prometheus.samples"]}`)
}

// TestBuildInfoNamesTheEngine fails after an upgrade of the module, whose v0.317.0 is Prometheus 3.17.0.
func TestBuildInfoNamesTheEngine(t *testing.T) {
	module, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	_, c := startPrometheus(t)
	version := regexp.MustCompile(`prometheus/prometheus v0\.(\d)0?(\d+\.\d+)`).FindSubmatch(module)
	c.want(c.get("status/buildinfo"), fmt.Sprintf(`"version":"%s.%s"`, version[1], version[2]))
}

// A histogram without other buckets has a zero bucket that reaches to both sides of 0. Later samples don't change that.
func TestHistogramWithOnlyAZeroBucketIsReadAsItWasSent(t *testing.T) {
	t.Parallel()
	_, c := startPrometheus(t)
	first := histogram.Histogram{Count: 1, ZeroCount: 1, ZeroThreshold: 0.001}
	second := first
	second.Count, second.Sum, second.PositiveSpans, second.PositiveBuckets = 2, 1, []histogram.Span{{Length: 1}}, []int64{1}
	pause := seriesOf("pause")
	for i, h := range []*histogram.Histogram{&first, &second} {
		pause.Histograms = []prompb.Histogram{prompb.FromIntHistogram((epoch+int64(i))*1000, h)}
		c.want(c.write(pause), "204")
		c.want(c.instant("histogram_fraction(0, 1, pause)", 0), vector(0, "0.5"))
	}
	c.want(c.instant("histogram_fraction(0, 1, pause)", 1), vector(1, "1"))
}

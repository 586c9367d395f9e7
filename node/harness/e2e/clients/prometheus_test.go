package clients

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

var prometheusBinary = flag.String("prometheus", "", "`BINARY` of Prometheus 3.9 or later, for TestPrometheus; it takes a minute")

const (
	scrapeEvery = 200 * time.Millisecond
	scrapes     = 130 // that the queries look at
)

// prometheusConfig has one shard, so that a sample arrives only after all that were scraped before it.
const prometheusConfig = `
global: {scrape_interval: %v, scrape_timeout: %[1]v}
scrape_configs:
  - job_name: shop
    scrape_native_histograms: true
    always_scrape_classic_histograms: true
    static_configs: [{targets: ["%s"]}]
remote_write:
  - url: %s
    send_native_histograms: true
    queue_config: {min_shards: 1, max_shards: 1, batch_send_deadline: 300ms}
    metadata_config: {send_interval: 2s}
`

// shop is a target whose metrics depend only on how often it was scraped. It restarts, fails, and loses series.
type shop struct {
	scraped  atomic.Int64
	registry *prometheus.Registry
	requests *prometheus.CounterVec
	queue    *prometheus.GaugeVec
	latency  *prometheus.HistogramVec
	version  *prometheus.GaugeVec
	pause    prometheus.Histogram // its first sample has only a zero bucket; those of latency never have
}

func (s *shop) restart(n int) {
	s.registry = prometheus.NewRegistry()
	s.requests = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "requests_total", Help: "Requests."}, []string{"path", "code"})
	s.queue = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "queue", Help: "Waiting jobs."}, []string{"path", "worker"})
	s.version = prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "build_info", Help: "The version."}, []string{"version"})
	s.latency = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "latency", Help: "Latency.", Buckets: []float64{0.1, 0.5, 1, 5}, NativeHistogramBucketFactor: 1.5,
	}, []string{"path"})
	s.pause = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "pause", Help: "Pauses.", NativeHistogramBucketFactor: 1.5})
	s.registry.MustRegister(s.requests, s.queue, s.latency, s.version, s.pause)
	s.version.WithLabelValues(fmt.Sprint("1.", n)).Set(1)
}

// ServeHTTP is called by one scraper, which waits for each answer.
func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n := int(s.scraped.Add(1)) - 1
	if n%45 == 0 {
		s.restart(n)
	}
	if n%60 >= 55 { // all its series go stale
		http.Error(w, "down", http.StatusServiceUnavailable)
		return
	}
	s.pause.Observe(float64(min(n, 1)) / 10)
	s.queue.Reset()
	for i, path := range []string{"/", "/cart", "/größe", `/"q"`} {
		s.requests.WithLabelValues(path, "200").Add(float64(3*i + n%7 + 1))
		s.requests.WithLabelValues(path, "500").Add(float64(n%(i+2)) * 0.37)
		s.latency.WithLabelValues(path).Observe(float64(((n+1)*7+i*13)%40) / 9)
		for worker := range 3 {
			if (n/(8+worker)+i)%3 > 0 { // else it goes stale
				s.queue.WithLabelValues(path, fmt.Sprint("w", worker)).Set(50 * math.Sin(float64(n*(i+1))/7+float64(worker)+0.1*float64(i)))
			}
		}
	}
	s.queue.WithLabelValues("odd", "w0").Set([]float64{math.NaN(), math.Inf(1), 1e-9, -1e22, 0}[n/4%5])
	promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
}

// promQueries returns distinct queries. Those whose answer may depend on the order of series leave out NaN and Inf.
func promQueries() (all []string) {
	const queue, requests = `queue{path!="odd"}`, "requests_total"
	each := func(form, words string) {
		for word := range strings.FieldsSeq(words) {
			all = append(all, strings.ReplaceAll(form, "§", word))
		}
	}
	for _, of := range []string{queue, requests} {
		each("§("+of+"[3s])", "rate irate increase delta idelta deriv resets changes")
		each("§_over_time("+of+"[4s])", "avg min max sum count stddev stdvar last present")
		each("§("+of+")", "sum avg min max count stddev stdvar group")
		each("§ by (path) ("+of+")", "sum avg min max count stddev")
		each("§ without (path, instance) ("+of+" offset 2s)", "sum max count")
		each("sum by (path) (§("+of+"[1500ms] offset 1s))", "rate increase delta changes resets")
		each("§ by (job) (max_over_time("+of+"[10s])) > 1", "sum avg max count")
		each("quantile(§, "+of+")", "0 0.5 0.9")
		each("quantile_over_time(§, "+of+"[5s])", "0.25 0.99")
		each("§_over_time(rate("+of+"[2s])[6s:700ms])", "max avg count")
	}
	each("§(queue)", "abs ceil floor round sqrt exp ln log2 log10 sgn sin cos atan timestamp absent deg")
	each("queue § 7", "+ - * / % ^ > < >= <= == != atan2")
	each("queue § bool 0", "> < == !=")
	each(requests+`{code="500"} § ignoring (code) `+requests+`{code="200"}`, "+ - * / < and or unless")
	each("queue § on (path) group_left (code) "+requests+`{code="200"}`, "+ * / <")
	each("§(queue[1s])", "last_over_time count_over_time max_over_time changes delta")
	each("§(latency[3s])", "increase count_over_time last_over_time sum_over_time")
	each("§ by (path) (1, "+queue+")", "topk bottomk")
	each("§(2, "+queue+")", "topk bottomk")
	each("histogram_quantile(§, sum by (le) (rate(latency_bucket[5s])))", "0.1 0.5 0.9 0.99")
	each("histogram_quantile(§, sum(rate(latency[5s])))", "0.1 0.5 0.9 0.99")
	each("histogram_§(latency)", "count sum avg stddev")
	each("§", `up queue requests_total latency latency_bucket build_info sum(latency) rate(latency[4s]) resets(latency[20s])
		{job="shop",__name__=~"q.*|up"} queue{worker=~"w[01]"} queue{worker!~"w0",path="/größe"} queue{path='/"q"'} queue{absent=""}
		queue{absent!=""} queue{path=~"/c"} missing absent(missing{a="b"}) absent_over_time(queue[600ms]) time() vector(1) 1+2*3
		scalar(up) -queue count_values("v",up) clamp(queue,-5,5) clamp_min(queue,0) clamp_max(queue,0) minute(timestamp(up))
		predict_linear(requests_total[5s],10) histogram_fraction(0,1,latency) label_join(queue,"both","-","path","worker")
		label_replace(queue,"n","$1","worker","w(.)") up*on(instance)group_left(version)build_info queue@start() queue@end()`)
	return append(all, "queue offset -1s", "sum(rate(requests_total[3s] offset 5s))")
}

// promAnswer is a response of the HTTP API.
type promAnswer struct {
	Status, ErrorType string
	Data              any
}

func askPrometheus(t *testing.T, base, endpoint string, form url.Values) (a promAnswer, err error) {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, base+"/api/v1/"+endpoint+"?"+form.Encode(), nil)
	if err != nil {
		return a, err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return a, err
	}
	if err = errors.Join(json.NewDecoder(response.Body).Decode(&a), response.Body.Close()); err != nil {
		return a, err
	}
	list, _ := a.Data.([]any)
	if data, ok := a.Data.(map[string]any); ok && data["resultType"] != "scalar" {
		list, _ = data["result"].([]any)
	}
	slices.SortFunc(list, func(x, y any) int { return strings.Compare(seriesName(x), seriesName(y)) }) // their order is not defined
	return a, nil
}

func seriesName(series any) string {
	if members, ok := series.(map[string]any); ok && members["metric"] != nil {
		series = members["metric"]
	}
	return fmt.Sprint(series)
}

// sameJSON compares two answers. Sums may be rounded differently, since they depend on the order of series.
func sameJSON(a, b any) bool {
	switch x := a.(type) {
	case map[string]any:
		y, ok := b.(map[string]any)
		for name := range x {
			ok = ok && sameJSON(x[name], y[name])
		}
		return ok && len(x) == len(y)
	case []any:
		y, ok := b.([]any)
		return ok && slices.EqualFunc(x, y, sameJSON)
	case string:
		first, bad := strconv.ParseFloat(x, 64)
		second, alsoBad := strconv.ParseFloat(fmt.Sprint(b), 64)
		return a == b || bad == nil && alsoBad == nil && math.Abs(first-second) <= 1e-12*max(1, min(math.Abs(first), math.Abs(second)))
	}
	return a == b
}

// startPrometheus runs the target and Prometheus on an address of their own, and returns Prometheus' URL.
func startPrometheus(t *testing.T, target *shop, writeTo string) string {
	address, dir := e2e.NewPrefix()+".1", t.TempDir()
	listener, err := net.Listen("tcp", address+":0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: target, ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(listener) }() // until it is closed
	t.Cleanup(func() { _ = server.Close() })
	config := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(config, fmt.Appendf(nil, prometheusConfig, scrapeEvery, listener.Addr(), writeTo), 0o600); err != nil {
		t.Fatal(err)
	}
	process := exec.CommandContext(t.Context(), *prometheusBinary, "--config.file", config, "--storage.tsdb.path", dir,
		"--web.listen-address", address+":9090", "--log.level", "warn")
	process.Stderr = t.Output()
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = process.Wait() }) // it was killed
	return "http://" + address + ":9090"
}

// fromFirstDifference cuts off what two texts begin with alike, except for some context.
func fromFirstDifference(a, b string) (string, string) {
	at := 0
	for at < min(len(a), len(b)) && a[at] == b[at] {
		at++
	}
	at = max(0, at-200)
	return a[at:], b[at:]
}

// TestPrometheus has a real Prometheus write to one of three nodes, and compares its answers with another node's.
func TestPrometheus(t *testing.T) {
	if *prometheusBinary == "" {
		t.Skip("requires -prometheus BINARY")
	}
	nodes, target := e2e.StartCluster(t, 3).Nodes, &shop{}
	theirs, ours := startPrometheus(t, target, nodes[0].URL("/api/v1/write")), nodes[1].URL("")
	var moments []time.Time
	for n := int64(0); n <= scrapes; n += 10 {
		e2e.Until(t, "the target is scraped", func() bool { return target.scraped.Load() > n })
		moments = append(moments, time.Now())
	}
	seconds := func(at time.Time) string { return strconv.FormatFloat(float64(at.UnixMilli())/1000, 'f', 3, 64) }
	first, last := seconds(moments[0].Add(-time.Second)), seconds(moments[len(moments)-1])
	e2e.Until(t, "later samples have arrived", func() bool {
		a, err := askPrometheus(t, ours, "query", url.Values{"query": {"timestamp(up) > 2 + " + last}})
		return err == nil && strings.Contains(fmt.Sprint(a.Data), "shop")
	})
	requests, filled := 0, map[string]bool{}
	compare := func(endpoint string, form url.Values) {
		want, bad := askPrometheus(t, theirs, endpoint, form)
		got, err := askPrometheus(t, ours, endpoint, form)
		if err = errors.Join(bad, err); err != nil || want.Status != "success" || got.Status != want.Status || !sameJSON(got.Data, want.Data) {
			a, b := fromFirstDifference(fmt.Sprint(got), fmt.Sprint(want))
			t.Errorf("%s %v: %v\nnodedb     %.1500s\nPrometheus %.1500s", endpoint, form, err, a, b)
		}
		if requests++; form.Has("query") && !strings.Contains(fmt.Sprint(want.Data), "result:[]") {
			filled[form.Get("query")] = true
		}
	}
	queries := promQueries()
	for i, query := range queries {
		compare("query_range", url.Values{"query": {query}, "start": {first}, "end": {last}, "step": {"0.31"}})
		for _, at := range []time.Time{moments[i%len(moments)], moments[len(moments)-1]} {
			compare("query", url.Values{"query": {query}, "time": {seconds(at)}})
		}
	}
	compare("query", url.Values{"query": {`{job="shop"}[1m]`}, "time": {last}}) // every sample
	compare("series", url.Values{"match[]": {"queue", `{code="500"}`}})
	compare("metadata", url.Values{"metric": {"requests_total"}})
	for _, endpoint := range []string{"labels", "label/__name__/values", "label/path/values"} {
		compare(endpoint, nil)
	}
	checkZeroBucket(t, ours, theirs, last)
	if t.Logf("%d queries, %d with a result, in %d requests", len(queries), len(filled), requests); len(filled) < 200 {
		t.Error("fewer than 200 queries had a result")
	}
}

// checkZeroBucket tests the one known difference. Prometheus' storage gives a histogram the empty buckets that later
// samples in its chunk use. With those, the engine takes the zero bucket to begin at 0, and without them below 0.
func checkZeroBucket(t *testing.T, ours, theirs, at string) {
	form := url.Values{"query": {"min_over_time(histogram_fraction(0, 1, pause)[2m:20ms])"}, "time": {at}}
	for base, want := range map[string]string{ours: " 0.5]]]", theirs: " 1]]]"} {
		if a, err := askPrometheus(t, base, "query", form); err != nil || !strings.Contains(fmt.Sprint(a.Data), want) {
			t.Errorf("%s gives %v (%v) for a histogram with only a zero bucket, want%s", base, a, err, want)
		}
	}
}

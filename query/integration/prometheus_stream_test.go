package integration

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The samples take several times the request's memory, and each series several reads.
func TestLongSeriesAreStreamed(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const samples, hosts = 20_000, 12
	cluster, c := startPrometheus(t, nodetest.Setting("request_memory_limit", "4MiB"))
	cluster.Exec("CREATE KEYSPACE down WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	cluster.Exec("CREATE TABLE down.samples (tags frozen<map<text, text>>, time timestamp, value double, PRIMARY KEY (tags, time)) " +
		"WITH CLUSTERING ORDER BY (time DESC) AND series = {}")
	cluster.Exec("CREATE KEYSPACE coarse WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	cluster.Exec("CREATE TABLE coarse.samples (tags frozen<map<text, text>>, time bigint, value double, PRIMARY KEY (tags, time)) " +
		"WITH series = {'unit': 's'}")
	values := make([]float64, samples)
	for i := range values {
		values[i] = float64(i)
	}
	for _, keyspace := range []string{"prometheus", "down", "coarse"} {
		for host := range hosts {
			c.want(c.writeTo(keyspace, seriesOf(fmt.Sprint("n host=", host), values...)), "204")
		}
		c.want(c.get("query", "keyspace", keyspace, "query", `count_over_time(n{host="0"}[3d])`, "time", fmt.Sprint(epoch+10*samples)),
			fmt.Sprintf(`"%d"]`, samples))
		for _, step := range []int{1000, 41_230} {
			for query, value := range map[string]func(i int) int{ // of the step at sample i
				"sum(n)":                                func(i int) int { return hosts * i },
				"max(n offset 10m)":                     func(i int) int { return i - 60 },
				"max(n @ end())":                        func(int) int { return samples - 1 },
				"min(timestamp(n))":                     func(i int) int { return epoch + 10*i },
				"min(sum_over_time(n[30s]))":            func(i int) int { return 3*i - 3 },
				"min(count_over_time(n[1000s]))":        func(int) int { return 100 },
				`min_over_time(n{host="0"}[100s:10s])`:  func(i int) int { return i - 9 },
				"min(n) + min(count_over_time(n[40s]))": func(i int) int { return i + 4 },
			} {
				want := ""
				for i := 200; i < samples; i += step / 10 {
					want += fmt.Sprintf(`,[%d,"%d"]`, epoch+10*i, value(i))
				}
				c.want(c.get("query_range", "keyspace", keyspace, "query", query, "start", fmt.Sprint(epoch+2000),
					"end", fmt.Sprint(epoch+10*(samples-1)), "step", fmt.Sprint(step)), `200…"values":[`+want[1:]+"]")
			}
		}
	}
}

// The modifier @ anywhere in a query turns thinning off.
func TestThinningChangesNoAnswer(t *testing.T) {
	testscale.Require(t, testscale.CI)
	_, c := startPrometheus(t)
	r := rand.New(rand.NewPCG(71, 1))
	const samples = 30_000
	for host, rarity := range []int{10, 300, 5000} { // of each kind of irregularity
		s, at, v := seriesOf(fmt.Sprint("n host=", host)), int64(epoch*1000), 0.0
		for range samples {
			at, v = at+9990+r.Int64N(20), v+r.Float64()
			sample := prompb.Sample{Timestamp: at, Value: v}
			switch r.IntN(6 * rarity) {
			case 0:
				v = 0
			case 1:
				at += r.Int64N(100_000)
			case 2:
				at += r.Int64N(10_000_000) / 10_000 * 1000
			case 3:
				sample.Value = math.Float64frombits(value.StaleNaN)
			case 4:
				sample.Value = []float64{math.NaN(), math.Inf(1), 0, math.Copysign(0, -1)}[r.IntN(4)]
			}
			s.Samples = append(s.Samples, sample)
		}
		c.want(c.write(s), "204")
	}
	for range 60 {
		step := 200 + r.IntN(5000)
		width := []int{step, step + 15, 4 * step, step / 3}[r.IntN(4)]
		function := []string{"rate", "increase", "max_over_time", "min_over_time"}[r.IntN(4)]
		modifier := ""
		if !strings.HasSuffix(function, "_time") {
			modifier = []string{"", "", "", "anchored", "smoothed"}[r.IntN(5)]
		}
		query := fmt.Sprintf("%s(n[%ds] %s offset %dms)", function, width, modifier, r.IntN(100_000))
		from := fmt.Sprint(epoch + r.IntN(10_000))
		ask := func(query string) string {
			return c.get("query_range", "query", query, "start", from, "end", fmt.Sprint(epoch+11*samples), "step", fmt.Sprint(step))
		}
		if got, want := ask(query+" or none"), ask(query+" or none @ 1"); got != want || !strings.Contains(got, `"values"`) {
			t.Fatalf("%s from %s by %d:\ngot  %.2000s\nwant %.2000s", query, from, step, got, want)
		}
	}
}

func TestManyShortSeriesAreStreamed(t *testing.T) {
	testscale.Require(t, testscale.CI)
	_, c := startPrometheus(t, nodetest.Nodes(3), nodetest.Setting("request_memory_limit", "4MiB"))
	for host := range 300 {
		c.want(c.write(seriesOf(fmt.Sprint("n host=", host), slices.Repeat([]float64{2}, 1000)...)), "204")
	}
	c.want(c.instant("sum(sum_over_time(n[1d]))", 20_000), `200…"600000"]`)
}

func TestWhatPrometheusAnswers(t *testing.T) {
	_, c := startPrometheus(t)
	c.want(c.write(seriesOf("up", 1)), "204")
	c.want(c.send(http.MethodGet, "/-/healthy", nil), "200 nodedb is Healthy.")
	c.want(c.send(http.MethodGet, "/-/ready", nil), "200 nodedb is Ready.")
	c.want(c.get("metadata", "limit", "-1", "limit_per_metric", "-1"), `200 {"status":"success"`)
	c.want(c.get("query", "query", "up", "time", fmt.Sprint(epoch+200), "lookback_delta", "0"), `200…"1"]`)
	c.want(c.get("labels", "start", "2", "end", "1"), `200…"data":[]`)
	c.want(c.get("targets"), `200…"activeTargets":[]`)
}

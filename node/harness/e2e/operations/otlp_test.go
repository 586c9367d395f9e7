package operations

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestTraceProbability(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.StockShop(t, n, 1)
	e2e.Operate(t, 1, "expected a number from 0 to 1", "nodetool", "settraceprobability", "1.5", e2e.HostFlag(n))
	e2e.Operate(t, 0, "^$", "nodetool", "settraceprobability", "0.5", e2e.HostFlag(n))
	e2e.Operate(t, 0, "probability: 0.5\n", "nodetool", "gettraceprobability", e2e.HostFlag(n))
	reads := []string{"SELECT a FROM shop.t WHERE p = 0 AND c = 0", "SELECT s FROM shop.t WHERE p = 0"} // without a worker, and with one
	for _, cql := range reads {
		execPrepared(t, n, 800, cql)
	}
	setLive(t, n, "trace_probability=0")
	all := fmt.Sprint(e2e.Ask(t, n, consistency.One, "SELECT parameters FROM system_traces.sessions"))
	for _, cql := range reads {
		if got := strings.Count(all, strings.ReplaceAll(cql, "0", "?")); got < 300 || got > 500 { // 7 standard deviations
			t.Errorf("%d of 800 were traced: %s", got, cql)
		}
	}
	if strings.Contains(all, "INSERT") || strings.Contains(all, "system_traces") {
		t.Error("statements are traced at a probability of 0")
	}
}

func TestTracesReachACollector(t *testing.T) {
	testscale.Require(t, testscale.CI)
	var mu sync.Mutex
	var got strings.Builder
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/traces" || r.Header.Get("X-Key") != "hush=" || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s with %v", r.URL, r.Header)
		}
		mu.Lock()
		defer mu.Unlock()
		_, _ = io.Copy(&got, r.Body)
	}))
	defer collector.Close()
	e2e.Operate(t, 64, "otlp_endpoint: expected", "start", "--data", t.TempDir(), "--listen", e2e.NewPrefix()+".1", "--otlp-endpoint", collector.Listener.Addr().String())
	c := e2e.NewCluster(t, 2, map[string]string{"otlp-endpoint": collector.URL, "otlp-headers": "X-Key=hush="})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	e2e.StockShop(t, n, 2)
	for _, cql := range []string{"UPDATE shop.t SET s = 'hush' WHERE p = 1", "UPDATE shop.t SET a = 'hush' WHERE p = 1", "CREATE ROLE r WITH PASWORD hush"} {
		_, _ = e2e.Dial(t, n).Trace(t.Context(), cql, nil)
	}
	setLive(t, n, "trace_probability=1")
	execPrepared(t, n, 1, "INSERT INTO shop.t (p, s) VALUES (1, ?)", []byte("hush"))
	_, _ = e2e.TryAsk(t, n, consistency.Three, "SELECT * FROM shop.t WHERE p = 1")
	_, _ = e2e.TryAsk(t, n, consistency.One, "CREATE ROLE r WITH PASSWORD = 'hush'")
	batch, err := http.Post(n.URL("/v1/batch"), "application/json", strings.NewReader(`{"statements": [{"cql": "DELETE FROM shop.t WHERE p = 1"}]}`))
	if err != nil || batch.Body.Close() != nil {
		t.Fatal(err)
	}
	settings := fmt.Sprint(e2e.AnswerAt[api.Settings](t, n, "/v1/settings"))
	if err := n.Drain(); err != nil { // it sends what is left
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	t.Log(got.String())
	root := regexp.MustCompile(`"traceId":"(\w{32})","spanId":"(\w{16})","name":"INSERT"`).FindStringSubmatch(got.String())
	if root == nil {
		t.Fatal("the INSERT has no span")
	}
	for _, want := range []string{root[1] + `","spanId":"\w{16}","parentSpanId":"` + root[2], `SET s = \? WHERE p = \?`, `Applied 1 mutation`, `"name":"BATCH"`,
		`(?i)"error.type","value":{"stringValue":"unavailable`, `"status":{"code":2}`} {
		if !regexp.MustCompile(want).MatchString(got.String()) {
			t.Errorf("no %s", want)
		}
	}
	if leak := regexp.MustCompile(`(?i).{0,60}(hush|0x68757368)`).FindString(got.String() + settings); leak != "" {
		t.Errorf("a value has left the node: %s", leak)
	}
}

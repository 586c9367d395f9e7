package metrics

import (
	"net/http/httptest"
	"strings"
	"testing"
)

// scrape gives the /metrics page.
func scrape(t *testing.T, r *Registry) string {
	t.Helper()
	w := httptest.NewRecorder()
	r.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("status %d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestHandlerShowsEveryKind(t *testing.T) {
	r := NewRegistry()
	r.Counter("test_writes_total", "Writes.").Add(3)
	r.CounterVecFunc("test_errors_total", "Errors.", []string{"kind"}, func(emit Emit) { emit(1, "timeout") })
	r.Gauge("test_open", "Open.").Set(7)
	r.GaugeVecFunc("test_peer_bytes", "Bytes.", []string{"peer"}, func(emit Emit) {
		emit(1, "a")
		emit(2, "\"\n\\\xff")
	})
	if sum, ok := r.Value("test_peer_bytes"); sum != 3 || !ok {
		t.Errorf("Value returns %v, %v, want the sum of the series", sum, ok)
	}
	r.CounterFunc("test_synced_total", "Syncs.", func() float64 { return 11 })
	r.GaugeFunc("test_disk_bytes", "Disk.", func() float64 { return 12 })
	page := scrape(t, r)
	for _, want := range []string{
		"# HELP test_writes_total Writes.", "test_writes_total 3", `test_errors_total{kind="timeout"} 1`, "test_open 7",
		`test_peer_bytes{peer="a"} 1`, `test_peer_bytes{peer="\"\n\\` + "\uFFFD\"} 2",
		"test_synced_total 11", "test_disk_bytes 12", "go_goroutines",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestOneNameIsOneMetric(t *testing.T) {
	r := NewRegistry()
	r.Counter("test_total", "Help.").Inc()
	r.Counter("test_total", "Help.").Inc()
	if page := scrape(t, r); !strings.Contains(page, "test_total 2") {
		t.Error("two counters of one name did not share their value")
	}
	defer func() {
		if recover() == nil {
			t.Error("a name reused for another kind must panic")
		}
	}()
	r.Gauge("test_total", "Help.")
}

func TestNilRegistryWorksUnseen(t *testing.T) {
	var r *Registry
	c := r.Counter("test_total", "Help.")
	c.Inc()
	r.Requests().Observe(CQL, OpRead, 1)
	w := httptest.NewRecorder()
	r.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 404 {
		t.Errorf("status %d, want 404", w.Code)
	}
}

package metrics

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRelabeledCountersAreAddedUp(t *testing.T) {
	r, labels := NewRegistry(), []string{"class", "owner"}
	series := func(emit Emit) {
		emit(1, "a", "private1")
		emit(2, "a", "private2")
		emit(4, "b", "private1")
	}
	r.CounterVecFunc("c", "A counter.", labels, series)
	r.GaugeVecFunc("g", "A gauge.", labels, series)
	w, scrape := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", http.NoBody)
	r.RelabeledHandler("owner", func(map[string]string) string { return "x" }).ServeHTTP(w, scrape)
	page, want := w.Body.String(), "c{class=\"a\",owner=\"x\"} 3\nc{class=\"b\",owner=\"x\"} 4\n"
	if !strings.Contains(page, want) || !strings.Contains(page, "go_goroutines") || strings.Contains(page, "private") {
		t.Error(page)
	}
}

package telemetry

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// collector answers a status; 0: never.
type collector int

func (c collector) RoundTrip(r *http.Request) (*http.Response, error) {
	if c == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: int(c), Header: http.Header{}, Body: http.NoBody}, nil
}

func TestNoCollectorHoldsANodeUp(t *testing.T) {
	for c, want := range map[collector]string{0: "dropped_total 3000", 503: "dropped_total 3000", 200: "exported_total 2048"} {
		counts := metrics.NewRegistry()
		var log strings.Builder
		synctest.Test(t, func(t *testing.T) {
			e := New(Options{Endpoint: "http://127.0.0.1", Client: &http.Client{Transport: c}, Logger: slog.New(slog.NewTextHandler(&log, nil)), Metrics: counts})
			begun := time.Now()
			for range 3000 {
				e.Add(trace.Session{})
			}
			ctx, stop := context.WithCancel(t.Context())
			stop()
			if e.Run(ctx); time.Since(begun) > lastTimeout {
				t.Errorf("stopping took %v", time.Since(begun))
			}
		})
		page := httptest.NewRecorder()
		counts.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/", nil))
		if !strings.Contains(page.Body.String(), want) || (strings.Count(log.String(), "\n") == 1) == (c == 200) {
			t.Errorf("status %d: want %s, and one line of a failure: %s", c, want, &log)
		}
	}
}

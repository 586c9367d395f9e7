package telemetry

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// reply is one response of a scripted collector. Status 0 is a connection that fails.
type reply struct {
	status           int
	retryAfter, body string
}

// scripted gives its replies in turn, and then repeats the last one.
type scripted struct {
	replies []reply
	times   []time.Time
}

func (s *scripted) RoundTrip(*http.Request) (*http.Response, error) {
	r := s.replies[min(len(s.times), len(s.replies)-1)]
	s.times = append(s.times, time.Now())
	if r.status == 0 {
		return nil, errors.New("connection refused")
	}
	header := http.Header{"Retry-After": {r.retryAfter}}
	return &http.Response{StatusCode: r.status, Header: header, Body: io.NopCloser(strings.NewReader(r.body))}, nil
}

func TestCollectorResponses(t *testing.T) {
	ok := reply{status: 200}
	partial := func(members string) []reply { return []reply{{200, "", `{"partialSuccess": {` + members + `}}`}} }
	for name, c := range map[string]struct {
		replies                     []reply
		exported, rejected, retries float64 // of four traces with a span each
		least, most                 time.Duration
		log                         string
	}{
		"success":          {replies: []reply{{200, "", "{}"}}, exported: 4},
		"rejected string":  {replies: partial(`"rejectedSpans": "3", "errorMessage": "quota"`), exported: 1, rejected: 3, log: "quota"},
		"rejected number":  {replies: partial(`"rejectedSpans": 1`), exported: 3, rejected: 1, log: "1 of 4"},
		"rejected surplus": {replies: partial(`"rejectedSpans": 9000000000000000000`), rejected: 4, log: "4 of 4"},
		"warning":          {replies: partial(`"errorMessage": "deprecated"`), exported: 4, log: "deprecated"},
		"400":              {replies: []reply{{400, "1", ""}, ok}, log: "dropped"},
		"500":              {replies: []reply{{500, "1", ""}, ok}, log: "dropped"},
		"seconds":          {replies: []reply{{429, "7", ""}, ok}, exported: 4, retries: 1, least: 7 * time.Second, most: 7 * time.Second},
		"date": {replies: []reply{{503, "Sat, 01 Jan 2000 00:00:20 GMT", ""}, ok}, exported: 4, retries: 1,
			least: 20*time.Second - gatherFor, most: 20 * time.Second},
		"backoff": {replies: []reply{{status: 502}, {status: 504}, {}, {503, "soon", ""}, ok}, exported: 4, retries: 4,
			least: 7500 * time.Millisecond, most: 22500 * time.Millisecond},
		"gives up": {replies: []reply{{503, "25", ""}}, retries: 2, least: 50 * time.Second, most: 50 * time.Second, log: "dropped"},
	} {
		t.Run(name, func(t *testing.T) {
			counts, collector := metrics.NewRegistry(), &scripted{replies: c.replies}
			var log strings.Builder
			synctest.Test(t, func(t *testing.T) {
				e := New(Options{
					Endpoint: "http://127.0.0.1", Client: &http.Client{Transport: collector},
					Logger: slog.New(slog.NewTextHandler(&log, nil)), Metrics: counts,
				})
				for range 4 {
					e.Add(trace.Session{})
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				e.Run(ctx)
			})
			for name, want := range map[string]float64{
				"exported": c.exported, "dropped": 4 - c.exported, "rejected_spans": c.rejected, "retries": c.retries,
			} {
				if got, _ := counts.Value("nodedb_traces_" + name + "_total"); got != want {
					t.Errorf("%s is %v, want %v", name, got, want)
				}
			}
			took := collector.times[len(collector.times)-1].Sub(collector.times[0])
			if len(collector.times) != int(c.retries)+1 || took < c.least || took > c.most {
				t.Errorf("%d attempts in %v", len(collector.times), took)
			}
			if !strings.Contains(log.String(), c.log) || (c.log == "") != (log.Len() == 0) {
				t.Errorf("the log is %q, want %q in it", &log, c.log)
			}
		})
	}
}

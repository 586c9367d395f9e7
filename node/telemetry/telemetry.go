// Package telemetry exports request traces to an OpenTelemetry collector, as OTLP JSON over HTTP. It does not use the
// OpenTelemetry SDK, which would add gRPC as a dependency for a single message type. It may import coordinator/trace,
// query/activity and vnodes/metrics. Start reading at Exporter.
package telemetry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/vnodes/metrics"
)

const (
	maxQueued   = 2048 // sessions; more are dropped
	maxBatch    = 256  // sessions of one message
	maxAnswer   = 64 << 10
	gatherFor   = 200 * time.Millisecond
	sendTimeout = 5 * time.Second
	lastTimeout = time.Second // for all that is left when the node stops
)

// Options of New.
type Options struct {
	Endpoint         string   // the collector's URL, with or without /v1/traces
	Headers          []string // NAME=VALUE
	Cluster, Release string
	Client           *http.Client
	Logger           *slog.Logger
	Metrics          *metrics.Registry
}

// Exporter never has a request wait: what the collector doesn't take at the first try, or in time, is counted and dropped.
type Exporter struct {
	o             Options
	queue         chan trace.Session
	sent, dropped metrics.Counter
	failing       bool // Run's: the log tells of the first failure of many
}

// New makes an exporter; Run has it send.
func New(o Options) *Exporter {
	o.Endpoint = strings.TrimSuffix(strings.TrimSuffix(o.Endpoint, "/"), "/v1/traces") + "/v1/traces"
	return &Exporter{o: o, queue: make(chan trace.Session, maxQueued),
		sent:    o.Metrics.Counter("nodedb_traces_exported_total", "Traced requests that the collector took."),
		dropped: o.Metrics.Counter("nodedb_traces_dropped_total", "Traced requests that the collector didn't take, or not fast enough.")}
}

// Add takes a session that has ended. It doesn't block.
func (e *Exporter) Add(s trace.Session) {
	select {
	case e.queue <- withoutValues(s):
	default:
		e.dropped.Inc()
	}
}

// Run sends until ctx has ended and nothing is left, or lastTimeout has passed since.
func (e *Exporter) Run(ctx context.Context) {
	defer e.o.Client.CloseIdleConnections()
	sending, cancel := context.WithCancel(context.Background())
	defer cancel()
	context.AfterFunc(ctx, func() { time.AfterFunc(lastTimeout, cancel) })
	for ctx.Err() == nil || len(e.queue) > 0 {
		batch := e.gather(ctx)
		if len(batch) == 0 {
			continue
		}
		err := e.send(sending, batch)
		if err != nil && !e.failing {
			e.o.Logger.Warn("traces are dropped until the collector takes them", "why", err)
		}
		if e.failing = err != nil; e.failing {
			e.dropped.Add(float64(len(batch)))
		} else {
			e.sent.Add(float64(len(batch)))
		}
	}
}

func (e *Exporter) gather(ctx context.Context) (batch []trace.Session) {
	var due <-chan time.Time
	for len(batch) < maxBatch && (ctx.Err() == nil || len(e.queue) > 0) {
		select {
		case s := <-e.queue:
			if batch = append(batch, s); due == nil {
				due = time.After(gatherFor)
			}
		case <-due:
			return batch
		case <-ctx.Done():
		}
	}
	return batch
}

func (e *Exporter) send(ctx context.Context, batch []trace.Session) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	body, err := json.Marshal(e.message(batch))
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.o.Endpoint, bytes.NewReader(body))
	if err != nil {
		return err
	}
	for _, h := range e.o.Headers {
		name, value, _ := strings.Cut(h, "=")
		r.Header.Set(name, value)
	}
	r.Header.Set("Content-Type", "application/json")
	answer, err := e.o.Client.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	_, _ = io.CopyN(io.Discard, answer.Body, maxAnswer) // so that the connection is used again
	if answer.StatusCode/100 != 2 {
		return fmt.Errorf("%s answers %s", e.o.Endpoint, answer.Status)
	}
	return nil
}

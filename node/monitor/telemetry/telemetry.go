// Package telemetry exports request traces to an OpenTelemetry collector, as OTLP JSON over HTTP. It does not use the
// OpenTelemetry SDK, which would add gRPC as a dependency for a single message type. It may import coordinator/trace,
// query/activity and vnodes/base/metrics. Start reading at Exporter.
package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	maxQueued   = 2048 // sessions; more are dropped
	gatherFor   = 200 * time.Millisecond
	lastTimeout = time.Second // for all that is left when the node stops
)

// maxBatch bounds the sessions of one message.
var maxBatch = sizes.Vary("telemetry.maxBatch", 256, 2)

// Options of New.
type Options struct {
	Endpoint         string   // the collector's URL, with or without /v1/traces
	Headers          []string // NAME=VALUE
	Cluster, Release string
	Client           *http.Client
	Logger           *slog.Logger
	Metrics          *metrics.Registry
}

// Exporter sends traces in batches, one batch at a time. It never delays a request: while it waits to retry a batch, new
// traces are queued, and those beyond maxQueued are counted and dropped.
type Exporter struct {
	o     Options
	queue chan trace.Session

	sent, dropped, rejectedSpans, retries metrics.Counter

	failing, warned bool // of Run, which logs only the first of consecutive failures and of consecutive warnings
}

// New makes an exporter; Run has it send.
func New(o Options) *Exporter {
	o.Endpoint = strings.TrimSuffix(strings.TrimSuffix(o.Endpoint, "/"), "/v1/traces") + "/v1/traces"
	return &Exporter{o: o, queue: make(chan trace.Session, maxQueued),
		sent:          o.Metrics.Counter("nodedb_traces_exported_total", "Traces that the OTLP collector accepted."),
		rejectedSpans: o.Metrics.Counter("nodedb_traces_rejected_spans_total", "Spans that the OTLP collector rejected in a partial success response."),
		retries:       o.Metrics.Counter("nodedb_traces_retries_total", "Times that a batch of traces was sent to the OTLP collector again."),
		dropped: o.Metrics.Counter("nodedb_traces_dropped_total",
			"Traces lost because the OTLP collector rejected them, was unreachable or was too slow."),
	}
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
		e.export(sending, ctx.Done(), batch)
	}
}

// export sends a batch and counts the outcome.
func (e *Exporter) export(ctx context.Context, stopping <-chan struct{}, batch []trace.Session) {
	message, spans := e.message(batch)
	partial, err := e.send(ctx, stopping, message)
	lost := len(batch)
	if err == nil {
		// The collector does not say which spans it rejected, so traces are counted as lost in proportion, rounded up.
		rejected := int(min(max(partial.Rejected, 0), rejectedCount(spans)))
		lost = (rejected*len(batch) + spans - 1) / spans
		e.rejectedSpans.Add(float64(rejected))
		if rejected > 0 {
			err = fmt.Errorf("the collector rejected %d of %d spans: %s", rejected, spans, partial.Message)
		}
	}
	e.dropped.Add(float64(lost))
	e.sent.Add(float64(len(batch) - lost))

	warning := err == nil && partial.Message != ""
	switch {
	case err != nil && !e.failing:
		e.o.Logger.Warn("traces are being dropped; check the OTLP collector", "why", err)
	case warning && !e.warned:
		e.o.Logger.Warn("the OTLP collector accepted the traces with a warning", "warning", partial.Message)
	}
	e.failing, e.warned = err != nil, warning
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

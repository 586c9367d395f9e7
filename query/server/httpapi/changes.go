package httpapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// ChangeLogs opens the change logs of tables. It is *query.Engine.
type ChangeLogs interface {
	OpenChanges(ctx context.Context, s *query.Session, keyspace, table string, r changefeed.Request) (*changefeed.Feed, error)
}

const (
	eventStreamType = "text/event-stream"
	// maxFeeds bounds the consumers of change logs that one node serves.
	maxFeeds = 64
)

var changeLine = union{"ChangeLine", []any{
	changefeed.Event{}, changefeed.Schema{}, changefeed.Resolved{}, changefeed.Progress{}, StreamError{},
}}

// tableInPath declares what tableOf reads.
var tableInPath = []Parameter{Text("table", "KEYSPACE.TABLE, DATABASE.SCHEMA.TABLE, or with the parameter database [SCHEMA.]TABLE")}

var changesRoute = Route{
	Method: http.MethodGet, Path: "/v1/changes/{table}", ID: "changes", Summary: "Follow the change log of a table, named KEYSPACE.TABLE",
	Description: "Streams one JSON object per line, or server-sent events with Accept: text/event-stream. Besides the " +
		"changes there are {\"schema\": …} lines with the columns, and {\"resolved\": time, \"position\": …} lines. " +
		"A failed stream ends with {\"error\": problem}. A position whose changes are gone gets 410.",
	Line: changeLine, Errors: []int{410}, PathParameters: tableInPath,
	Answers: Media{eventStreamType: "The data of an event is a ChangeLine, and its id is the position. A change has no " +
		"event name; the others are named schema, resolved, progress and error."},
	headers: []Parameter{Text("Last-Event-ID", "the position after which the stream resumes")},
	Parameters: []Parameter{
		Text(databaseParameter, databaseDoc),
		Text("from", "now (the default), earliest, snapshot, a time in RFC 3339, a duration such as -90m, or the position of the "+
			"last line that was received. The header Last-Event-ID overrides it."),
		Text("to", "now or a time, at which the stream ends. By default it does not end."),
		List("stream", "numbers of streams, separated by commas, to divide a log among consumers. By default all.").
			Integers(0, NoMaximum),
		Text("encoding", "for whole rows: debezium writes values as Debezium does, and adds Kafka Connect's schemas to "+
			"the schema line; flink writes them as Flink's format debezium-json reads them.").
			OneOf(string(changefeed.Debezium), string(changefeed.Flink)),
		Switch("bigints_as_strings", "true writes the bigint, counter and varint values of columns as strings, which "+
			"JavaScript does not round."),
		Switch("progress", "true adds {\"progress\": …, \"position\": …} lines: one first, and one after each page of a snapshot. "+
			"Their positions resume a stream that failed before its first change, or within its snapshot."),
	},
}

func (s *Server) registerFeedMetrics(r *metrics.Registry) {
	r.GaugeFunc("nodedb_changes_consumers", "Consumers that follow a change log over HTTP on this node.",
		func() float64 { return float64(s.feeds.Load()) })
	r.CounterFunc("nodedb_changes_sent_total", "Change events that this node sent to consumers over HTTP.",
		func() float64 { return float64(s.changesSent.Load()) })
	r.CounterFunc("nodedb_undo_rows_total", "Rows that undos through this node restored, updated or deleted.",
		func() float64 { return float64(s.rowsUndone.Load()) })
}

func feedRequest(r *http.Request) (q changefeed.Request, _ *Problem) {
	parameters := r.URL.Query()
	q.From = strings.ReplaceAll(parameters.Get("from"), " ", "+") // the + of a time zone, if it was not escaped
	q.To = strings.ReplaceAll(parameters.Get("to"), " ", "+")
	q.Encoding, q.Progress = changefeed.Encoding(parameters.Get("encoding")), IsOn(r, "progress")
	if q.BigintsAsStrings = IsOn(r, "bigints_as_strings"); q.BigintsAsStrings && q.Encoding != "" {
		return q, invalidf("bigints_as_strings cannot be used with encoding, which defines the form of all values")
	}
	if streams := parameters.Get("stream"); parameters.Has("stream") {
		for text := range strings.SplitSeq(streams, ",") {
			n, err := strconv.Atoi(text)
			if err != nil {
				return q, invalidf("stream: expected numbers separated by commas, got %.80q", streams)
			}
			q.Streams = append(q.Streams, n)
		}
	}
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		q.From = last
	}
	return q, nil
}

func feedProblem(err error) *Problem {
	if gone, ok := errors.AsType[*changefeed.GoneError](err); ok {
		return newProblem(http.StatusGone, wire.CodeInvalid, gone.Error())
	}
	return problemOf(err)
}

// changes answers GET /v1/changes/{table}.
func (s *Server) changes(w http.ResponseWriter, r *http.Request) {
	q, p := feedRequest(r)
	keyspace, table, unknown := s.tableOf(r)
	p = cmp.Or(p, unknown)
	defer s.feeds.Add(-1)
	if s.feeds.Add(1) > maxFeeds && p == nil {
		p = problemf(http.StatusServiceUnavailable, wire.CodeOverloaded, "this node serves %d consumers of change logs already; use another node", maxFeeds)
	}
	if p != nil {
		refuse(w, p)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	go func() {
		select {
		case <-s.draining:
			cancel()
		case <-ctx.Done():
		}
	}()
	feed, err := s.opts.Changes.OpenChanges(ctx, session(r, ""), keyspace, table, q)
	if err != nil {
		refuse(w, feedProblem(err))
		return
	}
	sink := &feedSink{s: s, w: w, control: http.NewResponseController(w), events: strings.Contains(r.Header.Get("Accept"), eventStreamType)}
	h := w.Header()
	if h.Set("Content-Type", ndjsonType); sink.events {
		h.Set("Content-Type", eventStreamType)
	}
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	if err = feed.Run(ctx, sink); err == nil {
		return
	}
	if p = feedProblem(err); ctx.Err() != nil {
		p = problemf(http.StatusServiceUnavailable, wire.CodeBootstrapping, "the node is shutting down; resume on another node")
	}
	line, _ := marshal(StreamError{p}) // strings and numbers only
	if sink.Write(changefeed.Line{Kind: "error", JSON: line}) == nil {
		_ = sink.Flush() // a consumer that went away is not told
	}
}

// feedSink writes a feed as NDJSON or as server-sent events.
type feedSink struct {
	s       *Server
	w       http.ResponseWriter
	control *http.ResponseController
	events  bool
	buf     []byte
}

// Write implements changefeed.Sink.
func (f *feedSink) Write(line changefeed.Line) error {
	if line.Kind == changefeed.KindChange {
		f.s.changesSent.Add(1)
	}
	if f.events {
		if line.Kind != changefeed.KindChange {
			f.buf = append(append(append(f.buf, "event: "...), line.Kind...), '\n')
		}
		if len(line.Position) > 0 {
			f.buf = append(append(append(f.buf, "id: "...), line.Position...), '\n')
		}
		f.buf = append(append(append(f.buf, "data: "...), line.JSON...), '\n')
	} else {
		f.buf = append(f.buf, line.JSON...)
	}
	if f.buf = append(f.buf, '\n'); len(f.buf) >= flushSize {
		return f.Flush()
	}
	return nil
}

// Flush implements changefeed.Sink. A consumer that stops reading is cut off after the write timeout.
func (f *feedSink) Flush() error {
	if len(f.buf) == 0 {
		return nil
	}
	err := f.s.send(f.w, f.control, f.buf)
	if f.buf = f.buf[:0]; cap(f.buf) > 4*flushSize {
		f.buf = nil
	}
	return err
}

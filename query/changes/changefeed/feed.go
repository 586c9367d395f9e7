// Package changefeed delivers a table's change log to a consumer, as JSON events: from a position, a time or a snapshot,
// and as the consumer's role may see them. It also computes the rows of ScyllaDB's CDC tables. Start reading at Feed,
// or at ReadCDC.
package changefeed

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Request says what to read.
type Request struct {
	// From is "now" (also ""), "earliest", "snapshot", a time, or the position of the last line that was received.
	From string
	// To is "now" or a time; "": the feed does not end.
	To string
	// Streams are the streams to read; nil: all.
	Streams []int
	// Progress asks for Progress lines.
	Progress bool
	// Encoding says how values are written.
	Encoding Encoding
	// BigintsAsStrings writes the values of columns as Type.AppendQuotedJSON does. It requires the empty Encoding.
	BigintsAsStrings bool
	// Release is the version of nodedb, which events with an Encoding name. The engine sets it.
	Release string
	// After is the result of exec.Executor.LogShownAfter. The engine sets it.
	After int64
}

// The kinds of Line.
const (
	KindChange   = "change"   // an Event
	KindResolved = "resolved" // a Resolved
	KindSchema   = "schema"   // a Schema
	KindProgress = "progress" // a Progress
)

// Line is one JSON object of a feed. Its bytes are valid until the next one.
type Line struct {
	Kind     string
	Position []byte // where to resume after it; empty: where the consumer was before
	JSON     []byte
}

// Resolved says that all changes up to a time have been delivered.
type Resolved struct {
	Resolved time.Time `json:"resolved"`
	Position string    `json:"position"`
	End      bool      `json:"end,omitempty" doc:"the feed has reached the time in to="`
}

// Schema has the columns of the events that follow.
type Schema struct {
	Schema struct {
		Keyspace string   `json:"keyspace"`
		Table    string   `json:"table"`
		Streams  int      `json:"streams"`
		Columns  []Column `json:"columns"`
		// WholeRows says that each event has a whole row.
		WholeRows bool `json:"whole_rows,omitempty"`
		// Connect is set with the encoding Debezium.
		Connect *ConnectSchemas `json:"connect,omitempty"`
	} `json:"schema"`
}

// Column is a column of a Schema.
type Column struct {
	Name string `json:"name"`
	Type string `json:"type"`
	Kind string `json:"kind" enum:"partition_key,clustering,static,regular"`
	// A consumer may miss the time in which a column did not exist. These two tell it which values are gone.
	ID          uint32 `json:"id,omitempty" doc:"outside the key; if it changes, the column was dropped with all values, and added again"`
	DroppedUpTo *int64 `json:"dropped_up_to,omitempty" doc:"values up to this timestamp were dropped by DROP … USING TIMESTAMP"`
}

// Sink receives a feed.
type Sink interface {
	Write(Line) error
	// Flush is called before the feed waits.
	Flush() error
}

// Access checks that the consumer may read a table now. It returns the table's newest version, and the masks through
// which the consumer sees its columns.
type Access func(t *schema.Table) (now *schema.Table, masks map[string]*plan.Expr, err error)

// Feed is one consumer's reading of a log.
type Feed struct {
	x       *exec.Executor
	service *changes.Service
	access  Access
	table   *schema.Table
	streams []int

	from     changes.Cursor
	opened   int64
	until    int64
	snapshot bool
	scanned  vnodes.Boundary // the snapshot has been delivered up to here
	progress bool
	encoding Encoding
	quoted   bool // Request.BigintsAsStrings
	release  string
	cluster  string // its name
	// keyMasked says that the consumer has had a mask on the partition key. Its snapshot resumes from the beginning.
	keyMasked bool

	reader *changes.Reader
	first  changes.Page
	schema []byte // the last Schema line

	follower *changes.Follower // nil unless events have whole rows
	layout   layout            // of the rows that the consumer has then
}

// GoneError says that a feed cannot begin or go on without a gap.
type GoneError struct{ Why error }

func (e *GoneError) Error() string { return e.Why.Error() + ". Start again with from=snapshot" }

func invalid(format string, args ...any) error { return wire.Errorf(wire.CodeInvalid, format, args...) }

// Open checks a request and reads its first page, so that an expired position is an error before anything is sent.
func Open(ctx context.Context, x *exec.Executor, service *changes.Service, t *schema.Table, r Request, access Access) (*Feed, error) {
	if t.Log == nil {
		advice := schema.TraitChangeLog.Advice(t, "To begin one", "cdc = true")
		if r.Encoding != "" {
			advice = wholeRowsAdvice("To begin one", t)
		}
		return nil, invalid("Table %s has no change log. %s", t.FullName(), advice)
	}
	f := &Feed{x: x, service: service, access: access, table: t, streams: slices.Compact(slices.Sorted(slices.Values(r.Streams)))}
	f.scanned, f.progress, f.encoding = vnodes.FirstBoundary, r.Progress, r.Encoding
	f.release, f.cluster = r.Release, x.Cluster().Topology().ClusterName
	f.quoted = r.BigintsAsStrings
	if err := r.Encoding.check(t); err != nil {
		return nil, err
	}
	if n := len(f.streams); n > 0 && (f.streams[0] < 0 || f.streams[n-1] >= t.Log.Streams) {
		return nil, invalid("stream: the log of %s has the streams 0 to %d", t.FullName(), t.Log.Streams-1)
	}
	if t.Log.WholeRows() {
		if err := f.followRows(); err != nil {
			return nil, clientError(err)
		}
	}
	now := service.Now(ctx, t.Log)
	f.opened = now
	err := f.parseFrom(ctx, r.From, now)
	if err == nil {
		err = f.beginAfter(r.After, r.From)
	}
	if err == nil && r.To != "" {
		// The position may come from a node whose clock is ahead.
		if f.until, err = parseTime(r.To, max(now, f.from.Time)); err == nil && f.until < f.from.Time {
			err = invalid("to: %s is before the start of the feed", r.To)
		}
	}
	if err == nil {
		f.reader = service.Read(t.Log, f.streams, f.from.Before(), f.until)
		f.first, err = f.reader.Next(ctx)
		if errors.As(err, new(*coordinator.Timeout)) { // the page may be large, and only this reader allows it more time
			f.first, err = changes.Page{Table: t, Resolved: f.from.Before()}, nil
		}
	}
	if err != nil {
		return nil, clientError(err)
	}
	return f, nil
}

// parseTime returns a time above 0. A duration may reach back further, but a date may not.
func parseTime(text string, now int64) (int64, error) {
	at, ok := plan.ParseTime(text, now)
	if !ok || at <= 0 && !strings.HasPrefix(text, "-") {
		return 0, invalid("Invalid time %.80q: expected now, a duration such as -90m, or a time such as 2026-01-31T10:00:00Z", text)
	}
	return max(at, 1), nil
}

func (f *Feed) parseFrom(ctx context.Context, text string, now int64) (err error) {
	t := f.table
	f.from = changes.Cursor{Position: changes.EndOf(now), Part: changes.WholeChange}
	switch at, notTime := parseTime(text, now); {
	case text == "":
	case text == "earliest":
		f.from.Position, err = f.service.Oldest(ctx, t.Log, f.streams)
		if f.follower != nil && f.from.Compare(f.service.EarliestImage(t.Log)) < 0 {
			f.from.Position = f.service.EarliestImage(t.Log)
		}
	case text == "snapshot" && t.Log.Starting:
		err = notBegun(t, "snapshots")
	case text == "snapshot":
		f.snapshot = true
	case notTime == nil && at < t.Log.Began:
		began := time.UnixMicro(t.Log.Began).UTC().Format(time.RFC3339Nano)
		err = &GoneError{fmt.Errorf("the change log of %s began only at %s", t.FullName(), began)}
	case notTime == nil:
		f.from.Position = changes.EndOf(at)
	default:
		if err = f.parsePosition(text); errors.Is(err, changes.ErrNoPosition) {
			err = invalid("from: expected now, earliest, snapshot, a time such as 2026-01-31T10:00:00Z or -90m, or a position. "+
				"If %.80q is a position, it is damaged", text)
		}
	}
	if err == nil && f.from.Time > now+schema.ClockMargin.Microseconds() {
		err = invalid("from: %s is in the future", time.UnixMicro(f.from.Time).UTC().Format(time.RFC3339))
	}
	return err
}

// beginAfter keeps the feed from the changes up to a time.
func (f *Feed) beginAfter(after int64, from string) error {
	first := changes.Cursor{Position: changes.EndOf(after), Part: changes.WholeChange}
	switch {
	case after == 0, f.from.Time > after, f.from == first:
	case slices.Contains([]string{"", "now", "earliest", "snapshot"}, from):
		f.from = first
	default:
		began := time.UnixMicro(after).UTC().Format(time.RFC3339Nano)
		return &GoneError{fmt.Errorf("the change log of %s served only point-in-time recovery until %s", f.table.FullName(), began)}
	}
	return nil
}

func notBegun(t *schema.Table, what string) error {
	return wire.Errorf(wire.CodeOverloaded, "The change log of %s has no %s yet: it waits until all nodes are up, "+
		"their hints are delivered and the table is repaired. nodedb doctor names the nodes that are down or on standby",
		t.FullName(), what)
}

func clientError(err error) error {
	_, expired := errors.AsType[*changes.ExpiredError](err)
	if expired || errors.Is(err, changes.ErrOtherLog) || errors.Is(err, changes.ErrLogGone) || errors.Is(err, changes.ErrGap) {
		return &GoneError{err}
	}
	if gone, ok := errors.AsType[*GoneError](err); ok {
		return gone
	}
	return exec.ClientError(err)
}

const (
	// resolvedEvery is the least time between two Resolved lines, and keepAlive the most.
	resolvedEvery = time.Second
	keepAlive     = 10 * time.Second
)

// Run delivers the feed until it reaches its end, fails, or ctx ends.
func (f *Feed) Run(ctx context.Context, sink Sink) error {
	if err := f.sendProgress(sink); err != nil {
		return clientError(err)
	}
	if f.snapshot {
		send := f.sendSnapshot
		if f.follower != nil {
			send = f.sendRows
		}
		if err := send(ctx, sink); err != nil {
			return clientError(err)
		}
	}
	var told changes.Position
	var toldAt time.Time
	page := f.first
	for f.first = (changes.Page{}); ; {
		err := f.sendPage(ctx, &page, sink)
		if page.Events = nil; err == nil {
			err = f.resendRows(ctx, &page, sink)
		}
		quiet := time.Since(toldAt)
		if err == nil && (page.Done || quiet >= keepAlive || quiet >= resolvedEvery && page.Resolved != told) {
			told, toldAt = page.Resolved, time.Now()
			err = f.sendResolved(&page, sink)
		}
		if err == nil {
			err = sink.Flush()
		}
		if err == nil && !page.Done {
			page, err = f.next(ctx)
			if err == nil {
				continue
			}
		}
		if err != nil {
			return clientError(err)
		}
		return nil
	}
}

func (f *Feed) next(ctx context.Context) (page changes.Page, err error) {
	err = changes.Persist(ctx, func() (err error) {
		page, err = f.reader.Next(ctx)
		return err
	})
	return page, err
}

// encoder checks the consumer's rights again, and sends the schema if it has changed.
func (f *Feed) encoder(t *schema.Table, sink Sink) (*encoder, error) {
	now, masks, err := f.access(t)
	if err != nil {
		return nil, err
	}
	if now.Log == nil || changes.IdentityOf(now) != changes.IdentityOf(f.table) {
		return nil, changes.ErrLogGone
	}
	if now.Log.WholeRows() != (f.follower != nil) {
		return nil, errOtherFormat
	}
	if f.follower != nil {
		if err := cmp.Or(checkKeyMasks(now, masks), f.layout.follow(now, masks)); err != nil {
			return nil, err
		}
	}
	codecs := f.encoding.codecs(now, masks)
	if f.schema == nil || now != f.table || f.encoding == Debezium { // a mask may change a column's type
		var line Schema
		if f.encoding == Debezium {
			line.Schema.Connect = connectSchemas(now, codecs)
		}
		line.Schema.WholeRows = now.Log.WholeRows()
		line.Schema.Keyspace, line.Schema.Table, line.Schema.Streams = now.Keyspace, now.Name, now.Log.Streams
		for _, c := range now.Columns {
			line.Schema.Columns = append(line.Schema.Columns, Column{c.Name, c.Type.String(), c.Kind.String(), uint32(c.ID), c.HiddenUpTo})
		}
		if text, _ := json.Marshal(line); !slices.Equal(text, f.schema) { // plain values
			f.schema, err = text, sink.Write(Line{Kind: KindSchema, JSON: text})
		}
	}
	// A token gives its key away. So a role with a mask on the partition key is told none, and can't probe with its own.
	if slices.ContainsFunc(now.PartitionKey, func(c *schema.Column) bool { return masks[c.Name] != nil }) {
		f.scanned, f.keyMasked = vnodes.FirstBoundary, true
	}
	f.table = now
	e := newEncoder(now, masks, sink.Write)
	if f.quoted {
		e.appendJSON = (*types.Type).AppendQuotedJSON
	}
	if f.encoding != "" {
		e.addConnectorFields(f.release, f.cluster)
	}
	e.codecs, e.suffix, e.earlierLayout = codecs, f.suffix(), f.layout.isStale() || f.layout.resent
	return e, err
}

// largeCopies is about how many times its size a large change takes until it is sent: as a page, as JSON, and in a sink.
const largeCopies = 6

func (f *Feed) sendPage(ctx context.Context, page *changes.Page, sink Sink) error {
	e, err := f.encoder(page.Table, sink)
	if err != nil {
		return err
	}
	size, largest := 0, 0
	for i := range page.Events {
		size, largest = size+len(page.Events[i].Mutation), max(largest, len(page.Events[i].Mutation))
	}
	meter := budget.NewMeter(ctx, nil)
	defer meter.Reset()
	if err := meter.Charge(size + largeCopies*largest); err != nil {
		return plan.MemoryError(err)
	}
	if f.follower != nil {
		return f.sendRowChanges(ctx, e, page.Events, sink)
	}
	var m row.Mutation
	for i := 0; i < len(page.Events) && e.err == nil; i++ {
		event := &page.Events[i]
		if e.change, e.part, e.skip = event.Change, 0, 0; event.Position == f.from.Position {
			e.skip = f.from.Part + 1
		}
		if event.Truncates {
			e.emptied = event.Former
			e.truncation()
			e.emptied = 0
		}
		if _, err := m.Decode(event.Mutation); !e.fail(err) {
			e.part = 1
			e.mutation(&m)
		}
		e.endChange()
	}
	return e.err
}

func (f *Feed) sendResolved(page *changes.Page, sink Sink) error {
	at := changes.Cursor{Position: page.Resolved, Part: changes.WholeChange}
	if at.Compare(f.from.Position) < 0 {
		at = f.from
	}
	position := f.position(at)
	text, _ := json.Marshal(Resolved{time.UnixMicro(at.Complete()).UTC(), string(position), page.Done}) // plain values
	return sink.Write(Line{Kind: KindResolved, Position: position, JSON: text})
}

// sendSnapshot sends the table's rows, with their timestamps and tombstones. They include all changes up to the feed's
// start. They may include later ones, which the log then repeats with the same timestamps.
func (f *Feed) sendSnapshot(ctx context.Context, sink Sink) error {
	settling, cancel := context.WithTimeout(ctx, changes.Patience)
	defer cancel()
	if err := f.service.Settle(settling, f.table.Log, f.from.Time); err != nil {
		return err
	}
	if _, err := f.encoder(f.table, sink); err != nil { // masks decide where the scan begins
		return err
	}
	t, rest := f.table, storeapi.ReadSpec{Range: vnodes.RangeBetween(f.scanned, vnodes.LastBoundary)}
	return f.x.ReadPages(ctx, consistency.Quorum, t, rest, func(page []byte) (*row.Position, error) {
		e, err := f.encoder(f.table, sink)
		if err != nil {
			return nil, err
		}
		e.snapshot, e.change.Position = true, f.from.Position
		partitions, stop, err := row.PageMutations(t.Storage, page)
		for i := 0; i < len(partitions) && !e.fail(err); i++ {
			if m := &partitions[i]; f.streams == nil || slices.Contains(f.streams, t.Log.StreamOf(m.Token)) {
				if err = dropExpired(m, f.x.Cluster().Seconds()); err == nil {
					e.mutation(m)
				}
			}
		}
		if e.fail(err) {
			return nil, e.err
		}
		if n := len(partitions); n > 0 && !f.keyMasked {
			f.scanned = vnodes.Later(f.scanned, before(t, &partitions[n-1])) // the next page may have more of it
		}
		if err := f.sendProgress(sink); err != nil {
			return nil, err
		}
		return stop, sink.Flush()
	})
}

// dropExpired replaces the values that have expired by tombstones.
func dropExpired(m *row.Mutation, now int64) error {
	without := func(cells row.View) row.View {
		var b row.Builder
		x, changed := cells.Index(), false
		b.Delete(x.Deletion())
		for i := range x.Len() {
			c := x.At(i)
			if c.Kind == row.Live && !c.LiveAt(now) {
				c.Kind, changed = row.Tombstone, true
			}
			b.Add(c)
		}
		if !changed {
			return cells
		}
		return b.Append(nil)
	}
	for i := range m.Rows {
		m.Rows[i].Fragment = without(m.Rows[i].Fragment)
	}
	header, err := row.DecodeHeader(m.Header)
	if len(header.Static) > 0 {
		header.Static = without(header.Static)
		m.Header = header.Append(nil)
	}
	return err
}

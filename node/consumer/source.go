package consumer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// silenceTimeout is how long a node may send nothing. A healthy one sends a line at least every 10 s.
const silenceTimeout = 20 * time.Second

// readBuffer is how many bytes of the stream are read at a time.
var readBuffer = sizes.Vary("consumer.readBuffer", 256<<10, 16)

// source reads the stream from one node after another. Each continues where the last one has stopped.
type source struct {
	*Options
	from  string
	table string // its name when a node last reported it
	// pending has the events that were read and not passed on yet. Its mark is where the source is.
	pending      batch
	partitionKey int  // the number of its columns
	clustered    bool // the table has clustering columns
	wholeRows    bool
	inSnapshot   bool
	expires      bool     // the user knows that whole rows expire
	nulled       []string // the columns of which the user knows that values were replaced by null
	misread      []string // those of which the user knows that Flink may misread them
	schema       []byte
	connect      changefeed.ConnectSchemas
	lines        int64
	answered     bool // some node has answered
}

func newSource(o *Options, from string) *source {
	return &source{Options: o, from: from, table: o.Table}
}

// follow reads until the stream ends, or cannot continue.
func (s *source) follow(ctx context.Context, out chan<- batch) error {
	var gap error // the next node may only say that the table or its log does not exist
	for failures, refusals := 0, 0; ; {
		node, count := s.Nodes.pick()
		before := s.lines
		err := s.read(ctx, node, out)
		if flushed := s.flush(ctx, out); flushed != nil || err == nil {
			return flushed
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if s.lines > before {
			failures, refusals, gap = 0, 0, nil
		}
		refusal, refused := errors.AsType[*remote.Refusal](err)
		s.answered = s.answered || refused
		s.Nodes.leave(node)
		if refused && refusal.Status == http.StatusGone {
			gap = &GapError{strings.TrimSuffix(refusal.Detail, ". Start again with from=snapshot")}
		}
		if isPermanent(err) {
			// A node that has just started may not know the table or the role yet, so a second one has to agree.
			if refusals++; refusals < min(2, count) {
				continue
			}
			return cmp.Or(gap, err)
		}
		if failures++; !s.answered && failures >= count {
			return err // probably a wrong address
		}
		next, _ := s.Nodes.pick()
		wait := pause((failures + count - 1) / count)
		s.Say("%v; continuing on %s in %v", err, next.Address(), wait)
		if err := clock.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}

func (s *source) path() string {
	query := url.Values{"from": {s.from}, "progress": {"true"}}
	if s.pending.position != "" {
		query.Set("from", s.pending.position)
	}
	if s.Until != "" {
		query.Set("to", s.Until)
	}
	if s.Streams != "" {
		query.Set("stream", s.Streams)
	}
	if s.Encoding != "" {
		query.Set("encoding", s.Encoding)
	}
	return feedPath(s.Keyspace, s.table, query)
}

func feedPath(keyspace, table string, query url.Values) string {
	return "/v1/changes/" + url.PathEscape(keyspace+"."+table) + "?" + query.Encode()
}

// read follows one node. It returns nil at the end of the stream.
func (s *source) read(ctx context.Context, node remote.Node, out chan<- batch) (err error) {
	request, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(silenceTimeout, cancel)
	defer silence.Stop()
	defer func() {
		if err != nil && request.Err() != nil {
			err = fmt.Errorf("%s has sent nothing for %v", node.Address(), silenceTimeout)
		}
	}()
	body, err := node.Open(request, http.MethodGet, s.path(), nil)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // it was only read
	s.answered = true
	for lines := bufio.NewReaderSize(watched{body, silence}, readBuffer); ; {
		text, err := lines.ReadBytes('\n')
		if err != nil {
			return fmt.Errorf("the connection to %s has ended: %w", node.Address(), err)
		}
		if end, err := s.take(node, text[:len(text)-1]); err != nil || end {
			return err
		}
		buffered, _ := lines.Peek(lines.Buffered()) // these bytes are there
		if s.pending.checkpoint || s.pending.full() || bytes.IndexByte(buffered, '\n') < 0 {
			if err := s.flush(ctx, out); err != nil {
				return err
			}
		}
	}
}

// watched runs a timer while a read waits. Time that is spent waiting for the sink does not count.
type watched struct {
	io.Reader
	silence *time.Timer
}

func (w watched) Read(p []byte) (int, error) {
	w.silence.Reset(silenceTimeout)
	defer w.silence.Stop()
	return w.Reader.Read(p)
}

func (s *source) flush(ctx context.Context, out chan<- batch) error {
	if s.pending.position == "" {
		return nil
	}
	select {
	case out <- s.pending:
		s.pending = batch{mark: s.pending.mark}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// line has the members of all kinds of lines that the source looks at.
type line struct {
	Position string

	Op   string
	Key  json.RawMessage
	TsMs int64 `json:"ts_ms"`

	ExpiresAt int64 `json:"expires_at"`
	Expiring  json.RawMessage
	Nulled    []string

	Resolved time.Time
	End      bool

	Progress *struct {
		Snapshot bool
		Done     float64
	}
	Schema *struct {
		Table     string
		Columns   []changefeed.Column
		WholeRows bool `json:"whole_rows"`
		Connect   changefeed.ConnectSchemas
	}
	Error *struct {
		Status int
		Detail string
	}
}

// take adds a line to the pending batch. It ignores kinds of lines that later releases may add.
func (s *source) take(node remote.Node, text []byte) (end bool, err error) {
	var l line
	if err := json.Unmarshal(text, &l); err != nil {
		return false, permanent{fmt.Errorf("%s has sent no change stream (%w); check that this is a node's HTTP port", node.Address(), err)}
	}
	b := &s.pending
	switch {
	case l.Error != nil:
		return false, &remote.Refusal{Host: node.Host, Detail: l.Error.Detail, Status: l.Error.Status}
	case l.Schema != nil:
		var raw struct{ Schema json.RawMessage }
		_ = json.Unmarshal(text, &raw) // it was parsed above
		s.schema, s.wholeRows, s.connect = raw.Schema, l.Schema.WholeRows, l.Schema.Connect
		s.noteKey(l.Schema.Columns)
		s.noteName(l.Schema.Table)
		s.noteMisread(l.Schema.Columns)
	case l.Progress != nil:
		b.checkpoint, s.inSnapshot = b.checkpoint || s.inSnapshot && !l.Progress.Snapshot, l.Progress.Snapshot
		if b.scanned = l.Progress.Done; !l.Progress.Snapshot && b.complete.IsZero() {
			b.complete = time.Now()
		}
	case l.Op != "":
		e := Event{JSON: text, Op: l.Op, Position: l.Position, Schema: s.schema, WholeRow: s.wholeRows, Connect: s.connect}
		s.noteNulled(l.Nulled)
		if s.noteExpiry(&l); l.Op != "t" {
			if e.Key, e.PartitionKey = l.Key, l.Key; s.clustered {
				e.PartitionKey = firstMembers(l.Key, s.partitionKey)
			}
		}
		if b.events, b.bytes = append(b.events, e), b.bytes+len(text)+len(s.connect.Value); l.Position != "" {
			b.complete = time.UnixMilli(l.TsMs)
		}
		s.lines++
	case !l.Resolved.IsZero():
		b.complete = l.Resolved
		s.lines++
	}
	if l.Position != "" {
		b.checkpoint, b.position = b.checkpoint || b.position == "", l.Position
	}
	return l.End, nil
}

// noteName follows a rename. The position proves at the next connection that the name is still that of this table.
func (s *source) noteName(table string) {
	if table != "" && table != s.table {
		s.Say("%s.%s was renamed to %s; following it under that name", s.Keyspace, s.table, table)
		s.table = table
	}
}

// noteExpiry warns once, because consumers of Debezium's format know no TTL.
func (s *source) noteExpiry(l *line) {
	if !s.expires && (l.ExpiresAt != 0 || l.Expiring != nil) {
		s.expires = true
		members := "expires_at"
		if s.wholeRows {
			members += " and expiring"
		}
		s.Say("%s.%s has values with a TTL. Their expiry has no event: a copy must delete them by %s",
			s.Keyspace, s.table, members)
	}
}

// noteNulled warns once for each column.
func (s *source) noteNulled(columns []string) {
	for _, name := range columns {
		if !slices.Contains(s.nulled, name) {
			s.nulled = append(s.nulled, name)
			s.Say("the column %q has a value that the encoding %s lacks, such as NaN. Events have null in its place, "+
				"and name the column in their member nulled", name, s.Encoding)
		}
	}
}

// noteMisread warns once for each column that Flink may read as another value, without an error.
func (s *source) noteMisread(columns []changefeed.Column) {
	if !s.wholeRows {
		return
	}
	_, toKafka := s.Sink.(*kafka)
	for _, c := range columns {
		parts := strings.FieldsFunc(c.Type, func(r rune) bool { return strings.ContainsRune("<>, ", r) })
		switch {
		case slices.Contains(s.misread, c.Name):
			continue
		case s.Encoding == "" && toKafka && slices.Contains(parts, "blob"):
			s.Say("the column %q is written in hexadecimal, which readers of Debezium's format take for base64. "+
				"For Flink, use --encoding flink; for Kafka Connect, --encoding debezium", c.Name)
		case s.Encoding == string(changefeed.Flink) && (slices.Contains(parts, "decimal") || slices.Contains(parts, "varint")):
			s.Say("Flink rounds the column %q to the scale of its DECIMAL(p, s), and reads null beyond the precision. "+
				"Unless all values fit, declare it as STRING", c.Name)
		default:
			continue
		}
		s.misread = append(s.misread, c.Name)
	}
}

func (s *source) noteKey(columns []changefeed.Column) {
	s.partitionKey, s.clustered = 0, false
	for _, c := range columns {
		if c.Kind == "partition_key" {
			s.partitionKey++
		}
		s.clustered = s.clustered || c.Kind == "clustering"
	}
}

// firstMembers returns an object with the first n members of a valid JSON object, byte for byte.
func firstMembers(object []byte, n int) []byte {
	depth, quoted := 0, false
	for i := 0; i < len(object); i++ {
		switch c := object[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		case c == ',' && depth == 1:
			if n--; n == 0 {
				return append(object[:i:i], '}')
			}
		}
	}
	return object
}

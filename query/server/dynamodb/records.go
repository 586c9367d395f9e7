package dynamodb

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// The change log has only what a write wrote. While a stream is enabled, each write therefore adds a change cell
// (schema.ItemChangeColumn). It has expired from the start, so no read sees it, and the next write or a purge removes it.
//
//	| version u8 = 1 | event u8 | the document of the item as it was, if the stream has old images |
const changeCellVersion = 1

// The events of a change cell. Only append to this list: it is stored.
const (
	eventInsert = iota + 1
	eventModify
	eventRemove
	eventExpire
)

func changeCell(w *write, enabled *stream, stamp int64) row.Cell {
	value := []byte{changeCellVersion, eventModify}
	switch {
	case w.before == "":
		value[1] = eventInsert
	case w.verb == expire:
		value[1] = eventExpire
	case w.after == "":
		value[1] = eventRemove
	}
	if w.before != "" && enabled.hasOldImage() {
		value = append(value, w.before.Document()...)
	}
	return row.Cell{Column: schema.ItemChangeColumn, Timestamp: stamp, Expiry: 1, TTL: 1, Value: value}
}

// sequence is a sequence number: the time of a change's position, and the number of records with that time before it in
// its shard. A whole position would not fit into DynamoDB's 40 digits. So a read begins with the first change of a time.
type sequence struct {
	time    int64
	ordinal uint32
}

// behind is the least sequence number after all records of a time.
func behind(time int64) sequence { return sequence{time: time + 1} }

func (n sequence) compare(o sequence) int {
	return cmp.Or(cmp.Compare(n.time, o.time), cmp.Compare(n.ordinal, o.ordinal))
}

func (n sequence) next() sequence { return sequence{n.time, n.ordinal + 1} }

// ordinalDigits is the width of the ordinal in a sequence number's text.
const ordinalDigits = 10

// String implements fmt.Stringer.
func (n sequence) String() string { return fmt.Sprintf("%d%0*d", n.time, ordinalDigits, n.ordinal) }

func parseSequence(text string) (n sequence, ok bool) {
	split := max(0, len(text)-ordinalDigits)
	micros, badTime := strconv.ParseUint(text[:split], 10, 62)
	ordinal, badOrdinal := strconv.ParseUint(text[split:], 10, 31)
	return sequence{int64(micros), uint32(ordinal)}, badTime == nil && badOrdinal == nil
}

// iterator is a shard iterator: its records are those from a sequence number on. The zero one is the trim horizon. It is
// valid on every node, and gives no right: each GetRecords checks the permissions.
type iterator struct {
	*tableStream
	shard int
	from  sequence
}

// String implements fmt.Stringer.
func (it *iterator) String() string {
	return it.arn() + "|" + it.shardID(it.shard) + "|" + it.from.String()
}

func (c *call) newIterator(arn, shardID string) (it iterator, err error) {
	if it.tableStream, err = c.stream(arn); err != nil {
		return it, err
	}
	if err := c.allow(it.t, schema.MaySelect); err != nil {
		return it, err
	}
	if !it.t.Transactional() {
		return it, it.t.notTransactional("streams")
	}
	it.shard, err = it.tableStream.shard(shardID)
	return it, err
}

type iteratorRequest struct {
	StreamArn, ShardID                string
	ShardIteratorType, SequenceNumber *string
	Timestamp                         *float64 // Unix seconds
}

func (c *call) getShardIterator(r *iteratorRequest) (any, error) {
	const horizon, latest, at, after = "TRIM_HORIZON", "LATEST", "AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER"
	const atTime = "AT_TIMESTAMP"
	kind, err := required("ShardIteratorType", r.ShardIteratorType, horizon, latest, at, after, atTime)
	if err != nil {
		return nil, err
	}
	if (kind == atTime) != (r.Timestamp != nil) {
		return nil, invalid("Timestamp must be specified for %s, and only for that", atTime)
	}
	if (kind == at || kind == after) != (r.SequenceNumber != nil) {
		return nil, invalid("SequenceNumber must be specified for %s and %s, and only for those", at, after)
	}
	it, err := c.newIterator(r.StreamArn, r.ShardID)
	if err != nil {
		return nil, err
	}
	switch now := c.streamTime(it.t); kind {
	case latest:
		it.from = behind(now)
	case atTime:
		if *r.Timestamp*1e6 > float64(now+schema.ClockMargin.Microseconds()) {
			return nil, invalid("Invalid Timestamp: it is in the future")
		}
		oldest, err := c.exec.Cluster().(logged).Changes().Oldest(c.ctx, it.t.Log, []int{it.shard})
		if err != nil {
			return nil, logError(err)
		}
		if from := int64(max(*r.Timestamp, 0) * 1e6); from > oldest.Time { // else it is the trim horizon
			it.from = sequence{time: from}
		}
	case at, after:
		n, ok := parseSequence(*r.SequenceNumber)
		if !ok || n.time > now+schema.ClockMargin.Microseconds() {
			return nil, invalid("Invalid SequenceNumber %.50q: the stream has not given it", *r.SequenceNumber)
		}
		if it.from = n; kind == after {
			it.from = n.next()
		}
	}
	if it.from.compare(behind(it.start)) <= 0 {
		it.from = sequence{}
	}
	return fields{"ShardIterator": it.String()}, nil
}

const (
	maxRecords = 1000
	// drainTime is how long GetRecords waits for the end of a disabled stream.
	drainTime = 2 * time.Second
)

// logged is a cluster whose tables can have change logs.
type logged interface{ Changes() *changes.Service }

type recordsRequest struct {
	ShardIterator string
	Limit         *int
}

func (c *call) getRecords(r *recordsRequest) (any, error) {
	c.plan.Body = auditedAs[metrics.OpRead]
	limit, err := limitOf(r.Limit, maxRecords)
	if err != nil {
		return nil, err
	}
	parts := strings.Split(r.ShardIterator, "|")
	from, ok := parseSequence(parts[len(parts)-1])
	if !ok || len(parts) != 3 {
		return nil, invalid("Invalid ShardIterator: get one with GetShardIterator")
	}
	it, err := c.newIterator(parts[0], parts[1])
	if err != nil {
		return nil, err
	}
	it.from = from
	batch := recordBatch{iterator: it, limit: limit, records: []json.RawMessage{}}
	if err := batch.read(c); err != nil {
		return nil, logError(err)
	}
	if batch.closed {
		return fields{"Records": batch.records}, nil
	}
	return fields{"Records": batch.records, "NextShardIterator": batch.String()}, nil
}

func logError(err error) error {
	switch _, expired := errors.AsType[*changes.ExpiredError](err); {
	case expired, errors.Is(err, changes.ErrGap):
		return failf(trimmed, "Records after the iterator's position are no longer in the stream: %v", err)
	case errors.Is(err, changes.ErrLogGone):
		return failf(notFound, "Requested resource not found: the stream was deleted")
	}
	return exec.ClientError(err)
}

// recordBatch is the response to one GetRecords. Its iterator moves behind the records that it takes.
type recordBatch struct {
	iterator
	limit    int
	records  []json.RawMessage
	bytes    int
	upcoming sequence // of the next record in the log, if that has the same time as the last
	closed   bool     // the stream is disabled, and has no more records
}

func (b *recordBatch) read(c *call) error {
	cluster, ok := c.exec.Cluster().(logged)
	if !ok {
		return changes.ErrLogGone
	}
	if b.from.compare(behind(b.start)) <= 0 {
		oldest, err := cluster.Changes().Oldest(c.ctx, b.t.Log, []int{b.shard})
		if err != nil {
			return err
		}
		b.from = behind(max(b.start, oldest.Time))
	}
	reader := cluster.Changes().Read(b.t.Log, []int{b.shard}, changes.EndOf(b.from.time-1), b.Ended)
	var previous changes.Page
	for begun := time.Now(); ; {
		page, err := reader.Next(c.ctx)
		if err != nil {
			return err
		}
		for i := range page.Events {
			if full, err := b.take(&page.Events[i].Change); full || err != nil {
				return err
			}
		}
		if resolved := behind(page.Resolved.Complete()); resolved.compare(b.from) > 0 {
			b.from = resolved
		}
		idle := caughtUp(&previous, &page) && (b.Ended == 0 || time.Since(begun) > drainTime)
		previous = page
		if b.closed = page.Done; b.closed || idle || len(b.records) > 0 {
			return nil
		}
	}
}

// caughtUp reports whether the log has no more changes for now. An empty page alone does not say so: a reader also
// returns one just before a large change, and the reader of the next GetRecords would stop there again.
func caughtUp(previous, page *changes.Page) bool {
	if len(page.Events) > 0 {
		return false
	}
	repeated := len(previous.Events) == 0 && previous.Resolved == page.Resolved
	return repeated || page.Resolved == changes.EndOf(page.Resolved.Time)
}

// take adds the records of a change, and reports whether the batch is full.
func (b *recordBatch) take(change *changes.Change) (full bool, _ error) {
	m, _, err := row.DecodeMutation(change.Mutation)
	if err != nil {
		return false, err
	}
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return false, err
	}
	if header.Deletion != row.NoDeletion && len(m.Rows) == 0 && len(b.t.Clustering) == 0 { // how CQL deletes such a row
		var deleted row.Builder
		deleted.Delete(header.Deletion)
		m.Rows = []row.Entry{{Fragment: deleted.Append(nil)}}
	}
	if change.Time != b.upcoming.time {
		b.upcoming = sequence{time: change.Time}
	}
	for _, entry := range m.Rows {
		n := b.upcoming
		if b.upcoming = n.next(); n.compare(b.from) < 0 {
			continue
		}
		record, err := b.record(n, &row.Position{Key: m.Key, Clustering: entry.Clustering}, entry.Fragment)
		if err != nil {
			return false, err
		}
		b.records, b.bytes, b.from = append(b.records, record), b.bytes+len(record), n.next()
		if len(b.records) == b.limit || b.bytes >= pageBytes {
			return true, nil
		}
	}
	return false, nil
}

// images returns what a logged row says about its item. A write by CQL or SQL has no change cell, so its old image is
// unknown, and its event is told by the statement.
func (t *table) images(at *row.Position, cells row.View) (event byte, before, after attribute.Value, err error) {
	if after, err = t.itemOf(at, cells, 2); err != nil { // at that time only the change cell has expired
		return 0, "", "", err
	}
	cell, described := cells.Find(schema.ItemChangeColumn)
	_, inserted := cells.Find(row.Marker)
	switch value := cell.Value; {
	case described && (len(value) < 2 || value[0] != changeCellVersion):
		return 0, "", "", errors.New("a stream record was written by a newer release: upgrade nodedb on this node")
	case described && len(value) > 2:
		return value[1], jsontree.Root(string(value[2:])), after, nil
	case described:
		return value[1], "", after, nil
	case after == "" && cells.Deletion() != row.NoDeletion:
		return eventRemove, "", "", nil
	case inserted:
		return eventInsert, "", after, nil
	case after == "": // the column item was set to null
		after, err = t.own.keyAt(at)
	}
	return eventModify, "", after, err
}

var eventNames = map[byte]string{eventInsert: "INSERT", eventModify: "MODIFY", eventRemove: "REMOVE", eventExpire: "REMOVE"}

func (b *recordBatch) record(n sequence, at *row.Position, cells row.View) ([]byte, error) {
	event, before, after, err := b.t.images(at, cells)
	if err != nil {
		return nil, err
	}
	key, err := b.t.own.keyAt(at)
	if err != nil {
		return nil, err
	}
	if !b.hasOldImage() {
		before = ""
	}
	if !b.hasNewImage() {
		after = ""
	}
	change := object{}.item("Keys", key).item("OldImage", before).item("NewImage", after).
		value("SequenceNumber", n.String()).value("StreamViewType", b.View).
		number("ApproximateCreationDateTime", int(n.time/1e6)).
		number("SizeBytes", attribute.ItemSize(key)+attribute.ItemSize(before)+attribute.ItemSize(after))
	o := object{}.value("eventID", fmt.Sprintf("%016x%08x%08x", n.time, n.ordinal, b.shard)).value("eventName", eventNames[event]).
		value("eventVersion", "1.1").value("eventSource", "aws:dynamodb").value("awsRegion", region)
	if event == eventExpire { // consumers tell expiry from deletion by these values
		o = o.value("userIdentity", fields{"Type": "Service", "PrincipalId": "dynamodb.amazonaws.com"})
	}
	return append(o.member("dynamodb"), change.close()...).close(), nil
}

package changes

import (
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A stream is one partition of the log's hidden table. The static column schema.LogHead has its head.
//
//	partition key   | the log's storage id u32 | stream u16 |
//	clustering key  | kindStub  | Position |   a late change's position if it had been on time; no value
//	                | kindBatch | Position |   of the batch's last change; the value is the batch
const (
	kindStub  = 1
	kindBatch = 2
)

func rowKey(kind byte, at Position) []byte {
	return appendBlob(appendBlob(nil, []byte{kind}), at.append(nil))
}

// rowsBetween is the slice of the rows of a kind that are after one position, and not after another.
func rowsBetween(kind byte, after, through Position) storeapi.Slice {
	return storeapi.Slice{Start: append(rowKey(kind, after), 0), End: append(rowKey(kind, through), 0)}
}

func blobCell(column row.ColumnID, value []byte, timestamp int64) []byte {
	var b row.Builder
	b.Add(row.Cell{Column: column, Kind: row.Live, Timestamp: timestamp, Value: value})
	return b.Append(nil)
}

// ErrLogGone says that a table or its change log was dropped.
var ErrLogGone = errors.New("the change log was deleted, by DROP or by cdc = false")

// partition is one stream under one view.
type partition struct {
	c      *coordinator.Coordinator
	rounds *txn.Coordinator
	view   *view.View
	table  *schema.Table // whose changes are logged
	hidden *schema.Table
	stream outbox.Stream
	token  vnodes.Token
	key    []byte
	extra  time.Duration // is added to the timeout of reads
}

func (o *Options) openPartition(s outbox.Stream) (*partition, error) {
	p := &partition{c: o.Coordinator, rounds: o.Rounds, view: o.Cluster.View(), stream: s}
	if p.table = p.view.TableOfLog(s.Log); p.table == nil || s.Index < 0 || s.Index >= p.table.Log.Streams {
		return nil, ErrLogGone
	}
	p.hidden, _ = p.view.Catalog.TableByStorage(s.Log)
	p.key = p.table.Log.StreamKey(s.Index)
	p.token = vnodes.PartitionToken(p.key)
	return p, nil
}

// publisher returns the first healthy replica of the partition, or else the first live one, or nil.
func (p *partition) publisher() *vnodes.Node {
	place, _, _ := p.view.PlacementOf(p.hidden)
	replicas, cluster := place.Replicas(p.token, nil).All(), p.c.Cluster
	healthy := func(id vnodes.HostID) bool { return cluster.Alive(id) && !cluster.Unhealthy(id) }
	if n := p.view.Ring.Leader(replicas, healthy); n != nil && p.view.Ring.Awaited(n) {
		return n
	}
	return p.view.Ring.Leader(replicas, cluster.Alive)
}

func (p *partition) spec() storeapi.ReadSpec {
	return storeapi.ReadSpec{Storage: p.stream.Log, Token: p.token, Key: p.key, Now: p.c.Clock.Seconds()}
}

// logPage is a page of a stream's partition.
type logPage struct {
	head    head
	indexed int64 // see history.go
	batches []*batch
	stubs   []row.ChangeID
	stop    *row.Position
}

func readPage(ctx context.Context, c *coordinator.Coordinator, r coordinator.ReadRequest) ([]byte, error) {
	return coordinator.ReadAndWait(ctx, c.Read, &r)
}

// pageBytes is the size at which a page of batches ends.
var pageBytes = sizes.Vary("changes.pageBytes", 256<<10, 256)

// read returns the first page of a slice.
func (p *partition) read(ctx context.Context, level consistency.Level, rows storeapi.Slice, after *row.Position) (*logPage, error) {
	spec := p.spec()
	spec.Slices, spec.After, spec.ByteLimit = []storeapi.Slice{rows}, after, pageBytes
	page, err := readPage(ctx, p.c, coordinator.ReadRequest{Level: level, Table: p.hidden, Spec: spec, Extra: p.extra})
	if err != nil {
		return nil, err
	}
	return p.decode(page)
}

// noRows is a slice for reading only the static columns.
var noRows = rowsBetween(0, Position{}, EndOf(1))

func (p *partition) decode(page []byte) (out *logPage, err error) {
	out = &logPage{head: firstHead(p.table.Log)}
	var r row.PageReader
	for r.Reset(page); err == nil; {
		var event row.Event
		switch event, err = r.Next(); event {
		case row.PageEnd:
			out.stop = r.Stop()
			return out, err
		case row.PagePartition:
			if cell, ok := r.Header.Static.Find(schema.LogHead); ok {
				out.head, err = decodeHead(cell.Value)
			}
			if cell, ok := r.Header.Static.Find(schema.LogIndexed); ok {
				out.indexed = cell.Timestamp
			}
		case row.PageRow:
			err = out.addRow(r.Clustering, r.Row)
		}
	}
	return nil, err
}

func (p *logPage) addRow(clustering []byte, cells row.View) error {
	cell, ok := cells.Find(schema.LogValue)
	if !ok {
		return nil
	}
	part, at, err := splitKey(nil, clustering)
	if err != nil {
		return err
	}
	if part[0] == kindStub {
		p.stubs = append(p.stubs, at.ID)
		return nil
	}
	b, err := decodeBatch(cell.Value)
	if err != nil {
		return err
	}
	b.published = cell.Timestamp
	p.batches = append(p.batches, b)
	return nil
}

// errOvertaken says that another publisher has changed a stream's head.
var errOvertaken = errors.New("another node has published the stream meanwhile")

// swap replaces the head in an LWT, if it is still was. It adds b, which may be nil, and deletes what next has trimmed.
func (p *partition) swap(ctx context.Context, was, next head, b *batch, encoded []byte) error {
	spec := p.spec()
	spec.Slices = []storeapi.Slice{noRows}
	decide := func(page []byte, stamp int64) (*row.Mutation, error) {
		found, err := p.decode(page)
		if err != nil {
			return nil, err
		}
		if found.head != was {
			return nil, errOvertaken
		}
		header := row.Header{Deletion: row.NoDeletion, Static: blobCell(schema.LogHead, next.append(nil), stamp)}
		if next.Trimmed != was.Trimmed {
			for _, kind := range []byte{kindStub, kindBatch} {
				rows := rowsBetween(kind, Position{}, next.Trimmed)
				header.Ranges = append(header.Ranges, row.RangeDeletion{Start: rows.Start, End: rows.End, Timestamp: stamp - 1})
			}
		}
		m := &row.Mutation{Storage: p.stream.Log, Token: p.token, Key: p.key, Header: header.Append(nil)}
		if b == nil {
			return m, nil
		}
		stub := blobCell(schema.LogValue, nil, stamp)
		for i := range b.Changes {
			if c := &b.Changes[i]; c.Late() {
				m.Rows = append(m.Rows, row.Entry{Clustering: rowKey(kindStub, onTime(c.ID)), Fragment: stub})
			}
		}
		m.Rows = append(m.Rows, row.Entry{Clustering: rowKey(kindBatch, next.Last), Fragment: blobCell(schema.LogValue, encoded, stamp)})
		return m, nil
	}
	return p.rounds.Conditional(ctx, &txn.ConditionalRequest{
		Serial: consistency.Serial, Level: consistency.Quorum, Table: p.hidden, Spec: spec, Decide: decide,
		Extra: max(p.extra, roundTime(len(encoded))),
	})
}

// lookupPages bounds the pages of batches that one call of contains reads.
var lookupPages = sizes.Vary("changes.lookupPages", 8, 1)

// contains reports which of some ascending ids are in the log. It may answer for the first ones only.
// It reads at SERIAL, because read repair can bring a head to a quorum without its rows.
func (p *partition) contains(ctx context.Context, ids []row.ChangeID) ([]bool, error) {
	found, last := map[row.ChangeID]bool{}, onTime(ids[len(ids)-1])
	known := 0
	for pages := 0; known < len(ids) && pages < lookupPages; pages++ {
		rows := rowsBetween(kindBatch, onTime(ids[known]).previous(), endOfLog)
		page, err := p.read(ctx, consistency.Serial, rows, nil)
		for err == nil && len(page.batches) == 0 && page.stop != nil { // the page has met only trimmed batches
			page, err = p.read(ctx, consistency.Serial, rows, page.stop)
		}
		if err != nil {
			return nil, err
		}
		for _, b := range page.batches {
			for i := range b.Changes {
				found[b.Changes[i].ID] = true
			}
			for known < len(ids) && !onTime(ids[known]).after(b.last()) {
				known++
			}
		}
		if page.stop == nil {
			known = len(ids)
		}
	}
	for after := (*row.Position)(nil); ; {
		page, err := p.read(ctx, consistency.Serial, rowsBetween(kindStub, onTime(ids[0]).previous(), last), after)
		if err != nil {
			return nil, err
		}
		for _, id := range page.stubs {
			found[id] = true
		}
		if after = page.stop; after == nil {
			break
		}
	}
	answers := make([]bool, known)
	for i := range answers {
		answers[i] = found[ids[i]]
	}
	return answers, nil
}

// endOfLog is after every change.
var endOfLog = EndOf(1 << 62)

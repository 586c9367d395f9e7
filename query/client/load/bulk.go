package load

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
)

// This file sorts rows by their tokens, and sends them in batches of many partitions. See "Batches" in DESIGN.md.

var (
	// More rows in flight make a load about a sixth faster, but triple the p99 of other clients' writes.
	bulkBatchRows  = sizes.Vary("load.bulkBatchRows", 256, 2)
	bulkInFlight   = sizes.Vary("load.bulkInFlight", 4, 1)
	bulkBatchBytes = sizes.Vary("load.bulkBatchBytes", 512<<10, 64) // of records
	// The points of a series table cost a node much less than rows.
	seriesBatchRows = sizes.Vary("load.seriesBatchRows", 2048, 2)
	seriesInFlight  = sizes.Vary("load.seriesInFlight", 8, 1)
	// The reader passes its rows on in chunks of chunkBytes, and is at most queuedBytes ahead of the sorter.
	chunkBytes  = sizes.Vary("load.chunkBytes", 128<<10, 64)
	queuedBytes = sizes.Vary("load.queuedBytes", 8<<20, 256)
)

const (
	// maxQueuedChunks bounds the small chunks of a slow input.
	maxQueuedChunks = 256
	// streamPatience is how long the rows of a pipe or an upload wait for others to be sorted with.
	streamPatience = 100 * time.Millisecond
)

// bulk is between the reader and the sender. add, pass and close belong to the reader, and the rest to one goroutine.
type bulk struct {
	sender *sender
	keys   []int // the markers of the partition key; none: rows keep their order
	stream bool

	chunk, record, key []byte
	chunks             chan []byte
	room               *semaphore.Weighted // for the bytes of chunks
	roomBytes          int
	owned              sync.WaitGroup

	sorter   *sorter.Sorter
	batch    []byte
	rows     int // in batch
	mostRows int
}

// chooseBulk decides whether the table takes batches of many partitions. Cassandra refuses large ones, and in a
// transactional table each partition is a Paxos round anyway.
func (l *loader) chooseBulk() {
	switch {
	case l.o.BatchRows == 1 || l.stmt.exists != nil || l.apart != nil && l.apart.takesAll():
	case l.series:
		l.bulkRows, l.o.InFlight = seriesBatchRows, min(l.o.InFlight, seriesInFlight)
	case l.isNodedb && !l.transactional:
		l.bulkRows, l.o.InFlight = bulkBatchRows, min(l.o.InFlight, bulkInFlight)
	}
}

// sortsOnDisk is false for a series table, which prefers its points in the order of time.
func (l *loader) sortsOnDisk() bool {
	return l.bulkRows > 0 && l.in.Size > 0 && !l.ordered && !l.series
}

// startBulk starts the goroutine that sorts.
func (l *loader) startBulk(ctx context.Context) *bulk {
	b := &bulk{sender: l.sender, mostRows: l.bulkRows, stream: l.in.Size == 0, chunks: make(chan []byte, maxQueuedChunks)}
	b.roomBytes = min(queuedBytes, l.o.Bytes/4+1)
	b.room = semaphore.NewWeighted(int64(b.roomBytes))
	if !l.ordered { // The tokens of an ordered table are not hashes, and files often have its order already.
		for i, c := range l.stmt.columns {
			if c.kind == "partition_key" {
				b.keys = append(b.keys, i)
			}
		}
		slices.SortFunc(b.keys, func(i, j int) int { return int(l.stmt.columns[i].position - l.stmt.columns[j].position) })
	}
	var create func() (sorter.File, error)
	if l.sortsOnDisk() {
		create = func() (sorter.File, error) { return l.o.Spool.CreateOptional() }
	}
	b.sorter = sorter.New(l.o.account, create)
	b.owned.Go(func() { b.run(ctx) })
	return b
}

// add takes a complete row, and keeps no reference to it. A chunk is a sequence of:
//
//	| sort key u64 | length uvarint | record |
func (b *bulk) add(w *row) {
	if b.chunk == nil {
		b.chunk = make([]byte, 0, min(chunkBytes, b.roomBytes)*9/8)
	}
	b.record = w.appendRecord(b.record[:0])
	b.chunk = binary.LittleEndian.AppendUint64(b.chunk, b.sortKey(w))
	b.chunk = append(binary.AppendUvarint(b.chunk, uint64(len(b.record))), b.record...)
	if b.sender.sorting.Add(1); len(b.chunk) >= min(chunkBytes, b.roomBytes) {
		b.pass()
	}
}

// sortKey sorts as the row's token does.
func (b *bulk) sortKey(w *row) uint64 {
	if len(b.keys) == 0 {
		return 0
	}
	key := w.values[b.keys[0]]
	if len(b.keys) > 1 { // CQL's routing key
		b.key = b.key[:0]
		for _, marker := range b.keys {
			b.key = binary.BigEndian.AppendUint16(b.key, uint16(len(w.values[marker])))
			b.key = append(append(b.key, w.values[marker]...), 0)
		}
		key = b.key
	}
	return uint64(vnodes.PartitionToken(key) - vnodes.MinToken)
}

// pass gives the rows so far to the sorter's goroutine, and waits if that is behind.
func (b *bulk) pass() {
	if len(b.chunk) > 0 {
		_ = b.room.Acquire(context.Background(), b.weight(b.chunk)) // Only the end of a context would fail it.
		b.chunks <- b.chunk
		b.chunk = nil
	}
}

func (b *bulk) weight(chunk []byte) int64 { return int64(min(cap(chunk), b.roomBytes)) }

// close returns once the sender has got all rows.
func (b *bulk) close() {
	b.pass()
	close(b.chunks)
	b.owned.Wait()
}

// run sorts and sends until close. The first chunk is sent at once, so that a load that cannot succeed fails early.
func (b *bulk) run(ctx context.Context) {
	defer b.sorter.Close()
	var due <-chan time.Time
	for begun, open := false, true; open; begun = true {
		var chunk []byte
		select {
		case chunk, open = <-b.chunks:
		case <-due:
			due = nil
		}
		if err := b.step(ctx, chunk, chunk == nil || !begun); err != nil {
			b.sender.fail(fmt.Errorf("%w: %w", ErrStopped, err))
		}
		if b.room.Release(b.weight(chunk)); b.stream && b.sender.sorting.Load() > 0 && due == nil {
			due = time.After(streamPatience)
		}
	}
}

// step adds the rows of a chunk to the sorter. It drains the sorter when that is full, and with flush at the end.
func (b *bulk) step(ctx context.Context, chunk []byte, flush bool) (err error) {
	defer budget.Recover(&err, "sorting rows")
	if ctx.Err() != nil {
		return nil
	}
	for len(chunk) > 0 && err == nil {
		const keyBytes = 8
		key, fields := binary.LittleEndian.Uint64(chunk), fieldReader{chunk, keyBytes}
		start, end := fields.span(fields.number())
		if b.sorter.Add(key, chunk[start:end]) {
			err = b.drain(ctx)
		}
		chunk = chunk[end:]
	}
	if flush && err == nil {
		return b.drain(ctx)
	}
	return err
}

func (b *bulk) drain(ctx context.Context) error {
	err := b.sorter.Drain(func(record []byte) error {
		if b.rows >= b.mostRows || len(b.batch)+len(record) > bulkBatchBytes {
			b.submit(ctx)
		}
		b.batch, b.rows = append(b.batch, record...), b.rows+1
		return ctx.Err()
	})
	b.submit(ctx)
	return err
}

func (b *bulk) submit(ctx context.Context) {
	if rows := b.rows; rows > 0 {
		records := b.batch // The rows keep it.
		b.batch, b.rows = make([]byte, 0, len(records)*9/8), 0
		b.sender.submit(ctx, decodeRecords(records, rows, b.sender.stmt.markers()))
		b.sender.sorting.Add(-int64(rows))
	}
}

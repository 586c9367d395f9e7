package coordinator

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A global index has an entry for each row, in a hidden table that is partitioned by the indexed value
// (schema.Table.EntriesOf). This file writes entries, lookup.go reads them, and entryscan.go builds, checks and sweeps.
//
// Invariants:
//  1. A mutation's entries have met its consistency level before it reaches a replica, a batch log or a Paxos proposal.
//     So hints, replays, recoveries and repairs need no work on indexes.
//  2. The indexes that count are those of the view that admitted the write, not those of its plan. The build of a new
//     index therefore waits for a write, or the write sees the index.
//  3. An entry has its coordinator's timestamp and no TTL, whatever the row has. The timestamp is open until the row's
//     write has ended, and a sweep removes only entries below all open timestamps (EntriesSettled).

// GlobalIndexStats counts a coordinator's work on global indexes.
type GlobalIndexStats struct {
	// Written counts entries, and Lookups the pages that were read by them.
	Written, Lookups atomic.Int64
	// Stale counts the entries that led a lookup to no row, and Swept those that were removed.
	Stale, Swept atomic.Int64
}

func needsEntries(v *view.View, writes []Write) bool {
	return v.HasGlobalIndexes() && slices.ContainsFunc(writes, func(w Write) bool { return v.HasGlobalIndex(w.Mutation.Storage) })
}

// appendEntry appends the clustering key of the entry for a row. Entries have the order of their rows.
func appendEntry(dst []byte, at *row.Position) []byte {
	dst = appendEntryPartition(dst, at.Token, at.Key)
	dst, _ = types.BlobType.AppendKey(dst, append([]byte{}, at.Clustering...), false) // all bytes are a blob
	return dst
}

func appendEntryPartition(dst []byte, token vnodes.Token, key []byte) []byte {
	dst, _ = types.BlobType.AppendKey(appendEntryToken(dst, token), key, false) // all bytes are a blob
	return dst
}

func appendEntryToken(dst []byte, token vnodes.Token) []byte {
	dst, _ = types.BigintType.AppendKey(dst, binary.BigEndian.AppendUint64(nil, uint64(token)), false) // it has 8 bytes
	return dst
}

// rowOfEntry is the inverse of appendEntry.
func rowOfEntry(entries *schema.Table, entry []byte) (row.Position, error) {
	values, err := entries.SplitClustering(nil, entry)
	if err != nil || len(values[0]) != 8 || values[2] == nil {
		return row.Position{}, fmt.Errorf("invalid entry 0x%x in %s.%s", entry, entries.Keyspace, entries.Name)
	}
	return row.Position{Token: vnodes.Token(binary.BigEndian.Uint64(values[0])), Key: values[1], Clustering: values[2]}, nil
}

// ErrKeyTooLong says that a row's primary key does not fit into an entry. Only keys of over 64 KB, mostly of zeros, do that.
var ErrKeyTooLong = fmt.Errorf("%w: the primary key is too long for a global index", row.ErrTooLarge)

// entryBatch gathers entries, or their deletions, by partition.
type entryBatch struct {
	fragment []byte // of each entry
	writes   []Write
	byName   map[string]int
	count    int
}

func liveEntries(stamp int64) *entryBatch {
	var b row.Builder
	b.Add(row.Cell{Column: row.Marker, Kind: row.Live, Timestamp: stamp})
	return &entryBatch{fragment: b.Append(nil)}
}

func (b *entryBatch) add(entries *schema.Table, key []byte, at *row.Position) error {
	entry := appendEntry(nil, at)
	if len(entry) > row.MaxClusteringBytes {
		return ErrKeyTooLong
	}
	name := message.PartitionName(entries.Storage, key)
	i, ok := b.byName[name]
	if !ok {
		if b.byName == nil {
			b.byName = map[string]int{}
		}
		i, b.byName[name] = len(b.writes), len(b.writes)
		b.writes = append(b.writes, Write{entries, row.Mutation{Storage: entries.Storage, Token: vnodes.PartitionToken(key), Key: key}})
	}
	m := &b.writes[i].Mutation
	m.Rows = append(m.Rows, row.Entry{Clustering: entry, Fragment: b.fragment})
	b.count++
	return nil
}

// addRows adds the entries that writes require under a view.
func (b *entryBatch) addRows(view *view.View, writes []Write) error {
	for i := range writes {
		m := &writes[i].Mutation
		t := view.Indexed(m.Storage)
		if t == nil {
			continue
		}
		for _, x := range t.Globals() {
			if x.Building && fault.Planted("coordinator/no-entries-during-a-build") {
				continue
			}
			entries, _ := view.Catalog.TableByStorage(x.Storage)
			for _, r := range m.Rows {
				key := t.EntryKeyOf(x, m.Key, r.Clustering, r.Fragment, row.Ever)
				if key == nil {
					continue
				}
				if err := b.add(entries, key, &row.Position{Token: m.Token, Key: m.Key, Clustering: r.Clustering}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// finish returns the writes. Each has its rows in order, and is small enough for a replica.
func (b *entryBatch) finish() (writes []Write) {
	for _, w := range b.writes {
		m := &w.Mutation
		slices.SortFunc(m.Rows, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
		m.Rows = slices.CompactFunc(m.Rows, func(a, b row.Entry) bool { return bytes.Equal(a.Clustering, b.Clustering) })
		for _, part := range m.Split(nil) {
			writes = append(writes, Write{w.Table, part})
		}
	}
	return writes
}

// openStamps are the timestamps of the entries whose rows are still being written.
type openStamps struct {
	mu   sync.Mutex
	open map[int64]int
}

// openStamp returns a timestamp for entries. The caller calls closeStamp once their rows' write has ended.
func (c *Coordinator) openStamp() int64 {
	s := &c.stamps
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[int64]int{}
	}
	stamp := c.Clock.Tentative()
	s.open[stamp]++
	return stamp
}

func (c *Coordinator) closeStamp(stamp int64) {
	s := &c.stamps
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[stamp]--; s.open[stamp] == 0 {
		delete(s.open, stamp)
	}
}

// EntriesSettled reports whether all writes have ended here whose entries have a timestamp up to floor, and no more
// can begin.
func (c *Coordinator) EntriesSettled(floor int64) bool {
	s := &c.stamps
	s.mu.Lock()
	defer s.mu.Unlock()
	for stamp := range s.open {
		if stamp <= floor {
			return false
		}
	}
	return c.Clock.Now() > floor
}

// writeEntries writes a batch. It takes no place of its own at the gate, and is not counted as a request.
func (c *Coordinator) writeEntries(ctx context.Context, r WriteRequest, b *entryBatch, until time.Time, done func(error)) {
	if r.Writes, r.entries = b.finish(), true; len(r.Writes) == 0 {
		done(nil)
		return
	}
	c.Traces.Span(r.Trace, "coordinator").Addf("Writing %d global index entries at %s", b.count, r.Level)
	c.startWrite(ctx, &r, time.Time{}, until, nil, done)
}

func (c *Coordinator) awaitEntries(ctx context.Context, r WriteRequest, b *entryBatch) error {
	done := make(chan error, 1)
	c.writeEntries(ctx, r, b, EndOf(ctx, time.Now(), c.timeouts.Load().Write), func(err error) { done <- err })
	return <-done
}

// errEntriesFirst says that a write has to wait for its entries. Nothing of the attempt was sent.
var errEntriesFirst = errors.New("the entries of global indexes have not been written")

func (op *writeOp) checkEntries() error {
	if needsEntries(op.view, op.r.Writes) && op.r.entered != op.view.SchemaEpoch() {
		return errEntriesFirst
	}
	return nil
}

// afterEntries writes the entries of an attempt that ended with errEntriesFirst, and then calls retry with the request
// and the callback for the next attempt. If the entries cannot be written, it calls fail instead.
func (op *writeOp) afterEntries(done func(error), retry func(*WriteRequest, func(error)), fail func(error)) {
	c, r, stamp := op.c, *op.r, op.c.openStamp()
	b, kind := liveEntries(stamp), r.Kind
	if r.logged() {
		kind = WriteBatchLog // a timeout of type BATCH would promise that the batch is applied
	}
	entered := func(err error) {
		if err != nil {
			c.closeStamp(stamp)
			fail(err)
			return
		}
		r.entered = op.view.SchemaEpoch()
		c.stats.GlobalIndexes.Written.Add(int64(b.count))
		retry(&r, func(err error) {
			c.closeStamp(stamp)
			done(err)
		})
	}
	if err := b.addRows(op.view, r.Writes); err != nil {
		entered(err)
		return
	}
	c.writeEntries(op.ctx, WriteRequest{Level: r.Level, Kind: kind, Trace: r.Trace}, b, op.until, entered)
}

// lostIndex reports whether a replica refused an entry because its index was dropped, which fails no write.
func (op *writeOp) lostIndex(n *nodeWrite, err error) bool {
	return op.r.entries && len(n.targets) == 1 && message.IsDropped(err)
}

// restartEntered reports whether an attempt that could not be planned waits for its entries. If so, it begins again
// after them.
func (op *writeOp) restartEntered(err error, before *writeOp, done func(error)) bool {
	if !errors.Is(err, errEntriesFirst) {
		return false
	}
	retry := func(r *WriteRequest, done func(error)) { op.c.startWrite(op.ctx, r, op.begun, op.until, before, done) }
	op.afterEntries(done, retry, func(err error) {
		if before != nil { // a replica may have the write
			before.hintAll()
			err = &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
		}
		op.answerClient(done, err)
	})
	return true
}

// EnterRound writes the entries of a Paxos round's writes. A quorum gets them, because a later round may finish this
// one, and so does the level of the commit. The caller calls end once its accepts are answered, also after an error.
func (c *Coordinator) EnterRound(ctx context.Context, view *view.View, serial consistency.Level, r WriteRequest) (
	end func(), err error) {
	if !needsEntries(view, r.Writes) || fault.Planted("coordinator/rounds-write-no-entries") {
		return func() {}, nil
	}
	stamp := c.openStamp()
	end = func() { c.closeStamp(stamp) }
	b := liveEntries(stamp)
	if err := b.addRows(view, r.Writes); err != nil {
		return end, err
	}
	levels := []consistency.Level{consistency.Quorum}
	if serial == consistency.LocalSerial {
		levels[0] = consistency.LocalQuorum
	}
	if r.Level != levels[0] && r.Level != consistency.Any && r.Level != consistency.One {
		levels = append(levels, r.Level)
	}
	for _, level := range levels {
		if err := c.awaitEntries(ctx, WriteRequest{Level: level, Kind: WriteCAS, Trace: r.Trace}, b); err != nil {
			return end, err
		}
	}
	c.stats.GlobalIndexes.Written.Add(int64(b.count))
	return end, nil
}

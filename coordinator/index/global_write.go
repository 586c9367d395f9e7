package index

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A global index has an entry for each row, in a hidden table that is partitioned by the indexed value
// (schema.Index.EntriesTable). This file writes entries, global_read.go reads them, and global_scan.go builds, checks
// and sweeps them.
//
// Invariants:
//  1. A mutation's entries have met its consistency level before it reaches a replica, a batch log or a Paxos proposal.
//     So hints, replays, recoveries and repairs need no work on indexes.
//  2. The indexes that count are those of the view that admitted the write, not those of its plan. The build of a new
//     index therefore waits for a write, or the write sees the index.
//  3. An entry has its coordinator's timestamp and no TTL, whatever the row has. The timestamp is open until the row's
//     write has ended, and a sweep removes only entries below all open timestamps (EntriesSettled).

// Stats counts a coordinator's work on global indexes.
type Stats struct {
	// Written counts entries, and Lookups the pages that were read by them.
	Written, Lookups atomic.Int64
	// Stale counts the entries that led a lookup to no row, and Swept those that were removed.
	Stale, Swept atomic.Int64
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
		return row.Position{}, fmt.Errorf("invalid entry 0x%x in %s", entry, entries.FullName())
	}
	return row.Position{Token: vnodes.Token(binary.BigEndian.Uint64(values[0])), Key: values[1], Clustering: values[2]}, nil
}

// ErrKeyTooLong says that a row's primary key does not fit into an entry. Only keys of over 64 KB, mostly of zeros, do
// that.
var ErrKeyTooLong = fmt.Errorf("%w: the primary key is too long for a global index", row.ErrTooLarge)

// entryBatch gathers entries, or their deletions, by partition.
type entryBatch struct {
	fragment []byte // of each entry
	writes   []coordinator.Write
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
		b.writes = append(b.writes, coordinator.Write{Table: entries,
			Mutation: row.Mutation{Storage: entries.Storage, Token: vnodes.PartitionToken(key), Key: key}})
	}
	m := &b.writes[i].Mutation
	m.Rows = append(m.Rows, row.Entry{Clustering: entry, Fragment: b.fragment})
	b.count++
	return nil
}

// addRows adds the entries that writes require under a view.
func (b *entryBatch) addRows(view *view.View, writes []coordinator.Write) error {
	for i := range writes {
		m := &writes[i].Mutation
		t := view.Indexed(m.Storage)
		if t == nil {
			continue
		}
		for _, x := range t.Indexes.Global() {
			entries, _ := view.Catalog.TableByStorage(x.Storage)
			for _, r := range m.Rows {
				key := x.EntryKeyOf(t, m.Key, r.Clustering, r.Fragment, row.Ever)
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
func (b *entryBatch) finish() (writes []coordinator.Write) {
	for _, w := range b.writes {
		m := &w.Mutation
		slices.SortFunc(m.Rows, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
		m.Rows = slices.CompactFunc(m.Rows, func(a, b row.Entry) bool { return bytes.Equal(a.Clustering, b.Clustering) })
		for _, part := range m.Split(nil) {
			writes = append(writes, coordinator.Write{Table: w.Table, Mutation: part})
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
// can begin. It moves the clock up to floor: after all clocks were set back, waiting would not get it there.
func (c *Coordinator) EntriesSettled(floor int64) bool {
	_ = c.Clock.Update(floor) // a floor that is too far ahead is not followed, and so is not settled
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

// writeBatch writes a batch. It takes no place of its own at the gate, and is not counted as a request.
func (c *Coordinator) writeBatch(ctx context.Context, r coordinator.WriteRequest, b *entryBatch, until time.Time, done func(error)) {
	if r.Writes, r.Entries = b.finish(), true; len(r.Writes) == 0 {
		done(nil)
		return
	}
	c.Traces.Span(r.Trace, "coordinator").Addf("Writing %d global index entries at %s", b.count, r.Level)
	c.core.SendWrite(ctx, &r, until, done)
}

func (c *Coordinator) awaitEntries(ctx context.Context, r coordinator.WriteRequest, b *entryBatch) error {
	done := make(chan error, 1)
	until := coordinator.EndOf(ctx, time.Now(), c.core.Timeouts().For(ctx).Write)
	c.writeBatch(ctx, r, b, until, func(err error) { done <- err })
	return <-done
}

// WriteEntries implements coordinator.Indexes.
func (c *Coordinator) WriteEntries(ctx context.Context, v *view.View, r coordinator.WriteRequest, until time.Time,
	done func(end func(), err error)) {
	stamp := c.openStamp()
	b := liveEntries(stamp)
	written := func(err error) {
		if err != nil {
			c.closeStamp(stamp)
			done(nil, err)
			return
		}
		c.stats.Written.Add(int64(b.count))
		done(func() { c.closeStamp(stamp) }, nil)
	}
	if err := b.addRows(v, r.Writes); err != nil {
		written(err)
		return
	}
	c.writeBatch(ctx, r, b, until, written)
}

// EnterRound writes the entries of a Paxos round's writes. A quorum gets them, because a later round may finish this
// one, and so does the level of the commit. The caller calls end once its accepts are answered, also after an error.
func (c *Coordinator) EnterRound(ctx context.Context, view *view.View, serial consistency.Level, r coordinator.WriteRequest) (
	end func(), err error) {
	if !coordinator.NeedsEntries(view, r.Writes) {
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
	if r.Level != levels[0] && r.Level != consistency.Any && r.Level != consistency.One && r.Level != consistency.Overlap {
		levels = append(levels, r.Level)
	}
	for _, level := range levels {
		if err := c.awaitEntries(ctx, coordinator.WriteRequest{Level: level, Kind: coordinator.WriteCAS, Trace: r.Trace}, b); err != nil {
			return end, err
		}
	}
	c.stats.Written.Add(int64(b.count))
	return end, nil
}

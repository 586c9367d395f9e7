// Package zones divides a table into zones, keeps statistics of their tombstones and expired cells, and chooses which
// of them are swept and compacted. It does no I/O, and can't make a sweep remove anything. Start reading at Map, then
// Map.Sweep.
package zones

import (
	"bytes"
	"context"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// zonesPerTable is the number of zones beyond which a table has larger ones.
const zonesPerTable = 1024

// Map divides a table into zones of about an SSTable's size, and has their statistics. DESIGN.md has the design.
//
// Invariants:
//  1. The zones cover the table, and no partition is in two of them. A series table has one zone.
//  2. Every acknowledged tombstone and expiry is in its zone's Count or Since, unless the zone is Unknown or is being
//     swept. A write is noted after it is visible, and a sweep clears Since before it reads.
//  3. Statistics only choose the zones that are swept. The sweep decides what to remove by the rows that it reads.
type Map struct {
	columns atomic.Pointer[row.Purge] // the dropped columns of the last sweep; never nil

	table    row.StorageID
	isSeries bool
	minBytes int64 // of a zone, before compression

	// turn has capacity 1. A sweep holds it, and so has the following fields, and the right to change mu.zones.
	turn      chan struct{}
	restUntil [sweepReasons]time.Time
	version   uint64 // of a series table, at the last sweep
	wasFull   bool   // the disk was full at the last sweep
	Unsure    bool   // the garbage of some zones may be too low

	mu struct {
		sync.Mutex
		zones   []*zone // ascending
		changed bool    // since they were saved
	}
}

// zone is the keys from From up to the next zone. Its fields are exported for msgpack, and Map.mu guards them.
type zone struct {
	From    []byte
	Count   Count
	Since   changes
	Garbage int64 // bytes that reads no longer meet, but SSTables may still hold
}

// Init precedes all other calls. minBytes is the size of a small table's zones. Without saved zones, the table is one
// zone that is unknown.
func (zm *Map) Init(id row.StorageID, isSeries bool, minBytes int64, saved *Saved) {
	zm.table, zm.isSeries, zm.minBytes, zm.turn = id, isSeries, minBytes, make(chan struct{}, 1)
	if saved == nil {
		lower, _ := keys.TableSpan(id)
		zm.setColumns(nil, nil)
		zm.mu.zones = []*zone{{From: lower, Count: EmptyCount, Since: noChanges}}
		zm.mu.zones[0].Since.Unknown = true
		return
	}
	zm.mu.zones = saved.Zones
	zm.setColumns(saved.Dropped, saved.Hidden)
	if isSeries { // saved zones may lack points
		zm.Touch()
		zm.rest(sweepOutdated, &saved.Zones[0].Count.Census)
	}
}

// TakeTurn waits until no other sweep of the table runs.
func (zm *Map) TakeTurn(ctx context.Context) error {
	select {
	case zm.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// EndTurn follows a successful TakeTurn.
func (zm *Map) EndTurn() { <-zm.turn }

func (zm *Map) setColumns(dropped []row.ColumnID, hidden row.Hidden) {
	zm.columns.Store(&row.Purge{Horizon: row.Never - 1, Dropped: dropped, Hidden: hidden})
}

// find returns the index of the zone that has a key. REQUIRES: mu.
func (zm *Map) find(key []byte) int {
	zones := zm.mu.zones
	return sort.Search(len(zones)-1, func(i int) bool { return bytes.Compare(zones[i+1].From, key) > 0 })
}

// end returns the upper bound of a zone. REQUIRES: mu or turn.
func (zm *Map) end(i int) []byte {
	if i+1 < len(zm.mu.zones) {
		return zm.mu.zones[i+1].From
	}
	_, upper := keys.TableSpan(zm.table)
	return upper
}

// Note adds a visible write to the statistics of its zone.
func (zm *Map) Note(m *row.Mutation) {
	var scratch [64]byte
	prefix := keys.AppendPrefix(scratch[:0], m.Storage, m.Token, m.Key)
	zm.mu.Lock()
	defer zm.mu.Unlock()
	zm.mu.changed = true
	z, columns := zm.mu.zones[zm.find(prefix)], zm.columns.Load()
	if len(m.Header) > 0 {
		z.noteHeader(columns, m, int64(len(prefix)+1+len(m.Header)))
	}
	for _, e := range m.Rows {
		z.noteRow(columns, e.Fragment, int64(len(prefix)+1+len(e.Clustering)+len(e.Fragment)))
	}
}

func (z *zone) noteRow(columns *row.Purge, v row.View, size int64) {
	c := &z.Since
	if _, due := columns.Due(v); due != row.Never {
		c.Due, c.Newest = min(c.Due, due), max(c.Newest, columns.Newest(v))
		c.Expiring.AddRow(v, 0, 0)
		if !storeapi.HasValues(v) {
			c.Deletions, c.DeletedBytes = c.Deletions+1, c.DeletedBytes+z.meanRowBytes()
			return
		}
	}
	c.Rows, c.Bytes = c.Rows+1, c.Bytes+size
}

func (z *zone) noteHeader(columns *row.Purge, m *row.Mutation, size int64) {
	c := &z.Since
	h, _ := row.DecodeHeader(m.Header) // a sweep reports a header that can't be decoded
	if _, due := columns.HeaderDue(&h); due != row.Never {
		c.Due, c.Newest = min(c.Due, due), max(c.Newest, columns.HeaderNewest(&h))
		c.Expiring.AddRow(h.Static, 0, 0)
	}
	switch {
	case h.Deletion != row.NoDeletion:
		c.Deletions, c.DeletedBytes = c.Deletions+1, c.DeletedBytes+z.partitionBytes(m)
	case len(h.Ranges) > 0:
		c.Deletions, c.RangeBytes = c.Deletions+1, min(c.RangeBytes+z.partitionBytes(m), z.bytes())
	default:
		c.Rows, c.Bytes = c.Rows+1, c.Bytes+size
	}
}

// grown scales an amount that was written since the count to what is probably left of it after overwrites.
func (z *zone) grown(written int64) int64 { return int64(float64(written) * z.Count.Growth) }

// bytes estimates the zone's size.
func (z *zone) bytes() int64 { return z.Count.Bytes + z.grown(z.Since.Bytes) }

func (z *zone) meanRowBytes() int64 {
	return (z.Count.Bytes - z.Count.DeadBytes + z.Since.Bytes) / max(1, z.Count.LiveRows+z.Since.Rows)
}

// partitionBytes estimates the size of a mutation's partition.
func (z *zone) partitionBytes(m *row.Mutation) int64 {
	mean := (z.bytes() - z.Count.DeadBytes) / max(1, z.Count.LivePartitions)
	for _, p := range z.Count.Largest {
		if p.Token == m.Token && (p.Key == nil || bytes.Equal(p.Key, m.Key)) {
			return max(mean, p.Value)
		}
	}
	return mean
}

// Forget makes the next sweep read the zones of a token range.
func (zm *Map) Forget(r vnodes.Range) {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	zm.mu.changed = true
	for _, part := range keys.Unwrap(r) {
		lower, upper := keys.AppendRangeBounds(nil, nil, zm.table, part)
		for _, z := range zm.mu.zones[zm.find(lower) : zm.find(upper)+1] {
			z.Since.Unknown = true
		}
	}
}

// Touch notes that the points of a series table have changed.
func (zm *Map) Touch() {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	zm.mu.zones[0].Since.Points = true
}

// zoneBytes returns the size at which a sweep ends a zone. REQUIRES: mu.
func (zm *Map) zoneBytes() int64 {
	var total int64
	for _, z := range zm.mu.zones {
		total += z.bytes()
	}
	return max(zm.minBytes, total/zonesPerTable)
}

// joinSmall joins neighbours that have become small. REQUIRES: turn.
func (zm *Map) joinSmall() {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	most, joined := zm.zoneBytes()*3/2, zm.mu.zones[:1]
	for _, z := range zm.mu.zones[1:] {
		if last := joined[len(joined)-1]; last.bytes()+z.bytes() <= most {
			last.Count.add(&z.Count)
			last.Since.add(&z.Since)
			last.Garbage += z.Garbage
		} else {
			joined = append(joined, z)
		}
	}
	zm.mu.zones = slices.Delete(zm.mu.zones, len(joined), len(zm.mu.zones))
}

// census estimates what a sweep of the zone would count. It is exact unless the zone is outdated or was written to.
func (z *zone) census(now, limit int64) storeapi.Census {
	c, since := z.Count.Census, &z.Since
	c.Rows, c.Bytes, c.Due = c.Rows+z.grown(since.Rows), z.bytes(), min(c.Due, since.Due)
	if !z.outdated(now, limit) {
		return c
	}
	second := time.UnixMicro(now).Unix()
	expired := max(0, z.Count.Expiring.upTo(second)-z.Count.ExpiredBytes) + z.grown(since.Expiring.upTo(second))
	c.DeadBytes = min(c.Bytes, c.DeadBytes+expired+since.DeletedBytes)
	c.Waiting += since.Deletions + expired/max(1, z.meanRowBytes())
	c.Rows = max(c.Rows, c.Waiting)
	if z.Count.Ends <= now {
		c.Newest = now
	} else if since.Due <= now {
		c.Newest = max(c.Newest, min(now, since.Newest))
	}
	if c.NewestDue = row.NoDeletion; c.Due <= limit {
		c.NewestDue = min(limit, c.Newest)
	}
	return c
}

// outdated reports whether a sweep would count other tombstones or expired cells than the last one did.
func (z *zone) outdated(now, limit int64) bool {
	c := &z.Count
	sameDue := limit == c.Limit || max(limit, c.Limit) < c.Due || min(limit, c.Limit) >= c.Newest
	return min(c.Ends, z.Since.Due) <= now || now < c.Newest || !sameDue
}

// Census adds up the zones.
func (zm *Map) Census(now, limit int64) storeapi.Census {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	total := storeapi.EmptyCensus
	for _, z := range zm.mu.zones {
		total.Add(z.census(now, limit))
	}
	return total
}

// MuchExpired reports whether a third of a table is values that have expired at a time, in unix seconds. Nearly all
// zones of a table with evenly spread writes are then worth a sweep, and one compaction serves them all.
func (zm *Map) MuchExpired(now int64) bool {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	var expired, total int64
	for _, z := range zm.mu.zones {
		expired, total = expired+z.expiredAt(now), total+z.bytes()
	}
	return expired > max(zm.minBytes, total/(deadShare-1))
}

// Statistics returns what the zones know of a table at a timestamp.
func (zm *Map) Statistics(now int64) (s storeapi.TableStatistics) {
	census := zm.Census(now, row.NoDeletion)
	var largest, mostTombstones ranking
	zm.mu.Lock()
	defer zm.mu.Unlock()
	for _, z := range zm.mu.zones {
		largest.add(z.Count.Largest...)
		mostTombstones.add(z.Count.MostTombstones...)
		if at := time.UnixMicro(z.Count.At).UTC(); z.Count.At != 0 && at.After(s.Counted) {
			s.Counted = at
		}
	}
	if !s.Counted.IsZero() { // or the census has only the writes of this process
		s.LiveBytes, s.DeadBytes = census.Bytes-census.DeadBytes, census.DeadBytes
	}
	s.Largest, s.MostTombstones = largest, mostTombstones
	return s
}

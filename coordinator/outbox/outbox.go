// Package outbox keeps the logged mutations that a replica has applied, until package changes has published them in
// their table's change log. A write therefore never waits for the log, and no crash separates it from its change.
// Start reading at Outbox. rounds.go tracks the Paxos rounds that may still add changes.
package outbox

import (
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The outbox has the logged mutations that this replica has applied, until they are in their table's change log
// (package changes). Each is a system entry, written in the same batch as the mutation:
//
//	key    | "outbox/" | the log's storage id u32 | stream u16 | row.ChangeID |      (big-endian)
//	value  the mutation's bytes
const outboxPrefix = "outbox/"

// MaxBytes bounds what waits for one log. Beyond it the replica refuses plain writes to the table.
const MaxBytes = 1 << 30

// Stream names one stream of a change log.
type Stream struct {
	Log   row.StorageID
	Index int
}

func (s Stream) key(id row.ChangeID) string {
	var room [len(outboxPrefix) + 6 + row.ChangeIDBytes]byte
	key := binary.BigEndian.AppendUint32(append(room[:0], outboxPrefix...), uint32(s.Log))
	return string(id.Append(binary.BigEndian.AppendUint16(key, uint16(s.Index))))
}

func parseOutboxKey(key string) (Stream, row.ChangeID) {
	var room [6 + row.ChangeIDBytes]byte
	b := room[:copy(room[:], key[len(outboxPrefix):])]
	return Stream{row.StorageID(binary.BigEndian.Uint32(b)), int(binary.BigEndian.Uint16(b[4:]))}, row.ReadChangeID(b[6:])
}

// noEntry is above every id.
var noEntry = row.ChangeID{Time: math.MaxInt64}

// Store is the part of the node's storage that has the entries.
type Store interface {
	PutSystem(pairs ...storeapi.Pair) error
	ScanSystemRange(start, end string, f func(key string, value []byte) bool) error
	Sync() error
}

// Outbox holds the changes that wait for their change log, and the Paxos rounds that may still add some.
type Outbox struct {
	store   Store
	cluster view.Cluster
	clock   *clock.HLC
	paxos   PaxosState
	arrived chan struct{} // an entry or a Paxos round has come

	mu      sync.Mutex
	streams map[Stream]*outboxStream
	bytes   map[row.StorageID]*atomic.Int64 // by log
}

// New returns the outbox of a store.
func New(store Store, cluster view.Cluster, clock *clock.HLC, paxos PaxosState) *Outbox {
	return &Outbox{store: store, cluster: cluster, clock: clock, paxos: paxos, arrived: make(chan struct{}, 1),
		streams: map[Stream]*outboxStream{}, bytes: map[row.StorageID]*atomic.Int64{}}
}

// outboxStream is one stream's part.
//
// Invariant: no entry whose write has ended is below both low and added. So a scan skips the deleted entries, which
// Pebble would have to step over.
type outboxStream struct {
	logBytes *atomic.Int64

	scanning    sync.Mutex // guards the next three fields
	low         row.ChangeID
	counted     bool // bytes includes the entries of earlier processes
	foundRounds bool // rounds includes those of earlier processes

	// Guarded by Outbox.mu.
	added   row.ChangeID // the lowest since the last scan began
	deleted bool         // entries were deleted since then, so low may be below the first one
	bytes   int64        // an entry that is written twice counts twice, until the stream is empty
	largest int          // of the entries since the stream was last empty
	floor   int64        // no ballot up to this time is promised
	rounds  map[string]*loggedRound
}

// stream returns a stream's part. REQUIRES: o.mu.
func (o *Outbox) stream(s Stream) *outboxStream {
	if part := o.streams[s]; part != nil {
		return part
	}
	if o.bytes[s.Log] == nil {
		o.bytes[s.Log] = new(atomic.Int64)
	}
	o.streams[s] = &outboxStream{logBytes: o.bytes[s.Log], added: noEntry}
	return o.streams[s]
}

// with calls f with a stream's part, under o.mu.
func (o *Outbox) with(s Stream, f func(*outboxStream)) *outboxStream {
	o.mu.Lock()
	defer o.mu.Unlock()
	part := o.stream(s)
	f(part)
	return part
}

// count changes the stream's size. REQUIRES: Outbox.mu.
func (s *outboxStream) count(delta int64) {
	delta = max(delta, -s.bytes)
	s.bytes += delta
	s.logBytes.Add(delta)
}

// Signal receives after something has come that has to be published.
func (o *Outbox) Signal() <-chan struct{} { return o.arrived }

// Bytes returns the size of all entries.
func (o *Outbox) Bytes() (size int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, n := range o.bytes {
		size += n.Load()
	}
	return size
}

// AppendEntries appends the entries for those mutations that are logged.
func AppendEntries(pairs []storeapi.Pair, view *view.View, ms []row.Mutation) []storeapi.Pair {
	for i := range ms {
		m := &ms[i]
		if m.ID.IsZero() || !message.WritesSomething(m) {
			continue
		}
		if log := view.LogOf(m.Storage); log != nil {
			s := Stream{log.Storage, log.StreamOf(m.Token)}
			pairs = append(pairs, storeapi.Pair{Key: s.key(m.ID), Value: m.Append(make([]byte, 0, m.Size()))})
		}
	}
	return pairs
}

// errOutboxFull has the code of a full disk, so that the client is told the reason and the write is kept as a hint.
var errOutboxFull = &rpc.RemoteError{Code: rpc.CodeDiskFull,
	Message: "1 GiB of writes are waiting for the table's change log, which requires a quorum for every range; " +
		"start the nodes that are down, or set cdc = false"}

// Admit refuses entries for a log that is too far behind.
func (o *Outbox) Admit(entries []storeapi.Pair) (err error) {
	for i := 0; i < len(entries) && err == nil; i++ {
		if s, _ := parseOutboxKey(entries[i].Key); o.full(s) {
			err = errOutboxFull
		}
	}
	return err
}

// Wrote notes the outbox's entries among the system entries of a write. It must be called before the write is
// acknowledged, also after an error.
func (o *Outbox) Wrote(pairs []storeapi.Pair) {
	locked := false
	for _, p := range pairs {
		if len(p.Key) < len(outboxPrefix) || p.Key[:len(outboxPrefix)] != outboxPrefix {
			continue
		}
		if !locked {
			o.mu.Lock()
			locked = true
		}
		s, id := parseOutboxKey(p.Key)
		part := o.stream(s)
		part.largest = max(part.largest, len(p.Value))
		if part.count(int64(len(p.Value))); id.Compare(part.added) < 0 {
			part.added = id
		}
	}
	if locked {
		o.mu.Unlock()
		background.Signal(o.arrived)
	}
}

// findLowest moves a stream's low to its first entry.
func (o *Outbox) findLowest(s Stream) (*outboxStream, error) {
	part := o.with(s, func(*outboxStream) {})
	part.scanning.Lock()
	defer part.scanning.Unlock()
	var before int64
	moved := !part.counted
	o.with(s, func(*outboxStream) {
		if part.added.Compare(part.low) < 0 {
			part.low, moved = part.added, true
		}
		moved, before = moved || part.deleted, part.bytes
		part.added, part.deleted = noEntry, false
	})
	if part.low == noEntry || !moved {
		return part, nil
	}
	first, size, largest := noEntry, int64(0), 0
	err := o.store.ScanSystemRange(s.key(part.low), s.key(noEntry), func(key string, value []byte) bool {
		largest = max(largest, len(value))
		if size += int64(len(value)); first == noEntry {
			_, first = parseOutboxKey(key)
		}
		return !part.counted
	})
	if err != nil {
		return nil, err
	}
	if first == noEntry || !part.counted {
		o.with(s, func(*outboxStream) {
			if part.count(size - before); part.added == noEntry || largest > part.largest {
				part.largest = largest
			}
		})
	}
	part.low, part.counted = first, true
	return part, nil
}

// Oldest returns the lowest id among a stream's entries, if it has any.
func (o *Outbox) Oldest(s Stream) (id row.ChangeID, ok bool, err error) {
	part, err := o.findLowest(s)
	if err != nil {
		return id, false, err
	}
	part.scanning.Lock()
	defer part.scanning.Unlock()
	return part.low, part.low != noEntry, nil
}

// Largest returns the size of a stream's largest entry, or more.
func (o *Outbox) Largest(s Stream) (size int) {
	o.with(s, func(part *outboxStream) { size = part.largest })
	return size
}

// Full reports whether the replica refuses writes for a log.
func (o *Outbox) Full(log row.StorageID) bool { return o.full(Stream{Log: log}) }

func (o *Outbox) full(s Stream) bool {
	return o.with(s, func(*outboxStream) {}).logBytes.Load() > MaxBytes
}

// Page is a run of a stream's entries.
type Page struct {
	Mutations [][]byte
	Cut       bool // it ends at its limit, and not at the last id that was asked for
	Later     bool // there are entries above that id
}

// Read returns the entries whose ids are above after and at most through: about limit bytes, and at least one.
// They may not be durable yet: see Sync.
func (o *Outbox) Read(s Stream, after, through row.ChangeID, limit int) (page Page, err error) {
	from, some, err := o.Oldest(s)
	if err != nil || !some || from.Compare(through) > 0 {
		return Page{Later: some}, err
	}
	if from.Compare(after) < 0 {
		from = after
	}
	var room []byte
	err = o.store.ScanSystemRange(s.key(from), s.key(noEntry), func(key string, mutation []byte) bool {
		switch _, id := parseOutboxKey(key); {
		case id == after:
		case id.Compare(through) > 0:
			page.Later = true
		case limit < len(mutation) && len(page.Mutations) > 0:
			page.Cut = true
		default:
			if len(room) < len(mutation) {
				room = make([]byte, max(len(mutation), outboxChunk))
			}
			n := copy(room, mutation)
			page.Mutations, room, limit = append(page.Mutations, room[:n:n]), room[n:], limit-n
		}
		return !page.Later && !page.Cut
	})
	return page, err
}

// outboxChunk is the size of the allocations that the small entries of a page share.
var outboxChunk = sizes.Vary("outbox.outboxChunk", 8<<10, 64)

// Sync makes what Read has returned durable, together with the rows that it wrote.
func (o *Outbox) Sync() error { return o.store.Sync() }

// Delete deletes entries that are in the log. size is their bytes together.
func (o *Outbox) Delete(s Stream, ids []row.ChangeID, size int64) error {
	pairs := make([]storeapi.Pair, len(ids))
	for i, id := range ids {
		pairs[i].Key = s.key(id)
	}
	err := o.store.PutSystem(pairs...)
	if err == nil {
		o.with(s, func(part *outboxStream) {
			part.count(-size)
			part.deleted = true
		})
	}
	return err
}

// Adopt stores entries of another replica, whose range is moving here.
func (o *Outbox) Adopt(s Stream, mutations [][]byte) error {
	pairs := make([]storeapi.Pair, len(mutations))
	for i, m := range mutations {
		pairs[i] = storeapi.Pair{Key: s.key(row.MutationID(m)), Value: m}
	}
	defer o.Wrote(pairs)
	return o.store.PutSystem(pairs...)
}

// dropPage bounds the entries that DropStale deletes in one batch.
var dropPage = sizes.Vary("outbox.dropPage", 4096, 2)

// DropStale deletes the entries of the logs that are gone in a view.
func (o *Outbox) DropStale(view *view.View) error {
	gone := func(log row.StorageID) bool { return log <= view.Catalog.Highest && view.TableOfLog(log) == nil }
	o.mu.Lock()
	for s := range o.streams {
		if gone(s.Log) {
			delete(o.streams, s)
			delete(o.bytes, s.Log)
		}
	}
	o.mu.Unlock()
	start := Stream{}.key(row.ChangeID{})
	for _, t := range view.Logged() {
		if err := o.deleteBetween(start, Stream{Log: t.Log.Storage}.key(row.ChangeID{})); err != nil {
			return err
		}
		start = Stream{Log: t.Log.Storage + 1}.key(row.ChangeID{})
	}
	return o.deleteBetween(start, Stream{Log: view.Catalog.Highest + 1}.key(row.ChangeID{}))
}

func (o *Outbox) deleteBetween(start, end string) error {
	for start < end {
		var pairs []storeapi.Pair
		err := o.store.ScanSystemRange(start, end, func(key string, _ []byte) bool {
			pairs = append(pairs, storeapi.Pair{Key: key})
			return len(pairs) < dropPage
		})
		if err != nil || len(pairs) == 0 {
			return err
		}
		if err := o.store.PutSystem(pairs...); err != nil {
			return err
		}
		start = pairs[len(pairs)-1].Key
	}
	return nil
}

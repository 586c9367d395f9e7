package distributed

import (
	"bytes"
	"encoding/binary"
	"sort"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

var (
	// leafItems is the average number of small rows and headers in a leaf.
	leafItems = sizes.Vary[uint64]("distributed.leafItems", 16, 1)
	// maxSumsBytes bounds the sums of an interval, and so the work for them. The rest of the interval has no sum.
	maxSumsBytes  = sizes.Vary("distributed.maxSumsBytes", 2<<20, 256)
	sumsPageBytes = sizes.Vary("distributed.sumsPageBytes", 256<<10, 128)
)

const (
	// itemBytes of a row count as one more item, so that large rows have shorter leaves.
	itemBytes = 1 << 10
	// longestLeaf is the multiple of leafItems at which a leaf ends, whatever its keys are.
	longestLeaf = 8
)

// summer computes sums from a replica's pages. It serves one call of refresh.
type summer struct {
	walk func(in rowkey.Interval, take func(page []byte) *row.Position) // as pageSource.walk

	in       rowkey.Interval
	purge    row.Purge // It says when cells are due, and its horizon is unused.
	horizons horizons
	now      int64 // Cells that have expired at this second are hashed without their values.

	out    sums
	hashed int    // the leaves that were read
	freed  []byte // scratch

	// The open leaf begins at from, and has been read up to at.
	open     leaf
	from, at rowkey.Key

	// The partition at hand.
	token  vnodes.Token
	key    []byte
	hasher merkle.Hasher
	shared leaf // of its tombstone and static cells
	ranges []row.RangeDeletion
}

var emptyLeaf = leaf{due: row.Never, expiry: row.Never}

func (l *leaf) add(o leaf) {
	l.hash, l.items, l.due, l.expiry = l.hash+o.hash, l.items+o.items, min(l.due, o.due), min(l.expiry, o.expiry)
}

// refresh returns the sums after some intervals have changed. It reads only their leaves, and those that an expiry or
// a new purge horizon changes. Without old sums it reads everything.
func (m *summer) refresh(old sums, changed []rowkey.Interval) sums {
	purged := old != nil && old.horizonEpoch() != m.horizons.epoch
	if old == nil || purged && m.horizons.lowest < old.horizon() { // A lower horizon may show tombstones again.
		old = unreadSums(m.in)
	}
	m.out = emptySums(m.horizons, len(old)+len(old)/32)
	reading := false
	for start, l := range old.leaves(m.in.From) {
		for len(changed) > 0 && string(changed[0].To) <= string(start) {
			changed = changed[1:]
		}
		stale := l.hash == noSum || len(changed) > 0 && string(changed[0].From) < string(l.end) ||
			l.expiry <= m.now || purged && l.due <= m.horizons.highest
		if reading && !stale { // The leaf stays only if the one before it still ends at its start.
			m.readTo(rowkey.Key(start))
			reading = string(m.from) != string(start)
		}
		switch {
		case reading:
		case stale || m.full():
			m.from, m.open, reading = rowkey.Key(start), emptyLeaf, true
			m.at, m.shared, m.ranges = m.from, emptyLeaf, nil
		default:
			m.out = m.out.with(l)
		}
	}
	if reading {
		m.readTo(m.in.To)
		m.addHeader(m.in.To)
		if m.endLeaf(m.in.To); m.from < m.in.To {
			m.out = m.out.with(leaf{end: []byte(m.in.To)})
		}
	}
	return m.out
}

func (m *summer) full() bool { return len(m.out) >= maxSumsBytes }

// readTo adds what the replica stores before a key.
func (m *summer) readTo(to rowkey.Key) {
	if !m.full() {
		m.walk(rowkey.Interval{From: m.at, To: to}, func(page []byte) *row.Position { return m.addPage(page, to) })
	}
	if m.at = to; m.hasHeader() && m.partition().Whole().To <= to {
		m.endPartition()
	}
}

// addPage adds the part of a page before a key, and returns where the next page begins, if one is needed.
func (m *summer) addPage(page []byte, to rowkey.Key) *row.Position {
	var r row.PageReader
	var last rowkey.Partition // the partition at hand, once it has the token of to
	lastToken := to.Token()
	for r.Reset(page); !m.full(); {
		switch eval.Must(r.Next()) {
		case row.PagePartition:
			if r.Token == lastToken {
				if last = rowkey.PartitionOf(r.Token, r.Key); last.Whole().From >= to {
					return nil
				}
			}
			m.enterPartition(&r)
		case row.PageRow:
			if last != "" && last.Row(r.Clustering) >= to {
				return nil
			}
			m.addRow(r.Clustering, r.Row)
		default:
			return r.Stop()
		}
	}
	return nil
}

func (m *summer) partition() rowkey.Partition { return rowkey.PartitionOf(m.token, m.key) }

func (m *summer) hasHeader() bool { return m.shared.items > 0 || len(m.ranges) > 0 }

// enterPartition begins a partition, or continues the one in which the previous page ended.
func (m *summer) enterPartition(r *row.PageReader) {
	if r.Token != m.token || !bytes.Equal(r.Key, m.key) {
		m.endPartition()
	}
	m.token, m.key, m.shared = r.Token, append(m.key[:0], r.Key...), emptyLeaf
	if len(r.Header.Ranges) > 0 { // They outlive the page, because the next may have only those that it overlaps.
		more := eval.Must(row.DecodeHeader(bytes.Clone(r.HeaderBytes))).Ranges
		earlier := sort.Search(len(m.ranges), func(i int) bool { return bytes.Compare(m.ranges[i].Start, more[0].Start) >= 0 })
		m.ranges = append(m.ranges[:earlier], more...)
	}
	m.hasher.Partition(r.Token, r.Key)
	static, expiry := m.free(r.Header.Static)
	if h := (row.Header{Deletion: r.Header.Deletion, Static: static}); !h.IsEmpty() {
		due, _ := m.purge.HeaderDue(&h)
		m.shared = leaf{hash: m.hasher.Header(h.Append(nil)), items: 1, due: due, expiry: expiry}
	}
}

// endPartition may end a leaf behind a header, so that partitions without rows have short leaves too.
func (m *summer) endPartition() {
	if m.hasHeader() {
		end, before := m.partition().Whole().To, m.open.items
		if m.addHeader(end); m.open.items > before && m.endsLeaf(nil, 0) {
			m.endLeaf(end)
		}
	}
	m.shared, m.ranges = emptyLeaf, nil
}

// free returns a row without its expired values, which each replica frees at its own time, and its next expiry. The row
// is valid until the next call.
func (m *summer) free(v row.View) (row.View, int64) {
	expired := v.ExpiredAt(m.now)
	if expired.Cells > 0 {
		m.freed = row.Free(m.freed[:0], v, m.now)
		v = m.freed
	}
	return v, expired.Next
}

func (m *summer) addRow(clustering []byte, v row.View) {
	v, expiry := m.free(v)
	due, _ := m.purge.Due(v)
	m.open.add(leaf{hash: m.hasher.Row(clustering, v), items: 1, due: due, expiry: expiry})
	if !m.endsLeaf(clustering, len(v)) {
		return
	}
	p := m.partition()
	end := p.Row(clustering).Only().To
	if len(clustering) == 0 { // It is the partition's only row.
		end = min(p.Whole().To, m.in.To)
	}
	m.addHeader(end)
	m.endLeaf(end)
}

// endsLeaf reports whether the open leaf ends behind an item of the partition at hand.
func (m *summer) endsLeaf(clustering []byte, size int) bool {
	return (m.hasher.Header(clustering)>>32)%leafItems <= uint64(size/itemBytes) || m.open.items >= longestLeaf*leafItems
}

// addHeader adds what the header of the partition at hand says about the open leaf's keys before an end.
func (m *summer) addHeader(end rowkey.Key) {
	if !m.hasHeader() {
		return
	}
	p, in := m.partition(), rowkey.Interval{From: m.from, To: end}
	if p.Whole().Clip(in).Empty() {
		return
	}
	m.open.add(m.shared)
	keys := func(i int) rowkey.Interval {
		deleted := rowkey.Interval{From: p.Row(m.ranges[i].Start), To: p.Rows().To}
		if m.ranges[i].End != nil {
			deleted.To = p.Row(m.ranges[i].End)
		}
		return deleted.Clip(in)
	}
	for i := sort.Search(len(m.ranges), func(i int) bool { return keys(i).To > in.From }); i < len(m.ranges); i++ {
		part, timestamp := keys(i), m.ranges[i].Timestamp
		if part.Empty() {
			break
		}
		m.open.add(leaf{hash: hashInterval(part, uint64(timestamp)), items: 1, due: timestamp, expiry: row.Never})
	}
}

// hashInterval hashes an interval and a number. The result is never noSum.
func hashInterval(in rowkey.Interval, n uint64) uint64 {
	var h merkle.Hasher
	h.Partition(0, []byte(in.From))
	return h.Header(binary.LittleEndian.AppendUint64([]byte(in.To), n))
}

// endLeaf appends the open leaf, unless it has no keys or there is no room.
func (m *summer) endLeaf(end rowkey.Key) {
	if in := (rowkey.Interval{From: m.from, To: end}); !in.Empty() && !m.full() {
		m.open.end, m.open.hash = []byte(end), hashInterval(in, m.open.hash)
		m.out, m.open, m.from = m.out.with(m.open), emptyLeaf, end
		m.hashed++
	}
}

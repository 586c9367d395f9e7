// Package stream compares a token range between nodes and moves what differs, both ways: the session of the node that drives it, and the server
// that every owner runs. It may import vnodes, vnodes/base/limits, vnodes/row, gossip/rpc, vnodes/storage, vnodes/schema, vnodes/base and antientropy/merkle. Start reading at Session.
package stream

import (
	"bytes"
	"context"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Store is what this node itself holds.
type Store interface {
	seriesStore
	Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
	// Size estimates the bytes of a range on disk.
	Size(row.StorageID, vnodes.Range) (uint64, error)
}

var (
	// pageBytes is the size of a scan's first page.
	pageBytes = sizes.Vary("stream.pageBytes", 32<<10, 128)
	// maxPageBytes bounds the later pages, which double. Each page seeks in all levels, and starts the readahead anew.
	maxPageBytes = sizes.Vary("stream.maxPageBytes", 1<<20, 512)
	// stepBytes bounds what one request has read at a time; the rest is asked for again.
	stepBytes = sizes.Vary("stream.stepBytes", 4<<20, 512)
)

// item is a header or a row as a page has it; it aliases the page.
type item struct {
	token      vnodes.Token
	key        []byte
	clustering []byte // nil: a header
	bytes      []byte
	hash       uint64
	more       uint64 // it stands for so many more rows before it, and hash is the sum of all (series.go)
	first      bool   // the first item of its partition in the interval
}

func (i *item) header() bool { return i.clustering == nil }

// scanner reads items of one table, merged and without what their header shadows, at one time.
type scanner struct {
	store Store
	table row.StorageID
	now   int64 // unix seconds
	heads bool  // only headers
	pace  *Pace
	// left is how many bytes may still be read; a scan stops behind the page that used it up. Negative: no bound.
	left  int
	until time.Time // a scan stops behind the page at which this is past; zero: no bound
	read  uint64    // bytes
	buf   []byte

	// unsynced must be awaited before anything that was read is sent, or counts as repaired.
	unsynced storeapi.Unsynced
}

// scan visits an interval's items in order. It gives where it stopped for want of left or time; nil: everything was visited, or visit said false.
func (s *scanner) scan(ctx context.Context, iv *merkle.Interval, visit func(*item) bool) (*merkle.Bound, error) {
	h := newHasher(s.store, s.table)
	return s.pages(ctx, iv, func(ctx context.Context, spec *storeapi.ReadSpec) (int, *row.Position, error) {
		page, err := s.store.Read(ctx, spec, s.buf[:0])
		if err != nil {
			return 0, nil, err
		}
		s.buf = page
		var steps sched.Steps
		defer steps.End()
		stop, err := walk(page, spec.After, s.heads, h, func(it *item) bool {
			_ = steps.Add(ctx, 1+len(it.bytes)>>10) // the pace reports that ctx has ended
			return visit(it)
		})
		return len(page), stop, err
	})
}

// pageReader returns the bytes of a page, and where the next begins; nil: the scan is over.
type pageReader func(context.Context, *storeapi.ReadSpec) (int, *row.Position, error)

// pages reads an interval page by page, as one task.
func (s *scanner) pages(ctx context.Context, iv *merkle.Interval, read pageReader) (*merkle.Bound, error) {
	spec := storeapi.ReadSpec{Storage: s.table, Range: vnodes.Range{Start: iv.Lower.Token, End: iv.Upper.Token}, Now: s.now, ByteLimit: pageBytes,
		After: iv.Lower.Position(), NoRows: s.heads, Local: storeapi.LocalOptions{Until: iv.Upper.Position(), Unsynced: &s.unsynced}}
	if spec.After != nil {
		spec.Range.Start-- // the partition itself may go on
	}
	if spec.Range.Start >= spec.Range.End {
		return nil, nil // even parts of few tokens may be empty
	}
	ctx, task, end := sched.Join(ctx)
	defer end()
	for {
		task.Checkpoint()
		size, stop, err := read(ctx, &spec)
		if err != nil {
			return nil, err
		}
		s.read += uint64(size)
		task.Disk(size)
		task.Wait(func() { err = s.pace.Take(ctx, size) }) // the last page counts, too: many ranges are one page
		if err != nil || stop == nil {
			return nil, err
		}
		at := merkle.AtPosition(stop)
		if at.Compare(&iv.Upper) >= 0 { // a page may stop behind the partition in which the interval ends
			return nil, nil
		}
		if s.left >= 0 {
			if s.left -= size; s.left <= 0 {
				s.left = 0
				return &at, nil
			}
		}
		if !s.until.IsZero() && time.Now().After(s.until) {
			return &at, nil
		}
		if spec.After = at.Position(); spec.After == nil {
			spec.Range.Start = at.Token
		}
		spec.ByteLimit = s.nextPageBytes(spec.ByteLimit)
	}
}

// awaitDurable returns once all that the scanner has read is durable.
func (s *scanner) awaitDurable(ctx context.Context) error {
	defer sched.Pause(ctx)()
	return s.unsynced.Await(ctx)
}

// nextPageBytes returns the size of the page that follows one of a given size.
func (s *scanner) nextPageBytes(last int) int {
	next := s.pace.bound(min(2*last, maxPageBytes))
	if s.left >= 0 {
		next = min(next, s.left)
	}
	return max(next, pageBytes)
}

// walk visits a page's items. A page that goes on inside a partition repeats its header, which was visited before.
func walk(page []byte, after *row.Position, heads bool, h hasher, visit func(*item) bool) (stop *row.Position, err error) {
	var r row.PageReader
	it := item{}
	resumed := after != nil && !after.Done
	r.Reset(page)
	for {
		event, err := r.Next()
		if err != nil {
			return nil, err
		}
		switch event {
		case row.PageEnd:
			return r.Stop(), nil
		case row.PagePartition:
			h.Partition(r.Token, r.Key)
			it = item{token: r.Token, key: r.Key, first: true}
			if resumed && r.Token == after.Token && bytes.Equal(r.Key, after.Key) {
				it.first = false
				continue
			}
			if len(r.HeaderBytes) == 0 {
				continue
			}
			it.bytes, it.hash = r.HeaderBytes, h.Header(r.HeaderBytes)
		case row.PageRow:
			if heads {
				continue
			}
			it.clustering, it.bytes, it.hash = r.Clustering, r.Row, h.Row(r.Clustering, r.Row)
			if it.clustering == nil {
				it.clustering = []byte{}
			}
		}
		if !visit(&it) {
			return nil, nil
		}
		it.first = false
	}
}

// add counts an item.
func add(s *merkle.Sum, it *item) {
	s.Add(it.hash)
	s.Items += it.more
	if it.first {
		s.Partitions++
	}
}

// builder makes mutations of items that come in order.
type builder struct {
	table     row.StorageID
	mutations [][]byte
	open      row.Mutation
	size      int // of open, about, as it is stored
	bytes     int // of what is in mutations and open, about
}

// splitBytes is where a partition's items go on in another mutation.
const splitBytes = 1 << 20

func (i *item) storedSize() int { return len(i.clustering) + len(i.bytes) + 2*len(i.key) + 64 }

// continues reports whether an item goes into the open mutation.
func (b *builder) continues(it *item) bool {
	m := &b.open
	return m.Key != nil && m.Token == it.token && bytes.Equal(m.Key, it.key) && b.size+it.storedSize() <= splitBytes
}

// continuesSmall reports whether a message that ended before an item could cut a small partition.
func (b *builder) continuesSmall(it *item) bool {
	return b.continues(it) && len(b.open.Rows) < wholeItems
}

// add copies an item.
func (b *builder) add(it *item) {
	m := &b.open
	if !b.continues(it) {
		b.flush()
		*m = row.Mutation{Storage: b.table, Token: it.token, Key: append([]byte{}, it.key...)}
	}
	if it.header() {
		m.Header = bytes.Clone(it.bytes)
	} else {
		m.Rows = append(m.Rows, row.Entry{Clustering: append([]byte{}, it.clustering...), Fragment: bytes.Clone(it.bytes)})
	}
	b.size += it.storedSize()
	b.bytes += len(it.clustering) + len(it.bytes) + len(it.key) + 16
}

// flush ends the open mutation. An item that has outgrown one goes in several, one behind the other.
func (b *builder) flush() {
	if b.open.Key != nil {
		for _, m := range b.open.Split(nil) {
			b.mutations = append(b.mutations, m.Append(nil))
		}
		b.open, b.size = row.Mutation{}, 0
	}
}

// take gives what was built and begins anew.
func (b *builder) take() [][]byte {
	b.flush()
	out := b.mutations
	b.mutations, b.bytes = nil, 0
	return out
}

// together gives mutations to send as many at a time as one message has.
func together(mutations [][]byte, send func([][]byte) error) error {
	for len(mutations) > 0 {
		n, size := 0, 0
		for n < len(mutations) && (n == 0 || size+len(mutations[n]) <= limits.Message) {
			size += len(mutations[n])
			n++
		}
		if err := send(mutations[:n]); err != nil {
			return err
		}
		mutations = mutations[n:]
	}
	return nil
}

package distributed

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

const (
	sumsFormat = 1       // of the bytes below, and of the hashes
	longestRun = 600_000 // milliseconds; a query that seems older means that a clock was set back
)

var (
	leafBits      = sizes.Vary[uint32]("distributed.leafBits", 5, 0)  // a leaf has about 2^leafBits rows and headers
	maxSummedRows = sizes.Vary("distributed.maxSummedRows", 1<<19, 8) // of one read; what lies beyond them has no sum
	maxLeaves     = sizes.Vary("distributed.maxLeaves", 1<<15, 4)     // of one interval; likewise
	sumsPageBytes = sizes.Vary("distributed.sumsPageBytes", 256<<10, 128)
)

// sums describe what one replica stores in an interval of tokens, by repair's hashes: they cover every timestamp,
// tombstone and expiry. The interval is divided into leaves. The tokens decide where a leaf ends, so replicas with
// nearly the same rows have nearly the same leaves. The first and the last token are leaves of their own, because a
// block may hold only a part of their partitions. Immutable; little-endian:
//
//	| run i64 | leaf … |        run: sumsRequest.Run of the last query that had a large leaf read
//	leaf   | last token i64 | sum of the items' hashes u64 | items u32 |
type sums []byte

const (
	sumsHead  = 8
	leafBytes = 20
)

// leaf is the sum of the tokens after the previous leaf's end, up to its own.
type leaf struct {
	end   vnodes.Token
	hash  uint64
	items uint32
}

// The values of leaf.items that mean "no sum". Such a leaf equals no other.
const (
	unread    = math.MaxUint32     // it has to be read
	oversized = math.MaxUint32 - 1 // it was too large to be read
)

func (s sums) run() int64 { return int64(binary.LittleEndian.Uint64(s)) }

func (s sums) leaves() int { return (len(s) - sumsHead) / leafBytes }

func (s sums) leaf(i int) leaf {
	b := s[sumsHead+i*leafBytes:][:leafBytes]
	le := binary.LittleEndian
	return leaf{vnodes.Token(le.Uint64(b)), le.Uint64(b[8:]), le.Uint32(b[16:])}
}

func (s sums) with(l leaf) sums {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint64(le.AppendUint64(s, uint64(l.end)), l.hash), l.items)
}

func emptySums(run int64, leaves int) sums {
	return binary.LittleEndian.AppendUint64(make(sums, 0, sumsHead+leaves*leafBytes), uint64(run))
}

// unreadSums are those of an interval of which nothing is known.
func unreadSums(in vnodes.Range) sums {
	s := emptySums(math.MinInt64, 3)
	for _, end := range slices.Compact([]vnodes.Token{in.Start + 1, max(in.Start+1, in.End-1), in.End}) {
		s = s.with(leaf{end: end, items: unread})
	}
	return s
}

// total adds some leaves.
type total struct {
	merkle.Sum
	Unknown, Unread bool // a leaf has no sum; one is still to be read
}

func (t *total) add(l leaf) {
	t.Join(merkle.Sum{Items: uint64(l.items), Hash: l.hash})
	t.Unknown = t.Unknown || l.items >= oversized
	t.Unread = t.Unread || l.items == unread
}

func (t total) equal(o total) bool { return !t.Unknown && !o.Unknown && t.Equal(o.Sum) }

func (s sums) total() (t total) {
	for i := range s.leaves() {
		t.add(s.leaf(i))
	}
	return t
}

var errSums = errors.New("the sums of row hashes are malformed")

// check validates another node's sums of an interval.
func (s sums) check(in vnodes.Range) error {
	if len(s) < sumsHead || (len(s)-sumsHead)%leafBytes != 0 {
		return errSums
	}
	at := in.Start
	for i := range s.leaves() {
		if s.leaf(i).end <= at {
			return errSums
		}
		at = s.leaf(i).end
	}
	if at != in.End {
		return errSums
	}
	return nil
}

// differences returns the ranges in which two replicas' sums of the interval after start differ, in order. It compares
// from one end that both have in common to the next.
func (s sums) differences(o sums, start vnodes.Token) (list []vnodes.Range) {
	var mine, theirs total
	for i, j := 0, 0; i < s.leaves() && j < o.leaves(); {
		a, b := s.leaf(i), o.leaf(j)
		if a.end <= b.end {
			mine.add(a)
			i++
		}
		if b.end <= a.end {
			theirs.add(b)
			j++
		}
		if a.end != b.end {
			continue
		}
		if !mine.equal(theirs) {
			list = append(list, vnodes.Range{Start: start, End: a.end})
		}
		start, mine, theirs = a.end, total{}, total{}
	}
	return list
}

// summer computes sums from a replica's pages.
type summer struct {
	read func(vnodes.Range, *row.Position) []byte
	out  sums
}

// refresh returns the sums of an interval after writes to some of its tokens, which are in order. It reads only their
// leaves. A leaf of more than a page is read once for a query, not for each of its blocks: until then it has no sum.
func (m *summer) refresh(old sums, in vnodes.Range, changed []vnodes.Token, run int64) sums {
	m.out = emptySums(old.run(), old.leaves())
	from, start := in.Start, in.Start // (from, start] is to be read, and the leaf at hand begins after start
	for i := range old.leaves() {
		l := old.leaf(i)
		stale := l.items == unread
		for ; len(changed) > 0 && changed[0] <= l.end; changed = changed[1:] {
			stale = true
		}
		if stale && l.items > uint32(pageRows) {
			if stale = run > old.run() || run < old.run()-longestRun; stale {
				binary.LittleEndian.PutUint64(m.out, uint64(run))
			}
			l.items = unread
		}
		switch edge := l.end == in.Start+1 || l.end >= in.End-1; {
		case !stale:
			m.sum(vnodes.Range{Start: from, End: start}, false)
			m.out, from = m.out.with(l), l.end
		case edge:
			m.sum(vnodes.Range{Start: from, End: l.end}, true)
			from = l.end
		}
		start = l.end
	}
	return m.out
}

// sum appends the leaves of a range. Tokens without items at its end are left to the next leaf, unless it is closed.
func (m *summer) sum(r vnodes.Range, closed bool) {
	if r.Start == r.End {
		return
	}
	var reader row.PageReader
	var hasher merkle.Hasher
	var open leaf // its end is the token at hand
	var key []byte
	ofToken, all := uint64(0), 0
	add := func(hash uint64) {
		open.hash, open.items, ofToken, all = open.hash+hash, open.items+1, ofToken+1, all+1
	}
	for reader.Reset(m.read(r, nil)); ; {
		switch eval.Must(reader.Next()) {
		case row.PagePartition:
			if all > 0 && reader.Token == open.end && slices.Equal(reader.Key, key) {
				continue // the previous page ended in it, and had its header
			}
			if reader.Token != open.end {
				if uint64(open.end)&(1<<leafBits-1) < ofToken {
					m.out, open = m.out.with(open), leaf{}
				}
				open.end, ofToken = reader.Token, 0
			}
			key = append(key[:0], reader.Key...)
			hasher.Partition(reader.Token, reader.Key)
			if reader.HeaderBytes != nil {
				add(hasher.Header(reader.HeaderBytes))
			}
		case row.PageRow:
			add(hasher.Row(reader.Clustering, reader.Row))
		default:
			stop := reader.Stop()
			if stop != nil && all < maxSummedRows && m.out.leaves() < maxLeaves {
				reader.Reset(m.read(r, stop.Clone()))
				continue
			}
			if stop != nil {
				open.items = oversized
			}
			if open.end = r.End; open.items > 0 || closed {
				m.out = m.out.with(open)
			}
			return
		}
	}
}

// sumsRequest asks a replica whether it stores the same as the sender in an interval of tokens.
type sumsRequest struct {
	Format      int
	Storage     row.StorageID
	Tokens      vnodes.Range
	Ring, Needs uint64 // as in message.Fence
	Run         int64  // when the query began, in milliseconds; it decides only what is worth reading
	Total       total  // the sender's
}

// sumsOf returns this replica's sums. They include every write that it acknowledged before the call, and only writes
// that are durable. It fails where the replica would refuse a read.
func (r *Runner) sumsOf(ctx context.Context, req *sumsRequest) sums {
	view, spec := r.Cluster.View(), storage.ReadSpec{Storage: req.Storage, Range: req.Tokens}
	table, exists := view.Catalog.TableByStorage(req.Storage)
	if req.Format != sumsFormat || req.Tokens.Start >= req.Tokens.End || !exists || view.Epoch < req.Needs {
		eval.Failf("this node has a different schema or nodedb version")
	}
	eval.Check(r.Readable(req.Ring, &spec))
	// Purging hides tombstones without a write, so sums hold for one horizon.
	horizon := view.Horizons.Of(req.Storage).Needs()
	key := colcache.Key{
		Table: req.Storage, Epoch: table.Epoch, Tokens: req.Tokens, After: sumsKey(horizon),
	}
	data, since := r.getSums(key)
	changed, version, known := r.Changed(req.Storage, since, req.Tokens)
	s := sums(data)
	if !known || s == nil {
		s, changed = unreadSums(req.Tokens), nil
	}
	if len(changed) > 0 || s.total().Unread {
		pace := paceOf(ctx)
		m := &summer{read: func(tokens vnodes.Range, after *row.Position) []byte {
			pace.Rest()
			pace.Pause()
			defer pace.Resume()
			return r.ownPage(ctx, req, tokens, after)
		}}
		s = m.refresh(s, req.Tokens, changed, req.Run)
	}
	eval.Check(r.Readable(req.Ring, &spec))
	r.putSums(key, s, version)
	return s
}

// sumsKey is the Key.After of sums.
func sumsKey(horizon uint64) string {
	return string(binary.AppendUvarint(append([]byte(colcache.SumsPrefix), sumsFormat), horizon))
}

// ownPage reads a page of this node's replica, with its tombstones.
func (r *Runner) ownPage(ctx context.Context, req *sumsRequest, tokens vnodes.Range, after *row.Position) []byte {
	m := &message.ReadMessage{
		Fence: message.Fence{Ring: req.Ring},
		Spec:  storage.ReadSpec{Storage: req.Storage, Range: tokens, After: after, ByteLimit: sumsPageBytes},
	}
	var page []byte
	done := make(chan error, 1)
	r.ReadOwn(ctx, m, func(reply *message.ReadReply, err error) {
		if err == nil {
			page = reply.Page
		}
		done <- err
	})
	select {
	case err := <-done:
		eval.Check(err)
	case <-ctx.Done():
		eval.Fail(context.Cause(ctx))
	}
	r.stats.SummedBytes.Add(int64(len(page)))
	return page
}

// answerSums answers another node. It finishes even if that node stops waiting, or a long read would never be kept.
func (r *Runner) answerSums(ctx context.Context, req *sumsRequest) *answer {
	a := &answer{Stamp: r.stampOf(req)}
	s := r.sumsOf(sched.AsBulk(sched.From(ctx).Attach(r.life)), req)
	if a.Same = s.total().equal(req.Total); !a.Same {
		a.Sums = s
	}
	return a
}

package pressure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// counted is how many partitions a watch keeps; a count is too low by at most that part of all requests.
	counted = 1024
	// maxWatches bounds those at a time.
	maxWatches = 4
)

// ErrWatched refuses one watch too many.
var ErrWatched = errors.New("too many requests are already sampling hot partitions on this node")

// Partition names one.
type Partition struct {
	Table row.StorageID
	Key   string
}

// Requests are counted for one partition, or for all.
type Requests struct {
	Reads, Writes int64
	// Shared counts the Reads, and Combined the Writes, that needed no trip to the replicas of their own.
	Shared, Combined int64
	// Appends counts the Writes that added a row without a TTL before or behind all rows that were written so far.
	Appends int64
}

// leastAppends is how many appends it takes to tell them from writes in random order.
const leastAppends = 100

// Grows reports whether the writes look like those of a partition that grows without bound.
func (r *Requests) Grows() bool { return r.Appends >= leastAppends && 2*r.Appends >= r.Writes }

// Add adds others.
func (r *Requests) Add(o Requests) {
	r.Reads += o.Reads
	r.Writes += o.Writes
	r.Shared += o.Shared
	r.Combined += o.Combined
	r.Appends += o.Appends
}

// Hot is a partition, and what it had at least.
type Hot struct {
	Partition Partition
	Requests  Requests
}

// Heat is what a watch saw.
type Heat struct {
	All Requests
	Top []Hot // the hottest first
}

// Join adds up what several saw, and keeps the hottest n.
func Join(n int, seen ...Heat) (sum Heat) {
	at := map[Partition]int{}
	for _, s := range seen {
		sum.All.Add(s.All)
		for _, h := range s.Top {
			if i, ok := at[h.Partition]; ok {
				sum.Top[i].Requests.Add(h.Requests)
				continue
			}
			at[h.Partition] = len(sum.Top)
			sum.Top = append(sum.Top, h)
		}
	}
	slices.SortFunc(sum.Top, func(a, b Hot) int {
		return cmp.Or(cmp.Compare(b.Requests.Reads+b.Requests.Writes, a.Requests.Reads+a.Requests.Writes), cmp.Compare(a.Partition.Key, b.Partition.Key))
	})
	sum.Top = sum.Top[:min(n, len(sum.Top))]
	return sum
}

// Watchers count requests by partition while somebody watches; else a request costs one load. The zero value is ready.
type Watchers struct {
	watched atomic.Bool

	mu      sync.Mutex
	watches []*watch
}

// watch is Misra and Gries's summary: where there is no room for a partition, all lose a vote.
type watch struct {
	all  Requests
	kept map[Partition]*tally
}

type tally struct {
	Requests
	votes       int64
	first, last []byte // the range of the clustering keys that were written, cut to keptClustering
}

// keptClustering bounds the bytes of a clustering key that a tally compares.
const keptClustering = 128

func newWatch() *watch { return &watch{kept: map[Partition]*tally{}} }

// noteRows counts a write as an append if it is one. A nil tally counts nothing.
func (t *tally) noteRows(m *row.Mutation) {
	if t == nil {
		return
	}
	appends := false
	for _, e := range m.Rows {
		if len(e.Clustering) > 0 && lasts(e.Fragment) && t.extend(e.Clustering) {
			appends = true
		}
	}
	if appends {
		t.Appends++
	}
}

// extend reports whether a key lies outside the range of the earlier ones, and widens that.
func (t *tally) extend(key []byte) (outside bool) {
	key = key[:min(len(key), keptClustering)]
	if t.first == nil || bytes.Compare(key, t.first) < 0 {
		t.first, outside = append(t.first[:0], key...), true
	}
	if bytes.Compare(key, t.last) > 0 {
		t.last, outside = append(t.last[:0], key...), true
	}
	return outside
}

// lasts reports whether a fragment has a value that never expires.
func lasts(fragment row.View) bool { return fragment.LiveAt(math.MaxInt64 - 1) }

// NoteWrite counts a plain write.
func (w *Watchers) NoteWrite(m *row.Mutation) {
	if !w.watched.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.watches {
		x.note(Partition{m.Storage, string(m.Key)}, Requests{Writes: 1}).noteRows(m)
	}
}

// Note counts a request.
func (w *Watchers) Note(table row.StorageID, key []byte, r Requests) {
	if w.watched.Load() {
		w.note(table, key, r)
	}
}

// Watched reports whether Note has any effect.
func (w *Watchers) Watched() bool { return w.watched.Load() }

func (w *Watchers) note(table row.StorageID, key []byte, r Requests) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.watches {
		x.note(Partition{table, string(key)}, r)
	}
}

// note counts requests, and returns their partition's tally, or nil if there is no room for it.
func (x *watch) note(p Partition, r Requests) *tally {
	x.all.Add(r)
	t := x.kept[p]
	switch {
	case t != nil:
		t.Add(r)
		t.votes++
	case len(x.kept) < counted:
		t = &tally{Requests: r, votes: 1}
		x.kept[p] = t
	default:
		for other, t := range x.kept {
			if t.votes--; t.votes == 0 {
				delete(x.kept, other)
			}
		}
	}
	return t
}

func (x *watch) heat() Heat {
	seen := Heat{All: x.all}
	for p, t := range x.kept {
		seen.Top = append(seen.Top, Hot{p, t.Requests})
	}
	return seen
}

// Watch counts for a while, and gives the hottest n.
func (w *Watchers) Watch(ctx context.Context, long time.Duration, n int) (Heat, error) {
	x := newWatch()
	if !w.begin(x) {
		return Heat{}, ErrWatched
	}
	err := clock.Sleep(ctx, long)
	w.end(x)
	return Join(n, x.heat()), err
}

func (w *Watchers) begin(x *watch) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.watches) == maxWatches {
		return false
	}
	w.watches = append(w.watches, x)
	w.watched.Store(true)
	return true
}

func (w *Watchers) end(x *watch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watches = slices.DeleteFunc(w.watches, func(o *watch) bool { return o == x })
	w.watched.Store(len(w.watches) > 0)
}

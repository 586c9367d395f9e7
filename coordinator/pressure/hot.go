package pressure

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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
type Requests struct{ Reads, Writes int64 }

// Add adds others.
func (r *Requests) Add(o Requests) { r.Reads, r.Writes = r.Reads+o.Reads, r.Writes+o.Writes }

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
	votes int64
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

func (x *watch) note(p Partition, r Requests) {
	x.all.Add(r)
	switch t := x.kept[p]; {
	case t != nil:
		t.Add(r)
		t.votes++
	case len(x.kept) < counted:
		x.kept[p] = &tally{r, 1}
	default:
		for other, t := range x.kept {
			if t.votes--; t.votes == 0 {
				delete(x.kept, other)
			}
		}
	}
}

// Watch counts for a while, and gives the hottest n.
func (w *Watchers) Watch(ctx context.Context, long time.Duration, n int) (Heat, error) {
	x := &watch{kept: map[Partition]*tally{}}
	if !w.begin(x) {
		return Heat{}, ErrWatched
	}
	select {
	case <-ctx.Done():
	case <-time.After(long):
	}
	w.end(x)
	seen := Heat{All: x.all}
	for p, t := range x.kept {
		seen.Top = append(seen.Top, Hot{p, t.Requests})
	}
	return Join(n, seen), ctx.Err()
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

package seriesstore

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

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// listedBytes is what a series takes beside its key.
	listedBytes = 56
	// listRetry is how long a table goes without a list after its list has overflowed.
	listRetry = 10 * time.Minute
)

// maxListBytes bounds the list of one table: over a million series. Beyond it, series are listed from their chunks.
var maxListBytes = sizes.Vary("seriesstore.maxListBytes", 256<<20, 128)

// timeSpan is some ticks, with both ends.
type timeSpan struct{ first, last int64 }

var allTimes, noTimes = timeSpan{math.MinInt64, math.MaxInt64}, timeSpan{math.MaxInt64, math.MinInt64}

func (s timeSpan) with(o timeSpan) timeSpan {
	return timeSpan{min(s.first, o.first), max(s.last, o.last)}
}
func (s timeSpan) meets(o timeSpan) bool { return s.first <= o.last && o.first <= s.last }

// growingSpan is a timeSpan that is read while it grows.
type growingSpan struct{ first, last atomic.Int64 }

func (g *growingSpan) load() timeSpan { return timeSpan{g.first.Load(), g.last.Load()} }

func (g *growingSpan) store(s timeSpan) {
	g.first.Store(s.first)
	g.last.Store(s.last)
}

// seriesList has the names of a table's series in memory, each with the times of its first and last row. It serves
// reads that find series by their tags: listing them from Pebble would load every block of chunks. The first such read
// makes the list, and each adds the windows that it needs.
//
// Invariant: the list has the series and the time of every stored row of a covered window, and maybe others. That holds because
//  1. the head that is being packed and the small chunks are covered first, and a window together with its period;
//  2. all later chunks are made of those rows or of a head, and the packer adds a head's series before it writes.
//
// Only retention takes series out.
type seriesList struct {
	covering chan struct{} // a lock, held while windows are covered
	hashes   [3]tagHashes  // of names, and of the names in the two heads

	mu sync.Mutex
	listState
	bytes int
}

// listState is a list at one moment. Its slices are replaced, and never changed, but for the times.
type listState struct {
	names      []series.Name // ascending
	times      []growingSpan // for each name
	hasSmall   bool          // the small chunks are covered
	covered    []windowSpan  // which neither overlap nor touch
	cutoff     int64         // series that end before it may be missing
	overflowed time.Time     // zero: it has not
}

// windowSpan is the areas of some windows, with both ends.
type windowSpan struct{ first, last Area }

func (s *listState) covers(first, last Area) bool {
	return slices.ContainsFunc(s.covered, func(c windowSpan) bool { return c.first <= first && last <= c.last })
}

// currentList returns the table's list, or nil if the table has too many series.
func (s *Table) currentList() *seriesList {
	l, cutoff := s.list.Load(), s.def.Load().Cutoff
	if l != nil {
		switch st := l.state(); {
		case st.overflowed.IsZero():
			l.expire(cutoff)
			return l
		case st.cutoff == cutoff && time.Since(st.overflowed) < listRetry:
			return nil
		}
	}
	s.list.CompareAndSwap(l, &seriesList{listState: listState{cutoff: cutoff}, covering: make(chan struct{}, 1)})
	return s.list.Load()
}

func (l *seriesList) state() listState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.listState
}

// listedSeries is a series with the times of some of its rows.
type listedSeries struct {
	series.Name
	timeSpan
}

// expire takes out the series that end before a cut-off.
func (l *seriesList) expire(cutoff int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cutoff > l.cutoff {
		l.cutoff = cutoff
		l.rebuild(nil)
	}
}

// rebuild replaces the names by those that have not expired, and some new ones, which ascend. REQUIRES: mu.
func (l *seriesList) rebuild(added []listedSeries) {
	names, times := make([]series.Name, 0, len(l.names)+len(added)), make([]growingSpan, len(l.names)+len(added))
	l.bytes = 0
	for i := 0; i < len(l.names) || len(added) > 0; {
		var s listedSeries
		if len(added) == 0 || i < len(l.names) && l.names[i].Compare(added[0].Name) < 0 {
			s, i = listedSeries{l.names[i], l.times[i].load()}, i+1
		} else {
			s, added = added[0], added[1:]
			s.Key = bytes.Clone(s.Key)
		}
		if s.last < l.cutoff {
			continue
		}
		times[len(names)].store(s.timeSpan)
		names = append(names, s.Name)
		if l.bytes += listedBytes + len(s.Key); l.bytes > maxListBytes {
			l.names, l.times, l.overflowed = nil, nil, time.Now()
			return
		}
	}
	l.names, l.times = names, times[:len(names)]
}

// add notes some series, which ascend. It copies their keys, and changes the slice.
func (l *seriesList) add(some []listedSeries) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := 0
	some = slices.DeleteFunc(some, func(s listedSeries) bool {
		for i < len(l.names) && l.names[i].Compare(s.Name) < 0 {
			i++
		}
		known := i < len(l.names) && l.names[i].Compare(s.Name) == 0
		if known {
			l.times[i].store(l.times[i].load().with(s.timeSpan))
		}
		return known
	})
	if len(some) > 0 && l.overflowed.IsZero() {
		l.rebuild(some)
	}
}

// addHead notes the series of a frozen head. A nil list takes none.
func (l *seriesList) addHead(view series.HeadView) {
	if l == nil {
		return
	}
	some := make([]listedSeries, 0, len(view.Names()))
	for _, name := range view.Names() {
		rows := view.Of(name)
		latest, _ := rows.Latest()
		some = append(some, listedSeries{name, timeSpan{rows.Earliest(), latest}})
	}
	l.add(some)
}

// cover adds the series of some windows, unless another reader has. An area of a million series may take longer than
// any read may, so a read that has timed out still finishes the area, and leaves less to the next.
func (l *seriesList) cover(ctx context.Context, db *pebble.DB, t *Table, hasHeaders *atomic.Bool, in windowSpan) error {
	select {
	case l.covering <- struct{}{}:
		defer func() { <-l.covering }()
	case <-ctx.Done():
		return ctx.Err()
	}
	st := l.state()
	if st.covers(in.first, in.last) {
		return nil
	}
	w, err := walkSeries(db, t, hasHeaders, series.Span{}) // one moment, so no row moves meanwhile
	if err != nil {
		return err
	}
	if !st.hasSmall {
		l.addHead(w.heads[0])
		l.addArea(w, AreaSmall)
		l.mu.Lock()
		l.hasSmall = w.Err == nil
		l.mu.Unlock()
	}
	w.eachArea(in.first.Period(), in.last.Period(), func(a Area) {
		if !st.covers(a, a) && w.goesOn(ctx) {
			l.addArea(w, a)
			l.noteCovered(windowSpan{a, a}, w.Err)
		}
	})
	w.eachArea(in.first, in.last, func(a Area) {
		if !st.covers(a, a) && w.goesOn(ctx) {
			l.addArea(w, a)
			l.noteCovered(windowSpan{in.first, a}, w.Err)
		}
	})
	err = w.Close()
	l.noteCovered(in, err)
	return err
}

// goesOn ends the walk with the error of a context, if it has one.
func (w *Walk) goesOn(ctx context.Context) bool {
	w.Err = cmp.Or(w.Err, ctx.Err())
	return w.Err == nil
}

func (l *seriesList) noteCovered(in windowSpan, failed error) {
	if failed != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var apart []windowSpan
	for _, c := range l.covered {
		if c.last+1 < in.first || in.last+1 < c.first {
			apart = append(apart, c)
		} else {
			in = windowSpan{min(in.first, c.first), max(in.last, c.last)}
		}
	}
	l.covered = append(apart, in)
}

// addArea adds the series of an area, and leaves an error in the walk.
func (l *seriesList) addArea(w *Walk, a Area) {
	var found []listedSeries
	var c series.Chunk
	var prefix []byte
	it, size := w.iteratorOf(a), 0
	if !l.state().overflowed.IsZero() {
		return
	}
	for ok := it.SeekGE(AppendArea(nil, w.t.id, a)); w.valid(it, ok) && AreaOf(it.Key()) == a && size <= maxListBytes; ok = it.Next() {
		if key := it.Key(); prefix == nil || !bytes.HasPrefix(key, prefix) {
			name, _, ok := ParseName(nil, key)
			if !ok {
				w.Err = keys.UnknownMarker(key)
			} else if w.t.closing.Load() {
				w.Err = storeapi.ErrClosed
			}
			found, prefix = append(found, listedSeries{name, noTimes}), append(prefix[:0], key[:keys.Split(key)]...)
			size += listedBytes + len(name.Key)
		}
		var times timeSpan
		var err error
		if a == AreaSmall {
			times.first, times.last, err = w.Def.TimesOfSmall(w.value(it), &c)
		} else {
			err = openAt(it, &c)
			times = timeSpan{c.MinTime, c.MaxTime}
		}
		if w.Err = errors.Join(w.Err, err); w.Err != nil {
			return
		}
		found[len(found)-1].timeSpan = found[len(found)-1].with(times)
	}
	if l.add(found); size > maxListBytes { // even if some of them have expired
		l.mu.Lock()
		defer l.mu.Unlock()
		l.names, l.times, l.overflowed = nil, nil, time.Now()
	}
}

// tagSearch is what a walk looks for in the list and in the heads.
type tagSearch struct {
	ctx    context.Context
	keys   *keyfilter.Filter
	until  vnodes.Token // no later series is wanted
	wanted timeSpan
	lists  [3]hashedNames
	times  []growingSpan // of the first list
	at     [3]int        // in each list: the name that passed last
}

// NewWalk begins a walk over the rows of a span, which the caller closes. With a filter, only the series that pass
// it are wanted, up to a token. The walk may still list others, but without their rows.
func NewWalk(ctx context.Context, from Source, t *Table, hasHeaders *atomic.Bool, in series.Span,
	keys *keyfilter.Filter, until vnodes.Token,
) (*Walk, error) {
	db, now := from.(*pebble.DB) // a snapshot may have series that were gone when the list was made
	for keys != nil && now && !in.IsEmpty() {
		l := t.currentList()
		if l == nil {
			break
		}
		var windows windowSpan
		windows.first, windows.last = windowsOf(t.def.Load(), in)
		if st := l.state(); !st.covers(windows.first, windows.last) { // before the view, for the same reason
			if err := l.cover(ctx, db, t, hasHeaders, windows); err != nil {
				return nil, err
			}
			continue
		}
		w, err := walkSeries(db, t, hasHeaders, in)
		if err != nil {
			return nil, err
		}
		if st := l.state(); st.overflowed.IsZero() && st.cutoff <= w.Def.Cutoff && t.list.Load() == l {
			w.search = &tagSearch{ctx: ctx, keys: keys, until: until, times: st.times}
			w.search.wanted.first, w.search.wanted.last = w.Def.TimesOf(w.span)
			for k, list := range [3][]series.Name{st.names, w.heads[0].Names(), w.heads[1].Names()} {
				w.search.lists[k] = l.hashes[k].search(list, keys)
			}
			return w, nil
		}
		if err := w.Close(); err != nil {
			return nil, err
		}
	}
	return walkSeries(from, t, hasHeaders, in)
}

// storedTimes returns the times at which the series that next has returned may have wanted rows in chunks.
func (s *tagSearch) storedTimes(name series.Name) timeSpan {
	if names, i := s.lists[0].names, s.at[0]; i < len(names) && names[i].Compare(name) == 0 {
		return s.times[i].load()
	}
	return noTimes
}

// shortTagSearch is how many names a search may pass over within one step of its caller.
var shortTagSearch = sizes.Vary("seriesstore.shortTagSearch", 1024, 1)

// next returns the first series at or after a name that passes, if that is before best. Otherwise it returns best.
func (s *tagSearch) next(from series.Name, back bool, best *series.Name) (*series.Name, error) {
	if back {
		s.at = [3]int{}
	}
	var steps sched.Steps
	defer steps.End()
	looked := 0
	for k := range s.lists {
		list, i := &s.lists[k], s.at[k]
		names := list.names
		if i < len(names) && names[i].Compare(from) < 0 {
			if i++; i < len(names) && names[i].Compare(from) < 0 {
				i, _ = slices.BinarySearchFunc(names, from, series.Name.Compare)
			}
		}
		for ; i < len(names) && names[i].Token <= s.until; i++ {
			if i&(hashedBlock-1) == 0 && s.ctx.Err() != nil {
				return nil, s.ctx.Err()
			}
			if looked++; looked > shortTagSearch {
				_ = steps.Add(s.ctx, 1) // the context is checked above
			}
			if next := list.skip(i); next > i {
				i = next - 1
			} else if (k > 0 || s.times[i].load().meets(s.wanted)) && s.keys.Passes(names[i].Key) {
				break
			}
		}
		if s.at[k] = i; i < len(names) && names[i].Token <= s.until && (best == nil || names[i].Compare(*best) < 0) {
			best = &names[i]
		}
	}
	return best, nil
}

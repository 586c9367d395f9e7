package storage

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
)

const (
	// maxListBytes bounds the list of one table: some 1.5 million series. Beyond it, series are listed from their chunks.
	maxListBytes = 256 << 20
	// listedBytes is what a name takes beside its key.
	listedBytes = 40
	// listRetry is how long a table goes without a list after its list has overflowed.
	listRetry = 10 * time.Minute
)

// seriesList has the names of a table's series in memory, for reads that find series by their tags. Listing them from
// Pebble would load every block of chunks. The first such read makes the list, and each adds the windows that it needs.
//
// Invariant: names has every series with a chunk in a covered area, and maybe others. That holds because
//  1. the small chunks are covered first, together with the head that is being packed;
//  2. all later chunks are made of small chunks or of a head, and the packer adds a head's names before it writes.
//
// Names are never taken out. The list is replaced when retention drops windows.
type seriesList struct {
	cutoff   int64         // of the table when the list was made
	covering chan struct{} // a lock, held while an area's series are added
	hashes   [3]tagHashes  // of names, and of the names in the two heads

	mu         sync.Mutex
	names      []series.Name // ascending; replaced, never changed
	covered    map[area]bool // replaced, never changed
	bytes      int
	overflowed time.Time // zero: it has not
}

// currentList returns the table's list, or nil if the table has too many series.
func (s *seriesStore) currentList() *seriesList {
	l, cutoff := s.list.Load(), s.def.Load().Cutoff
	if l != nil && l.cutoff == cutoff {
		l.mu.Lock()
		overflowed := l.overflowed
		l.mu.Unlock()
		if overflowed.IsZero() {
			return l
		}
		if time.Since(overflowed) < listRetry {
			return nil
		}
	}
	s.list.CompareAndSwap(l, &seriesList{cutoff: cutoff, covering: make(chan struct{}, 1), covered: map[area]bool{}})
	return s.list.Load()
}

// state returns the list as it is now. It reports false if it has overflowed.
func (l *seriesList) state() (names []series.Name, covered map[area]bool, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.names, l.covered, l.overflowed.IsZero()
}

// add copies the names that the list lacks. They ascend. A nil list takes none.
func (l *seriesList) add(names []series.Name) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.overflowed.IsZero() {
		return
	}
	var all []series.Name
	copied, i := 0, 0 // in l.names
	for _, name := range names {
		for i < len(l.names) && l.names[i].Compare(name) < 0 {
			i++
		}
		if i < len(l.names) && l.names[i].Compare(name) == 0 {
			continue
		}
		all, copied = append(all, l.names[copied:i]...), i
		all = append(all, series.Name{Token: name.Token, Key: bytes.Clone(name.Key)})
		if l.bytes += listedBytes + len(name.Key); l.bytes > maxListBytes {
			l.names, l.overflowed = nil, time.Now()
			return
		}
	}
	if all != nil {
		l.names = append(all, l.names[copied:]...)
	}
}

// cover adds the series of an area, unless another reader has.
func (l *seriesList) cover(ctx context.Context, db *pebble.DB, t *table, a area) (err error) {
	select {
	case l.covering <- struct{}{}:
		defer func() { <-l.covering }()
	case <-ctx.Done():
		return ctx.Err()
	}
	known, covered, ok := l.state()
	if !ok || covered[a] {
		return nil
	}
	w, err := walkSeries(db, t, series.Span{})
	if err != nil {
		return err
	}
	l.add(w.heads[0].Names())
	var found []series.Name
	w.target = w.target[:0]
	for at, size := (listedArea{area: a}), 0; size <= maxListBytes && w.err == nil; w.err = errors.Join(w.err, ctx.Err()) {
		if w.advance(&at); at.ended || w.err != nil {
			break
		}
		if _, has := slices.BinarySearchFunc(known, at.next, series.Name.Compare); !has {
			found = append(found, series.Name{Token: at.next.Token, Key: bytes.Clone(at.next.Key)})
			size += listedBytes + len(at.next.Key)
		}
		w.target = appendName(w.target[:0], series.Name{Token: at.next.Token, Key: append(at.next.Key, 0)})
	}
	l.add(found)
	if err := w.close(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.covered = maps.Clone(l.covered)
	l.covered[a] = true
	return nil
}

// tagSearch is what a walk looks for in the list and in the heads.
type tagSearch struct {
	ctx   context.Context
	keys  *keyfilter.Filter
	until vnodes.Token // no later series is wanted
	lists [3]hashedNames
	at    [3]int // in each list: the name that passed last
}

// walkByTags is walkSeries for a read that wants only the series that pass a filter, up to a token. The walk may still
// list others.
func walkByTags(ctx context.Context, from source, t *table, in series.Span, keys *keyfilter.Filter,
	until vnodes.Token,
) (*seriesWalk, error) {
	db, now := from.(*pebble.DB) // a snapshot may have series that were gone when the list was made
	for keys != nil && now {
		l := t.series.currentList()
		if l == nil {
			break
		}
		_, covered, _ := l.state() // before the view, for the same reason
		w, err := walkSeries(db, t, in)
		if err != nil {
			return nil, err
		}
		w.findAreas()
		missing := slices.IndexFunc(w.areas, func(a listedArea) bool { return a.area != areaHeaders && !covered[a.area] })
		if names, _, ok := l.state(); ok && missing < 0 && t.series.list.Load() == l {
			w.search = &tagSearch{ctx: ctx, keys: keys, until: until}
			for k, list := range [3][]series.Name{names, w.names[0], w.names[1]} {
				w.search.lists[k] = l.hashes[k].search(list, keys)
			}
			w.names = [2][]series.Name{}
			w.areas = slices.DeleteFunc(w.areas, func(a listedArea) bool { return a.area != areaHeaders })
			return w, nil
		}
		areas := slices.Clone(w.areas)
		err = w.close()
		for _, a := range areas { // the small chunks come first
			if err == nil && a.area != areaHeaders {
				err = l.cover(ctx, db, t, a.area)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return walkSeries(from, t, in)
}

// next returns the first series at or after a name that passes, if that is before best. Otherwise it returns best.
func (s *tagSearch) next(from series.Name, back bool, best *series.Name) (*series.Name, error) {
	if back {
		s.at = [3]int{}
	}
	for k := range s.lists {
		list, i := &s.lists[k], s.at[k]
		names := list.names
		if i < len(names) && names[i].Compare(from) < 0 {
			if i++; i < len(names) && names[i].Compare(from) < 0 {
				i, _ = slices.BinarySearchFunc(names, from, series.Name.Compare)
			}
		}
		for ; i < len(names) && names[i].Token <= s.until; i++ {
			if i%hashedBlock == 0 && s.ctx.Err() != nil {
				return nil, s.ctx.Err()
			}
			if next := list.skip(i); next > i {
				i = next - 1
			} else if s.keys.Passes(names[i].Key) {
				break
			}
		}
		if s.at[k] = i; i < len(names) && names[i].Token <= s.until && (best == nil || names[i].Compare(*best) < 0) {
			best = &names[i]
		}
	}
	return best, nil
}

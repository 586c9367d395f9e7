package storage

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/series"
)

// seriesWalk reads a series table as it was at one moment: it lists series in order, and gives each one's header and rows.
// It applies retention, but neither deletions nor purges.
type seriesWalk struct {
	t      *table
	def    *series.Definition
	span   series.Span // no row outside it is wanted
	heads  heads
	fulls  *pebble.Iterator
	others *pebble.Iterator // for headers and small chunks; a clone of fulls
	err    error

	bounds, otherBounds pebble.IterOptions

	// The listing of series.
	areas   []listedArea // those with keys, ascending; empty until the first listing
	names   [2][]series.Name
	listed  series.Name // each area's next is the first one at or after this name
	hasList bool
	search  *tagSearch // in the place of names and of the areas with chunks; nil: there is none

	// The series.
	name    series.Name
	escaped []byte // appendName of it
	inList  bool   // areas say where it has keys
	merger  series.Merger

	// The walk over its full chunks.
	reverse   bool
	in        series.Span
	at, until area
	prefix    []byte // of the chunk under fulls; empty: it stands on none

	seek, target []byte
}

// listedArea is an area with its next series.
type listedArea struct {
	area  area
	next  series.Name
	room  []byte
	known bool // next and ended are set
	ended bool
}

var seriesWalks = sync.Pool{New: func() any {
	w := new(seriesWalk)
	w.merger.NextFull = w.nextFull
	return w
}}

// walkSeries begins a walk over the rows of a span. The caller closes it.
func walkSeries(from source, t *table, in series.Span) (_ *seriesWalk, err error) {
	w := seriesWalks.Get().(*seriesWalk)
	w.bounds.LowerBound = appendArea(w.bounds.LowerBound[:0], t.id, firstWindow)
	w.bounds.UpperBound = appendArea(w.bounds.UpperBound[:0], t.id, lastWindow+1)
	w.otherBounds.LowerBound = appendArea(w.otherBounds.LowerBound[:0], t.id, areaHeaders)
	w.otherBounds.UpperBound = appendArea(w.otherBounds.UpperBound[:0], t.id, areaSmall+1)
	if w.fulls, w.heads, err = t.series.view(from, &w.bounds); err != nil {
		return nil, err
	}
	if w.others, err = w.fulls.Clone(pebble.CloneOptions{IterOptions: &w.otherBounds}); err != nil {
		return nil, errors.Join(err, w.fulls.Close())
	}
	w.t, w.def = t, t.series.def.Load() // after the view: it is no older than any drop of windows in there
	w.span = in.Within(w.def.Kept())
	return w, nil
}

// close returns the first error that ended the walk early.
func (w *seriesWalk) close() error {
	err := errors.Join(w.err, w.fulls.Close(), w.others.Close())
	w.merger.Forget()
	w.merger.Whole = nil
	w.t, w.heads, w.fulls, w.others, w.err = nil, heads{}, nil, nil, nil
	w.areas, w.names, w.hasList, w.search = w.areas[:0], [2][]series.Name{}, false, nil
	seriesWalks.Put(w)
	return err
}

// valid notes the error of an iterator that found nothing.
func (w *seriesWalk) valid(it *pebble.Iterator, found bool) bool {
	if !found && w.err == nil {
		w.err = it.Error()
	}
	return found
}

func (w *seriesWalk) addArea(a area) {
	w.areas = slices.Grow(w.areas, 1)[:len(w.areas)+1]
	last := &w.areas[len(w.areas)-1]
	*last = listedArea{area: a, room: last.room}
}

// findAreas begins the listing. A series that has only a header is listed whatever the span is.
func (w *seriesWalk) findAreas() {
	w.hasList = true
	if w.t.headers.Load() {
		w.addArea(areaHeaders)
	}
	if w.span.IsEmpty() {
		return
	}
	w.names = [2][]series.Name{w.heads[0].Names(), w.heads[1].Names()}
	w.addArea(areaSmall)
	for a, last := windowsOf(w.def, w.span); a <= last; a++ {
		w.seek = appendArea(w.seek[:0], w.t.id, a)
		if !w.valid(w.fulls, w.fulls.SeekGE(w.seek)) {
			return
		}
		if a = areaOf(w.fulls.Key()); a <= last {
			w.addArea(a)
		}
	}
}

// seekSeries goes to the first series at or after a name. It reports false if there is none.
func (w *seriesWalk) seekSeries(from series.Name) bool {
	if !w.hasList {
		w.findAreas()
	}
	back := from.Compare(w.listed) < 0
	w.listed = series.Name{Token: from.Token, Key: append(w.listed.Key[:0], from.Key...)}
	w.target = appendName(w.target[:0], from)
	var first *series.Name
	for i := range w.areas {
		a := &w.areas[i]
		if back || !a.known || !a.ended && a.next.Compare(from) < 0 {
			w.advance(a)
		}
		if !a.ended && (first == nil || a.next.Compare(*first) < 0) {
			first = &a.next
		}
	}
	for _, names := range w.names {
		i, _ := slices.BinarySearchFunc(names, from, series.Name.Compare)
		if i < len(names) && (first == nil || names[i].Compare(*first) < 0) {
			first = &names[i]
		}
	}
	if w.search != nil && w.err == nil {
		first, w.err = w.search.next(from, back, first)
	}
	if first == nil || w.err != nil {
		return false
	}
	w.goTo(*first)
	w.inList = w.search == nil
	return true
}

// advance finds an area's first series at or after the target.
func (w *seriesWalk) advance(a *listedArea) {
	it := w.fulls
	if a.area < firstWindow {
		it = w.others
	}
	w.seek = append(appendArea(w.seek[:0], w.t.id, a.area), w.target...)
	a.known, a.ended = true, !w.valid(it, it.SeekGE(w.seek)) || areaOf(it.Key()) != a.area
	if a.ended {
		return
	}
	var ok bool
	if a.next, a.room, ok = parseName(a.room, it.Key()); !ok {
		w.err = unknownMarker(it.Key())
	}
}

// nextSeries goes to the series after the current one.
func (w *seriesWalk) nextSeries() bool {
	w.name.Key = append(w.name.Key, 0)
	return w.seekSeries(w.name)
}

// goTo goes to a series, which need not exist.
func (w *seriesWalk) goTo(name series.Name) {
	w.name = series.Name{Token: name.Token, Key: append(w.name.Key[:0], name.Key...)}
	w.escaped, w.inList = w.escaped[:0], false
}

// prefixIn appends the prefix of the series' keys in an area.
func (w *seriesWalk) prefixIn(dst []byte, a area) []byte {
	if len(w.escaped) == 0 {
		w.escaped = appendName(w.escaped, w.name)
	}
	return append(appendArea(dst, w.t.id, a), w.escaped...)
}

// lacks reports whether the listing has shown that the series has no key in an area.
func (w *seriesWalk) lacks(a area) bool {
	if !w.inList {
		return false
	}
	i, found := w.placeOf(a)
	return !found || !w.holds(&w.areas[i])
}

func (w *seriesWalk) placeOf(a area) (int, bool) {
	return slices.BinarySearchFunc(w.areas, a, func(l listedArea, a area) int { return cmp.Compare(l.area, a) })
}

func (w *seriesWalk) holds(a *listedArea) bool { return !a.ended && a.next.Compare(w.name) == 0 }

// header returns the series' header, or nil. It is valid until the next call of any method.
func (w *seriesWalk) header() []byte {
	if !w.t.headers.Load() || w.lacks(areaHeaders) {
		return nil
	}
	w.seek = append(w.prefixIn(w.seek[:0], areaHeaders), markerHeader)
	if !w.valid(w.others, w.others.SeekPrefixGE(w.seek)) || !bytes.Equal(w.others.Key(), w.seek) {
		return nil
	}
	return w.value(w.others)
}

func (w *seriesWalk) value(it *pebble.Iterator) []byte {
	value, err := it.ValueAndErr()
	if err != nil && w.err == nil {
		w.err = err
	}
	return value
}

// beginRows begins the series' rows in a span, whose bytes must stay as they are. See series.Merger.Reset.
func (w *seriesWalk) beginRows(in series.Span, reverse, few bool) {
	w.in, w.reverse, w.prefix = in.Within(w.span), reverse, w.prefix[:0]
	w.merger.Reset(w.def, w.in, reverse, few)
	if w.in.IsEmpty() {
		return
	}
	if w.at, w.until = windowsOf(w.def, w.in); reverse {
		w.at, w.until = w.until, w.at
	}
	w.merger.AddHead(w.heads[0].Of(w.name), w.heads[1].Of(w.name))
	if w.lacks(areaSmall) {
		return
	}
	it := w.others
	w.seek = append(w.prefixIn(w.seek[:0], areaSmall), markerValue)
	for ok := it.SeekPrefixGE(w.seek); w.valid(it, ok) && w.err == nil; ok = it.Next() {
		if value := w.value(it); w.err == nil {
			w.err = w.merger.AddSmall(value)
		}
	}
}

// next returns the series' next piece, which is empty at the end, and after an error.
func (w *seriesWalk) next() (p series.Piece) {
	if w.err == nil {
		p, w.err = w.merger.Next()
	}
	return p
}

// nextFull is series.Merger.NextFull. It seeks once in each window, and skips windows without any key.
func (w *seriesWalk) nextFull() (chunk, last []byte, err error) {
	it, step := w.fulls, area(1)
	if w.reverse {
		step = -1
	}
	for {
		var found bool
		switch {
		case len(w.prefix) > 0 && w.reverse:
			found = it.Prev()
		case len(w.prefix) > 0:
			found = it.Next()
		case !w.findWindow(step):
			return nil, nil, nil
		default:
			found = w.seekFull()
		}
		if !found {
			return nil, nil, it.Error()
		}
		if key := it.Key(); bytes.HasPrefix(key, w.prefix) {
			chunk, err = it.ValueAndErr()
			return chunk, key[len(w.prefix):], err
		}
		if a := areaOf(it.Key()); a != w.at {
			w.at = a
		} else {
			w.at += step
		}
		w.prefix = w.prefix[:0]
	}
}

// findWindow goes on to the first window, from the current one on, that may have chunks of the series.
func (w *seriesWalk) findWindow(step area) bool {
	if w.inList {
		i, found := w.placeOf(w.at)
		if !found && w.reverse {
			i--
		}
		for i >= 0 && i < len(w.areas) && !w.holds(&w.areas[i]) {
			i += int(step)
		}
		if i < 0 || i == len(w.areas) {
			return false
		}
		w.at = w.areas[i].area
	}
	return w.reverse && w.at >= w.until || !w.reverse && w.at <= w.until
}

// seekFull goes to the series' first chunk of the walk in the current window, or else beyond its chunks there.
func (w *seriesWalk) seekFull() bool {
	it := w.fulls
	w.prefix = append(w.prefixIn(w.prefix[:0], w.at), markerValue)
	w.seek = append(w.seek[:0], w.prefix...)
	if !w.reverse {
		w.seek = append(w.seek, w.in.Start...)
		return it.SeekGE(w.seek)
	}
	if w.in.End != nil && w.at == windowAt(w.def, w.def.TimeAt(w.in.End)) { // a chunk may reach beyond the span's end
		w.seek = append(w.seek, w.in.End...)
		if it.SeekGE(w.seek) && bytes.HasPrefix(it.Key(), w.prefix) || it.Error() != nil {
			return it.Valid()
		}
	}
	w.seek = append(w.seek[:len(w.prefix)-1], markerValue+1)
	return it.SeekLT(w.seek)
}

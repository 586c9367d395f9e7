package storage

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// seriesWalk reads a series table as it was at one moment: it lists series in order, and gives each one's header and rows.
// It applies retention, but neither deletions nor purges.
type seriesWalk struct {
	t      *table
	def    *series.Definition
	span   series.Span // no row outside it is wanted
	heads  heads
	fulls  lend.Iterator
	others lend.Iterator // for headers and small chunks; a clone of fulls
	longs  lend.Iterator // another clone, made for the first walk over long chunks
	err    error

	bounds, otherBounds pebble.IterOptions

	// The listing of series.
	areas   []listedArea  // those with keys, ascending; empty until the first listing
	order   []*listedArea // those that have not ended, by their next series, and then ascending
	names   [2][]series.Name
	listed  series.Name // each area's next is the first one at or after this name
	hasList bool
	search  *tagSearch // in the place of names and of the areas with chunks; nil: there is none

	// The series.
	name    series.Name
	escaped []byte        // appendName of it
	inList  bool          // held says where it has keys
	held    []*listedArea // the first of order
	stored  timeSpan      // its chunks have no rows at other times of the span
	merger  series.Merger

	// The walk over its chunks.
	reverse bool
	in      series.Span
	runs    [series.FullRuns]chunkRun

	seek, target []byte
}

// chunkRun is the walk over a series' chunks in windows, or over those in periods.
type chunkRun struct {
	at, until area
	prefix    []byte // of the chunk under the run's iterator; empty: it stands on none
}

const inWindows, inPeriods = 0, 1

// listedArea is an area with its next series.
type listedArea struct {
	area area
	next series.Name
	room []byte
}

var seriesWalks = sync.Pool{New: func() any {
	w := new(seriesWalk)
	w.merger.NextFull = w.nextFull
	return w
}}

// walkSeries begins a walk over the rows of a span. The caller closes it.
func walkSeries(from source, t *table, in series.Span) (_ *seriesWalk, err error) {
	w := seriesWalks.Get().(*seriesWalk)
	w.bounds.LowerBound = appendArea(w.bounds.LowerBound[:0], t.id, firstPeriod)
	w.bounds.UpperBound = appendArea(w.bounds.UpperBound[:0], t.id, lastWindow+1)
	w.otherBounds.LowerBound = appendArea(w.otherBounds.LowerBound[:0], t.id, areaHeaders)
	w.otherBounds.UpperBound = appendArea(w.otherBounds.UpperBound[:0], t.id, areaSmall+1)
	if w.fulls, w.heads, err = t.series.view(from, &w.bounds); err != nil {
		return nil, err
	}
	if w.others, err = lend.Iter(w.fulls.Clone(pebble.CloneOptions{IterOptions: &w.otherBounds})); err != nil {
		return nil, errors.Join(err, w.fulls.Close())
	}
	w.t, w.def = t, t.series.def.Load() // after the view: it is no older than any drop of windows in there
	w.span = in.Within(w.def.Kept())
	return w, nil
}

// close returns the first error that ended the walk early.
func (w *seriesWalk) close() error {
	err := errors.Join(w.err, w.fulls.Close(), w.others.Close())
	if w.longs != nil {
		err = errors.Join(err, w.longs.Close())
	}
	w.merger.Forget()
	w.merger.Whole = nil
	w.t, w.heads, w.fulls, w.others, w.longs, w.err = nil, heads{}, nil, nil, nil, nil
	w.areas, w.names, w.hasList, w.search = w.areas[:0], [2][]series.Name{}, false, nil
	w.escaped, w.seek, w.target = buffers.Reuse(w.escaped), buffers.Reuse(w.seek), buffers.Reuse(w.target)
	seriesWalks.Put(w)
	return err
}

// valid notes the error of an iterator that found nothing.
func (w *seriesWalk) valid(it lend.Iterator, found bool) bool {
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
	if w.t.headers.Load() {
		w.addArea(areaHeaders)
	}
	if w.span.IsEmpty() || w.search != nil {
		return
	}
	w.names = [2][]series.Name{w.heads[0].Names(), w.heads[1].Names()}
	w.addArea(areaSmall)
	first, last := windowsOf(w.def, w.span)
	w.eachArea(first.period(), last.period(), w.addArea)
	w.eachArea(first, last, w.addArea)
}

// eachArea visits those of some periods or windows that have keys.
func (w *seriesWalk) eachArea(first, last area, visit func(area)) {
	for a := first; a <= last && w.err == nil; a++ {
		w.seek = appendArea(w.seek[:0], w.t.id, a)
		if !w.valid(w.fulls, w.fulls.SeekGE(w.seek)) {
			return
		}
		if a = areaOf(w.fulls.Key()); a <= last {
			visit(a)
		}
	}
}

// seekSeries goes to the first series at or after a name. It reports false if there is none.
func (w *seriesWalk) seekSeries(from series.Name) bool {
	back := !w.hasList || from.Compare(w.listed) < 0
	if !w.hasList {
		w.hasList = true
		w.findAreas()
	}
	w.listed = series.Name{Token: from.Token, Key: append(w.listed.Key[:0], from.Key...)}
	first := w.seekAreas(back)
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
	if w.goTo(*first); w.search != nil {
		w.stored = w.search.storedTimes(w.name)
		return true
	}
	n := 0
	for n < len(w.order) && w.order[n].next.Compare(w.name) == 0 {
		n++
	}
	w.inList, w.held = true, w.order[:n]
	return true
}

// seekAreas advances the areas to the listed name, and returns the first series that any has from there on, or nil.
func (w *seriesWalk) seekAreas(anew bool) *series.Name {
	if w.target = appendName(w.target[:0], w.listed); anew {
		w.order = w.order[:0]
		for i := range w.areas {
			w.advance(&w.areas[i])
		}
	}
	for len(w.order) > 0 && w.order[0].next.Compare(w.listed) < 0 {
		a := w.order[0]
		w.order = slices.Delete(w.order, 0, 1)
		w.advance(a)
	}
	if len(w.order) == 0 {
		return nil
	}
	return &w.order[0].next
}

func (w *seriesWalk) iteratorOf(a area) lend.Iterator {
	if a < firstPeriod {
		return w.others
	}
	return w.fulls
}

// advance finds an area's first series at or after the target. If there is one, the area gets its place in the order.
func (w *seriesWalk) advance(a *listedArea) {
	it := w.iteratorOf(a.area)
	w.seek = append(appendArea(w.seek[:0], w.t.id, a.area), w.target...)
	if !w.valid(it, it.SeekGE(w.seek)) || areaOf(it.Key()) != a.area {
		return
	}
	var ok bool
	if a.next, a.room, ok = parseName(a.room, it.Key()); !ok {
		w.err = keys.UnknownMarker(it.Key())
		return
	}
	i, _ := slices.BinarySearchFunc(w.order, a, func(x, y *listedArea) int {
		return cmp.Or(x.next.Compare(y.next), cmp.Compare(x.area, y.area))
	})
	w.order = slices.Insert(w.order, i, a)
}

// nextSeries goes to the series after the current one.
func (w *seriesWalk) nextSeries() bool {
	w.name.Key = append(w.name.Key, 0)
	return w.seekSeries(w.name)
}

// goTo goes to a series, which need not exist.
func (w *seriesWalk) goTo(name series.Name) {
	w.name = series.Name{Token: name.Token, Key: append(w.name.Key[:0], name.Key...)}
	w.escaped, w.inList, w.stored = w.escaped[:0], false, allTimes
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
	_, found := w.placeOf(a)
	return !found
}

func (w *seriesWalk) placeOf(a area) (int, bool) {
	return slices.BinarySearchFunc(w.held, a, func(l *listedArea, a area) int { return cmp.Compare(l.area, a) })
}

// header returns the series' header, or nil. It is valid until the next call of any method.
func (w *seriesWalk) header() []byte {
	if !w.t.headers.Load() || w.lacks(areaHeaders) {
		return nil
	}
	w.seek = append(w.prefixIn(w.seek[:0], areaHeaders), keys.MarkerHeader)
	if !w.valid(w.others, w.others.SeekPrefixGE(w.seek)) || !bytes.Equal(w.others.Key(), w.seek) {
		return nil
	}
	return w.value(w.others)
}

func (w *seriesWalk) value(it lend.Iterator) []byte {
	value, err := it.ValueAndErr()
	if err != nil && w.err == nil {
		w.err = err
	}
	return value
}

// beginRows begins the series' rows in a span, whose bytes must stay as they are. See series.Merger.Reset.
func (w *seriesWalk) beginRows(in series.Span, reverse, few bool) {
	w.in, w.reverse = in.Within(w.span), reverse
	w.merger.Reset(w.def, w.in, reverse, few)
	if w.in.IsEmpty() {
		return
	}
	w.beginRuns()
	w.merger.AddHead(w.heads[0].Of(w.name), w.heads[1].Of(w.name))
	if w.lacks(areaSmall) || w.stored == noTimes {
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

// beginRuns sets the areas in which the series may have chunks with wanted rows.
func (w *seriesWalk) beginRuns() {
	first, last := windowsOf(w.def, w.in)
	a, b := windowAt(w.def, w.stored.first), windowAt(w.def, w.stored.last)
	first, last = max(first, min(a, b)), min(last, max(a, b))
	if w.stored == noTimes || first > last {
		first, last = lastWindow, firstWindow
	}
	if w.reverse {
		first, last = last, first
	}
	w.runs[inWindows] = chunkRun{first, last, w.runs[inWindows].prefix[:0]}
	w.runs[inPeriods] = chunkRun{first.period(), last.period(), w.runs[inPeriods].prefix[:0]}
}

// nextFull is series.Merger.NextFull. It seeks once in each area, and skips those without any key.
func (w *seriesWalk) nextFull(run int) (chunk, last []byte, err error) {
	r, it, step := &w.runs[run], w.fulls, area(1)
	if w.reverse {
		step = -1
	}
	if run == inPeriods {
		if !w.t.series.long.Load() || len(r.prefix) == 0 && !w.findArea(r) {
			return nil, nil, nil
		}
		if w.longs == nil {
			if w.longs, err = lend.Iter(it.Clone(pebble.CloneOptions{})); err != nil {
				return nil, nil, err
			}
		}
		it = w.longs
	}
	for {
		var found bool
		switch {
		case len(r.prefix) > 0 && w.reverse:
			found = it.Prev()
		case len(r.prefix) > 0:
			found = it.Next()
		case !w.findArea(r):
			return nil, nil, nil
		default:
			found = w.seekFull(r, it)
		}
		if !found {
			return nil, nil, it.Error()
		}
		if key := it.Key(); bytes.HasPrefix(key, r.prefix) {
			chunk, err = it.ValueAndErr()
			return chunk, key[len(r.prefix):], err
		}
		if a := areaOf(it.Key()); a != r.at {
			r.at = a
		} else {
			r.at += step
		}
		r.prefix = r.prefix[:0]
	}
}

// findArea goes on to the run's first area, from the current one on, that may have chunks of the series.
func (w *seriesWalk) findArea(r *chunkRun) bool {
	if w.inList {
		i, found := w.placeOf(r.at)
		if !found && w.reverse {
			i--
		}
		if i < 0 || i == len(w.held) {
			return false
		}
		r.at = w.held[i].area
	}
	return w.reverse && r.at >= r.until || !w.reverse && r.at <= r.until
}

// seekFull goes to the series' first chunk of the walk in the run's area, or else beyond its chunks there.
func (w *seriesWalk) seekFull(r *chunkRun, it lend.Iterator) bool {
	r.prefix = append(w.prefixIn(r.prefix[:0], r.at), markerValue)
	w.seek = append(w.seek[:0], r.prefix...)
	if !w.reverse {
		w.seek = append(w.seek, w.in.Start...)
		return it.SeekGE(w.seek)
	}
	_, end := windowsOf(w.def, w.in)
	if w.in.End != nil && (r.at == end || r.at == end.period()) { // a chunk may reach beyond the span's end
		w.seek = append(w.seek, w.in.End...)
		if it.SeekGE(w.seek) && bytes.HasPrefix(it.Key(), r.prefix) || it.Error() != nil {
			return it.Valid()
		}
	}
	w.seek = append(w.seek[:len(r.prefix)-1], markerValue+1)
	return it.SeekLT(w.seek)
}

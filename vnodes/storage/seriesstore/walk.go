package seriesstore

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// Walk reads a series table as it was at one moment: it lists series in order, and gives each one's header and rows.
// It applies retention, but neither deletions nor purges.
type Walk struct {
	t          *Table
	hasHeaders *atomic.Bool // some series may have a header
	Def        *series.Definition
	span       series.Span // no row outside it is wanted
	heads      heads
	fulls      lend.Iterator
	others     lend.Iterator // for headers and small chunks; a clone of fulls
	longs      lend.Iterator // another clone, made for the first walk over long chunks
	Err        error         // ends the walk; the caller may set it too

	bounds, otherBounds pebble.IterOptions

	// The listing of series.
	areas   []listedArea  // those with keys, ascending; empty until the first listing
	order   []*listedArea // those that have not ended, by their next series, and then ascending
	names   [2][]series.Name
	listed  series.Name // each area's next is the first one at or after this name
	hasList bool
	search  *tagSearch // in the place of names and of the areas with chunks; nil: there is none

	// The series.
	Name    series.Name
	escaped []byte        // appendName of it
	inList  bool          // held says where it has keys
	held    []*listedArea // the first of order
	stored  timeSpan      // its chunks have no rows at other times of the span
	merger  series.Merger

	// The walk over its chunks.
	Reverse bool
	in      series.Span
	runs    [series.FullRuns]chunkRun

	seek, target []byte
}

// chunkRun is the walk over a series' chunks in windows, or over those in periods.
type chunkRun struct {
	at, until Area
	prefix    []byte // of the chunk under the run's iterator; empty: it stands on none
}

const inWindows, inPeriods = 0, 1

// listedArea is an area with its next series.
type listedArea struct {
	area Area
	next series.Name
	room []byte
}

var seriesWalks = sync.Pool{New: func() any {
	w := new(Walk)
	w.merger.NextFull = w.nextFull
	return w
}}

// walkSeries begins a walk over the rows of a span. The caller closes it.
func walkSeries(from Source, t *Table, hasHeaders *atomic.Bool, in series.Span) (_ *Walk, err error) {
	w := seriesWalks.Get().(*Walk)
	w.bounds.LowerBound = AppendArea(w.bounds.LowerBound[:0], t.id, FirstPeriod)
	w.bounds.UpperBound = AppendArea(w.bounds.UpperBound[:0], t.id, lastWindow+1)
	w.otherBounds.LowerBound = AppendArea(w.otherBounds.LowerBound[:0], t.id, AreaHeaders)
	w.otherBounds.UpperBound = AppendArea(w.otherBounds.UpperBound[:0], t.id, AreaSmall+1)
	if w.fulls, w.heads, err = t.view(from, &w.bounds); err != nil {
		return nil, err
	}
	if w.others, err = lend.Iter(w.fulls.Clone(pebble.CloneOptions{IterOptions: &w.otherBounds})); err != nil {
		return nil, errors.Join(err, w.fulls.Close())
	}
	w.t, w.Def = t, t.def.Load() // after the view: it is no older than any drop of windows in there
	w.hasHeaders, w.span = hasHeaders, in.Within(w.Def.Kept())
	return w, nil
}

// Close returns the first error that ended the walk early.
func (w *Walk) Close() error {
	err := errors.Join(w.Err, w.fulls.Close(), w.others.Close())
	if w.longs != nil {
		err = errors.Join(err, w.longs.Close())
	}
	w.merger.Forget()
	w.merger.Whole, w.hasHeaders = nil, nil
	w.t, w.heads, w.fulls, w.others, w.longs, w.Err = nil, heads{}, nil, nil, nil, nil
	w.areas, w.names, w.hasList, w.search = w.areas[:0], [2][]series.Name{}, false, nil
	w.escaped, w.seek, w.target = buffers.Reuse(w.escaped), buffers.Reuse(w.seek), buffers.Reuse(w.target)
	seriesWalks.Put(w)
	return err
}

// TakeWhole lets Next return the chunks that whole accepts as they are. See series.Merger.Whole.
func (w *Walk) TakeWhole(whole func(c *series.Chunk, first, last []byte) bool) {
	w.merger.Whole = whole
}

// valid notes the error of an iterator that found nothing.
func (w *Walk) valid(it lend.Iterator, found bool) bool {
	if !found && w.Err == nil {
		w.Err = it.Error()
	}
	return found
}

func (w *Walk) addArea(a Area) {
	w.areas = slices.Grow(w.areas, 1)[:len(w.areas)+1]
	last := &w.areas[len(w.areas)-1]
	*last = listedArea{area: a, room: last.room}
}

// findAreas begins the listing. A series that has only a header is listed whatever the span is.
func (w *Walk) findAreas() {
	if w.hasHeaders.Load() {
		w.addArea(AreaHeaders)
	}
	if w.span.IsEmpty() || w.search != nil {
		return
	}
	w.names = [2][]series.Name{w.heads[0].Names(), w.heads[1].Names()}
	w.addArea(AreaSmall)
	first, last := windowsOf(w.Def, w.span)
	w.eachArea(first.Period(), last.Period(), w.addArea)
	w.eachArea(first, last, w.addArea)
}

// eachArea visits those of some periods or windows that have keys.
func (w *Walk) eachArea(first, last Area, visit func(Area)) {
	for a := first; a <= last && w.Err == nil; a++ {
		w.seek = AppendArea(w.seek[:0], w.t.id, a)
		if !w.valid(w.fulls, w.fulls.SeekGE(w.seek)) {
			return
		}
		if a = AreaOf(w.fulls.Key()); a <= last {
			visit(a)
		}
	}
}

// SeekSeries goes to the first series at or after a name. It reports false if there is none.
func (w *Walk) SeekSeries(from series.Name) bool {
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
	if w.search != nil && w.Err == nil {
		first, w.Err = w.search.next(from, back, first)
	}
	if first == nil || w.Err != nil {
		return false
	}
	if w.GoTo(*first); w.search != nil {
		w.stored = w.search.storedTimes(w.Name)
		return true
	}
	n := 0
	for n < len(w.order) && w.order[n].next.Compare(w.Name) == 0 {
		n++
	}
	w.inList, w.held = true, w.order[:n]
	return true
}

// seekAreas advances the areas to the listed name, and returns the first series that any has from there on, or nil.
func (w *Walk) seekAreas(anew bool) *series.Name {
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

func (w *Walk) iteratorOf(a Area) lend.Iterator {
	if a < FirstPeriod {
		return w.others
	}
	return w.fulls
}

// advance finds an area's first series at or after the target. If there is one, the area gets its place in the order.
func (w *Walk) advance(a *listedArea) {
	it := w.iteratorOf(a.area)
	w.seek = append(AppendArea(w.seek[:0], w.t.id, a.area), w.target...)
	if !w.valid(it, it.SeekGE(w.seek)) || AreaOf(it.Key()) != a.area {
		return
	}
	var ok bool
	if a.next, a.room, ok = ParseName(a.room, it.Key()); !ok {
		w.Err = keys.UnknownMarker(it.Key())
		return
	}
	i, _ := slices.BinarySearchFunc(w.order, a, func(x, y *listedArea) int {
		return cmp.Or(x.next.Compare(y.next), cmp.Compare(x.area, y.area))
	})
	w.order = slices.Insert(w.order, i, a)
}

// NextSeries goes to the series after the current one.
func (w *Walk) NextSeries() bool {
	w.Name.Key = append(w.Name.Key, 0)
	return w.SeekSeries(w.Name)
}

// GoTo goes to a series, which need not exist.
func (w *Walk) GoTo(name series.Name) {
	w.Name = series.Name{Token: name.Token, Key: append(w.Name.Key[:0], name.Key...)}
	w.escaped, w.inList, w.stored = w.escaped[:0], false, allTimes
}

// prefixIn appends the prefix of the series' keys in an area.
func (w *Walk) prefixIn(dst []byte, a Area) []byte {
	if len(w.escaped) == 0 {
		w.escaped = appendName(w.escaped, w.Name)
	}
	return append(AppendArea(dst, w.t.id, a), w.escaped...)
}

// lacks reports whether the listing has shown that the series has no key in an area.
func (w *Walk) lacks(a Area) bool {
	if !w.inList {
		return false
	}
	_, found := w.placeOf(a)
	return !found
}

func (w *Walk) placeOf(a Area) (int, bool) {
	return slices.BinarySearchFunc(w.held, a, func(l *listedArea, a Area) int { return cmp.Compare(l.area, a) })
}

// Header returns the series' header, or nil. It is valid until the next call of any method.
func (w *Walk) Header() []byte {
	if !w.hasHeaders.Load() || w.lacks(AreaHeaders) {
		return nil
	}
	w.seek = append(w.prefixIn(w.seek[:0], AreaHeaders), keys.MarkerHeader)
	if !w.valid(w.others, w.others.SeekPrefixGE(w.seek)) || !bytes.Equal(w.others.Key(), w.seek) {
		return nil
	}
	return w.value(w.others)
}

func (w *Walk) value(it lend.Iterator) []byte {
	value, err := it.ValueAndErr()
	if err != nil && w.Err == nil {
		w.Err = err
	}
	return value
}

// BeginRows begins the series' rows in a span, whose bytes must stay as they are. See series.Merger.Reset.
func (w *Walk) BeginRows(in series.Span, reverse, few bool) {
	w.in, w.Reverse = in.Within(w.span), reverse
	w.merger.Reset(w.Def, w.in, reverse, few)
	if w.in.IsEmpty() {
		return
	}
	w.beginRuns()
	w.merger.AddHead(w.heads[0].Of(w.Name), w.heads[1].Of(w.Name))
	if w.lacks(AreaSmall) || w.stored == noTimes {
		return
	}
	it := w.others
	w.seek = append(w.prefixIn(w.seek[:0], AreaSmall), markerValue)
	for ok := it.SeekPrefixGE(w.seek); w.valid(it, ok) && w.Err == nil; ok = it.Next() {
		if value := w.value(it); w.Err == nil {
			w.Err = w.merger.AddSmall(value)
		}
	}
}

// Next returns the series' next piece, which is empty at the end, and after an error.
func (w *Walk) Next() (p series.Piece) {
	if w.Err == nil {
		p, w.Err = w.merger.Next()
	}
	return p
}

// beginRuns sets the areas in which the series may have chunks with wanted rows.
func (w *Walk) beginRuns() {
	first, last := windowsOf(w.Def, w.in)
	a, b := WindowAt(w.Def, w.stored.first), WindowAt(w.Def, w.stored.last)
	first, last = max(first, min(a, b)), min(last, max(a, b))
	if w.stored == noTimes || first > last {
		first, last = lastWindow, FirstWindow
	}
	if w.Reverse {
		first, last = last, first
	}
	w.runs[inWindows] = chunkRun{first, last, w.runs[inWindows].prefix[:0]}
	w.runs[inPeriods] = chunkRun{first.Period(), last.Period(), w.runs[inPeriods].prefix[:0]}
}

// nextFull is series.Merger.NextFull. It seeks once in each area, and skips those without any key.
func (w *Walk) nextFull(run int) (chunk, last []byte, err error) {
	r, it, step := &w.runs[run], w.fulls, Area(1)
	if w.Reverse {
		step = -1
	}
	if run == inPeriods {
		if !w.t.long.Load() || len(r.prefix) == 0 && !w.findArea(r) {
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
		case len(r.prefix) > 0 && w.Reverse:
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
		if a := AreaOf(it.Key()); a != r.at {
			r.at = a
		} else {
			r.at += step
		}
		r.prefix = r.prefix[:0]
	}
}

// findArea goes on to the run's first area, from the current one on, that may have chunks of the series.
func (w *Walk) findArea(r *chunkRun) bool {
	if w.inList {
		i, found := w.placeOf(r.at)
		if !found && w.Reverse {
			i--
		}
		if i < 0 || i == len(w.held) {
			return false
		}
		r.at = w.held[i].area
	}
	return w.Reverse && r.at >= r.until || !w.Reverse && r.at <= r.until
}

// seekFull goes to the series' first chunk of the walk in the run's area, or else beyond its chunks there.
func (w *Walk) seekFull(r *chunkRun, it lend.Iterator) bool {
	r.prefix = append(w.prefixIn(r.prefix[:0], r.at), markerValue)
	w.seek = append(w.seek[:0], r.prefix...)
	if !w.Reverse {
		w.seek = append(w.seek, w.in.Start...)
		return it.SeekGE(w.seek)
	}
	_, end := windowsOf(w.Def, w.in)
	if w.in.End != nil && (r.at == end || r.at == end.Period()) { // a chunk may reach beyond the span's end
		w.seek = append(w.seek, w.in.End...)
		if it.SeekGE(w.seek) && bytes.HasPrefix(it.Key(), r.prefix) || it.Error() != nil {
			return it.Valid()
		}
	}
	w.seek = append(w.seek[:len(r.prefix)-1], markerValue+1)
	return it.SeekLT(w.seek)
}

package series

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"runtime"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Head holds a table's newest rows in memory, by series, until they are packed into chunks. It only grows, so a View of
// it stays as it was. One goroutine at a time may call Add, View and the methods that count; views are read beside that.
//
// Rows lie in blocks that never move and have no pointers. The rows that one write adds to a series are a run, and the
// runs of a series are linked from the newest to the oldest (little-endian):
//
//	| previous run u64 | latest time of this and all previous runs i64 | length u32 | Rows |
//
// A run is named by its block's number, counted from 1, and its offset: 32 bits each. So later runs have higher names.
type Head struct {
	blocks [][]byte
	used   int // bytes of the last block
	bytes  int
	rows   int
	most   int32 // rows of one series
	last   int32 // the series that was added to last, counted from 1

	mu      sync.RWMutex
	byToken map[vnodes.Token]int32 // the last series with a token, counted from 1
	series  []headSeries

	sorting sync.Mutex
	sorted  []Name // of the first series; replaced, never changed
}

// Name names a series.
type Name struct {
	Token vnodes.Token
	Key   []byte
}

// Compare orders series as a table does.
func (n Name) Compare(other Name) int {
	if n.Token != other.Token {
		return cmp.Compare(n.Token, other.Token)
	}
	return bytes.Compare(n.Key, other.Key)
}

type headSeries struct {
	key              []byte
	token            vnodes.Token
	newest           uint64 // run
	earliest, latest int64
	rows             int32
	sameToken        int32 // the series before it with the same token
}

const (
	runHeadBytes = 20
	// seriesBytes is what a series takes beside its key and runs: in series, byToken and sorted, with room to grow.
	seriesBytes = 160
)

var (
	firstBlockBytes = sizes.Vary("series.firstBlockBytes", 4<<10, 32)
	maxBlockBytes   = sizes.Vary("series.maxBlockBytes", 1<<20, 64)
	// sectionsPerLock bounds how long Add keeps readers waiting.
	sectionsPerLock = sizes.Vary("series.sectionsPerLock", 64, 1)
)

// Bytes is the memory that the head takes.
func (h *Head) Bytes() int { return h.bytes }

// Rows is the number of rows that were added, duplicates included.
func (h *Head) Rows() int { return h.rows }

// Longest is the number of rows of the series that has the most.
func (h *Head) Longest() int { return int(h.most) }

// Series is the number of series with rows.
func (h *Head) Series() int { return len(h.series) }

// Add copies the rows of a sound batch. It ignores headers.
func (h *Head) Add(d *Definition, b *Batch) {
	for r, more := b.Read(), true; more; {
		h.mu.Lock()
		for i := 0; i < sectionsPerLock && more; i++ {
			if more = r.Next(); more && len(r.Rows) > 0 {
				h.addRun(d, h.seriesFor(r.Token, r.Key), r.Rows)
			}
		}
		h.mu.Unlock()
	}
}

// find returns the number of a series, counted from 1; 0: it has no rows.
func (h *Head) find(token vnodes.Token, key []byte) int32 {
	i := h.byToken[token]
	for i > 0 && !bytes.Equal(h.series[i-1].key, key) {
		i = h.series[i-1].sameToken
	}
	return i
}

// seriesFor finds or adds a series. Senders repeat their series in one order, so it first tries the one that followed the
// last one before: that spares a cache miss in the map.
func (h *Head) seriesFor(token vnodes.Token, key []byte) *headSeries {
	if next := int(h.last); next < len(h.series) && h.series[next].token == token && bytes.Equal(h.series[next].key, key) {
		h.last++
	} else if h.last = h.find(token, key); h.last == 0 {
		h.addSeries(token, key)
	}
	return &h.series[h.last-1]
}

func (h *Head) addSeries(token vnodes.Token, key []byte) {
	if h.byToken == nil {
		h.byToken = map[vnodes.Token]int32{}
	}
	kept, _ := h.allocate(len(key))
	copy(kept, key)
	h.series = append(h.series, headSeries{
		key: kept, token: token, earliest: math.MaxInt64, latest: math.MinInt64, sameToken: h.byToken[token],
	})
	h.last = int32(len(h.series))
	h.byToken[token] = h.last
	h.bytes += seriesBytes
}

func (h *Head) addRun(d *Definition, s *headSeries, rows Rows) {
	for rest := rows; len(rest) > 0; h.rows++ {
		var e row.Entry
		e, rest = rest.Next()
		time := d.TimeAt(e.Clustering)
		s.earliest, s.latest = min(s.earliest, time), max(s.latest, time)
		s.rows++
	}
	h.most = max(h.most, s.rows)
	run, name := h.allocate(runHeadBytes + len(rows))
	binary.LittleEndian.PutUint64(run, s.newest)
	binary.LittleEndian.PutUint64(run[8:], uint64(s.latest))
	binary.LittleEndian.PutUint32(run[16:], uint32(len(rows)))
	copy(run[runHeadBytes:], rows)
	s.newest = name
}

func (h *Head) allocate(n int) (room []byte, name uint64) {
	if len(h.blocks) == 0 || h.used+n > len(h.blocks[len(h.blocks)-1]) {
		size := max(n, min(max(h.bytes/4, firstBlockBytes), maxBlockBytes))
		h.blocks, h.used, h.bytes = append(h.blocks, make([]byte, size)), 0, h.bytes+size
	}
	name = h.end()
	h.used += n
	return h.blocks[len(h.blocks)-1][h.used-n : h.used : h.used], name
}

// end is above the names of all runs.
func (h *Head) end() uint64 { return uint64(len(h.blocks))<<32 | uint64(h.used) }

// HeadView is a head as it was at one moment. The zero HeadView is empty.
type HeadView struct {
	head   *Head
	end    uint64
	series int
}

// View returns the head's present state. A nil head is empty.
func (h *Head) View() HeadView {
	if h == nil || len(h.series) == 0 {
		return HeadView{}
	}
	return HeadView{h, h.end(), len(h.series)}
}

// Names returns the view's series in order, and maybe some that came later. The caller must not change them.
func (v HeadView) Names() []Name {
	h := v.head
	if h == nil {
		return nil
	}
	h.sorting.Lock()
	defer h.sorting.Unlock()
	old := h.sorted
	if len(old) >= v.series {
		return old
	}
	added := make([]Name, 0, v.series-len(old))
	h.mu.RLock()
	for i := len(old); i < v.series; i++ {
		added = append(added, Name{h.series[i].token, h.series[i].key})
	}
	h.mu.RUnlock()
	slices.SortFunc(added, Name.Compare)
	if len(old) == 0 {
		h.sorted = added
		return added
	}
	all := make([]Name, 0, v.series)
	for _, name := range added {
		i, _ := slices.BinarySearchFunc(old, name, Name.Compare)
		all, old = append(append(all, old[:i]...), name), old[i:]
	}
	h.sorted = append(all, old...)
	return h.sorted
}

// HeadRows is the rows of one series in a view. The zero HeadRows has none.
type HeadRows struct {
	blocks   [][]byte
	newest   uint64
	earliest int64 // at most
}

// Of returns the rows of a series.
func (v HeadView) Of(name Name) (r HeadRows) {
	if v.head == nil {
		return r
	}
	v.head.mu.RLock()
	if i := v.head.find(name.Token, name.Key); i > 0 {
		s := &v.head.series[i-1]
		r = HeadRows{v.head.blocks, s.newest, s.earliest}
	}
	v.head.mu.RUnlock()
	for r.newest >= v.end {
		r.newest, _, _ = r.run(r.newest)
	}
	return r
}

// AppendOf appends the rows of several series, and brings their keys and newest runs into the CPU's cache. Following one
// series' runs is a chain of cache misses; those of several series overlap.
func (v HeadView) AppendOf(dst []HeadRows, names []Name) []HeadRows {
	const side, depth, cacheLine = 16, 64, 64
	loaded := byte(0)
	for some := range slices.Chunk(names, side) {
		var next [side]uint64
		v.load(some)
		from := len(dst)
		for i, name := range some {
			dst = append(dst, v.Of(name))
			next[i] = dst[from+i].newest
		}
		for step, more := 0, true; more && step < depth; step++ {
			more = false
			for i, name := range next[:len(some)] {
				if name != 0 {
					run := dst[from+i].blocks[name>>32-1][uint32(name):]
					next[i], more = binary.LittleEndian.Uint64(run), true
					loaded += run[runHeadBytes+min(cacheLine-runHeadBytes, binary.LittleEndian.Uint32(run[16:])-1)]
				}
			}
		}
	}
	runtime.KeepAlive(loaded)
	return dst
}

// load brings what Of reads into the CPU's cache, under one lock: taking a lock waits for all earlier loads.
func (v HeadView) load(names []Name) {
	if v.head == nil {
		return
	}
	v.head.mu.RLock()
	defer v.head.mu.RUnlock()
	loaded := int32(0)
	for _, name := range names {
		if i := v.head.byToken[name.Token]; i > 0 && len(name.Key) > 0 {
			loaded += v.head.series[i-1].rows + int32(name.Key[0])
		}
	}
	runtime.KeepAlive(loaded)
}

func (r *HeadRows) run(name uint64) (previous uint64, latest int64, rows Rows) {
	b := r.blocks[name>>32-1][uint32(name):]
	rows = b[runHeadBytes:][:binary.LittleEndian.Uint32(b[16:])]
	return binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:])), rows
}

// Earliest is at most the time of the earliest row.
func (r *HeadRows) Earliest() int64 { return r.earliest }

// Latest is the time of the latest row. It reports false if there is no row.
func (r *HeadRows) Latest() (time int64, ok bool) {
	if r.newest == 0 {
		return 0, false
	}
	_, time, _ = r.run(r.newest)
	return time, true
}

// AppendTo appends the rows that lie in a span, not merged. Rows that were written in time order come in key order.
// They alias the head.
func (r *HeadRows) AppendTo(dst []row.Entry, d *Definition, in Span) []row.Entry {
	first, last := d.TimesOf(in)
	if r.earliest > last {
		return dst
	}
	from := len(dst)
	for name := r.newest; name != 0; {
		previous, latest, rows := r.run(name)
		if latest < first {
			break
		}
		begun := len(dst)
		for len(rows) > 0 {
			var e row.Entry
			if e, rows = rows.Next(); in.Holds(e.Clustering) {
				dst = append(dst, e)
			}
		}
		slices.Reverse(dst[begun:])
		name = previous
	}
	if !d.Desc {
		slices.Reverse(dst[from:])
	}
	return dst
}

// Merged sorts rows by their keys and merges those with the same key, in place.
func Merged(rows []row.Entry) ([]row.Entry, error) {
	sorted := true
	for i := 1; i < len(rows) && sorted; i++ {
		sorted = bytes.Compare(rows[i-1].Clustering, rows[i].Clustering) < 0
	}
	if sorted {
		return rows, nil
	}
	slices.SortFunc(rows, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
	kept := rows[:1]
	for _, e := range rows[1:] {
		last := &kept[len(kept)-1]
		if !bytes.Equal(last.Clustering, e.Clustering) {
			kept = append(kept, e)
		} else if err := mergeInto(last, e.Fragment); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

func mergeInto(e *row.Entry, fragment []byte) (err error) {
	if !bytes.Equal(e.Fragment, fragment) {
		e.Fragment, err = row.Merge(nil, e.Fragment, fragment)
	}
	return err
}

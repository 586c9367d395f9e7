package changed

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"sort"
	"unsafe"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// changesPerGroup is how many entries of a run a search can skip at once for their age.
var changesPerGroup = sizes.Vary("changed.changesPerGroup", 64, 1)

// changeList is a list of intervals, each with the position of a change. It is only appended to, so a copy of the struct
// stays valid. Its entries have no pointers for the garbage collector to follow.
type changeList struct {
	keys    []byte
	entries []changeEntry
}

// changeEntry has the bytes of changeList.keys up to the next entry's: From and then To, or only To for a single row.
type changeEntry struct {
	at        uint64
	start     uint32
	fromBytes uint32 // 0 for a single row, whose From is To without the last byte
}

const changeEntryBytes = int(unsafe.Sizeof(changeEntry{}))

func newChangeList(keyBytes, entries int) changeList {
	return changeList{make([]byte, 0, keyBytes), make([]changeEntry, 0, entries)}
}

func (l *changeList) bytes() int { return len(l.keys) + len(l.entries)*changeEntryBytes }

func (l *changeList) keysOf(i int) []byte {
	if i+1 < len(l.entries) {
		return l.keys[l.entries[i].start:l.entries[i+1].start]
	}
	return l.keys[l.entries[i].start:]
}

// interval returns keys that share the list's memory.
func (l *changeList) interval(i int) rowkey.Interval {
	b := l.keysOf(i)
	keys := rowkey.Key(unsafe.String(unsafe.SliceData(b), len(b)))
	if n := l.entries[i].fromBytes; n > 0 {
		return rowkey.Interval{From: keys[:n], To: keys[n:]}
	}
	return rowkey.Interval{From: keys[:len(keys)-1], To: keys}
}

// begin starts an entry, whose keys the caller appends.
func (l *changeList) begin(at uint64, fromBytes int) {
	l.entries = append(l.entries, changeEntry{at, uint32(len(l.keys)), uint32(fromBytes)})
}

// add appends an interval, unless it is empty. Both of its keys get a prefix, which may be nil.
func (l *changeList) add(at uint64, prefix []byte, in rowkey.Interval) {
	if !in.Empty() {
		l.begin(at, len(prefix)+len(in.From))
		l.keys = append(append(l.keys, prefix...), in.From...)
		l.keys = append(append(l.keys, prefix...), in.To...)
	}
}

// addRow appends the interval that rowkey.Key.Only returns.
func (l *changeList) addRow(at uint64, partition, clustering []byte) {
	l.begin(at, 0)
	l.keys = append(rowkey.AppendRow(append(l.keys, partition...), clustering), 0)
}

func (l *changeList) addEntry(from *changeList, i int) {
	l.begin(from.entries[i].at, int(from.entries[i].fromBytes))
	l.keys = append(l.keys, from.keysOf(i)...)
}

// addAfter appends the entries of another list that are newer than a position.
func (l *changeList) addAfter(from *changeList, position uint64) {
	for i, e := range from.entries {
		if e.at > position {
			l.addEntry(from, i)
		}
	}
}

// sorted turns a list in the order of time into ascending, disjoint intervals, each with its last change.
func (l *changeList) sorted() changeList {
	type item struct {
		token vnodes.Token
		index int
	}
	items := make([]item, len(l.entries))
	for i := range items {
		items[i] = item{l.interval(i).From.Token(), i}
	}
	slices.SortFunc(items, func(a, b item) int {
		if a.token != b.token {
			return cmp.Compare(a.token, b.token)
		}
		return cmp.Compare(l.interval(a.index).From, l.interval(b.index).From)
	})
	out := newChangeList(len(l.keys), len(l.entries))
	var overlapping []int
	for len(items) > 0 {
		hull := l.interval(items[0].index)
		overlapping = append(overlapping[:0], items[0].index)
		for items = items[1:]; len(items) > 0 && l.interval(items[0].index).From < hull.To; items = items[1:] {
			overlapping, hull.To = append(overlapping, items[0].index), max(hull.To, l.interval(items[0].index).To)
		}
		if last := slices.Max(overlapping); l.interval(last) == hull {
			out.addEntry(l, last)
		} else {
			slices.Sort(overlapping)
			out.addAfter(new(l.replay(overlapping)), 0)
		}
	}
	return out
}

// replay is a slower form of sorted, for some entries that may overlap in any way.
func (l *changeList) replay(indexes []int) (out changeList) {
	if half := len(indexes) / 2; half > 0 {
		return overlayChanges(l.replay(indexes[:half]), l.replay(indexes[half:]))
	}
	out.addEntry(l, indexes[0])
	return out
}

// overlayChanges merges two sorted lists. Where they overlap, the newer one counts.
func overlayChanges(older, newer changeList) changeList {
	out := newChangeList(len(older.keys)+len(newer.keys), len(older.entries)+len(newer.entries))
	next, covered := 0, rowkey.Key("") // The entries of newer before next are added, and end at covered.
	for i, e := range older.entries {
		old := older.interval(i)
		for ; next < len(newer.entries); next++ {
			in := newer.interval(next)
			if in.From >= old.To {
				break
			}
			if in.From > old.From {
				out.add(e.at, nil, rowkey.Interval{From: max(old.From, covered), To: in.From})
			}
			out.addEntry(&newer, next)
			covered = in.To
		}
		if covered <= old.From {
			out.addEntry(&older, i)
		} else {
			out.add(e.at, nil, rowkey.Interval{From: covered, To: old.To})
		}
	}
	for ; next < len(newer.entries); next++ {
		out.addEntry(&newer, next)
	}
	return out
}

// splitByAge separates the newest entries, of at most some bytes, from the others. No entry is newer than end.
func (l *changeList) splitByAge(end uint64, most int) (old, recent changeList) {
	horizon := uint64(sort.Search(int(end), func(position int) bool {
		size := 0
		for i := 0; i < len(l.entries) && size <= most; i++ {
			if l.entries[i].at > uint64(position) {
				size += changeEntryBytes + len(l.keysOf(i))
			}
		}
		return size <= most
	}))
	for i, e := range l.entries {
		if e.at > horizon {
			recent.addEntry(l, i)
		} else {
			old.addEntry(l, i)
		}
	}
	return old, recent
}

// joined returns a sorted list with fewer entries, by joining the neighbours for which that costs least.
func (l *changeList) joined(entries int) (out changeList) {
	costs := make([]int, len(l.entries)-1)
	for i := range costs {
		costs[i] = l.joinCost(i)
	}
	chosen := slices.Clone(costs)
	slices.Sort(chosen)
	chosen = chosen[:len(l.entries)-entries]
	highest := chosen[len(chosen)-1]
	ties := len(chosen) - slices.Index(chosen, highest)
	for i := 0; i < len(l.entries); i++ {
		first, at := i, l.entries[i].at
		for ; i < len(costs) && (costs[i] < highest || costs[i] == highest && ties > 0); i++ {
			if at = max(at, l.entries[i+1].at); costs[i] == highest {
				ties--
			}
		}
		if i == first {
			out.addEntry(l, i)
		} else {
			out.add(at, nil, rowkey.Interval{From: l.interval(first).From, To: l.interval(i).To})
		}
	}
	return out
}

// joinCost measures the keys that look newer than they are once an entry is joined with the next: those between the
// two, and those of the older one.
func (l *changeList) joinCost(i int) int {
	a, b := l.interval(i), l.interval(i+1)
	switch cmp.Compare(l.entries[i].at, l.entries[i+1].at) {
	case -1:
		return keyDistance(a.From, b.From)
	case 1:
		return keyDistance(a.To, b.To)
	}
	return keyDistance(a.To, b.From)
}

// keyDistance returns the logarithm of the difference of two ascending keys, read as binary fractions. The keys of one
// partition are thus closer than those of two tokens.
func keyDistance(a, b rowkey.Key) int {
	common := 0
	for common < min(len(a), len(b)) && a[common] == b[common] {
		common++
	}
	var x, y [8]byte
	copy(x[:], a[common:])
	copy(y[:], b[common:])
	return bits.Len64(binary.BigEndian.Uint64(y[:])-binary.BigEndian.Uint64(x[:])) - 8*common
}

// changeRun is an immutable, sorted changeList that can be searched.
type changeRun struct {
	changeList
	newest uint64
	groups []uint64 // the newest position of each changesPerGroup entries
}

func newChangeRun(l changeList) *changeRun {
	if unused := cap(l.keys) + cap(l.entries)*changeEntryBytes - l.bytes(); unused > l.bytes()/16 {
		l = changeList{slices.Clone(l.keys), slices.Clone(l.entries)}
	}
	r := &changeRun{changeList: l, groups: make([]uint64, 0, len(l.entries)/changesPerGroup+1)}
	for group := range slices.Chunk(l.entries, changesPerGroup) {
		newest := uint64(0)
		for _, e := range group {
			newest = max(newest, e.at)
		}
		r.groups, r.newest = append(r.groups, newest), max(r.newest, newest)
	}
	return r
}

// appendAfter appends the parts of an interval that have changed after a position.
func (r *changeRun) appendAfter(list []rowkey.Interval, position uint64, in rowkey.Interval) []rowkey.Interval {
	if r.newest <= position {
		return list
	}
	i := sort.Search(len(r.entries), func(i int) bool { return r.interval(i).To > in.From })
	end := sort.Search(len(r.entries), func(i int) bool { return r.interval(i).From >= in.To })
	for group := i / changesPerGroup; i < end; group++ {
		next := min(end, (group+1)*changesPerGroup)
		for ; i < next && r.groups[group] > position; i++ {
			if r.entries[i].at > position {
				list = append(list, r.interval(i).Clip(in))
			}
		}
		i = next
	}
	return list
}

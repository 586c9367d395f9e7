package peers

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Keys in the system key space.
const (
	keyMark    = "node/mark"      // the newest mark of this directory, u64
	keyGaps    = "node/mark_gaps" // see lineage
	keyOldCopy = "node/old_copy"  // why this directory was refused, as text
	keyMarksOf = "node/marks/"    // followed by a host id: the newest mark of that node, u64
)

const (
	gapsVersion = 1
	// maxGaps is how many starts a directory remembers.
	maxGaps = 256
	// maxSkip bounds the random part of the gap of a start.
	maxSkip = 1 << 24
	// acceptedSkip takes a copy that was accepted past the marks of its original, which can be ahead of time by a few skips.
	acceptedSkip = 64 * maxSkip
)

// lineage tells which marks were written to a data directory. Marks only rise. Each start skips to the time in
// microseconds, and a random number of marks further; then it counts. So two copies of a directory write different marks,
// whatever their clocks show. A skipped mark that another node has seen was written to another copy of the directory,
// however often this copy has been started since.
//
//	node/mark_gaps | version u8 = 1 | (after u64, before u64) … |      (big-endian)
type lineage struct {
	newest uint64
	gaps   []gap // oldest first
}

// gap is the marks between two marks, without these two.
type gap struct{ After, Before uint64 }

// lacks reports whether a mark was never written to the directory.
func (l lineage) lacks(mark uint64) bool {
	return mark > l.newest || slices.ContainsFunc(l.gaps, func(g gap) bool { return g.After < mark && mark < g.Before })
}

// started returns the lineage with the first mark of a process, which is above now. random gives a number below n.
func (l lineage) started(now uint64, random func(n int) int) lineage {
	first := max(l.newest, now) + 1 + uint64(random(maxSkip))
	kept := l.gaps[max(0, len(l.gaps)+1-maxGaps):]
	return lineage{newest: first, gaps: append(slices.Clone(kept), gap{l.newest, first})}
}

// advanced returns the lineage with a later mark of a process. It skips none, because only starts record their gaps.
func (l lineage) advanced() lineage { return lineage{newest: l.newest + 1, gaps: l.gaps} }

// pairs returns the entries that store the lineage.
func (l lineage) pairs() []storeapi.Pair {
	gaps := []byte{gapsVersion}
	for _, g := range l.gaps {
		gaps = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(gaps, g.After), g.Before)
	}
	return []storeapi.Pair{markPair(keyMark, l.newest), {Key: keyGaps, Value: gaps}}
}

func readLineage(store storeapi.System) (l lineage, err error) {
	if l.newest, err = readMark(store, keyMark); err != nil {
		return l, err
	}
	raw, err := store.GetSystem(keyGaps)
	if err != nil || len(raw) == 0 {
		return l, err
	}
	l.gaps = make([]gap, (len(raw)-1)/binary.Size(gap{}))
	if n, err := binary.Decode(raw[1:], binary.BigEndian, l.gaps); err != nil || n != len(raw)-1 || raw[0] != gapsVersion {
		return l, fmt.Errorf("%s has version %d and %d bytes: %w", keyGaps, raw[0], len(raw), storeapi.ErrCorrupt)
	}
	return l, nil
}

// readMark returns 0 if there is no mark.
func readMark(store storeapi.System, key string) (uint64, error) {
	raw, err := store.GetSystem(key)
	if len(raw) != 8 {
		return 0, err
	}
	return binary.BigEndian.Uint64(raw), nil
}

func markPair(key string, mark uint64) storeapi.Pair {
	return storeapi.Pair{Key: key, Value: binary.BigEndian.AppendUint64(nil, mark)}
}

package storage

import (
	"encoding/binary"
	"math"

	"github.com/cockroachdb/pebble/v2"
)

// Lead is one way to a query's rows: what ReadSpec has as Match and Between.
type Lead struct {
	Match   *Match
	Between *Between
}

const (
	// probeEntries of a term are counted. They lie in the order of tokens, which are spread evenly: how far they reach says how many there are in all.
	probeEntries = 64
	// probeRangeEntries of a range of terms are counted. One with more comes after any single term, whose entries need no sorting.
	probeRangeEntries = 4096
)

// Narrowest picks the lead that has the fewest entries on this node, by a bounded look at each; of equal ones the first. Any is right, so errors only make a lead look wide.
// Single terms should come first: no range is counted further than the best before it.
//
// Rejected: sizes on disk, which don't show memtables, nor less than a block.
func (e *Engine) Narrowest(leads []Lead) (best int) {
	if e.enter() != nil {
		return 0
	}
	defer e.leave()
	fewest := math.Inf(1)
	for i := 0; i < len(leads) && fewest > 1; i++ {
		if x := e.tables.Load().indexes[leads[i].Match.Index]; x != nil && x.ready.Load() {
			if n := e.indexes.probe(x, leads[i], fewest); n < fewest {
				best, fewest = i, n
			}
		}
	}
	return best
}

// Entries estimates how many entries a lead has on this node. It is math.MaxFloat64 for a range that has more than
// probeRangeEntries, and for an index that is not ready.
func (e *Engine) Entries(lead Lead) float64 {
	if e.enter() != nil {
		return math.MaxFloat64
	}
	defer e.leave()
	if x := e.tables.Load().indexes[lead.Match.Index]; x != nil && x.ready.Load() {
		return e.indexes.probe(x, lead, math.Inf(1))
	}
	return math.MaxFloat64
}

// probe estimates a lead's entries, if they are fewer than enough.
func (si *secondaryIndexes) probe(x *index, lead Lead, enough float64) (n float64) {
	m, most := matcher{index: x}, float64(probeRangeEntries)
	if lead.Between != nil {
		m.between(lead.Between)
	} else {
		m.term, most = x.appendTerm(nil, lead.Match.Value), probeEntries
		m.end = appendPrefixEnd(nil, m.term)
	}
	if !m.wants(m.term) {
		return 0
	}
	it, err := si.db.NewIter(&pebble.IterOptions{LowerBound: m.term, UpperBound: m.end})
	if err != nil {
		return math.MaxFloat64
	}
	for ok := it.First(); ok && n < min(most, enough); ok = it.Next() {
		n++
	}
	switch {
	case !it.Valid():
	case lead.Between != nil:
		n = math.MaxFloat64
	default:
		n *= math.MaxUint64 / (1 + float64(binary.BigEndian.Uint64(it.Key()[len(m.term)+1:])))
	}
	if it.Close() != nil {
		return math.MaxFloat64
	}
	return n
}

package storage

import (
	"encoding/binary"
	"math"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var (
	// probeEntries of a term are counted. They lie in the order of tokens, which are spread evenly: how far they reach says how many there are in all.
	probeEntries = sizes.Vary("storage.probeEntries", 64, 1)
	// probeRangeEntries of a range of terms are counted. One with more comes after any single term, whose entries need no sorting.
	probeRangeEntries = sizes.Vary("storage.probeRangeEntries", 4096, 1)
)

// Narrowest picks the lead that has the fewest entries on this node, by a bounded look at each; of equal ones the first. Any is right, so errors only make a lead look wide.
// Single terms should come first: no range is counted further than the best before it.
//
// Rejected: sizes on disk, which don't show memtables, nor less than a block.
func (si *Indexes) Narrowest(leads []storeapi.Lead) (best int) {
	if si.enter() != nil {
		return 0
	}
	defer si.leave()
	fewest := math.Inf(1)
	for i := 0; i < len(leads) && fewest > 1; i++ {
		if x := si.tables.Load().indexes[leads[i].Match.Index]; x != nil && x.ready.Load() {
			if n := si.probe(x, leads[i], float64(probeRangeEntries), fewest); n < fewest {
				best, fewest = i, n
			}
		}
	}
	return best
}

// Entries estimates how many entries a lead has on this node. It is math.MaxFloat64 for a range that has more than most,
// and for an index that is not ready.
func (si *Indexes) Entries(lead storeapi.Lead, most float64) float64 {
	if si.enter() != nil {
		return math.MaxFloat64
	}
	defer si.leave()
	if x := si.tables.Load().indexes[lead.Match.Index]; x != nil && x.ready.Load() {
		return si.probe(x, lead, most, math.Inf(1))
	}
	return math.MaxFloat64
}

// Stride skips some of this node's entries in a range of terms, from its start or its end. It returns the term of the
// first entry and of the one after those skipped. Each is nil if there is none. ok is false unless the index is ready.
func (si *Indexes) Stride(lead storeapi.Lead, reverse bool, skip int) (first, next []byte, ok bool) {
	if si.enter() != nil {
		return nil, nil, false
	}
	defer si.leave()
	m := matcher{index: si.tables.Load().indexes[lead.Match.Index]}
	if m.index == nil || !m.index.ready.Load() {
		return nil, nil, false
	}
	if lead.Between == nil {
		return nil, nil, true
	}
	m.between(lead.Between)
	it, err := openEntries(si.db, si.viewDead(si.db, m.index.ID), m.term, m.end, reverse)
	if err != nil {
		return nil, nil, false
	}
	valid := it.first(m.term, m.end)
	if valid {
		_, first, _ = keys.Parse(nil, it.key())
	}
	for ; skip > 0 && valid; skip-- {
		valid = it.following()
	}
	if valid {
		_, next, _ = keys.Parse(nil, it.key())
	}
	return first, next, it.close() == nil
}

// probe estimates a lead's entries, if they are fewer than enough. It counts at most so many of a range.
func (si *Indexes) probe(x *index, lead storeapi.Lead, most, enough float64) (n float64) {
	m := matcher{index: x}
	if lead.Between != nil {
		m.between(lead.Between)
	} else {
		m.term, most = x.appendTerm(nil, lead.Match.Value), float64(probeEntries)
		m.end = keys.AppendPrefixEnd(nil, m.term)
	}
	if !m.wants(m.term) {
		return 0
	}
	it, err := openEntries(si.db, si.viewDead(si.db, x.ID), m.term, m.end, false)
	if err != nil {
		return math.MaxFloat64
	}
	valid := it.first(m.term, m.end)
	for ; valid && n < min(most, enough); valid = it.following() {
		n++
	}
	switch {
	case !valid:
	case lead.Between != nil:
		n = math.MaxFloat64
	default:
		n *= math.MaxUint64 / (1 + float64(binary.BigEndian.Uint64(it.key()[len(m.term)+1:])))
	}
	if it.close() != nil {
		return math.MaxFloat64
	}
	return n
}

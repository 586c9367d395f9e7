package indexing

import (
	"encoding/binary"
	"math"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var (
	// probeEntries of a term are counted. They lie in the order of tokens, which are spread evenly: how far they reach says how many there are in all.
	probeEntries = sizes.Vary("indexing.probeEntries", 64, 1)
	// probeRangeEntries of a range of terms are counted. One with more comes after any single term, whose entries need no sorting.
	probeRangeEntries = sizes.Vary("indexing.probeRangeEntries", 4096, 1)
)

// Narrowest picks the lead that has the fewest entries on this node, by a bounded look at each; of equal ones the first. Any is right, so errors only make a lead look wide.
// Single terms should come first: no range is counted further than the best before it.
//
// Rejected: sizes on disk, which don't show memtables, nor less than a block.
func (si *Indexes) Narrowest(leads []storeapi.Lead) (best int) {
	if si.Enter() != nil {
		return 0
	}
	defer si.Leave()
	fewest := math.Inf(1)
	for i := 0; i < len(leads) && fewest > 1; i++ {
		if x := si.Tables.Load().Indexes[leads[i].Match.Index]; x != nil && x.Ready.Load() {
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
	if si.Enter() != nil {
		return math.MaxFloat64
	}
	defer si.Leave()
	if x := si.Tables.Load().Indexes[lead.Match.Index]; x != nil && x.Ready.Load() {
		return si.probe(x, lead, most, math.Inf(1))
	}
	return math.MaxFloat64
}

// Stride skips some of this node's entries in a range of terms, from its start or its end. It returns the term of the
// first entry and of the one after those skipped. Each is nil if there is none. ok is false unless the index is ready.
func (si *Indexes) Stride(lead storeapi.Lead, reverse bool, skip int) (first, next []byte, ok bool) {
	if si.Enter() != nil {
		return nil, nil, false
	}
	defer si.Leave()
	m := core.Matcher{Index: si.Tables.Load().Indexes[lead.Match.Index]}
	if m.Index == nil || !m.Index.Ready.Load() {
		return nil, nil, false
	}
	if lead.Between == nil {
		return nil, nil, true
	}
	m.Between(lead.Between)
	it, err := core.OpenEntries(si.DB, si.ViewDead(si.DB, m.Index.ID), m.Term, m.End, reverse)
	if err != nil {
		return nil, nil, false
	}
	valid := it.First(m.Term, m.End)
	if valid {
		_, first, _ = keys.Parse(nil, it.Key())
	}
	for ; skip > 0 && valid; skip-- {
		valid = it.Following()
	}
	if valid {
		_, next, _ = keys.Parse(nil, it.Key())
	}
	return first, next, it.Close() == nil
}

// probe estimates a lead's entries, if they are fewer than enough. It counts at most so many of a range.
func (si *Indexes) probe(x *core.Index, lead storeapi.Lead, most, enough float64) (n float64) {
	m := core.Matcher{Index: x}
	if lead.Between != nil {
		m.Between(lead.Between)
	} else {
		m.Term, most = x.AppendTerm(nil, lead.Match.Value), float64(probeEntries)
		m.End = keys.AppendPrefixEnd(nil, m.Term)
	}
	if !m.Wants(m.Term) {
		return 0
	}
	it, err := core.OpenEntries(si.DB, si.ViewDead(si.DB, x.ID), m.Term, m.End, false)
	if err != nil {
		return math.MaxFloat64
	}
	valid := it.First(m.Term, m.End)
	for ; valid && n < min(most, enough); valid = it.Following() {
		n++
	}
	switch {
	case !valid:
	case lead.Between != nil:
		n = math.MaxFloat64
	default:
		n *= math.MaxUint64 / (1 + float64(binary.BigEndian.Uint64(it.Key()[len(m.Term)+1:])))
	}
	if it.Close() != nil {
		return math.MaxFloat64
	}
	return n
}

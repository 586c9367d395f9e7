package row

import (
	"math"
	"slices"
)

// Horizon is how far a table's past is settled: three write timestamps, which antientropy/purge raises one after the other to the same value.
//
// Invariant: Agreed <= Sealed <= Closed.
type Horizon struct {
	Closed int64  // coordinators refuse what clients write at or below it
	Sealed int64  // replicas take what is at or below it from each other alone
	Agreed int64  // all replicas hold the same at or below it, so that deletions there have nothing left to do
	Epoch  uint64 // of the metadata entry that raised Agreed last
}

// NoHorizon is that of a table of which nothing was ever purged.
var NoHorizon = Horizon{Closed: NoDeletion, Sealed: NoDeletion, Agreed: NoDeletion}

// Horizons are those of all tables. Immutable; the zero value has none.
type Horizons struct {
	Epoch  uint64 // of the metadata entry that changed any last
	Tables map[StorageID]Horizon
}

// Of gives a table's.
func (h *Horizons) Of(id StorageID) Horizon {
	if found, ok := h.Tables[id]; ok {
		return found
	}
	return NoHorizon
}

// Never is above all timestamps.
const Never int64 = math.MaxInt64

// minTimestamp is the oldest timestamp in the row, deletion included; Never when empty.
func (v View) minTimestamp() int64 {
	var x Index
	x.read(v)
	if x.deletion != NoDeletion {
		return x.deletion // every cell is above it
	}
	if x.n == 0 {
		return Never
	}
	oldest := x.base
	for i, attr := range x.attrs {
		if attr&attrTime != 0 {
			oldest = min(oldest, x.timestamp(i))
		}
	}
	return oldest
}

// oldestDeletion is that of the partition or of a range; Never: there is none.
func (h *Header) oldestDeletion() int64 {
	if h.Deletion != NoDeletion {
		return h.Deletion // every range is above it
	}
	oldest := Never
	for i := range h.Ranges {
		oldest = min(oldest, h.Ranges[i].Timestamp)
	}
	return oldest
}

// deletionsAbove gives the header without its own deletions at or below a timestamp.
func (h Header) deletionsAbove(timestamp int64) Header {
	if h.Deletion <= timestamp {
		h.Deletion = NoDeletion
	}
	h.Ranges = slices.DeleteFunc(slices.Clone(h.Ranges), func(r RangeDeletion) bool { return r.Timestamp <= timestamp })
	return h
}

// MinTimestamp is the oldest timestamp of a cell or deletion; Never when there is none. REQUIRES: m was decoded or built, so that it is sound.
func (m *Mutation) MinTimestamp() int64 {
	oldest := Never
	if len(m.Header) > 0 {
		h, _ := DecodeHeader(m.Header)
		oldest = min(h.oldestDeletion(), h.Static.minTimestamp())
	}
	for i := range m.Rows {
		oldest = min(oldest, View(m.Rows[i].Fragment).minTimestamp())
	}
	return oldest
}

// Above gives a copy of a sound mutation without its cells and deletions at or below a timestamp.
func (m *Mutation) Above(timestamp int64) Mutation {
	h, _ := DecodeHeader(m.Header)
	h = h.deletionsAbove(timestamp)
	h.Static = Shadow(nil, h.Static, timestamp)
	above := Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key, Header: h.Append(nil)}
	for _, e := range m.Rows {
		if e.Fragment = Shadow(nil, e.Fragment, timestamp); len(e.Fragment) > 0 {
			above.Rows = append(above.Rows, e)
		}
	}
	return above
}

package row

import (
	"math"
	"slices"
)

// Horizon is how far the past of a span of a table's tokens is settled: three write timestamps, which antientropy/purge raises one after the other to the same value.
// A client's write at or below them reopens the span: all three go back to NoDeletion.
//
// Timestamps alone can't tell such a write from a stale copy of an earlier one, whose tombstone may be purged. So the write carries the epoch
// under which it was admitted (Mutation.Admitted), also in hints, logged batches and Paxos proposals.
//
// Invariants:
//  1. Agreed <= Sealed <= Closed.
//  2. No tombstone above max(Agreed, Fence) was ever purged.
//  3. A mutation that was admitted before epoch Settled, or that carries no epoch and is at or below Fence, was delivered before a seal.
type Horizon struct {
	Closed int64  // coordinators reopen the table before they admit a write at or below it
	Sealed int64  // replicas take what is at or below it from each other alone
	Agreed int64  // all replicas hold the same at or below it, so that deletions there have nothing left to do
	Epoch  uint64 // of the metadata entry that raised Agreed last

	// The other fields are zero until the first Reopen, or the first round that Advance begins.

	Changed uint64 // epoch of the entry that changed Closed last
	Settled uint64 // what Changed was when Agreed was last raised
	Fence   int64  // the highest Sealed that a reopening took back
	Purged  int64  // what Agreed was raised to last; a reopening leaves it
}

// HasEpochs reports whether Changed and the fields after it are in use.
func (h Horizon) HasEpochs() bool { return h.Changed != 0 }

// Needs is the metadata epoch that a replica must have applied to hide the same tombstones as a node with this horizon.
func (h Horizon) Needs() uint64 { return max(h.Epoch, h.Changed) }

// LastPurged is the timestamp of the last agreement, even if the table was reopened since.
func (h Horizon) LastPurged() int64 {
	if h.HasEpochs() {
		return h.Purged
	}
	return h.Agreed
}

// Raise returns the horizon one stage further, as the metadata entry of an epoch leaves it. It reports false if no stage leads to the timestamp.
func (h Horizon) Raise(to int64, epoch uint64) (Horizon, bool) {
	switch {
	case h.Agreed == h.Closed && to > h.Closed:
		h.Closed = to
		if h.HasEpochs() {
			h.Changed = epoch
		}
	case h.Sealed < h.Closed && to == h.Closed:
		h.Sealed = to
	case h.Agreed < h.Sealed && to == h.Sealed:
		h.Agreed, h.Epoch = to, epoch
		if h.HasEpochs() {
			h.Settled, h.Purged = h.Changed, to
		}
	default:
		return h, false
	}
	return h, true
}

// Advance is Raise for a round that may leave out some tokens or members. It always records the epoch of the close, by
// which acceptors recognize a coordinator that missed it. It drops a fence that the agreement has passed, so that spans
// with different pasts become equal in a common round.
func (h Horizon) Advance(to int64, epoch uint64) (Horizon, bool) {
	next, ok := h.Raise(to, epoch)
	if next.Closed != h.Closed {
		next.Changed, next.Fence, next.Purged = epoch, h.fence(), h.LastPurged()
	}
	if next.Agreed != h.Agreed && next.HasEpochs() && next.Fence <= next.Agreed {
		next.Fence = NoDeletion
	}
	return next, ok
}

// InRound reports whether a round has begun and not ended.
func (h Horizon) InRound() bool { return h.Agreed < h.Closed }

// Reopen returns the horizon that admits every timestamp again, as the metadata entry of an epoch leaves it. A round under way is abandoned.
func (h Horizon) Reopen(epoch uint64) Horizon {
	h.Fence, h.Purged = max(h.fence(), h.Sealed), h.LastPurged()
	h.Closed, h.Sealed, h.Agreed, h.Changed = NoDeletion, NoDeletion, NoDeletion, epoch
	return h
}

func (h Horizon) fence() int64 {
	if h.HasEpochs() {
		return h.Fence
	}
	return NoDeletion
}

// Admit returns the Mutation.Admitted of a client's write with the given oldest timestamp. It reports false if the table has to be reopened first.
func (h Horizon) Admit(oldest int64) (admitted uint64, open bool) {
	if oldest <= h.fence() {
		admitted = h.Changed
	}
	return admitted, oldest > h.Closed
}

// Stale returns the timestamp up to which a mutation with the given Admitted is a copy from before a reopening, which replicas have to ignore.
func (h Horizon) Stale(admitted uint64) int64 {
	if admitted != 0 && admitted >= h.Settled {
		return NoDeletion
	}
	return h.fence()
}

// Awaits reports whether a mutation has to reach a replica before the round under way is sealed, because replicas will ignore some of it later.
func (h Horizon) Awaits(oldest int64, admitted uint64) bool {
	return oldest <= h.Closed || admitted != 0 && admitted < h.Changed
}

// NoHorizon is that of a table of which nothing was ever purged.
var NoHorizon = Horizon{Closed: NoDeletion, Sealed: NoDeletion, Agreed: NoDeletion}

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
	above := Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key, Header: h.Append(nil), Admitted: m.Admitted, ID: m.ID}
	for _, e := range m.Rows {
		if e.Fragment = Shadow(nil, e.Fragment, timestamp); len(e.Fragment) > 0 {
			above.Rows = append(above.Rows, e)
		}
	}
	return above
}

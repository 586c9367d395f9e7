package metalog

import (
	"maps"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Raise takes a table's horizon one stage further: the first of Closed, Sealed and Agreed that is below To is raised to it.
type Raise struct {
	Table row.StorageID
	From  row.Horizon // what the proposer saw: an entry is void at any other
	To    int64
	// Tokens are those that an EntryRaiseSpans raises. An EntryHorizons raises all.
	Tokens row.Spans[bool] `msgpack:"-"`
	// Turn tells the proposer that the raise belongs into an EntryTurn. It is not encoded.
	Turn bool `msgpack:"-"`
}

// Agrees reports whether the raise is a round's last.
func (r *Raise) Agrees() bool { return r.From.Sealed == r.To }

// raise applies an EntryHorizons. What its proposer has asked all members holds for one ring, on which nothing moves.
func raise(s *State, e *Entry) (*State, error) {
	if e.Ring != s.RingEpoch || s.Moving() {
		return nil, invalid("the ring has changed since epoch %d", e.Ring)
	}
	next := *s
	next.Horizons, next.Attendance = s.Horizons.Next(s.Epoch+1), maps.Clone(s.Attendance)
	for _, r := range e.Raises {
		h := s.Horizons.Of(r.Table)
		if h != r.From || s.Horizons.Split[r.Table] != nil {
			return nil, invalid("the purge horizon of storage %d has changed", r.Table)
		}
		h, ok := h.Raise(r.To, s.Epoch+1)
		if !ok {
			return nil, invalid("the purge horizon of storage %d cannot be set to %d", r.Table, r.To)
		}
		next.Horizons.Tables[r.Table] = h
	}
	next.forgetDroppedHorizons()
	return &next, nil
}

// reopen reopens some tokens. It needs nothing of the members, so it is valid while some are down and while ranges move. For a table that
// is open it has no effect, and no entry is made: writes that race for a reopening cause one entry together.
func reopen(s *State, table row.StorageID, tokens vnodes.Range) *State {
	next, before := *s, s.Horizons.Spans(table)
	if t, ok := s.Catalog.TableByStorage(table); ok && t.Series != nil {
		return &next // its replicas have dropped the write timestamps below the horizon
	}
	after := row.Combine(before, row.TokensOf(tokens), func(h row.Horizon, chosen bool) row.Horizon {
		if chosen && h.Closed != row.NoDeletion {
			return h.Reopen(s.Epoch + 1)
		}
		return h
	})
	if !slices.Equal(before, after) {
		next.Horizons = s.Horizons.Next(s.Epoch + 1)
		next.Horizons.Set(table, after)
	}
	return &next
}

// raisesReopened reports whether an entry has a horizon that releases before version 10 can't read.
func (e *Entry) raisesReopened() bool {
	return e.Kind == EntryHorizons && slices.ContainsFunc(e.Raises, func(r Raise) bool { return r.From.HasEpochs() })
}

// A table's horizon is five uvarints: storage id, closed, sealed, agreed (in two's complement), epoch. A horizon with epochs
// has five more in front: 0, which is no storage id, then changed, settled, fence, purged.
func appendHorizon(dst []byte, id row.StorageID, h row.Horizon) []byte {
	if h.HasEpochs() {
		for _, n := range []uint64{0, h.Changed, h.Settled, uint64(h.Fence), uint64(h.Purged)} {
			dst = appendNumber(dst, n)
		}
	}
	for _, n := range []uint64{uint64(id), uint64(h.Closed), uint64(h.Sealed), uint64(h.Agreed), h.Epoch} {
		dst = appendNumber(dst, n)
	}
	return dst
}

func (r *reader) timestamp() int64 { return int64(r.number(math.MaxUint64)) }

func (r *reader) storage() row.StorageID { return row.StorageID(r.number(math.MaxUint32)) }

func (r *reader) horizon() (id row.StorageID, h row.Horizon) {
	if id = r.storage(); id == 0 {
		h = row.Horizon{Changed: r.number(math.MaxUint64), Settled: r.number(math.MaxUint64), Fence: r.timestamp(), Purged: r.timestamp()}
		if id = r.storage(); id == 0 || !h.HasEpochs() {
			r.fail("reopened horizon")
		}
	}
	h.Closed, h.Sealed, h.Agreed = r.timestamp(), r.timestamp(), r.timestamp()
	h.Epoch = r.number(math.MaxUint64)
	return id, h
}

func appendRaises(dst []byte, list []Raise) []byte {
	dst = appendNumber(dst, uint64(len(list)))
	for _, r := range list {
		dst = appendNumber(appendHorizon(dst, r.Table, r.From), uint64(r.To))
	}
	return dst
}

func (r *reader) raises() (list []Raise) {
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		id, from := r.horizon()
		list = append(list, Raise{Table: id, From: from, To: r.timestamp()})
	}
	return list
}

func appendHorizons(dst []byte, h row.Horizons) []byte {
	dst = appendNumber(appendNumber(dst, h.Epoch), uint64(len(h.Tables)))
	for _, id := range slices.Sorted(maps.Keys(h.Tables)) {
		dst = appendHorizon(dst, id, h.Tables[id])
	}
	return dst
}

func (r *reader) horizons() row.Horizons {
	all := row.Horizons{Epoch: r.number(math.MaxUint64), Tables: map[row.StorageID]row.Horizon{}}
	for n, last := r.count(), row.StorageID(0); n > 0 && r.Err == nil; n-- {
		id, h := r.horizon()
		if id <= last {
			r.fail("order of horizons")
		}
		all.Tables[id], last = h, id
	}
	return all
}

// horizonEntry reads the body of an entry that changes horizons.
func (r *reader) horizonEntry(e *Entry) {
	switch e.Kind {
	case EntryReopen:
		e.Table = r.storage()
	case EntryReopenToken:
		e.Table, e.Token = r.storage(), vnodes.Token(r.number(math.MaxUint64))
	case EntryConfirm:
		r.confirmations(e)
	default:
		if e.Ring, e.Raises = r.number(math.MaxUint64), r.raises(); e.Kind != EntryHorizons {
			r.raisedSpans(e)
		}
	}
}

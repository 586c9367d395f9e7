package metalog

import (
	"maps"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Raise takes a table's horizon one stage further: the first of Closed, Sealed and Agreed that is below To is raised to it.
type Raise struct {
	Table row.StorageID
	From  row.Horizon // what the proposer saw: an entry is void at any other
	To    int64
}

// raise applies an EntryHorizons. What its proposer has asked all members holds for one ring, on which nothing moves.
func raise(s *State, e *Entry) (*State, error) {
	if e.Ring != s.RingEpoch || s.Moving() {
		return nil, invalid("the ring has changed since epoch %d", e.Ring)
	}
	next := *s
	next.Horizons = row.Horizons{Epoch: s.Epoch + 1, Tables: map[row.StorageID]row.Horizon{}}
	maps.Copy(next.Horizons.Tables, s.Horizons.Tables)
	for _, r := range e.Raises {
		h := s.Horizons.Of(r.Table)
		switch {
		case h != r.From:
			return nil, invalid("the horizon of storage %d has changed", r.Table)
		case h.Agreed == h.Closed && r.To > h.Closed:
			h.Closed = r.To
		case h.Sealed < h.Closed && r.To == h.Closed:
			h.Sealed = r.To
		case h.Agreed < h.Sealed && r.To == h.Sealed:
			h.Agreed, h.Epoch = r.To, s.Epoch+1
		default:
			return nil, invalid("the horizon of storage %d can't go to %d", r.Table, r.To)
		}
		next.Horizons.Tables[r.Table] = h
	}
	maps.DeleteFunc(next.Horizons.Tables, func(id row.StorageID, _ row.Horizon) bool {
		_, exists := s.Catalog.TableByStorage(id)
		return !exists
	})
	return &next, nil
}

// A table's horizon is five uvarints: storage id, closed, sealed, agreed (in two's complement), epoch.
func appendHorizon(dst []byte, id row.StorageID, h row.Horizon) []byte {
	for _, n := range []uint64{uint64(id), uint64(h.Closed), uint64(h.Sealed), uint64(h.Agreed), h.Epoch} {
		dst = appendNumber(dst, n)
	}
	return dst
}

func (r *reader) timestamp() int64 { return int64(r.number(math.MaxUint64)) }

func (r *reader) horizon() (row.StorageID, row.Horizon) {
	return row.StorageID(r.number(math.MaxUint32)), row.Horizon{Closed: r.timestamp(), Sealed: r.timestamp(), Agreed: r.timestamp(), Epoch: r.number(math.MaxUint64)}
}

func appendRaises(dst []byte, list []Raise) []byte {
	dst = appendNumber(dst, uint64(len(list)))
	for _, r := range list {
		dst = appendNumber(appendHorizon(dst, r.Table, r.From), uint64(r.To))
	}
	return dst
}

func (r *reader) raises() (list []Raise) {
	for n := r.count(); n > 0 && r.err == nil; n-- {
		id, from := r.horizon()
		list = append(list, Raise{id, from, r.timestamp()})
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
	for n, last := r.count(), row.StorageID(0); n > 0 && r.err == nil; n-- {
		id, h := r.horizon()
		if id <= last {
			r.fail("order of horizons")
		}
		all.Tables[id], last = h, id
	}
	return all
}

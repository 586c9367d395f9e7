package storage

import (
	"cmp"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// admitClass is admit for a write that may use the reserve.
func (s *spaceGuard) admitClass(class storeapi.WriteClass) error {
	switch class {
	case storeapi.Deleting:
		return s.admitFreeing(eighthsToDelete)
	case storeapi.Decided:
		return s.admitFreeing(eighthsForLogs)
	}
	return s.admit()
}

// Reserve admits writes to the disks of an Engine.
type Reserve struct{ e *Engine }

// ReserveOf returns the Reserve of an engine.
func ReserveOf(e *Engine) Reserve { return Reserve{e} }

// Admit returns ErrDiskFull if the data directory or a table's tablespace has no room for a class of writes.
// The id 0 stands for the data directory alone.
func (r Reserve) Admit(id row.StorageID, class storeapi.WriteClass) error {
	if l := r.e.placement.layout.Load(); l != nil && l.guards[id] != nil {
		return cmp.Or(r.e.space.admitClass(class), l.guards[id].admitClass(class))
	}
	return r.e.space.admitClass(class)
}

// FitsDecided reports whether Decided writes of some size would leave room for sweeps and compactions.
func (r Reserve) FitsDecided(bytes uint64) bool {
	s := &r.e.space
	return !s.watched || s.freeNow() >= bytes+s.floor/8*eighthsToSweep
}

// ApplyDecided is ApplyWith for Decided writes.
func (r Reserve) ApplyDecided(ms []row.Mutation, pairs []storeapi.Pair, done func(error)) {
	r.e.apply(storeapi.Decided, ms, nil, pairs, done)
}

// admitWrite admits mutations that have at least some class. It reads their cells only if a disk is full.
func (r Reserve) admitWrite(least storeapi.WriteClass, ms []row.Mutation, hasPoints bool) error {
	if hasPoints {
		if err := r.e.space.admit(); err != nil {
			return err
		}
	}
	for len(ms) > 0 {
		id, n := ms[0].Storage, 1
		for n < len(ms) && ms[n].Storage == id {
			n++
		}
		if r.Admit(id, storeapi.Growing) != nil {
			class := storeapi.Decided
			for i := range n {
				class = min(class, r.e.space.classOf(&ms[i]))
			}
			if hasPoints { // the mutations are only the headers of their series
				class = storeapi.Growing
			}
			if err := r.Admit(id, max(class, least)); err != nil {
				return err
			}
		}
		ms = ms[n:]
	}
	return nil
}

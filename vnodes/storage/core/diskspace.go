package core

import (
	"cmp"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// watchSpace follows the free space. room is told when there is room again.
func (e *Store) watchSpace(room func()) {
	s := &e.Space
	ticker := time.NewTicker(space.Period)
	defer ticker.Stop()
	var idle idleFlush
	for {
		select {
		case <-e.Stopping:
			return
		case <-ticker.C:
			idle.look(e)
		case <-s.Look:
		}
		if was, now := s.Full.Load(), s.Check(); was != now {
			e.Logger.Warn("storage: free disk space crossed the "+
				"reserve threshold", "writes_refused", now, "free_bytes", s.Free.Load(), "floor_bytes", s.Floor, "dir", s.Dir)
			if !now && room != nil {
				room()
			}
		}
	}
}

func (o *Options) Floor() uint64 {
	return cmp.Or(o.DiskFloor, uint64(o.withMemTables(space.DefaultFloor)))
}

// Room says why nothing that can be done without may be written to this disk now; nil: there is room.
func (e *Store) Room() error { return e.Space.Admit() }

// FreeBytes is what was free on the disk a moment ago.
func (e *Store) FreeBytes() uint64 { return e.Space.Free.Load() }

// Spare is how many bytes more the disk takes before writes are refused; false: its file system doesn't tell.
func (e *Store) Spare() (uint64, bool) {
	return max(e.Space.Free.Load(), e.Space.Floor) - e.Space.Floor, e.Space.Watched
}

// FileBytes is what the store's SSTables and blob files take, without its logs; 0 once it is closed.
func (e *Store) FileBytes() uint64 {
	if e.Enter() != nil {
		return 0
	}
	defer e.Leave()
	m := e.DB.Metrics()
	return uint64(m.Total().TablesSize) + m.BlobFiles.LiveSize
}

// AdmitTable refuses a write to a table whose tablespace is full. Its files would otherwise fill the data directory, and
// stop the writes to all tables.
func (e *storeState) AdmitTable(id row.StorageID) error {
	if g := e.Hooks.Tablespaces.GuardOf(id); g != nil {
		return g.Admit()
	}
	return nil
}

// reportNoSpace logs that the store can't go on until some space is free.
func (e *storeState) reportNoSpace(err error) {
	last, now := e.noSpace.Load(), time.Now()
	if (last == nil || now.Sub(*last) >= noSpaceReport) && e.noSpace.CompareAndSwap(last, &now) {
		e.Logger.Error("storage: the disk is full; waiting for space: delete other files, or enlarge the disk", "dir", e.Dir, "err", err)
	}
}

// noSpaceReport is how often the log repeats that the store waits for space.
const noSpaceReport = 30 * time.Second

// Reserve admits writes to the disks of a Store.
type Reserve struct{ e *Store }

// Reserve returns what admits writes to the disks.
func (e *Store) Reserve() Reserve { return Reserve{e} }

// Admit returns ErrDiskFull if the data directory or a table's tablespace has no room for a class of writes.
// The id 0 stands for the data directory alone.
func (r Reserve) Admit(id row.StorageID, class storeapi.WriteClass) error {
	if g := r.e.Hooks.Tablespaces.GuardOf(id); g != nil {
		return cmp.Or(r.e.Space.AdmitClass(class), g.AdmitClass(class))
	}
	return r.e.Space.AdmitClass(class)
}

// FitsDecided reports whether Decided writes of some size would leave room for sweeps and compactions.
func (r Reserve) FitsDecided(bytes uint64) bool {
	s := &r.e.Space
	return !s.Watched || s.FreeNow() >= bytes+s.Floor/8*space.EighthsToSweep
}

// ApplyDecided is ApplyWith for Decided writes.
func (r Reserve) ApplyDecided(ms []row.Mutation, pairs []storeapi.Pair, done func(error)) {
	r.e.apply(storeapi.Decided, ms, nil, pairs, done)
}

// admitWrite admits mutations that have at least some class. It reads their cells only if a disk is full.
func (r Reserve) admitWrite(least storeapi.WriteClass, ms []row.Mutation, hasPoints bool) error {
	if hasPoints {
		if err := r.e.Space.Admit(); err != nil {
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
				class = min(class, r.e.classOf(&ms[i]))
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

// ApplyParts writes the results of row.Mutation.Split, as many at a time as Apply accepts, and waits for them.
func (e *Store) ApplyParts(parts []row.Mutation) error {
	return e.Reserve().applyParts(storeapi.Growing, parts)
}

// ApplyHealed is ApplyParts for rows that take the place of damaged ones. They may use a part of the reserve.
func (r Reserve) ApplyHealed(parts []row.Mutation) error {
	if err := r.e.Space.AdmitFreeing(space.EighthsToHeal); err != nil {
		return err
	}
	return r.applyParts(storeapi.Deleting, parts)
}

func (r Reserve) applyParts(least storeapi.WriteClass, parts []row.Mutation) error {
	done := make(chan error, 1)
	for len(parts) > 0 {
		n := row.Together(parts)
		r.e.apply(least, parts[:n], nil, nil, func(err error) { done <- err })
		if err := <-done; err != nil {
			return err
		}
		parts = parts[n:]
	}
	return nil
}

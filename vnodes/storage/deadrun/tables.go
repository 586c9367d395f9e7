package deadrun

import (
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

var (
	// maxDeadTables bounds the tables and indexes with dead runs. One more replaces the least recently read of them,
	// if the engine has served idleReads since.
	maxDeadTables = sizes.Vary("deadrun.maxDeadTables", 64, 1)
	idleReads     = sizes.Vary[uint64]("deadrun.idleReads", 4096, 8)
	// maxRunBytes bounds all runs together, maxRunListBytes one list, and MaxChangeLogBytes the log of one table.
	maxRunBytes       = 4 * maxRunListBytes
	maxRunListBytes   = sizes.Vary("deadrun.maxRunListBytes", 8<<20, 256)
	MaxChangeLogBytes = sizes.Vary("deadrun.MaxChangeLogBytes", 512<<10, 256)
)

// Tables knows which tables and indexes have dead runs.
type Tables struct {
	byID     atomic.Pointer[map[row.StorageID]*Runs] // immutable; changed under mu
	starting atomic.Bool                             // a reader is in Track

	mu        sync.Mutex
	suspended []row.StorageID
}

func (t *Tables) all() map[row.StorageID]*Runs {
	if m := t.byID.Load(); m != nil {
		return *m
	}
	return nil
}

// Of returns the runs of a table or index, or nil.
func (t *Tables) Of(id row.StorageID) *Runs { return t.all()[id] }

// set replaces the runs of a table; nil removes them. REQUIRES: mu is held.
func (t *Tables) set(id row.StorageID, runs *Runs) {
	next := map[row.StorageID]*Runs{}
	maps.Copy(next, t.all())
	if old := next[id]; old != nil {
		old.retire()
	}
	if next[id] = runs; runs == nil {
		delete(next, id)
	}
	for _, d := range next {
		d.maxBytes.Store(int64(min(maxRunListBytes, maxRunBytes/int(runLevels)/len(next))))
	}
	t.byID.Store(&next)
}

// Suspend precedes a change that is no batch. The table loses its runs, and gets none until end is called.
func (t *Tables) Suspend(id row.StorageID) (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.suspended = append(t.suspended, id); t.all()[id] != nil {
		t.set(id, nil)
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		i := slices.Index(t.suspended, id)
		t.suspended = slices.Delete(t.suspended, i, i+1)
	}
}

// makeRoom reports whether a table may get runs now. reads is the engine's number of reads.
func (t *Tables) makeRoom(id row.StorageID, reads uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := t.all()
	if all[id] != nil || slices.Contains(t.suspended, id) {
		return false
	}
	if len(all) < maxDeadTables {
		return true
	}
	oldest, used := id, reads
	for other, d := range all {
		if at := d.used.Load(); at < used {
			oldest, used = other, at
		}
	}
	if reads-used >= idleReads {
		t.set(oldest, nil)
	}
	return len(t.all()) < maxDeadTables
}

// Track lets a table or index have dead runs, if there is room. reads is the engine's number of reads. lockWriters
// must wait until the running writes are visible, and keep others out until its result is called.
func (t *Tables) Track(id row.StorageID, reads uint64, lockWriters func() (unlock func())) {
	if t.starting.Swap(true) {
		return
	}
	defer t.starting.Store(false)
	if !t.makeRoom(id, reads) {
		return
	}
	defer lockWriters()() // so each write is either visible already, or will find the runs
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.suspended, id) {
		runs := &Runs{}
		runs.used.Store(reads)
		t.set(id, runs)
	}
}

// pendingChange is the first change of a write to one table.
type pendingChange struct {
	runs   *Runs
	number uint64
}

// Pending is a write that is about to become visible.
type Pending []pendingChange

// End says that the write is visible, or has failed.
func (p Pending) End() {
	for _, c := range p {
		c.runs.end(c.number)
	}
}

func (p Pending) with(runs *Runs, c keyChange) Pending {
	first := !slices.ContainsFunc(p, func(other pendingChange) bool { return other.runs == runs })
	if number := runs.note(c, first); first {
		return append(p, pendingChange{runs, number})
	}
	return p
}

// BeginBatch precedes a batch of rows, headers and index entries. REQUIRES: a stripe is held until it is visible.
func (t *Tables) BeginBatch(b *pebble.Batch) (p Pending) {
	all := t.all()
	if len(all) == 0 || b == nil {
		return nil
	}
	for r := b.Reader(); ; {
		_, key, value, ok, _ := r.Next() // this process has encoded the batch
		if !ok {
			return p
		}
		runs := all[keys.TableOfBound(key)]
		if runs == nil {
			continue
		}
		p = p.with(runs, writeOf(key))
		if n := keys.Split(key); n < len(key) && key[n] == keys.MarkerHeader {
			if from, to, ok := deletedSpan(key[:n], value); ok {
				p = p.with(runs, removalOf(from, to))
			}
		}
	}
}

// BeginRemoval precedes the deletion of an index entry. REQUIRES: a stripe is held until it is visible.
func (t *Tables) BeginRemoval(key []byte) (p Pending) {
	if runs := t.all()[keys.TableOf(key)]; runs != nil {
		c := writeOf(key)
		return p.with(runs, removalOf(c.from, c.to))
	}
	return nil
}

// BeginHiding precedes a change of what a table's reads leave out. A rising horizon spares the runs that it doesn't
// reach. was may be nil.
func (t *Tables) BeginHiding(id row.StorageID, was, next *row.Purge) (end func()) {
	runs := t.all()[id]
	if runs == nil || was == nil || next.Below(was) ||
		!slices.Equal(was.Dropped, next.Dropped) || !reflect.DeepEqual(was.Hidden, next.Hidden) {
		return t.Suspend(id)
	}
	var p Pending
	if was.Below(next) {
		c := keyChange{removes: true, horizon: row.NoDeletion}
		c.from, c.to = keys.TableSpan(id)
		for _, span := range next.Horizons() {
			c.horizon = max(c.horizon, span.Value)
		}
		p = p.with(runs, c)
	}
	return p.End
}

// Moment is a state of a table's dead runs.
type Moment struct {
	Runs *Runs  // nil: the table had none
	Seen uint64 // all changes up to this number were visible
}

// Moment returns the present state, for a cursor that is opened next.
func (d *Runs) Moment() Moment { return Moment{d, d.visible()} }

// Moments returns the present state of all tables, for a snapshot that is taken next.
func (t *Tables) Moments() (m map[row.StorageID]Moment) {
	for id, runs := range t.all() {
		if m == nil {
			m = map[row.StorageID]Moment{}
		}
		m[id] = runs.Moment()
	}
	return m
}

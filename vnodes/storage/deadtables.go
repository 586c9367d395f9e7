package storage

import (
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

var (
	// A table or index gets dead runs once a read passes trackFromSteps of Pebble's keys, and more than
	// trackFromRatio for each live entry.
	trackFromSteps = sizes.Vary("storage.trackFromSteps", 256, 2)
	trackFromRatio = sizes.Vary("storage.trackFromRatio", 4, 1)
	// maxDeadTables bounds the tables and indexes with dead runs. One more replaces the least recently read of them,
	// if the engine has served idleReads since.
	maxDeadTables = sizes.Vary("storage.maxDeadTables", 64, 1)
	idleReads     = sizes.Vary[uint64]("storage.idleReads", 4096, 8)
	// maxRunBytes bounds all runs together, maxRunListBytes one list, and maxChangeLogBytes the log of one table.
	maxRunBytes       = 4 * maxRunListBytes
	maxRunListBytes   = sizes.Vary("storage.maxRunListBytes", 8<<20, 256)
	maxChangeLogBytes = sizes.Vary("storage.maxChangeLogBytes", 512<<10, 256)
)

// deadTables knows which tables and indexes have dead runs.
type deadTables struct {
	byID     atomic.Pointer[map[row.StorageID]*deadRuns] // immutable; changed under mu
	starting atomic.Bool                                 // a reader is in trackDead

	mu        sync.Mutex
	suspended []row.StorageID
}

func (t *deadTables) all() map[row.StorageID]*deadRuns {
	if m := t.byID.Load(); m != nil {
		return *m
	}
	return nil
}

// set replaces the runs of a table; nil removes them. REQUIRES: mu is held.
func (t *deadTables) set(id row.StorageID, runs *deadRuns) {
	next := map[row.StorageID]*deadRuns{}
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

// suspend precedes a change that is no batch. The table loses its runs, and gets none until end is called.
func (t *deadTables) suspend(id row.StorageID) (end func()) {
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
func (t *deadTables) makeRoom(id row.StorageID, reads uint64) bool {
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

// trackDead lets a table or index have dead runs.
func (e *engineCore) trackDead(id row.StorageID) {
	t, reads := &e.dead, e.counts.reads.Load()
	if t.starting.Swap(true) {
		return
	}
	defer t.starting.Store(false)
	if !t.makeRoom(id, reads) {
		return
	}
	defer e.hot.lockAll()() // so each write is either visible already, or will find the runs
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.suspended, id) {
		runs := &deadRuns{}
		runs.used.Store(reads)
		t.set(id, runs)
	}
}

// pendingChange is the first change of a write to one table.
type pendingChange struct {
	runs   *deadRuns
	number uint64
}

// pendingChanges is a write that is about to become visible.
type pendingChanges []pendingChange

// end says that the write is visible, or has failed.
func (p pendingChanges) end() {
	for _, c := range p {
		c.runs.end(c.number)
	}
}

func (p pendingChanges) with(runs *deadRuns, c keyChange) pendingChanges {
	first := !slices.ContainsFunc(p, func(other pendingChange) bool { return other.runs == runs })
	if number := runs.note(c, first); first {
		return append(p, pendingChange{runs, number})
	}
	return p
}

// beginBatch precedes a batch of rows, headers and index entries. REQUIRES: a stripe is held until it is visible.
func (t *deadTables) beginBatch(b *pebble.Batch) (p pendingChanges) {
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

// beginRemoval precedes the deletion of an index entry. REQUIRES: a stripe is held until it is visible.
func (t *deadTables) beginRemoval(key []byte) (p pendingChanges) {
	if runs := t.all()[keys.TableOf(key)]; runs != nil {
		c := writeOf(key)
		return p.with(runs, removalOf(c.from, c.to))
	}
	return nil
}

// beginHiding precedes a change of what a table's reads leave out. A rising horizon spares the runs that it doesn't
// reach. was may be nil.
func (t *deadTables) beginHiding(id row.StorageID, was, next *row.Purge) (end func()) {
	runs := t.all()[id]
	if runs == nil || was == nil || next.Below(was) ||
		!slices.Equal(was.Dropped, next.Dropped) || !reflect.DeepEqual(was.Hidden, next.Hidden) {
		return t.suspend(id)
	}
	var p pendingChanges
	if was.Below(next) {
		c := keyChange{removes: true, horizon: row.NoDeletion}
		c.from, c.to = keys.TableSpan(id)
		for _, span := range next.Horizons() {
			c.horizon = max(c.horizon, span.Value)
		}
		p = p.with(runs, c)
	}
	return p.end
}

// deadMoment is a state of a table's dead runs.
type deadMoment struct {
	runs *deadRuns // nil: the table had none
	seen uint64    // all changes up to this number were visible
}

// moments returns the present state of all tables, for a snapshot that is taken next.
func (t *deadTables) moments() (m map[row.StorageID]deadMoment) {
	for id, runs := range t.all() {
		if m == nil {
			m = map[row.StorageID]deadMoment{}
		}
		m[id] = deadMoment{runs, runs.visible()}
	}
	return m
}

// deadView is one read's access to the dead runs of a table or index. The zero value has no runs.
type deadView struct {
	deadMoment
	core   *engineCore
	id     row.StorageID
	glance glance
}

// viewDead precedes the opening of a cursor. e may be nil.
func (e *engineCore) viewDead(from source, id row.StorageID) deadView {
	if e == nil {
		return deadView{}
	}
	v, runs := deadView{core: e, id: id}, e.dead.all()[id]
	if runs == nil || !fault.DeadRuns.Allowed() {
		return v
	}
	runs.used.Store(e.counts.reads.Load())
	v.glance = e.doubt.glance(&e.doubt.all)
	switch from := from.(type) {
	case *pebble.DB:
		v.deadMoment = deadMoment{runs, runs.visible()}
	case *pinSource:
		v.deadMoment = from.dead[id]
	}
	return v
}

// end counts the steps of a cursor that has found some live entries. If the read could have skipped most of these
// steps, the table gets dead runs.
func (v *deadView) end(cur *pebbleCursor, live int, couldSkip bool) {
	if v.core == nil {
		return
	}
	steps := cur.steps()
	v.core.counts.steps.Add(uint64(steps))
	if couldSkip && v.runs == nil && steps >= trackFromSteps && steps > trackFromRatio*live {
		v.core.trackDead(v.id)
	}
}

// inDoubt reports whether a partition may have a write that is not durable.
func (v *deadView) inDoubt(token vnodes.Token) bool {
	return v.core.doubt.slots[doubtSlot(v.id, token)].word.Load()&doubtMask != 0
}

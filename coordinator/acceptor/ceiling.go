package acceptor

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// A promise up to its table's ceiling is answered before it is synced. ../txn/PROMISES.md has the design, and
// forgotten.go what follows a crash.

const (
	// CeilingSince is the cluster version from which ceilings are stored. An earlier release would ignore them.
	CeilingSince = 17
	// CeilingPeriod is how often the ceilings of busy tables are raised, each time to ceilingLead ahead of the clock.
	CeilingPeriod = 500 * time.Millisecond
	ceilingLead   = 2 * CeilingPeriod
	// busyPromises is the number of promises in a period from which a ceiling saves more syncs than it costs.
	busyPromises = 3
)

// bounds are times of ballots that apply to all partitions of a table. 0 stands for none.
type bounds struct {
	Ceiling   uint64 // promises up to it need not be synced
	Floor     uint64 // ballots up to it are refused
	Forgotten uint64 // promises up to it may be missing; at most Floor
}

// forget notes that promises up to a time may be missing.
func (b bounds) forget(upTo uint64) bounds {
	b.Floor, b.Forgotten = max(b.Floor, upTo), max(b.Forgotten, upTo)
	return b
}

// tableBounds is stored in one system entry, which is absent if no table has bounds:
//
//	| version 1 | for each table: storage id 4 | ceiling 8 | floor 8 | forgotten 8 |   (big-endian)
type tableBounds map[row.StorageID]bounds

const (
	boundsKey     = "paxos/bounds"
	boundsVersion = 1
)

type storedBounds struct {
	Table  row.StorageID
	Bounds bounds
}

func (all tableBounds) encode() []byte {
	if len(all) == 0 {
		return nil
	}
	raw := []byte{boundsVersion}
	for _, id := range slices.Sorted(maps.Keys(all)) {
		raw, _ = binary.Append(raw, binary.BigEndian, storedBounds{id, all[id]}) // of fixed size
	}
	return raw
}

func decodeBounds(raw []byte) (tableBounds, error) {
	all := tableBounds{}
	for at := 1; at < len(raw); {
		var one storedBounds
		size, err := binary.Decode(raw[at:], binary.BigEndian, &one)
		if err != nil || raw[0] != boundsVersion {
			return nil, fmt.Errorf("the ceilings of Paxos ballots: %w", row.ErrCorrupt)
		}
		all[one.Table], at = one.Bounds, at+size
	}
	return all, nil
}

// boundStore has the bounds of all tables.
//
// Invariant: a published ceiling is at most the synced one. So if a written promise is seen to be below the published
// ceiling, a crash keeps the promise or the ceiling: the write that lowers the ceiling comes later in the commit log.
type boundStore struct {
	store     Store
	published atomic.Pointer[tableBounds] // immutable
	writing   chan struct{}               // holds a token during a change
}

func (s *boundStore) all() tableBounds { return *s.published.Load() }

func (s *boundStore) of(id row.StorageID) bounds { return s.all()[id] }

// change edits a copy of the bounds, and returns once that is synced and published.
func (s *boundStore) change(edit func(tableBounds)) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	next, meanwhile := maps.Clone(s.all()), maps.Clone(s.all())
	edit(next)
	if maps.DeleteFunc(next, func(_ row.StorageID, b bounds) bool { return b == bounds{} }); maps.Equal(next, meanwhile) {
		return nil
	}
	for id, b := range meanwhile {
		b.Ceiling = min(b.Ceiling, next[id].Ceiling)
		meanwhile[id] = b
	}
	s.published.Store(&meanwhile)
	if err := s.store.PutSystem(storage.Pair{Key: boundsKey, Value: next.encode()}); err != nil {
		return err
	}
	s.published.Store(&next)
	return nil
}

// LoadCeilings reads the bounds of the last process. A ceiling among them means that the process has crashed.
// REQUIRES: the acceptor has had no request yet.
func (a *Acceptor) LoadCeilings() error {
	raw, err := a.Store.GetSystem(boundsKey)
	if err != nil {
		return err
	}
	all, err := decodeBounds(raw)
	if err != nil {
		return err
	}
	for id, b := range all {
		all[id] = bounds{Floor: b.Floor, Forgotten: b.Forgotten}.forget(b.Ceiling)
	}
	a.bounds.published.Store(&all)
	return nil
}

// demand counts the promises of a period that a ceiling would spare their sync.
type demand struct {
	wake chan struct{} // a table has had its first promise

	mu      sync.Mutex
	byTable map[row.StorageID]int
}

func (d *demand) note(id row.StorageID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byTable[id]++; d.byTable[id] == 1 {
		background.Signal(d.wake)
	}
}

// takeBusy ends a period, and returns its busy tables.
func (d *demand) takeBusy() (busy []row.StorageID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, promises := range d.byTable {
		if promises >= busyPromises {
			busy = append(busy, id)
		}
	}
	clear(d.byTable)
	return busy
}

// keepCeilings gives busy tables a ceiling and removes the others, until ctx ends. Then it removes all.
func (a *Acceptor) keepCeilings(ctx context.Context) {
	counting := false
	step := func(_ context.Context, run *background.Run) error {
		if !counting {
			counting = true
			run.Skip()
			run.After(CeilingPeriod)
			return nil
		}
		busy := a.demand.takeBusy()
		if counting = len(busy) > 0; counting {
			run.After(CeilingPeriod)
		} else {
			run.WakeOn(a.demand.wake)
		}
		return a.setCeilings(busy)
	}
	background.Loop(ctx, background.Job{Name: "paxos_ceiling", Control: true, AtStart: true, Step: step})
	_ = a.setCeilings(nil) // after a failure, the next start takes this stop for a crash
}

func (a *Acceptor) setCeilings(busy []row.StorageID) error {
	var ceiling uint64
	if len(busy) > 0 && a.mayRaise() {
		ceiling = uint64(a.Clock.Now() + ceilingLead.Microseconds())
	}
	return a.bounds.change(func(all tableBounds) {
		for id, b := range all {
			if b.Ceiling = 0; b.Forgotten == 0 && int64(b.Floor) < a.since(a.RoundsKept) {
				b.Floor = 0 // loadForVoting refuses such old ballots anyway
			}
			all[id] = b
		}
		for _, id := range busy {
			b := all[id]
			b.Ceiling = ceiling
			all[id] = b
		}
	})
}

// mayRaise reports whether a crash under a ceiling would be over soon. A wrong clock would leave a floor far in the
// future, and a member that is down could not be asked for the forgotten promises.
func (a *Acceptor) mayRaise() bool {
	down := func(n *vnodes.Node) bool { return !a.Cluster.Alive(n.ID) }
	return a.ClockProven() && !slices.ContainsFunc(a.Cluster.View().Ring.Nodes(), down)
}

// never is a ceiling that no table has.
const never = ^uint64(0)

// ceilingFor returns the lowest ceiling under which a crash may lose a promise, and counts the demand for it.
func (a *Acceptor) ceilingFor(v *view.View, m *message.PrepareMessage) uint64 {
	id := m.Read.Spec.Storage
	switch {
	case a.promisesItself(v, m):
		return 0
	case v.Version < CeilingSince,
		!a.SyncedWrites,    // the promise's sync also covers the commit that it reports
		v.LogOf(id) != nil: // the log's watermark waits for each promise
		return never
	}
	a.demand.note(id)
	return m.Ballot.Time
}

// promisesItself reports whether this node is both the proposer and the partition's only replica. A crash then ends
// the round, and no other node can have its proposal. The clock must have passed the ballot, or a transaction after the
// crash could get the id of one that has voted on other nodes.
func (a *Acceptor) promisesItself(v *view.View, m *message.PrepareMessage) bool {
	if m.Ballot.Node != a.Self || m.Ballot.Time > uint64(a.Clock.Tentative()) {
		return false
	}
	replicas := replicasOf(v, m.Read.Spec.Storage, m.Read.Spec.Token, m.Read.Spec.Key)
	return len(replicas) == 1 && replicas[0].ID == a.Self
}

// replicasOf returns the old and the new replicas of a partition, or nil if its table is gone.
func replicasOf(v *view.View, id row.StorageID, token vnodes.Token, key []byte) []*vnodes.Node {
	if t, ok := v.Catalog.TableByStorage(id); ok {
		if place, _, ok := v.PlacementOf(t); ok {
			return place.Replicas(token, key).All()
		}
	}
	return nil
}

// KeepPromises raises the ceilings, and restores the promises that a crash has lost, until ctx ends.
func (a *Acceptor) KeepPromises(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	jobs.Go(func() { a.keepCeilings(ctx) })
	background.Loop(ctx, background.Job{Name: "paxos_recovery", AtStart: true, Wake: a.inquiries.wake, Step: a.restoreAll})
}

// UnsyncedPromises is the number of promises that were answered without a sync.
func (a *Acceptor) UnsyncedPromises() int64 { return a.unsynced.Load() }

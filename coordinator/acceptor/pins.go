package acceptor

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file is a replica's part in the snapshots of transactional tables: see ../txn/SNAPSHOTS.md.

const (
	// PinLease is how long a pin lasts without a message from the node that took it.
	PinLease = 10 * time.Second
	// maxPins bounds the pins of a replica, and maxKeptBytes the commits that each of them keeps.
	maxPins      = 4096
	maxKeptBytes = 64 << 20
	// promisePatience is how long after a promise a cut waits for its proposal, beside three round trips.
	promisePatience = time.Second
	// A cut looks at the open rounds again after a pause that doubles from minCutPoll to maxCutPoll.
	minCutPoll, maxCutPoll = 200 * time.Microsecond, 20 * time.Millisecond
)

// pins has the pins of a replica, and the promises on transactional tables that have not led to a proposal yet.
type pins struct {
	mu       sync.Mutex
	byID     map[message.SnapshotID]*pin
	promises map[string]promise // by partition
	sweepAt  int                // the number of promises at which the abandoned ones are removed
	ready    bool               // the open votes on disk were found
	damaged  []row.StorageID    // see AllowPins
	allowed  chan struct{}      // closed when ready is set
	closed   bool
	cutting  sync.WaitGroup

	writes [writeCounters]atomic.Uint64 // by table; see Acceptor.Writes
}

type promise struct {
	ballot paxos.Ballot
	table  row.StorageID
	floor  int64 // the round's stamp is above it
	given  time.Time
}

// pin is a replica's part of one snapshot. Its state is guarded by pins.mu.
type pin struct {
	tables  []row.StorageID // nil: all
	ring    uint64
	rows    storeapi.Pin // nil while it is being made
	readers int
	expiry  *time.Timer
	gone    bool

	highest int64 // of the stamps of the writes that rows may lack
	kept    []keptCommit
	bytes   int
	cut     bool // at is known
	at      int64
	sealed  bool // the cut was answered
}

type keptCommit struct {
	origin   paxos.Ballot
	stamp    int64
	mutation row.Mutation
}

func (p *pin) has(id row.StorageID) bool { return p.tables == nil || slices.Contains(p.tables, id) }

func transactional(v *view.View, id row.StorageID) bool {
	t, ok := v.Catalog.TableByStorage(id)
	return ok && t.Transactional()
}

// promised notes a promise, and returns the stamp that its round has to exceed.
func (ps *pins) promised(name string, id row.StorageID, ballot paxos.Ballot, ended bool) (floor int64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.byID {
		if p.has(id) {
			floor = max(floor, p.at)
		}
	}
	if ended { // messages overtake each other
		return floor
	}
	if len(ps.promises) >= ps.sweepAt {
		maps.DeleteFunc(ps.promises, func(_ string, p promise) bool { return time.Since(p.given) > PinLease })
		ps.sweepAt = 2*len(ps.promises) + 1024
	}
	ps.promises[name] = promise{ballot, id, floor, time.Now()}
	return floor
}

// sincePromise returns how long ago a ballot was promised, or 0 if it wasn't. REQUIRES: mu is held.
func (ps *pins) sincePromise(name string, ballot paxos.Ballot) time.Duration {
	if p, ok := ps.promises[name]; ok && p.ballot == ballot {
		return time.Since(p.given)
	}
	return 0
}

// settle forgets a promise that a ballot has used or overtaken. REQUIRES: mu is held.
func (ps *pins) settle(name string, ballot paxos.Ballot) {
	if p, ok := ps.promises[name]; ok && !ballot.Less(p.ballot) {
		delete(ps.promises, name)
	}
}

// ended notes a round that has ended without a proposal.
func (ps *pins) ended(name string, ballot paxos.Ballot) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.settle(name, ballot)
}

// accepts reports whether a proposal may be accepted. A new write below an answered cut is refused, and gets a higher
// stamp in its next round. One that is proposed again may be chosen already, so the pin gives way.
// REQUIRES: mu is held, until the proposal is among the open votes.
func (ps *pins) accepts(name string, ballot paxos.Ballot, proposal *message.Proposal, m *row.Mutation) bool {
	ps.settle(name, ballot)
	if !message.WritesSomething(m) {
		return true
	}
	ps.writes[m.Storage%writeCounters].Add(1)
	for id, p := range ps.byID {
		if !p.has(m.Storage) {
			continue
		}
		p.highest = max(p.highest, proposal.Stamp)
		switch {
		case !p.sealed || proposal.Stamp > p.at:
		case proposal.Origin == ballot:
			return false
		case !p.keeps(proposal, m):
			ps.drop(id)
		}
	}
	return true
}

func (p *pin) keeps(proposal *message.Proposal, m *row.Mutation) bool {
	return slices.ContainsFunc(p.kept, func(k keptCommit) bool {
		return k.origin == proposal.Origin && k.mutation.Storage == m.Storage && string(k.mutation.Key) == string(m.Key)
	})
}

// committed gives a commit to the pins that may lack it. REQUIRES: the store has it, and it is still an open vote.
func (ps *pins) committed(v *view.View, name string, ballot paxos.Ballot, proposal *message.Proposal, m *row.Mutation) {
	if !transactional(v, m.Storage) {
		return
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.settle(name, ballot); !message.WritesSomething(m) {
		return
	}
	var own *row.Mutation
	for id, p := range ps.byID {
		if !p.has(m.Storage) || p.cut && proposal.Stamp > p.at {
			continue
		}
		// The replicas of a later ring need not meet those of the snapshot, so their commits may be news to all of them.
		if p.sealed && p.ring != v.Ring.Epoch() {
			if !p.keeps(proposal, m) {
				ps.drop(id)
			}
			continue
		}
		if own == nil {
			copied, _, _ := row.DecodeMutation(m.Append(nil)) // it was decoded before
			own = &copied
		}
		p.highest, p.kept = max(p.highest, proposal.Stamp), append(p.kept, keptCommit{proposal.Origin, proposal.Stamp, *own})
		if p.bytes += len(proposal.Mutation); p.bytes > maxKeptBytes {
			ps.drop(id)
		}
	}
}

// drop gives a pin up. REQUIRES: mu is held.
func (ps *pins) drop(id message.SnapshotID) {
	if p := ps.byID[id]; p != nil {
		delete(ps.byID, id)
		p.expiry.Stop()
		p.gone = true
		p.closeIfUnused()
	}
}

// closeIfUnused releases the rows of a dropped pin after its last read. REQUIRES: pins.mu is held.
func (p *pin) closeIfUnused() {
	if p.gone && p.readers == 0 && p.rows != nil {
		_ = p.rows.Close() // it fails only if the store has
	}
}

func (ps *pins) release(id message.SnapshotID) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.drop(id)
}

func (ps *pins) close() {
	ps.mu.Lock()
	ps.closed = true
	for id := range ps.byID {
		ps.drop(id)
	}
	ps.mu.Unlock()
	ps.cutting.Wait()
}

// AllowPins says that FindVotes has run for all tables. Until then a cut would miss the votes that are only on disk.
// The same holds for good for the tables whose Paxos state is damaged.
func (a *Acceptor) AllowPins(damaged ...row.StorageID) {
	a.pins.mu.Lock()
	defer a.pins.mu.Unlock()
	if !a.pins.ready {
		close(a.pins.allowed)
	}
	a.pins.ready, a.pins.damaged = true, damaged
}

// PinsAllowed returns a channel that AllowPins closes.
func (a *Acceptor) PinsAllowed() <-chan struct{} { return a.pins.allowed }

// Pins is the number of snapshots that this replica has a part of.
func (a *Acceptor) Pins() int {
	a.pins.mu.Lock()
	defer a.pins.mu.Unlock()
	return len(a.pins.byID)
}

var (
	errNoPin  = &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the replica has restarted, or has given the snapshot up"}
	errNoPins = &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the replica cannot take part in a snapshot now"}
)

func (a *Acceptor) handleSnapshot(in *rpc.Inbound, m *message.SnapshotMessage) {
	a.Snapshot(m, in.Deadline, func(highest int64, err error) { in.Reply(binary.BigEndian.AppendUint64(nil, uint64(highest)), err) })
}

// Snapshot runs a step of a snapshot. It doesn't block unless the message has Here. highest is the answer of StepAsk.
func (a *Acceptor) Snapshot(m *message.SnapshotMessage, until time.Time, done func(highest int64, err error)) {
	if m.Step == message.StepPin && m.Here {
		done(0, a.pin(m))
		return
	}
	if m.Step == message.StepPin {
		if err := a.EnqueueQuietly(func() { done(0, a.pin(m)) }); err != nil {
			done(0, err)
		}
		return
	}
	ps := &a.pins
	ps.mu.Lock()
	p, highest := ps.byID[m.ID], int64(0)
	switch {
	case p == nil:
		ps.mu.Unlock()
		done(0, errNoPin)
		return
	case m.Step == message.StepRelease:
		ps.drop(m.ID)
	case m.Step == message.StepCut && !p.cut:
		p.cut, p.at = true, m.At
		p.kept = slices.DeleteFunc(slices.Clone(p.kept), func(k keptCommit) bool { return k.stamp > m.At })
		if sealed, _ := a.sealNow(p); !sealed {
			ps.cutting.Go(func() { done(0, a.seal(m.ID, p, until)) })
			ps.mu.Unlock()
			return
		}
	default:
		p.expiry.Reset(PinLease)
		highest = p.highest
	}
	ps.mu.Unlock()
	done(highest, nil)
}

// pin starts keeping commits before it pins the rows, so that each commit is in one of the two.
func (a *Acceptor) pin(m *message.SnapshotMessage) error {
	ps := &a.pins
	ps.mu.Lock()
	damaged := slices.ContainsFunc(ps.damaged, (&pin{tables: m.Tables}).has)
	if ps.closed || !ps.ready || damaged || len(ps.byID) >= maxPins || ps.byID[m.ID] != nil {
		ps.mu.Unlock()
		return errNoPins
	}
	p := &pin{tables: m.Tables, ring: m.Ring, expiry: time.AfterFunc(PinLease, func() { ps.release(m.ID) })}
	ps.byID[m.ID] = p
	_, p.highest = a.open.stamps(p.has)
	ps.mu.Unlock()
	var err error
	// A pin would still lack the rows once they are back.
	if a.lacksRows() {
		err = errNoPins
	}
	rows := a.NewPin(m.Tables)
	// A large transaction is not a Paxos round. All replicas have the same part of it if they have the same schema.
	if v := a.Cluster.View(); v.Ring.Epoch() > m.Ring || v.SchemaEpoch() > m.Schema {
		err = v.NotOwner()
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p.rows = rows; p.gone {
		p.closeIfUnused()
		return errNoPins
	}
	if err != nil {
		ps.drop(m.ID)
	}
	return err
}

// seal waits for the rounds that may write at or below a pin's cut.
func (a *Acceptor) seal(id message.SnapshotID, p *pin, until time.Time) error {
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	for pause := minCutPoll; ; pause = min(2*pause, maxCutPoll) {
		a.pins.mu.Lock()
		sealed, err := a.sealNow(p)
		if a.pins.mu.Unlock(); sealed || err != nil {
			return err
		}
		if err := clock.Sleep(ctx, pause); err != nil {
			a.pins.release(id)
			return message.AsRemote(errors.Join(err, errors.New("a transaction has not ended")))
		}
	}
}

// sealNow seals a pin unless it has to wait. REQUIRES: pins.mu is held.
func (a *Acceptor) sealNow(p *pin) (sealed bool, err error) {
	ps := &a.pins
	if p.gone {
		return false, errNoPin
	}
	if v := a.Cluster.View(); v.Ring.Epoch() != p.ring { // it may have kept a commit that other replicas have chosen
		return false, v.NotOwner()
	}
	p.expiry.Reset(PinLease)
	for _, given := range ps.promises {
		if given.floor < p.at && p.has(given.table) && time.Since(given.given) < promisePatience+3*a.open.distance() {
			return false, nil
		}
	}
	lowest, _ := a.open.stamps(p.has)
	p.sealed = lowest > p.at
	return p.sealed, nil
}

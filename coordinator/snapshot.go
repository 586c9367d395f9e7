package coordinator

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Snapshot is a state of transactional tables that has whole transactions only. Package txn takes it, and txn/SNAPSHOTS.md
// has the design. It is immutable, and travels to other nodes as msgpack.
type Snapshot struct {
	ID    message.SnapshotID
	Ring  uint64          // the epoch of View's ring
	Nodes []vnodes.HostID // the replicas that have it

	View *view.View `msgpack:"-"` // reads go to the replicas of this view, also after ranges have moved
}

// Has reports whether a node has its part of the snapshot.
func (s *Snapshot) Has(id vnodes.HostID) bool { return slices.Contains(s.Nodes, id) }

// CanSnapshot reports whether all writes to a table are Paxos rounds, which is what a snapshot orders.
func CanSnapshot(t *schema.Table) bool { return !t.MayGetPlainWrites() && t.AsOf == 0 && t.Base == nil }

// Covers reports whether the snapshot has the rows of a table. A table that a draft was staging got its rows later.
func (s *Snapshot) Covers(t *schema.Table) bool {
	then, ok := s.View.Catalog.TableByStorage(t.Storage)
	return ok && CanSnapshot(then) && CanSnapshot(t) && s.View.Catalog.Public().Keyspaces[then.Keyspace] != nil
}

// Fallback says when a read may return the present instead of a snapshot.
type Fallback uint8

// The fallbacks.
const (
	NoFallback Fallback = iota
	// IfNeverHad allows it for a range of which too few replicas ever had the snapshot.
	IfNeverHad
	// IfUnavailable also allows it if they have gone down since.
	IfUnavailable
)

// SnapshotRead is the use that a statement makes of a snapshot. It is safe for concurrent use.
type SnapshotRead struct {
	*Snapshot
	Fallback Fallback
	Missed   atomic.Bool // a read has returned the present
	// Unpublished has the tables of which the replicas' pins may lack a part of a large transaction.
	Unpublished map[row.StorageID]MergedRead
}

// MergedRead returns the page of a read, with the committed rows that the replicas may lack. It may block.
type MergedRead func(context.Context, *ReadRequest) ([]byte, error)

// merged returns what answers a read in the place of the replicas, or nil.
func (r *ReadRequest) merged() MergedRead {
	if r.Snapshot == nil || r.OnlyStored {
		return nil
	}
	return r.Snapshot.Unpublished[r.Spec.Storage]
}

// Clone returns a copy of a read by key that shares no bytes with it.
func (r *ReadRequest) Clone() ReadRequest {
	c := *r
	c.Room, c.Spec.Key, c.Spec.After, c.Spec.Slices = nil, slices.Clone(r.Spec.Key), r.Spec.After.Clone(), slices.Clone(r.Spec.Slices)
	for i, s := range c.Spec.Slices {
		c.Spec.Slices[i].Start, c.Spec.Slices[i].End = slices.Clone(s.Start), slices.Clone(s.End)
	}
	return c
}

// SnapshotLost says that too few replicas still have a snapshot.
type SnapshotLost struct{ Why error }

func (e *SnapshotLost) Error() string {
	return "could not serialize access: too few replicas have the snapshot (" + e.Why.Error() + "). Run the transaction again"
}

// readSnapshot reads at QUORUM, whatever the request's level is: only a quorum has all of a snapshot.
func (c *Coordinator) readSnapshot(ctx context.Context, r *ReadRequest, until time.Time, done func([]byte, error)) {
	s, at := r.Snapshot, *r
	at.Level = consistency.Quorum
	c.route(ctx, &at, until, func(page []byte, err error) {
		_, unavailable := errors.AsType[*Unavailable](err)
		switch {
		case errors.Is(err, errPinDropped) && time.Now().Before(until): // that replica now refuses, and another takes its place
			c.readSnapshot(ctx, r, until, done)
		case unavailable && (s.Fallback == IfUnavailable || s.Fallback == IfNeverHad && !c.everHad(&at)):
			present := *r
			present.Snapshot = nil
			c.route(ctx, &present, until, func(page []byte, err error) {
				if err == nil {
					s.Missed.Store(true)
				}
				done(page, err)
			})
		case errors.Is(err, errPinDropped), errors.As(err, new(*Failure)) && c.Cluster.View().Has(r.Spec.Storage), unavailable && c.everHad(&at):
			done(nil, &SnapshotLost{err})
		default:
			done(page, err)
		}
	})
}

var errPinDropped = errors.New("a replica has given the snapshot up during a read")

// confirmPins calls then if the replicas that have sent pages still have their pins. Otherwise a later page may have a
// transaction that an earlier replica has given way to, and that other reads of the snapshot lack.
func (op *readOp) confirmPins(then func()) {
	nodes, _ := op.answers()
	probe := storeapi.ReadSpec{Storage: op.spec.Storage, Key: []byte{0}, Token: vnodes.PartitionToken([]byte{0}), RowLimit: 1}
	var left atomic.Int64
	var dropped atomic.Bool
	left.Store(int64(len(nodes)))
	for _, n := range nodes {
		op.request(n, &probe, true, func(_ *message.ReadReply, err error) {
			if err != nil {
				dropped.Store(true)
			}
			switch {
			case left.Add(-1) > 0:
			case dropped.Load():
				op.fail(errPinDropped)
			default:
				then()
			}
		})
	}
}

// route sends a read to its global index, or else to its replicas.
func (c *Coordinator) route(ctx context.Context, r *ReadRequest, until time.Time, done func([]byte, error)) {
	if r.Spec.Match != nil && r.Spec.Match.Global != nil {
		c.Indexes.ReadGlobal(ctx, r, until, done)
		return
	}
	c.startRead(ctx, r, until, 1, done)
}

// everHad reports whether a quorum of the replicas of a read took part in its snapshot.
func (c *Coordinator) everHad(r *ReadRequest) bool {
	if r.Spec.Match != nil && r.Spec.Match.Global != nil { // its entries and rows are anywhere
		all, _ := r.Snapshot.Coverage([]*schema.Table{r.Table}, c.DC)
		return all
	}
	op := &readOp{c: c, r: r, spec: r.Spec, view: r.Snapshot.View}
	return op.findOwners() == nil && r.Snapshot.HasQuorum(op.owners, op.rep, c.DC)
}

// HasQuorum reports whether the snapshot's nodes include a quorum of some replicas.
func (s *Snapshot) HasQuorum(owners *vnodes.Replicas, rep vnodes.Replication, dc string) bool {
	tracker, err := consistency.NewRead(consistency.Quorum, owners, rep, dc)
	if err != nil {
		return false
	}
	_, _, ok := tracker.Available(s.Has)
	return ok
}

// Coverage reports whether all ranges of some tables have a quorum among the snapshot's nodes, and whether any has.
func (s *Snapshot) Coverage(tables []*schema.Table, dc string) (all, some bool) {
	all = true
	for _, t := range tables {
		place, rep, ok := s.View.PlacementOf(t)
		if !ok {
			continue
		}
		for _, r := range place.Ranges() {
			has := s.HasQuorum(r.Replicas, rep, dc)
			all, some = all && has, some || has
		}
	}
	return all, some
}

// usable reports whether a replica may be asked.
func (op *readOp) usable(id vnodes.HostID) bool {
	if s := op.r.Snapshot; s != nil && (!s.Has(id) || op.c.Links.Broken(id)) {
		return false
	}
	return op.c.Available(id) && !slices.Contains(op.excluded, id)
}

// snapshotID is zero for a read of the present.
func (op *readOp) snapshotID() (id message.SnapshotID) {
	if s := op.r.Snapshot; s != nil {
		id = s.ID
	}
	return id
}

// ErrUnsettled is the error of a read with IfSettled that has met a Paxos round, or replicas that differ.
var ErrUnsettled = errors.New("a transaction on the partition is in progress")

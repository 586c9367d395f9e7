package txn

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file takes snapshots: see SNAPSHOTS.md.

const (
	// MaxSnapshotAge bounds how long a snapshot keeps replicas from reclaiming disk space.
	MaxSnapshotAge = 24 * time.Hour
	// renewPinsEvery is well below acceptor.PinLease.
	renewPinsEvery = 2 * time.Second
	// stragglerPatience is how long a step waits for nodes that no quorum needs, and pinTimeout how long for the others,
	// unless the write timeout is longer. The distance to other datacenters adds to both.
	stragglerPatience = 250 * time.Millisecond
	pinTimeout        = 2 * time.Second
	// publishPoll is the pause between two looks at a large transaction whose rows are being published.
	publishPoll = 10 * time.Millisecond
)

// SnapshotRequest says what a snapshot is for.
type SnapshotRequest struct {
	Tables []*schema.Table // that are read first
	All    bool            // other transactional tables may be read later
	// Partitions, if not empty, are all that is read of Tables. Only their replicas take part.
	Partitions []TablePartition
	// Incomplete says not to wait for reserved rows that are being published. The caller adds them to its reads.
	Incomplete bool
	// Pinned, if set, runs once the replicas keep their commits. The snapshot includes all that any of them has by its end.
	Pinned func(*coordinator.Snapshot) error
}

// Snapshot is a snapshot that this node keeps alive. It is safe for concurrent use.
type Snapshot struct {
	coordinator.Snapshot
	c      *Coordinator
	asked  []*vnodes.Node // all that may have a pin
	wanted int            // how many nodes would have been asked if all were reachable
	at     int64
	taken  time.Time

	mu      sync.Mutex
	users   int
	renewal *time.Timer
}

// TakeSnapshot returns a snapshot that has every transaction that was acknowledged before the call. The caller must
// release it. It lacks the ranges of which no quorum answers in time. The only errors are those of ctx, of Pinned,
// of checkPublishing and of followForSnapshot.
func (c *Coordinator) TakeSnapshot(ctx context.Context, r SnapshotRequest) (*Snapshot, error) {
	if r.Pinned != nil || len(r.Partitions) > 0 || len(c.Cluster.View().Ring.Nodes()) == 1 {
		return c.takeOwnSnapshot(ctx, r)
	}
	return c.sharing.take(ctx, r.subject(), func() (*Snapshot, error) { return c.takeOwnSnapshot(ctx, r) })
}

func (c *Coordinator) takeOwnSnapshot(ctx context.Context, r SnapshotRequest) (*Snapshot, error) {
	began := time.Now()
	for giveUp := began.Add(c.core.Timeouts().Range); ; {
		s := c.newSnapshot(&r)
		if s.publishing(&r) && !s.givenUp(&r) {
			if err := c.checkPublishing(began); err != nil {
				return nil, err
			}
			if err := clock.Sleep(ctx, publishPoll); err != nil {
				return nil, context.Cause(ctx)
			}
			giveUp = time.Now().Add(c.core.Timeouts().Range)
			continue
		}
		err := s.take(ctx, &r, time.Now().Before(giveUp))
		if err == nil {
			c.stats.Snapshots.Add(1)
			return s, nil
		}
		s.Release()
		moved, ok := errors.AsType[*ringMoved](err)
		if !ok {
			return nil, err
		}
		if err := c.followForSnapshot(ctx, moved); err != nil {
			return nil, err
		}
	}
}

// followForSnapshot applies a replica's newer metadata. It fails only on an unhealthy node, which may be unable to store
// that. On any other node the next attempt tries again.
func (c *Coordinator) followForSnapshot(ctx context.Context, moved *ringMoved) error {
	if !c.Cluster.Unhealthy(c.Self) {
		_ = (&proposer{c: c, ctx: ctx}).follow(moved)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stragglerPatience)
	defer cancel()
	if _ = (&proposer{c: c, ctx: ctx}).follow(moved); c.Cluster.View().Epoch < moved.epoch {
		return &coordinator.Overloaded{What: "this node's disk is too slow to store the current schema; connect to another node"}
	}
	return nil
}

// newSnapshot returns a snapshot whose Nodes are those that will be asked.
func (c *Coordinator) newSnapshot(r *SnapshotRequest) *Snapshot {
	v := c.Cluster.View()
	s := &Snapshot{c: c, taken: time.Now(), users: 1}
	s.ID, s.Ring, s.View = message.SnapshotID{Node: c.Self, Number: c.Incarnation + c.turns.Add(1)}, v.Ring.Epoch(), v
	wanted := r.replicas(v)
	s.wanted = len(wanted)
	for _, n := range wanted {
		if c.Reachable(n.ID) {
			s.asked, s.Nodes = append(s.asked, n), append(s.Nodes, n.ID)
		}
	}
	return s
}

// storagesOf includes the entries of global indexes.
func storagesOf(tables []*schema.Table) (ids []row.StorageID) {
	for _, t := range tables {
		ids = append(ids, t.Storage)
		for _, x := range t.Indexes.Global() {
			ids = append(ids, x.Storage)
		}
	}
	return ids
}

// publishing reports whether a large transaction has its place in the order of transactions, and is not yet in the tables.
func (s *Snapshot) publishing(r *SnapshotRequest) bool {
	catalog := s.View.Catalog
	return r.All && (catalog.AnyPublishing() || validatesUnderLock(catalog)) || slices.ContainsFunc(r.Tables, func(t *schema.Table) bool {
		shared := catalog.ReservationOf(t.Storage).Draft != "" && catalog.LockOf(t.Storage) == ""
		return catalog.Publishing(t.Storage) && (!r.Incomplete || !shared)
	})
}

// validatesUnderLock reports whether a transaction has reserved a table that it has locked. A SERIALIZABLE one does so
// before it validates its reads.
func validatesUnderLock(c *schema.Catalog) bool {
	return c.AnyReservation() && slices.ContainsFunc(c.Drafts(), func(d *schema.Draft) bool {
		return slices.ContainsFunc(d.Reserved, func(l schema.Layer) bool { return c.LockOf(l.To) == d.ID })
	})
}

// take runs the steps. With mayMove, a replica's newer metadata is an error; otherwise that replica is left out.
func (s *Snapshot) take(ctx context.Context, r *SnapshotRequest, mayMove bool) error {
	m := s.message(message.StepPin)
	if !r.All {
		m.Tables = storagesOf(r.Tables)
	}
	if s.givenUp(r) {
		s.Nodes, s.asked = nil, nil
		return nil
	}
	timeout := max(pinTimeout, s.c.core.Timeouts().Write)
	if _, err := s.step(ctx, r, m, timeout); err != nil && (mayMove || ctx.Err() != nil) {
		return err
	}
	if s.givenUp(r) {
		s.Nodes = nil
		return nil
	}
	if r.Pinned != nil {
		s.keepAlive(message.StepAsk)
		if err := r.Pinned(&s.Snapshot); err != nil {
			return err
		}
	}
	at, err := s.step(ctx, r, s.message(message.StepAsk), timeout)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.at = at
	s.mu.Unlock()
	if at == 0 && r.Pinned == nil { // the pins lack nothing
		s.tell(message.StepCut)
	} else if _, err := s.step(ctx, r, s.message(message.StepCut), s.c.core.Timeouts().Range); err != nil && (mayMove || ctx.Err() != nil) {
		return err
	}
	s.keepAlive(message.StepCut)
	return nil
}

// givenUp reports whether no range could be read, as in a datacenter that is cut off. A cut would then wait in vain.
func (s *Snapshot) givenUp(r *SnapshotRequest) bool {
	if len(r.Tables) == 0 || len(s.Nodes) == s.wanted {
		return false
	}
	_, some := s.coverage(r.Tables, r.Partitions)
	return !some
}

func (s *Snapshot) message(step message.SnapshotStep) *message.SnapshotMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return snapshotMessage(s.View, s.ID, step, s.at)
}

func snapshotMessage(v *view.View, id message.SnapshotID, step message.SnapshotStep, at int64) *message.SnapshotMessage {
	fence := message.Fence{Ring: v.Ring.Epoch(), Needs: max(v.Ring.Epoch(), v.SchemaEpoch())}
	return &message.SnapshotMessage{Fence: fence, ID: id, Step: step, Schema: v.SchemaEpoch(), At: at}
}

// step sends a message to Nodes, and leaves those in Nodes that have done it. It returns their highest answer.
func (s *Snapshot) step(ctx context.Context, r *SnapshotRequest, m *message.SnapshotMessage, timeout time.Duration) (highest int64, err error) {
	if len(s.asked) == 1 && s.Has(s.c.Self) && m.Step != message.StepCut {
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
		return s.stepHere(m)
	}
	to := slices.DeleteFunc(slices.Clone(s.asked), func(n *vnodes.Node) bool { return !s.Has(n.ID) })
	distance := s.c.Links.Farthest(s.View.Ring, to)
	answers := make(chan roundAnswer[int64], len(to))
	for _, n := range to {
		s.c.sendSnapshot(n, m, timeout+timeoutTrips*distance, func(stamp int64, err error) { answers <- roundAnswer[int64]{n, stamp, err} })
	}
	s.Nodes = nil
	var patience <-chan time.Time
	late := false
	if len(answers) < len(to) {
		patience = time.After(stragglerPatience + 2*distance)
	}
	healthy := func(n *vnodes.Node) bool { return !s.c.Cluster.Unhealthy(n.ID) }
	for len(to) > 0 {
		select {
		case a := <-answers:
			to = slices.DeleteFunc(to, func(n *vnodes.Node) bool { return n == a.from })
			if a.err == nil {
				s.Nodes, highest = append(s.Nodes, a.from.ID), max(highest, a.reply)
			} else if epoch, ok := message.Moved(a.err); ok {
				err = &ringMoved{a.from, epoch}
			}
		case <-patience:
			late = true
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
		if len(to) > 0 && (late || !slices.ContainsFunc(to, healthy)) && s.suffices(r) {
			break
		}
	}
	return highest, err
}

// stepHere is step as a function call, when no other node takes part. Only a cut can answer later than its call returns.
func (s *Snapshot) stepHere(m *message.SnapshotMessage) (highest int64, _ error) {
	var answer roundAnswer[int64]
	m.Here = true
	s.c.Local.Snapshot(m, time.Time{}, func(stamp int64, err error) { answer.reply, answer.err = stamp, err })
	if answer.err == nil {
		return answer.reply, nil
	}
	s.Nodes = nil
	if epoch, ok := message.Moved(answer.err); ok {
		return 0, &ringMoved{s.asked[0], epoch}
	}
	return 0, nil
}

// suffices reports whether Nodes has a quorum for all that may be read.
func (s *Snapshot) suffices(r *SnapshotRequest) bool {
	tables := r.Tables
	if r.All {
		tables = nil
		for _, k := range s.View.Catalog.Keyspaces {
			placed := false
			for t := range k.Tables.All() {
				if t.Transactional() && (!placed || t.Ordered != nil) {
					tables, placed = append(tables, t), placed || t.Ordered == nil
				}
			}
		}
	}
	all, _ := s.coverage(tables, r.Partitions)
	return all
}

func (c *Coordinator) sendSnapshot(to *vnodes.Node, m *message.SnapshotMessage, timeout time.Duration, done func(int64, error)) {
	if to.ID == c.Self {
		c.Local.Snapshot(m, time.Now().Add(timeout), done)
		return
	}
	m.Encode(func(body []byte) {
		c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(to), Verb: rpc.VerbSnapshot, Body: body, Timeout: timeout, Done: func(reply []byte, err error) {
			switch {
			case err != nil:
				done(0, err)
			case len(reply) != 8:
				done(0, row.ErrCorrupt)
			default:
				done(int64(binary.BigEndian.Uint64(reply)), nil)
			}
		}})
	})
}

// tell sends a step without waiting for it.
func (s *Snapshot) tell(step message.SnapshotStep) {
	m := s.message(step)
	for _, n := range s.asked {
		s.c.sendSnapshot(n, m, s.c.core.Timeouts().Range, func(int64, error) {})
	}
}

// keepAlive repeats a step that renews the pins.
func (s *Snapshot) keepAlive(step message.SnapshotStep) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.renewal != nil {
		s.renewal.Stop()
	}
	if s.users > 0 && time.Since(s.taken) < MaxSnapshotAge {
		var own *time.Timer
		own = time.AfterFunc(renewPinsEvery, func() {
			s.tell(step)
			s.mu.Lock()
			current := s.renewal == own
			s.mu.Unlock()
			if current {
				s.keepAlive(step)
			}
		})
		s.renewal = own
	}
}

// Retain adds a user, who must call Release. It reports false if the snapshot was released already.
func (s *Snapshot) Retain() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users > 0 {
		s.users++
	}
	return s.users > 0
}

// Release ends a use of the snapshot. After the last one, the replicas drop their pins.
func (s *Snapshot) Release() {
	s.mu.Lock()
	s.users--
	last := s.users == 0
	if last && s.renewal != nil {
		s.renewal.Stop()
	}
	s.mu.Unlock()
	if last {
		s.tell(message.StepRelease)
	}
}

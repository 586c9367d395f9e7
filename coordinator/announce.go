package coordinator

import (
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A deferred write may wait on a node that is not its replica until purging has reached its timestamp: a logged batch,
// or a write at ANY with an old timestamp. Purging of its table must then wait for every member. So before its first
// deferred write, a coordinator announces the table to a node that every round hears: one replica of the partition,
// or half of the members. antientropy/purge/DESIGN.md has the reasons.

// Announcer tells nodes that tables have deferred writes.
type Announcer interface {
	// LeastGrace is the grace period of a table whose gc_grace_seconds is shorter.
	LeastGrace() time.Duration
	// Announce calls done with nil once a node has recorded the tables durably, and this node has applied the metadata
	// that the other had then. It must not block.
	Announce(to *vnodes.Node, tables []row.StorageID, until time.Time, done func(error))
}

// maxAnnounced bounds the remembered announcements. Beyond it, all are forgotten and made again.
const maxAnnounced = 1 << 18

// announcements are those that this process has completed.
type announcements struct {
	mu sync.RWMutex
	// since has the metadata epoch from which an announcement counts: an older view may lack a close that preceded it.
	since map[announcement]uint64
}

type announcement struct {
	table row.StorageID
	to    vnodes.HostID
}

// audience says that a table has to be announced to some of a list of nodes.
type audience struct {
	table    row.StorageID
	nodes    []*vnodes.Node
	required int
}

func (a audience) has(holds func(vnodes.HostID) bool) bool {
	for _, n := range a.nodes {
		if holds(n.ID) {
			if a.required--; a.required == 0 {
				return true
			}
		}
	}
	return false
}

// reached reports whether a write under the view of an epoch may rely on the announcements to an audience.
func (s *announcements) reached(a audience, epoch uint64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return a.has(func(id vnodes.HostID) bool {
		since, ok := s.since[announcement{a.table, id}]
		return ok && since <= epoch
	})
}

func (s *announcements) add(to vnodes.HostID, tables []row.StorageID, epoch uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since == nil || len(s.since) >= maxAnnounced {
		s.since = map[announcement]uint64{}
	}
	for _, id := range tables {
		s.since[announcement{id, to}] = epoch
	}
}

// unannouncedError says that a write has to wait for announcements. Nothing of the attempt was sent.
type unannouncedError struct {
	audiences []audience
	timeout   *Timeout // the client's error if they fail
}

func (*unannouncedError) Error() string { return "the table's deferred writes are not announced yet" }

// checkAnnounced returns an *unannouncedError if a planned attempt has deferred writes that purging may not know of.
func (op *writeOp) checkAnnounced() error {
	c, logged := op.c, op.r.logged() && op.attempt == 1
	if !logged && op.level() != consistency.Any || c.Announcer == nil {
		return nil
	}
	var missing []audience
	for i := range op.r.Writes {
		if op.r.Writes[i].Table.Series != nil || !logged && !op.isOld(i) { // a series table waits for every node
			continue
		}
		a := audience{table: op.r.Writes[i].Table.Storage, nodes: op.neededToPurge(i), required: 1}
		if c.announced.reached(a, op.view.Epoch) {
			continue
		}
		if !a.has(c.Cluster.Alive) { // the level is ANY
			a.nodes = op.view.Ring.Nodes()
			a.required = (len(a.nodes) + 1) / 2 // a round hears more than half
		}
		switch {
		case c.announced.reached(a, op.view.Epoch):
		case a.has(c.Cluster.Alive):
			missing = append(missing, a)
		case !op.isOld(i): // the horizon stays below it for longer than a hint lasts
		default:
			op.targets[i].unannounced = true
		}
	}
	if missing == nil {
		return nil
	}
	timeout := &Timeout{Write: true, Kind: op.r.Kind, Level: op.r.Level, BlockFor: 1}
	if logged {
		timeout.Kind = WriteBatchLog
	}
	return &unannouncedError{missing, timeout}
}

// hintOf returns the bytes of a target's hint.
func (op *writeOp) hintOf(target int) []byte {
	if !op.targets[target].unannounced {
		return op.encoded(target)
	}
	m := *op.mutation(target)
	m.Admitted = row.Unannounced
	return m.Append(nil)
}

// neededToPurge returns nodes that take part in every round that could pass one of the request's writes.
func (op *writeOp) neededToPurge(write int) []*vnodes.Node {
	w := &op.r.Writes[write]
	place, _, _ := op.view.PlacementOf(w.Table) // the plan has found it
	return place.Replicas(w.Mutation.Token, w.Mutation.Key).Old
}

// isOld reports whether purging could pass one of the request's writes before a hint of it expires. The table's
// gc_grace_seconds is no protection, because it can be lowered while this node is down.
func (op *writeOp) isOld(write int) bool {
	limit := op.c.Clock.Time() - op.c.Announcer.LeastGrace().Microseconds()
	m := op.mutation(write)
	return m.Admitted != 0 || m.MinTimestamp() <= limit
}

// announce tells all live nodes of the audiences, and calls done once: as soon as enough of them have answered, or
// with the client's error.
func (c *Coordinator) announce(e *unannouncedError, until time.Time, done func(error)) {
	var nodes []*vnodes.Node
	tables := map[*vnodes.Node][]row.StorageID{}
	for _, a := range e.audiences {
		for _, n := range a.nodes {
			if !c.Cluster.Alive(n.ID) || slices.Contains(tables[n], a.table) {
				continue
			}
			if tables[n] = append(tables[n], a.table); len(tables[n]) == 1 {
				nodes = append(nodes, n)
			}
		}
	}
	var mu sync.Mutex
	awaited, ended := len(nodes)+1, false
	answered := func() {
		mu.Lock()
		epoch := c.Cluster.View().Epoch
		e.audiences = slices.DeleteFunc(e.audiences, func(a audience) bool { return c.announced.reached(a, epoch) })
		awaited--
		enough := len(e.audiences) == 0
		ends := !ended && (enough || awaited == 0)
		ended = ended || ends
		mu.Unlock()
		if ends && enough {
			done(nil)
		} else if ends {
			done(e.timeout)
		}
	}
	for _, n := range nodes {
		c.Announcer.Announce(n, tables[n], until, func(err error) {
			if err == nil {
				c.announced.add(n.ID, tables[n], c.Cluster.View().Epoch)
			}
			answered()
		})
	}
	answered()
}

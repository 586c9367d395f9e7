// Package locks makes SQL sessions wait for each other's rows, tables and advisory locks. Locks are kept in memory, under
// leases. DESIGN.md has the rules.
//
// It may import package coordinator and what that imports. Start reading at Owner, then table.go.
package locks

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// Lease is how long a host keeps the locks of a node that it doesn't hear from.
	Lease = 5 * time.Second
	// renewEvery is the pause between two renewals, and between two answers to a claim that waits.
	renewEvery = time.Second
	// callTimeout bounds a request that a host answers at once.
	callTimeout = time.Second
	// advisoryHosts is how many nodes keep an advisory lock.
	advisoryHosts = 3
)

// Service is a node's part in locking: it hosts locks, and keeps those of its own sessions alive. It is safe for
// concurrent use.
type Service struct {
	*coordinator.Options
	Stats Stats

	voters  func() []vnodes.HostID // of the metadata
	started time.Time
	self    *vnodes.Node
	table   *table
	numbers atomic.Uint64
	silent  sync.Map // when a host last failed to answer: a time.Time by vnodes.HostID
	shared  sync.Map // when a table last had a conflict at COMMIT: a time.Time by row.StorageID

	unlinked sync.Map                // like silent, but of calls without a relay
	history  atomic.Pointer[history] // never nil
	leaving  atomic.Bool

	mu     sync.Mutex
	owners map[ID]*Owner // those that wait, or have more than weak table locks

	advisory atomic.Int64 // see MaxNodeAdvisory
}

// Stats counts what became of this node's requests for locks.
type Stats struct {
	Waits, Deadlocks, Timeouts atomic.Int64
	Copied, Relayed, Lost      atomic.Int64
	Waiting                    atomic.Int64 // now
}

// New returns the service of a coordinator's node. The caller must run it.
func New(o *coordinator.Options, voters func() []vnodes.HostID) *Service {
	s := &Service{
		Options: o, voters: voters, started: time.Now(), self: &vnodes.Node{ID: o.Self, DC: o.DC},
		table: newTable(), owners: map[ID]*Owner{},
	}
	s.history.Store(&history{})
	return s
}

func (s *Service) newID() ID { return ID{s.Self, s.Incarnation + s.numbers.Add(1)} }

// request is the body of rpc.VerbLocks, as msgpack with names. It has one of its members, apart from For.
type request struct {
	Claim   *claimRequest `msgpack:",omitempty"`
	Release []ID          `msgpack:",omitempty"`
	Renew   []ID          `msgpack:",omitempty"`
	Edges   bool          `msgpack:",omitempty"`
	// Copies are row locks that their owners hold already.
	Copies []claimRequest `msgpack:",omitempty"`
	// Statuses asks for the host's locks.
	Statuses bool `msgpack:",omitempty"`
	// For names the host to which the receiver relays the request.
	For *vnodes.HostID `msgpack:",omitempty"`
}

// answer is the reply to a request.
type answer struct {
	Claim   claimAnswer
	Unknown []ID   `msgpack:",omitempty"`
	Edges   []Edge `msgpack:",omitempty"`
	// Queues comes with Edges.
	Queues []queuedAt `msgpack:",omitempty"`
	// Statuses answers the request of that name.
	Statuses []Status `msgpack:",omitempty"`
	// JustStarted says that the host has run for less than a lease.
	JustStarted bool `msgpack:",omitempty"`
	// Unsettled says that the host has just started or is about to stop, so its grant alone does not lock a row.
	Unsettled bool `msgpack:",omitempty"`
	// Unreached says that the host has not answered the relay.
	Unreached bool `msgpack:",omitempty"`

	err error // instead of all else
}

var errMalformed = &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "malformed request for locks"}

// Handle is the handler of rpc.VerbLocks.
func (s *Service) Handle(in *rpc.Inbound) {
	var r request
	invalid := func(c claimRequest) bool { return c.Mode >= modes }
	if msgpack.Unmarshal(in.Body, &r) != nil || r.Claim != nil && invalid(*r.Claim) || slices.ContainsFunc(r.Copies, invalid) {
		in.Reply(nil, errMalformed)
		return
	}
	s.serve(&r, func(a answer) { in.Reply(msgpack.Marshal(&a)) })
}

func (s *Service) serve(r *request, reply func(answer)) {
	switch {
	case r.For != nil:
		s.relay(*r, reply)
	case r.Copies != nil:
		s.table.adopt(r.Copies, time.Now())
		reply(answer{})
	case r.Claim != nil:
		s.table.acquire(r.Claim, time.Now(), func(a claimAnswer) {
			reply(answer{Claim: a, JustStarted: time.Since(s.started) < Lease, Unsettled: s.unsettled()})
		})
	case r.Statuses:
		reply(answer{Statuses: s.table.statuses()})
	case r.Edges:
		reply(answer{Edges: s.table.edges(), Queues: s.queues()})
	default:
		s.table.release(r.Release)
		reply(answer{Unknown: s.table.renew(r.Renew, time.Now())})
	}
}

// hostsOf returns the nodes that keep a strong table lock or an advisory lock, in the order in which they are asked, and
// how many of them must have it.
func (s *Service) hostsOf(l Lock, mode Mode) (hosts []*vnodes.Node, required int) {
	return s.hostsAmong(s.Cluster.View().Ring.Nodes(), l, mode)
}

// hostsAmong is hostsOf for the present or former members of the cluster.
func (s *Service) hostsAmong(members []*vnodes.Node, l Lock, mode Mode) (hosts []*vnodes.Node, required int) {
	ring, most := s.Cluster.View().Ring, len(members)
	if l.name[0] == kindAdvisory {
		most = advisoryHosts
	}
	var ranks []uint64 // of hosts, ascending
	for _, n := range members {
		rank := xxhash.Sum64String(string(n.ID[:]) + l.name)
		if at, _ := slices.BinarySearch(ranks, rank); at < most && ring.Awaited(n) {
			count := min(most, len(hosts)+1)
			ranks, hosts = slices.Insert(ranks, at, rank)[:count], slices.Insert(hosts, at, n)[:count]
		}
	}
	if mode.sole() {
		return hosts, 0
	}
	return hosts, len(hosts)/2 + 1
}

// sharedFor is how long after a conflict the row locks of a table reach across datacenters.
const sharedFor = time.Minute

// NoteConflict says that a transaction has failed on a table although it had its locks.
func (s *Service) NoteConflict(table row.StorageID) {
	if _, known := s.shared.Swap(table, time.Now()); known {
		return
	}
	for other, since := range s.shared.Range { // or dropped tables would stay
		if time.Since(since.(time.Time)) >= sharedFor {
			s.shared.CompareAndDelete(other, since)
		}
	}
}

// hostOfRow returns the first usable replica of a row: in this datacenter, or else of all. An unhealthy replica comes
// last. It may return nil.
func (s *Service) hostOfRow(l *Lock, everywhere bool) (host *vnodes.Node) {
	place, _, ok := s.Cluster.View().PlacementOf(l.table)
	if !ok {
		return nil
	}
	owners := place.Replicas(l.token, l.key)
	if owners == nil {
		return nil
	}
	for _, n := range owners.Datacenters().Counted(owners.Old) {
		if (everywhere || n.DC == s.DC) && s.usable(n) {
			if !s.Cluster.Unhealthy(n.ID) {
				return n
			}
			host = cmp.Or(host, n)
		}
	}
	return host
}

// Shared reports whether the row locks of a table reach across datacenters.
func (s *Service) Shared(table row.StorageID) bool {
	since, ok := s.shared.Load(table)
	return ok && time.Since(since.(time.Time)) < sharedFor
}

// register REQUIRES: o.mu is held.
func (s *Service) register(o *Owner) {
	o.registered = true
	s.mu.Lock()
	defer s.mu.Unlock()
	s.owners[o.session.ID] = o
}

func (s *Service) unregister(o *Owner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.owners, o.session.ID)
}

func (s *Service) sortedOwners() []*Owner {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.owners), func(a, b *Owner) int { return a.session.ID.compare(b.session.ID) })
}

// Run renews leases and looks for deadlocks, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	s.recordView()
	var detector sync.WaitGroup
	defer detector.Wait()
	detector.Go(func() {
		background.Loop(ctx, background.Job{
			Name: "deadlock_detection", Control: true, Pause: deadlockAfter, Step: s.breakDeadlocks,
		})
	})
	background.Loop(ctx, background.Job{Name: "lock_renewal", Control: true, Pause: renewEvery, Step: s.renew})
}

// renew doesn't wait for answers, so that a silent host delays no other.
func (s *Service) renew(_ context.Context, run *background.Run) error {
	s.table.tick(s.Self, time.Now())
	s.recordView()
	s.probe()
	var parts []*part
	var copies []rowCopy
	for _, o := range s.sortedOwners() {
		parts = append(parts, o.upkeep()...)
		copies = o.appendCopies(copies)
	}
	s.sendCopies(copies)
	if parts == nil {
		run.Skip()
	}
	for _, some := range byHost(parts) {
		sent := time.Now()
		s.send(some[0].host, &request{Renew: idsOf(some)}, func(a answer) {
			for _, p := range some {
				switch granted := p.confirmed.Load(); {
				case a.err != nil || granted == 0 || granted > sent.UnixNano():
				case slices.Contains(a.Unknown, p.id):
					p.forgotten.Store(true)
				default:
					p.confirmed.Store(sent.UnixNano())
				}
			}
		})
	}
	return nil
}

// Errors of Owner's methods.
var (
	ErrTaken    = errors.New("the lock is held by another session")
	ErrTimeout  = errors.New("canceling statement due to lock timeout")
	ErrDeadlock = errors.New("deadlock detected")
	ErrNoQuorum = errors.New("the lock requires a majority of the nodes that keep it, and too few of them answer")
	ErrLost     = errors.New("a lock of this session has expired, because its node could not reach the others")
)

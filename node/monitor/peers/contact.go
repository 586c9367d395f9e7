package peers

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/gossip"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// lateCheck is the time between two checks from which this machine counts as starved.
	lateCheck = 2 * storeapi.DiskSamplePause
	// maxPings bounds the pings of one check.
	maxPings = 16
	// pingsPerBreak is how many further links a node of a large cluster tries for each link that breaks.
	pingsPerBreak = 8
	// checksPerPing spaces the pings of a node that stays in the minority.
	checksPerPing = 4
)

// ErrNoContact says that too many of the other nodes are down or out of reach.
var ErrNoContact = errors.New("the node reaches too few members")

// ContactGossip spreads each node's judgement of its own contact. gossip.Members implements it.
type ContactGossip interface {
	SetContact(gossip.Contact)
	Contact(vnodes.HostID) gossip.Contact
	Left(vnodes.HostID) bool
}

// Contact judges whether this node's calls reach enough members to serve clients. It gathers the evidence for the rules
// in contact_rules.go, which gossip/DESIGN.md explains. Its exported methods are safe for concurrent use.
type Contact struct {
	Self      vnodes.HostID
	DC        string
	Cluster   Cluster
	Transport rpc.Transport
	// Packets probes the links that break. It is nil if the transport has no sockets.
	Packets *PacketProbe

	gossip      atomic.Pointer[ContactGossip]
	established atomic.Bool // the node has reached enough members at some time since its start
	failFast    atomic.Bool
	cutOff      atomic.Bool
	pings       sync.Map // a pingResult for each vnodes.HostID

	// These belong to the caller of check.
	streaks   streaks
	announced gossip.Contact
	checked   time.Time
	broken    int // links to live members at the last check
	owedPings int
	cursor    int // the position in the ring of the last ping
}

// Attach makes the node exchange judgements with the other members.
func (c *Contact) Attach(g ContactGossip) { c.gossip.Store(&g) }

// FailFast reports whether replicas behind broken links count as down, because the node reaches too few members.
func (c *Contact) FailFast() bool { return c.failFast.Load() }

// Doubtful reports whether the node is in a minority while others may be serving. Only Health.Checked may call it.
func (c *Contact) Doubtful() bool { return c.streaks.disputed > 0 }

// Err returns an error while this node is cut off: it reaches too few members, and others are likely to do better.
func (c *Contact) Err() error {
	if !c.cutOff.Load() {
		return nil
	}
	if now, _ := c.count(false); now.minority() { // a recovery does not wait for the next check
		return noContact(now)
	}
	return nil
}

// CutOff reports whether a live member, which may be this node, has judged itself cut off.
func (c *Contact) CutOff(id vnodes.HostID) bool {
	if id == c.Self {
		return c.Err() != nil
	}
	g := c.gossip.Load()
	return g != nil && c.Cluster.Alive(id) && (*g).Contact(id).CutOff
}

// Established returns an error until the node has reached enough members once. A stranded node, whose address has
// changed, must also have found another member.
func (c *Contact) Established(stranded bool) error {
	if c.established.Load() && !stranded {
		return nil
	}
	now, _ := c.count(false)
	found := false
	for _, n := range c.Cluster.View().Ring.Nodes() {
		found = found || n.ID != c.Self && c.Cluster.Alive(n.ID)
	}
	switch {
	case stranded && (now.minority() || !found && now.all.reached < now.all.total):
		return fmt.Errorf("%w; this node's address has changed; if the other nodes' addresses have changed too, "+
			"set join to one of their new addresses", noContact(now))
	case now.minority():
		return noContact(now)
	}
	c.established.Store(true)
	return nil
}

func noContact(c census) error {
	return fmt.Errorf("%w: %d of %d are up and reachable", ErrNoContact, c.needed().reached, c.needed().total)
}

func storesData(n *vnodes.Node) bool { return n.OnOldRing() && n.State != vnodes.StateRemoving }

// count returns the census, and the number of broken links to live members. Only a detailed census tells apart the
// members that are out of reach.
func (c *Contact) count(detailed bool) (sum census, broken int) {
	ring, g := c.Cluster.View().Ring, c.gossip.Load()
	skipStandby := ring.RequireAwaited(vnodes.Replication{}) != nil
	for _, n := range ring.Nodes() {
		if !storesData(n) || skipStandby && n.DC != c.DC && !ring.Awaited(n) {
			continue
		}
		e := evidence{local: n.DC == c.DC, up: c.Cluster.Alive(n.ID)}
		if e.broken = e.up && n.ID != c.Self && (c.Transport.Broken(n.ID) || c.Packets.Lossy(n.ID)); e.broken {
			if broken++; detailed && broken <= maxPings || c.Packets.Lossy(n.ID) {
				c.Packets.start(n)
			}
		}
		if detailed && (e.broken || !e.up) {
			result, _ := c.pings.Load(n.ID)
			e.ping, _ = result.(pingResult)
			if g != nil {
				e.left, e.minority = (*g).Left(n.ID), (*g).Contact(n.ID).Minority
			}
		}
		sum.add(e)
	}
	return sum, broken
}

// check renews the judgement, and reports whether the node has become cut off or has ceased to be.
func (c *Contact) check(at time.Time) (changed bool) {
	now, broken := c.count(true)
	c.streaks, c.checked = c.streaks.next(now, at.Sub(c.checked) >= lateCheck), at
	verdict := gossip.Contact{Minority: now.minority(), CutOff: c.streaks.cutOff()}
	if verdict != c.announced {
		if !c.announced.Minority {
			c.pings.Clear() // they are from an earlier fault
		}
		if g := c.gossip.Load(); g != nil {
			(*g).SetContact(verdict)
		}
		c.announced = verdict
	}
	members := c.Cluster.View().Ring.Nodes()
	if !verdict.Minority {
		c.established.Store(true)
	} else if c.streaks.minority < cutOffChecks || c.streaks.minority%checksPerPing == 0 {
		c.owedPings = max(c.owedPings, maxPings)
	}
	if broken > c.broken && len(members)-1 > rpc.MaxWatched { // the transport knows nothing of some idle links
		c.owedPings += pingsPerBreak * (broken - c.broken)
	}
	c.broken = broken
	c.pingNext(members, now)
	c.failFast.Store(c.streaks.failFast())
	return c.cutOff.Swap(verdict.CutOff) != verdict.CutOff
}

// pingNext sends some of the owed pings, to the needed members in turn.
func (c *Contact) pingNext(members []*vnodes.Node, now census) {
	c.owedPings = min(c.owedPings, now.needed().total)
	left := min(c.owedPings, maxPings)
	c.owedPings -= left
	for i := 0; i < len(members) && left > 0; i++ {
		c.cursor = (c.cursor + 1) % len(members)
		if n := members[c.cursor]; n.ID != c.Self && storesData(n) && (n.DC == c.DC || now.local.total == 0) {
			c.ping(n)
			left--
		}
	}
}

func (c *Contact) ping(n *vnodes.Node) {
	done := func(_ []byte, err error) {
		switch _, remote := errors.AsType[*rpc.RemoteError](err); {
		case err == nil, remote:
			c.pings.Store(n.ID, pingAnswered)
		case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, rpc.ErrWrongPeer):
			c.pings.Store(n.ID, pingRefused)
		default: // a refusal stands, because a member is also silent while it starts again
			c.pings.CompareAndDelete(n.ID, pingAnswered)
		}
	}
	c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(n), Verb: rpc.VerbPing, Timeout: Timeout, Done: done})
}

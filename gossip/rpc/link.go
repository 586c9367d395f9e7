package rpc

import (
	"errors"
	"fmt"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// lane separates bulk transfers from requests that someone waits for: each has a connection of its own.
type lane uint8

const (
	laneData lane = iota
	laneBulk
	laneLarge     // large calls to another datacenter, and the payloads of forwarded calls within one
	laneUnawaited // to another datacenter
	laneSpread    // the first of the further connections for a nearby peer's reads and writes
	lanes         = laneSpread + maxDataConns - 1
)

// maxDataConns bounds the connections for reads and writes to one peer, including laneData.
const maxDataConns = 8

// maxSmallCall is the largest body that travels to another datacenter on laneData.
var maxSmallCall = sizes.Vary("rpc.maxSmallCall", 16<<10, 128)

func laneOf(v Verb) lane {
	switch v {
	case VerbStream, VerbTree, VerbRepair, VerbSQL, VerbIngest:
		return laneBulk
	case VerbPayload:
		return laneLarge
	}
	return laneData
}

// linkFor chooses a call's link. A peer counts as near until its hello has named another datacenter.
func (t *TCP) linkFor(c *Call) *link {
	l := t.link(c.To, laneOf(c.Verb))
	switch {
	case l.lane != laneData:
	case !l.far.Load():
		return l.spread(c.Token)
	case c.Class == Bulk:
		return t.link(c.To, laneBulk)
	case c.Class == Unawaited:
		return t.link(c.To, laneUnawaited)
	case len(c.Body) > maxSmallCall:
		return t.link(c.To, laneLarge)
	}
	return l
}

// spread returns the link for a partition's calls to the nearby peer of a data link. Calls stay on the data link until
// it is connected, because it alone shows the peer's health and datacenter.
func (l *link) spread(token vnodes.Token) *link {
	t := l.t
	if t.opts.DataConns <= 1 || !l.connected.Load() {
		return l
	}
	conns := min(t.opts.DataConns/max(int(t.mainConns.Load()), 1), maxDataConns)
	hash := uint64(token) * 0x9e3779b97f4a7c15 // The tokens of ordered tables are not uniform.
	if i, _ := bits.Mul64(hash, uint64(conns)); i > 0 {
		return t.link(l.to, laneSpread+lane(i-1))
	}
	return l
}

// setConnected records whether a main link has a connection that has completed its handshake.
func (l *link) setConnected(connected bool) {
	switch {
	case !l.main() || l.connected.Swap(connected) == connected:
	case connected:
		l.t.mainConns.Add(1)
		l.t.offerMainLink(l)
	default:
		l.t.mainConns.Add(-1)
	}
}

// noteUse keeps the link's connection from resting or closing, as a call at that time would.
func (l *link) noteUse(at int64) {
	if c := l.cur.Load(); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.used = max(c.mu.used, at)
	}
}

// main reports whether the link is the one by which a peer's health is judged.
func (l *link) main() bool { return l.lane == laneData && !l.to.ID.IsZero() }

type linkKey struct {
	to   Peer
	lane lane
}

// link is one lane to one peer: a connection while there is one, and the pause after one failed. Links are kept for
// good; there are as many as peers and addresses ever called.
type link struct {
	t      *TCP
	to     Peer
	lane   lane
	cur    atomic.Pointer[clientConn]
	far    atomic.Bool // the peer is in another datacenter
	health health
	dial   struct {
		sync.Mutex
		backoff time.Duration
		retryAt int64 // transport clock
		err     error // why the last connection failed
	}

	connected atomic.Bool // see setConnected
}

func (t *TCP) link(to Peer, ln lane) *link {
	key := linkKey{to, ln}
	t.links.RLock()
	l := t.links.m[key]
	t.links.RUnlock()
	if l != nil {
		return l
	}
	t.links.Lock()
	defer t.links.Unlock()
	if l = t.links.m[key]; l == nil {
		l = &link{t: t, to: to, lane: ln}
		t.links.m[key] = l
	}
	return l
}

// send hands the call to the link's connection, dialling if there is none. An error: the call was not taken.
func (l *link) send(c *Call) error {
	for {
		conn := l.cur.Load()
		if conn == nil {
			var err error
			if conn, err = l.connect(); err != nil {
				return err
			}
		}
		if taken, err := conn.send(c); taken || err != nil {
			return err
		}
		l.cur.CompareAndSwap(conn, nil) // it has just ended
	}
}

// connect starts a connection, or gives the error of the last one during the pause after it.
func (l *link) connect() (*clientConn, error) {
	l.dial.Lock()
	defer l.dial.Unlock()
	if c := l.cur.Load(); c != nil {
		return c, nil
	}
	if l.dial.err != nil && l.t.now() < l.dial.retryAt {
		return nil, l.dial.err
	}
	c := newClientConn(l)
	if !l.t.spawn(c, c.run) {
		return nil, ErrClosed
	}
	l.cur.Store(c)
	if l.main() {
		l.t.offerMainLink(l)
	}
	return c, nil
}

// ended records why a connection is gone. One that had worked is dialled again at once; failed dials back off.
func (l *link) ended(c *clientConn, worked bool, err error) {
	l.dial.Lock()
	defer l.dial.Unlock()
	l.cur.CompareAndSwap(c, nil)
	if !worked || errors.Is(err, errSilent) {
		l.health.broken.Store(true)
	}
	if worked {
		l.dial.backoff, l.dial.err = 0, nil
		return
	}
	l.dial.backoff = min(max(2*l.dial.backoff, l.t.opts.Backoff), l.t.opts.MaxBackoff)
	l.dial.retryAt = l.t.now() + int64(l.dial.backoff)
	l.dial.err = err
}

// Retry ends the pause after failed dials of a peer that is known to be up (gossip says so, or it dialled us): the next
// call dials at once. Without it, calls to a node that has just started fail for as long as the pause that its absence
// earned; a node that starts again faster than gossip notices would be out of reach with nobody believing it down.
func (t *TCP) Retry(to Peer) {
	t.links.RLock()
	defer t.links.RUnlock()
	for ln := range lanes {
		if l := t.links.m[linkKey{to, ln}]; l != nil {
			l.dial.Lock()
			l.dial.backoff, l.dial.err = 0, nil
			l.dial.Unlock()
			if l.main() && l.health.broken.Load() {
				_, _ = l.connect() // it fails only after Close
			}
		}
	}
}

// checkPeer compares who answered with whom we meant.
func (l *link) checkPeer(us, h *helloFrame) error {
	if !l.to.ID.IsZero() && h.HostID != l.to.ID {
		return fmt.Errorf("%w: host id %s answers at %s, not %s", ErrWrongPeer, h.HostID, l.to.Addr, l.to.ID)
	}
	if otherCluster(us, h) {
		return fmt.Errorf("%w: the node at %s belongs to cluster %q and this node to cluster %q, "+
			"which has a different cluster id", ErrWrongPeer, l.to.Addr,
			h.ClusterName, us.ClusterName)
	}
	return nil
}

// otherCluster: both are in a cluster, and not in the same one. Names alone are left to founding, which can tell the user.
func otherCluster(a, b *helloFrame) bool {
	return a.clustered() && b.clustered() && a.ClusterID != b.ClusterID
}

func (h *helloFrame) clustered() bool { return h.ClusterID != [16]byte{} }

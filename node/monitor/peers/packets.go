package peers

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

const (
	// largePingBytes fills a packet even with jumbo frames.
	largePingBytes = 16 << 10
	// largePingTimeout exceeds the time after which the transport closes a silent connection. So the transport decides,
	// and it tells a slow link from one that carries nothing.
	largePingTimeout = 20 * time.Second
	// lossyAfter is how long large pings must have failed. Gossip notices a paused node sooner.
	lossyAfter = 7500 * time.Millisecond
	// probePause is the least time between two probes of a link.
	probePause = 2 * time.Second
)

// PacketProbe finds links that carry small packets and lose large ones, as where an MTU is too high and no router says
// so. Gossip and the transport's pings are small, so such a link looks sound between the requests that stall it.
//
// A probe sends a small ping and a large one, which the peer echoes. It calls the peer by address alone, and so has a
// connection of its own. The methods are safe for concurrent use, and those of a nil PacketProbe find nothing.
type PacketProbe struct {
	Cluster   Cluster
	Transport *rpc.TCP
	Logger    *slog.Logger

	mu    sync.Mutex
	links map[vnodes.HostID]*probedLink
}

type probedLink struct {
	running chan struct{} // closed when the probe ends; nil if none runs
	ended   time.Time
	lossy   bool
}

// Lossy reports whether the last probe of the link to a member has lost only large packets.
func (p *PacketProbe) Lossy(id vnodes.HostID) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.links[id]
	return l != nil && l.lossy
}

// Check probes the links to some live members, and waits for the results or the end of ctx.
func (p *PacketProbe) Check(ctx context.Context, members []*vnodes.Node) {
	var probes []chan struct{}
	for _, n := range members {
		if ended := p.start(n); ended != nil && !p.Lossy(n.ID) {
			probes = append(probes, ended)
		}
	}
	for _, ended := range probes {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
}

// start probes a link, unless that has just been done. It returns the running probe's channel, or nil.
func (p *PacketProbe) start(n *vnodes.Node) chan struct{} {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	if p.links == nil {
		p.links = map[vnodes.HostID]*probedLink{}
	}
	if p.links[n.ID] == nil {
		p.links[n.ID] = &probedLink{}
	}
	l := p.links[n.ID]
	due := l.running == nil && time.Since(l.ended) >= probePause
	if due {
		l.running = make(chan struct{})
	}
	running := l.running
	p.mu.Unlock()
	if due {
		p.round(n, time.Now())
	}
	return running
}

// round sends the two pings. Rounds follow each other while they lose large packets, until that is certain.
func (p *PacketProbe) round(n *vnodes.Node, began time.Time) {
	to := rpc.Peer{Addr: p.Cluster.Peer(n).Addr}
	judge := func(lost bool) {
		if lost = lost && p.Cluster.Alive(n.ID); lost && time.Since(began) < lossyAfter {
			p.round(n, began)
		} else {
			p.end(n, lost)
		}
	}
	p.Transport.Retry(to) // or the transport would repeat its last error at once
	p.Transport.Send(&rpc.Call{To: to, Verb: rpc.VerbPing, Timeout: largePingTimeout, Done: func(_ []byte, err error) {
		if err != nil {
			judge(stalledInHandshake(err))
			return
		}
		body := make([]byte, largePingBytes)
		_, _ = rand.Read(body) // so that compression saves nothing; it never fails
		sent := time.Now()
		p.Transport.Send(&rpc.Call{To: to, Verb: rpc.VerbPing, Body: body, Timeout: largePingTimeout, Done: func(_ []byte, err error) {
			judge(errors.Is(err, rpc.ErrUnreachable) && time.Since(sent) >= Timeout) // a reset comes sooner
		}})
	}})
}

// stalledInHandshake reports whether TCP has connected, and TLS has then timed out. Its handshake has large packets.
func stalledInHandshake(err error) bool {
	_, inTCP := errors.AsType[*net.OpError](err)
	return errors.Is(err, context.DeadlineExceeded) && !inTCP
}

func (p *PacketProbe) end(n *vnodes.Node, lossy bool) {
	p.mu.Lock()
	l := p.links[n.ID]
	news := lossy && !l.lossy
	close(l.running)
	*l = probedLink{ended: time.Now(), lossy: lossy}
	p.mu.Unlock()
	if news {
		p.Logger.Warn("the link to a node loses large packets; an MTU is probably too high", "address", n.Address)
	}
}

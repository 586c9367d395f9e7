package gossip

import (
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// A word of death is believed by everybody, and may be wrong: a node that gets no processor for seconds suspects whom it could not hear, buries them, and says
// both at once when it wakes up, before anybody can object. So a node that is said to be dead is asked by each node itself. As long as it answers it is up: it
// hears of its death within a round of gossip and objects.

// asks are the pings at once that one who is said to be dead has to leave unanswered, all of them: at 5% of packets lost three are, once in a thousand times.
const asks = 3

// doubt keeps a node up that is said to be dead until it doesn't answer. It is called under memberlist's lock and the view's, so it only begins.
func (m *Members) doubt(id vnodes.HostID, number uint64, n memberlist.Node) {
	addr := &net.UDPAddr{IP: n.Addr, Port: int(n.Port)}
	m.wg.Go(func() {
		for m.answers(n.Name, addr) || m.answersFromAfar(id) {
			select {
			case <-m.stop:
				return
			case <-time.After(m.opts.Timing.Probe):
			}
			if !m.view.doubts(id, number) {
				return // it objected, or it died again
			}
		}
		m.view.died(id, number)
	})
}

// answers reports whether a node answers one of a few pings within Timing.ProbeTimeout.
func (m *Members) answers(name string, addr net.Addr) bool {
	var wg sync.WaitGroup
	var answered [asks]bool
	for i := range answered {
		wg.Go(func() {
			_, err := m.list.Ping(name, addr)
			answered[i] = err == nil
		})
	}
	wg.Wait()
	return answered != [asks]bool{}
}

// distant is the round trip from which a node counts as behind a wide-area link.
const distant = 5 * time.Millisecond

func (m *Members) roundTrip(id vnodes.HostID) time.Duration {
	if m.opts.Transport == nil {
		return 0
	}
	return m.opts.Transport.RoundTrip(id)
}

// answersFromAfar reports whether a distant node answers a ping by RPC. memberlist's pings have one timeout for all
// nodes, which a long or saturated link exceeds, and they are not retransmitted.
func (m *Members) answersFromAfar(id vnodes.HostID) bool {
	roundTrip := m.roundTrip(id)
	if roundTrip < distant || m.opts.Transport.Broken(id) {
		return false
	}
	peer, ok := m.opts.Peer(id)
	if !ok {
		return false
	}
	answer := make(chan error, 1)
	m.opts.Transport.Send(&rpc.Call{
		To: peer, Verb: rpc.VerbPing, Timeout: m.opts.Timing.Stream + 4*roundTrip, Done: func(_ []byte, err error) { answer <- err },
	})
	for !m.opts.Transport.Broken(id) {
		select {
		case err := <-answer:
			return err == nil
		case <-m.stop:
			return false
		case <-time.After(m.opts.Timing.ProbeTimeout):
		}
	}
	return false
}

// tooFarForTCPPings reports whether memberlist's fallback, which takes two round trips, would end after its probe.
func (m *Members) tooFarForTCPPings(name string) bool {
	id, err := vnodes.ParseHostID(name)
	return err == nil && 2*m.roundTrip(id) > m.opts.Timing.Probe-m.opts.Timing.ProbeTimeout
}

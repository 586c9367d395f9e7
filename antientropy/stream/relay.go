package stream

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// Rows that several replicas of a distant datacenter lack cross the link once: the first replica relays them to the
// others. Nothing relies on that, because the others are still compared afterwards.

const (
	// maxRelayed bounds the replicas that a push is relayed to.
	maxRelayed = 16
	// relayTimeout is how long a relay waits for them.
	relayTimeout = 5 * time.Second
)

// relayTo chooses those of the later pairs that get this pair's pushes. They are in the peer's distant datacenter, and
// differ from this node in most pieces in which the peer does.
func (p *pair) relayTo(later []*pair, own []merkle.Sum) {
	p.remote.relayed = nil
	for _, other := range later {
		if !p.peer.Distant || other.peer.DC != p.peer.DC || len(other.root) != len(own) {
			continue
		}
		shared, alone := 0, 0
		for i := range own {
			switch {
			case own[i].Equal(p.root[i]):
			case own[i].Equal(other.root[i]):
				alone++
			default:
				shared++
			}
		}
		if shared > alone && len(p.remote.relayed) < maxRelayed {
			p.remote.relayed = append(p.remote.relayed, other.peer.ID)
			other.root = nil // it is about to change
		}
	}
}

// pushPart sends one message of mutations.
func (r *remote) pushPart(ctx context.Context, mutations [][]byte) error {
	q := Request{Op: OpPush, Mutations: mutations}
	if len(r.relayed) > 0 {
		q.Op = OpRelay
	}
	for _, id := range r.relayed {
		q.Record = append(q.Record, id[:]...)
	}
	_, err := r.call(ctx, rpc.VerbRepair, &q)
	return err
}

// relay answers OpRelay with the outcome of this node's own write, once the other replicas have answered too.
func (s *Server) relay(in *rpc.Inbound, r *Request) {
	const idBytes = len(vnodes.HostID{})
	if n := len(r.Record); s.Peer == nil || n%idBytes != 0 || n/idBytes > maxRelayed {
		in.Reply(nil, invalid(fmt.Errorf("cannot relay to %d bytes of host ids", n)))
		return
	}
	push := *r
	push.Op, push.Record = OpPush, nil
	body, err := encode(&push)
	if err != nil {
		in.Reply(nil, err)
		return
	}
	var own error
	var open atomic.Int64
	open.Store(1)
	ended := func() {
		if open.Add(-1) == 0 {
			in.Reply(nil, own)
		}
	}
	for id := range slices.Chunk(r.Record, idBytes) {
		if n, ok := s.View().Ring.Node(vnodes.HostID(id)); ok {
			open.Add(1)
			s.transport.Send(&rpc.Call{To: s.Peer(n), Verb: rpc.VerbRepair, Body: body, Timeout: relayTimeout,
				Done: func([]byte, error) { ended() }})
		}
	}
	s.Apply(r.Needs, r.Ring, r.Mutations, func(err error) {
		own = err
		ended()
	})
}

package metalog

import (
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
)

// This file chooses the nodes that a node without a cluster greets. In a small set, all greet all. In a large set, only
// the node with the lowest address does, and it alone proposes. That saves messages and decides nothing: several
// leaders are only several proposers of one Paxos instance.

const (
	// smallSet is the largest set without a leader.
	smallSet = 8
	// largeHelloEvery is helloEvery for a larger set.
	largeHelloEvery = time.Second
)

// leader returns the node that this one waits for, or "". That is a member of a cluster, or a live node with a lower
// address and the same set. While the set is still changing, any set will do. A node that is bound to its set leaves
// the bootstrap to no other node, because all have to hear of its vote.
func (f *founder) leader() string {
	if len(f.set) <= smallSet {
		return ""
	}
	changing := time.Since(f.changed) < helloFresh
	for _, address := range f.set {
		v := f.views[address]
		if v == nil || v.hello == nil || time.Since(v.heard) > helloFresh {
			continue
		}
		if v.hello.clustered() || address < f.self && !f.bound && (changing || f.agrees(address)) {
			return address
		}
	}
	return ""
}

// helloTargets returns the nodes to keep in contact with. A follower adds one node at a time to its leader, so that it
// finds a cluster which the leader can't reach.
func (f *founder) helloTargets() []string {
	leader := f.leader()
	if leader == "" {
		return f.set
	}
	if time.Since(f.sampled) < largeHelloEvery {
		return []string{leader}
	}
	f.sampled = time.Now()
	others := slices.DeleteFunc(following(f.set, f.self), func(address string) bool { return f.views[address] == nil })
	byLastHello := func(a, b string) int { return f.views[a].asked.Compare(f.views[b].asked) }
	return []string{leader, slices.MinFunc(others, byLastHello)}
}

// ask says hello to the targets that were last asked a while ago.
func (f *founder) ask() {
	every := helloEvery
	if len(f.set) > smallSet {
		every = largeHelloEvery
	}
	body := sync.OnceValue(func() []byte { return encode(f.log.hello()) })
	for _, address := range f.helloTargets() {
		v := f.views[address]
		if v == nil || v.asking || time.Since(v.asked) < every {
			continue
		}
		v.asking, v.asked = true, time.Now()
		done := func(b []byte, err error) {
			h := heardHello{address: address, asked: true, hello: &hello{}, err: err}
			if h.err == nil {
				h.err = decode(b, h.hello)
			}
			f.hand(h)
		}
		f.log.o.Transport.Send(&rpc.Call{
			To: rpc.Peer{Addr: address}, Verb: rpc.VerbHello, Body: body(), Timeout: callTimeout, Done: done,
		})
	}
}

package metalog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// Observe looks at a cluster from outside, for a node that can't open its own log. It greets some addresses, and then the
// members that those know of. It returns the newest state, and an entry for each member that answered: its
// Options.Damage, unless verify is 0. It changes nothing.
func Observe(
	ctx context.Context, t rpc.Transport, addresses []string, verify time.Duration,
) (st *State, damage map[vnodes.HostID]string, err error) {
	answers := map[string]*hello{}
	// A hello with any address and no digest is answered with the addresses of all members.
	body := encode(&hello{Peer: "0.0.0.0:0", Verify: verify})
	greetOnce(ctx, t, body, addresses, answers)
	var further []string
	for _, h := range answers {
		for _, r := range h.Records {
			further = append(further, r.Endpoints.Peer)
		}
	}
	greetOnce(ctx, t, body, further, answers)
	var from rpc.Peer
	newest := &hello{}
	for address, h := range answers {
		if h.Epoch > newest.Epoch || h.Epoch == newest.Epoch && address < from.Addr {
			newest, from = h, rpc.Peer{ID: h.Host, Addr: address}
		}
	}
	if !newest.clustered() {
		return nil, nil, errors.New("no member answers")
	}
	var p page
	if err := call(ctx, t, from, rpc.VerbMetaPull, joinTimeout, encode(&pull{Whole: true}), &p); err != nil {
		return nil, nil, fmt.Errorf("the state of %s: %w", from.Addr, err)
	}
	damage = map[vnodes.HostID]string{}
	for _, h := range answers {
		if h.Cluster == newest.Cluster && h.Generation == newest.Generation {
			damage[h.Host] = h.Damage
		}
	}
	st, err = DecodeState(p.Snapshot)
	return st, damage, err
}

// greetOnce adds the answers of the addresses that have none yet. An address that is silent gets an empty one.
func greetOnce(ctx context.Context, t rpc.Transport, body []byte, addresses []string, answers map[string]*hello) {
	var asking sync.WaitGroup
	for _, address := range addresses {
		if answers[address] != nil {
			continue
		}
		answer := &hello{}
		answers[address] = answer
		asking.Go(func() {
			var h hello
			if call(ctx, t, rpc.Peer{Addr: address}, rpc.VerbHello, callTimeout, body, &h) == nil {
				*answer = h
			}
		})
	}
	asking.Wait()
}

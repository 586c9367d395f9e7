package metalog

import (
	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

func bookAt(id vnodes.HostID, at string) *address.Book {
	return address.NewBook(id, address.Endpoints{Peer: at, Gossip: at, CQL: at, HTTP: at})
}

func seedsAt(peers []rpc.Peer) (seeds Seeds) {
	for _, p := range peers {
		seeds.Addresses = append(seeds.Addresses, p.Addr)
	}
	return seeds
}

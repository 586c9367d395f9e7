package consumer

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

// discoverEvery is how often the members of the cluster are listed, unless a node fails before.
const discoverEvery = time.Minute

// Nodes are the nodes that the user has named, and the other members of their cluster. Requests go to one of them until
// it fails. It is safe for concurrent use.
type Nodes struct {
	named  []remote.Node
	failed chan struct{}

	mu      sync.Mutex
	all     []remote.Node
	current remote.Node
}

// NewNodes requires at least one node.
func NewNodes(named ...remote.Node) *Nodes {
	return &Nodes{named: named, all: named, current: named[0], failed: make(chan struct{}, 1)}
}

// pick returns the node to ask, and the number of nodes.
func (n *Nodes) pick() (remote.Node, int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current, len(n.all)
}

func indexOf(list []remote.Node, node remote.Node) int {
	return slices.IndexFunc(list, func(other remote.Node) bool { return other.Address() == node.Address() })
}

// leave moves on from a node that has failed.
func (n *Nodes) leave(node remote.Node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current.Address() == node.Address() {
		n.current = n.all[(indexOf(n.all, node)+1)%len(n.all)]
	}
	background.Signal(n.failed)
}

// ask tries each node once, until one answers or refuses the request permanently.
func (n *Nodes) ask(ctx context.Context, request func(context.Context, remote.Node) error) error {
	for tried := 1; ; tried++ {
		node, count := n.pick()
		attempt, cancel := context.WithTimeout(ctx, saveTimeout)
		err := request(attempt, node)
		cancel()
		if err == nil || isPermanent(err) || ctx.Err() != nil {
			return err
		}
		if n.leave(node); tried >= count {
			return err
		}
	}
}

// discover keeps the list of awaited members current until ctx ends. Without it, the named nodes still serve.
func (n *Nodes) discover(ctx context.Context) error {
	for {
		node, _ := n.pick()
		if ring, err := remote.Get[ringstatus.Ring](ctx, node, "/v1/ring"); err == nil {
			all := slices.Clone(n.named)
			for i := range ring.Nodes {
				if member := node.Member(&ring, &ring.Nodes[i]); indexOf(all, member) < 0 && ring.Awaits(ring.Nodes[i].DC) {
					all = append(all, member)
				}
			}
			n.mu.Lock()
			n.all = all
			n.mu.Unlock()
		}
		select {
		case <-ctx.Done():
		case <-n.failed:
		case <-time.After(discoverEvery):
		}
		if clock.Sleep(ctx, time.Second) != nil {
			return nil
		}
	}
}

// passes reports whether a request that got this HTTP status may succeed later.
func passes(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusRequestTimeout ||
		status == http.StatusTooEarly || status == http.StatusTooManyRequests
}

package forward

import (
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// avoidFor is how long a node is passed over after it has failed as a holder.
const avoidFor = 5 * time.Second

// maxRemembered bounds the payloads whose holders a sender remembers.
var maxRemembered = sizes.Vary("forward.maxRemembered", 8<<10, 1)

// holders is what a sender remembers of the nodes that it has sent payloads to.
type holders struct {
	mu     sync.Mutex
	failed map[vnodes.HostID]time.Time
	have   map[placed]holding
}

// placed is a payload in a datacenter.
type placed struct {
	digest     digest
	datacenter string
}

type holding struct {
	holder vnodes.HostID
	since  time.Time
}

func (h *holders) noteFailure(id vnodes.HostID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failed == nil {
		h.failed = map[vnodes.HostID]time.Time{}
	}
	h.failed[id] = time.Now()
}

func (h *holders) failedLately(id vnodes.HostID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, ok := h.failed[id]
	if ok && time.Since(at) >= avoidFor {
		delete(h.failed, id)
		return false
	}
	return ok
}

// remember records that a payload has reached its holder.
func (h *holders) remember(p placed, holder vnodes.HostID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.have == nil || len(h.have) >= maxRemembered {
		h.have = map[placed]holding{}
	}
	h.have[p] = holding{holder, time.Now()}
}

// take returns the node that should still have a payload, and forgets it.
func (h *holders) take(p placed) (holder vnodes.HostID, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	known, ok := h.have[p]
	delete(h.have, p)
	return known.holder, ok && time.Since(known.since) < keepFor
}

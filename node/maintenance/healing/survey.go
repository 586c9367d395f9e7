package healing

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// Before a node gives up its store, the other replicas must show that they can supply it.

const (
	// verifiedFor is how long a verification of the system entries answers surveys. It outlasts a surveyor's longest pause.
	verifiedFor = 2 * maxRetry
	// isDown is the fault of a member that does not answer.
	isDown = "is down"
)

// survey asks the cluster whether a member may be replaced now. running says that the member itself asks.
func survey(ctx context.Context, t rpc.Transport, self vnodes.HostID, addresses []string, running bool) error {
	for _, verify := range []bool{false, true} { // no node reads files while another is down
		st, damage, err := metalog.Observe(ctx, t, addresses, verify)
		if err != nil {
			return fmt.Errorf("%w for the other nodes: %w", errNotYet, err)
		}
		if _, up := damage[self]; up && !running {
			return errors.New("another process is running as this node")
		}
		err = mayReplace(st, self, func(id vnodes.HostID) string {
			if fault, up := damage[id]; up {
				return fault
			}
			return isDown
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// verification is the check of a node's own system entries that a survey asks for.
type verification struct {
	wanted atomic.Bool
	ended  atomic.Pointer[time.Time]
}

// Damage answers another node's survey. It says why this node can't supply all that it has acknowledged, or returns "".
// It does not block.
func (h *Healer) Damage() string {
	ended := h.verification.ended.Load()
	switch {
	case h.unhealed.Load().unreadable:
		return "has damaged files too"
	case len(h.Store.Loss().Spans) > 0:
		return "has damaged rows that are not rebuilt yet"
	case ended == nil || time.Since(*ended) > verifiedFor:
		h.verification.wanted.Store(true)
		h.Dir.wakeHealer()
		return "is verifying its files"
	}
	return ""
}

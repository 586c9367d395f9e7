package peers

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// onePeer is a cluster with one other node, and the transport to that node.
type onePeer struct {
	Cluster
	rpc.Transport
	ring  *vnodes.Ring
	ahead time.Duration // its clock
}

func (p onePeer) View() *view.View         { return &view.View{Ring: p.ring} }
func (onePeer) Peer(*vnodes.Node) rpc.Peer { return rpc.Peer{} }

func (p onePeer) Send(c *rpc.Call) {
	now := time.Now().Add(p.ahead).UnixMicro()
	c.Done(msgpack.Marshal(Report{Wall: now, Stamp: now}))
}

// After a crash, a node's timestamps begin at its stored ceiling, which is seconds ahead of its wall clock.
func TestSkewWarningComparesWallClocks(t *testing.T) {
	ring := vnodes.NewRing(1, []vnodes.Node{{ID: vnodes.HostID{1}, Address: "other", DC: "a", Tokens: []vnodes.Token{1}}})
	const lead = 3 * time.Second
	for _, c := range []struct{ ceiling, peer time.Duration }{{0, 0}, {lead, 0}, {0, lead}, {0, -lead}, {lead, lead}} {
		synctest.Test(t, func(t *testing.T) {
			own := clock.New(clock.Options{Ceiling: time.Now().Add(c.ceiling).UnixMicro()})
			defer own.Close()
			var log strings.Builder
			peer := onePeer{ring: ring, ahead: c.peer}
			w := NewClockWatcher(slog.New(slog.NewTextHandler(&log, nil)))
			w.Attach(own, &Client{Cluster: peer, Transport: peer})
			w.judgeClock(t.Context())
			if warned := strings.Contains(log.String(), "clock skew"); warned != (c.peer != 0) {
				t.Errorf("with the ceiling %v and the peer %v ahead, the log has %q", c.ceiling, c.peer, &log)
			}
		})
	}
}

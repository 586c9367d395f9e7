package peers

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// manyPeers is a cluster in which nodes 1 and 2 are down, and the transport to its nodes.
type manyPeers struct {
	Cluster
	rpc.Transport
	ring  *vnodes.Ring
	calls atomic.Int64
	ahead atomic.Int64 // the nodes up to this one are an hour ahead
}

func (p *manyPeers) View() *view.View           { return &view.View{Ring: p.ring} }
func (*manyPeers) Peer(n *vnodes.Node) rpc.Peer { return rpc.Peer{ID: n.ID} }
func (*manyPeers) Alive(id vnodes.HostID) bool  { return id[0] > 2 }

func (p *manyPeers) Send(c *rpc.Call) {
	if p.calls.Add(1); !p.Alive(c.To.ID) {
		c.Done(nil, rpc.ErrUnreachable)
		return
	}
	now := time.Now()
	if int64(c.To.ID[0]) <= p.ahead.Load() {
		now = now.Add(time.Hour)
	}
	c.Done(msgpack.Marshal(Report{Wall: now.UnixMicro(), Stamp: now.UnixMicro()}))
}

func TestASampleConfirmsTheClockAndOnlyAllMembersOverruleIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := make([]vnodes.Node, 100)
		for i := range nodes {
			nodes[i] = vnodes.Node{ID: vnodes.HostID{byte(i + 1)}, DC: "a", Tokens: []vnodes.Token{vnodes.Token(i)}}
		}
		own := clock.New(clock.Options{})
		defer own.Close()
		p := &manyPeers{ring: vnodes.NewRing(1, nodes)}
		w := NewClockWatcher(slog.New(slog.DiscardHandler))
		w.Attach(own, &Client{Self: vnodes.HostID{100}, Cluster: p, Transport: p})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { w.Run(ctx) })
		defer running.Wait()
		defer stop()
		want := func(what string, after time.Duration, calls int64, trusted bool) {
			time.Sleep(after)
			if got := p.calls.Swap(0); got != calls || (own.Trusted() == nil) != trusted {
				t.Errorf("%s: %d calls, want %d; the verdict is %v", what, got, calls, own.Trusted())
			}
		}
		want("the start", skewSoon*3/2, 99, true)
		want("two idle periods", 2*skewEvery, 2*int64(clockSample), true)
		w.CompareWith(vnodes.HostID{50})
		want("a member comes up", skewEvery, 1+int64(clockSample), true)
		p.ahead.Store(40)
		want("the whole sample is in a wrong minority", skewEvery, int64(clockSample)+99, true)
		p.ahead.Store(70)
		want("a majority disagrees", skewEvery, int64(clockSample)+99, false)
	})
}

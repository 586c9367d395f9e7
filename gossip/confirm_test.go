package gossip

import (
	"encoding/hex"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// deathOf is memberlist's packet that says that a node is dead, as its incarnation 1,000.
func deathOf(t *testing.T, m *Members, of int) []byte {
	t.Helper()
	const hasLabel, dead = 244, 5 // memberlist's types of messages
	word, err := msgpack.Marshal(struct {
		Incarnation uint32
		Node, From  string
	}{1000, hostID(of).String(), hostID(99).String()})
	if err != nil {
		t.Fatal(err)
	}
	label := hex.EncodeToString(m.opts.ClusterID[:])
	return slices.Concat([]byte{hasLabel, byte(len(label))}, []byte(label), []byte{dead}, word)
}

// doubted is how often somebody was said to be dead.
func (v *view) doubted() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mu.number
}

// Row 34 of the fault table: in 11 virtual hours one node without processor buried a healthy one. Its word reaches all before anybody can object.
func TestAWordOfDeathIsChecked(t *testing.T) {
	inBubble(t, 3, func(b *bench) {
		wire := b.net.Listen("10.9.0.1:7001", func(string, []byte) {}, func(c net.Conn) { _ = c.Close() })
		defer wire.Close()
		say := func() {
			for _, to := range []string{"10.1.0.1:7001", "10.1.0.3:7001"} {
				if err := wire.Send(to, deathOf(t, b.nodes[1], 2)); err != nil {
					t.Fatal(err)
				}
			}
		}
		say()
		b.await(time.Second, "the word to arrive", func() bool { return b.nodes[1].view.doubted() > 0 })
		b.await(5*time.Second, "node 2 to object", func() bool { return len(b.nodes[1].view.up()) == 2 })
		b.Lock()
		told := slices.Contains(b.events, "2 10.1.0.2 false")
		b.Unlock()
		if told {
			t.Errorf("node 1 was told that node 2, which answers, is down: %q", b.events)
		}
		b.kill(2)
		took := b.await(4*time.Second, "its death to be seen", func() bool { return b.agree(3) })
		t.Logf("a death after a wrong word was seen after %v", took)
	})
}

// Round trips of 300 ms, with up to 400 ms in queues and 5% loss, exceed memberlist's timeouts.
func TestNoFalseDeathsOnASaturatedLongLink(t *testing.T) {
	testscale.RequireCIOrRace(t)
	synctest.Test(t, func(t *testing.T) {
		const n = 4
		b := newBench(t, n, simnet.Options{})
		peer := func(id vnodes.HostID) (rpc.Peer, bool) {
			return rpc.Peer{ID: id, Addr: address(int(id[0])) + ":7000"}, true
		}
		ends := map[int]*simnet.Node{}
		for i := 1; i <= n; i++ {
			ends[i] = b.net.Node(address(i)+":7000", rpc.Identity{HostID: hostID(i)})
			ends[i].Handle(rpc.VerbPing, func(in *rpc.Inbound) { in.Reply(nil, nil) })
			b.start(i, func(o *Options) { o.Transport, o.Peer = retransmitting{ends[i]}, peer })
		}
		b.await(5*time.Second, "all to see all", func() bool { return b.agree(n) })
		b.net.SetFaults(simnet.Faults{MinDelay: 150 * time.Millisecond, MaxDelay: 350 * time.Millisecond, Drop: 0.05})
		for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if !b.agree(n) {
				t.Error("a node is taken for dead")
				break
			}
		}
		b.kill(n)
		ends[n].Crash()
		b.await(20*time.Second, "a real death to be seen", func() bool { return b.agree(n) })
		for _, end := range ends {
			defer func() { _ = end.Close() }()
		}
		b.end()
	})
}

// retransmitting is a transport with a long round trip that loses no call, as TCP doesn't.
type retransmitting struct{ rpc.Transport }

func (retransmitting) RoundTrip(vnodes.HostID) time.Duration { return 500 * time.Millisecond }

func (r retransmitting) Send(c *rpc.Call) {
	try := *c
	try.Timeout, try.Done = time.Second, func(body []byte, err error) {
		if c.Timeout -= time.Second; errors.Is(err, rpc.ErrTimeout) && c.Timeout > 0 {
			r.Send(c)
			return
		}
		c.Done(body, err)
	}
	r.Transport.Send(&try)
}

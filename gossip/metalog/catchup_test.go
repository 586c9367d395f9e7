package metalog

import (
	"context"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
)

func TestANodeCatchesUpWhenEachPullIsSlow(t *testing.T) {
	simulate(t, 3, 1, simnet.Faults{}, func(w *world) {
		w.foundAll(3)
		m, away := w.machines[1], w.machines[3]
		away.off()
		if _, _, err := m.log.Propose(context.Background(), keyspace("k")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * callTimeout) // the messages of that round are lost
		w.net.SetWork(func(_ string, verb rpc.Verb, _ int) time.Duration {
			if verb == rpc.VerbMetaPull {
				return callTimeout // at both ends of the request and of the answer
			}
			return 0
		})
		away.on(1, 2, 3)
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := away.log.WaitFor(ctx, rpc.Peer{ID: m.host, Addr: rpcAddress(1)}, m.log.State().Epoch); err != nil {
			t.Error(err)
		}
	})
}

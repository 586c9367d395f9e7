package peers

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// answerAll is a transport whose calls succeed at once.
type answerAll struct{ sent []rpc.Verb }

func (a *answerAll) Send(c *rpc.Call) { a.sent = append(a.sent, c.Verb); c.Done(nil, nil) }
func (*answerAll) Retry(rpc.Peer)     {}

type emptyStore struct{ storeapi.System }

func (emptyStore) GetSystem(string) ([]byte, error) { return nil, nil }

func TestNoDataCrossesUntilAPeerIsVouchedFor(t *testing.T) {
	transport, peer := &answerAll{}, rpc.Peer{ID: vnodes.HostID{2}}
	w, err := OpenWitness(WitnessOptions{Self: vnodes.HostID{1}, Store: emptyStore{}, Transport: transport, Met: func(vnodes.HostID) {}})
	if err != nil {
		t.Fatal(err)
	}
	var asked []func(error)
	w.Require(func(_ rpc.Peer, done func(error)) { asked = append(asked, done) })
	var results []error
	served := false
	exchange := func() {
		done := func(_ []byte, err error) { results = append(results, err) }
		w.Send(&rpc.Call{To: peer, Verb: rpc.VerbWrite, Timeout: time.Minute, Done: done})
		w.Guard(func(*rpc.Inbound) { served = true })(&rpc.Inbound{From: peer, Verb: rpc.VerbRepair, Reply: done})
	}

	exchange()
	w.Forget() // the generation changes, so the answer that is under way is outdated
	asked[0](nil)
	diverged := errors.New("diverged")
	asked[1](diverged)
	if served || slices.Contains(transport.sent, rpc.VerbWrite) || len(results) != 2 || !errors.Is(results[0], diverged) {
		t.Fatalf("served: %v, sent %v, results %v", served, transport.sent, results)
	}

	exchange()
	if asked[2](nil); !served || !slices.Contains(transport.sent, rpc.VerbWrite) {
		t.Errorf("after the peer was vouched for: served %v, sent %v", served, transport.sent)
	}
}

package forward

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
)

const (
	oneWay  = 40 * time.Millisecond
	timeout = 2 * time.Second
)

// world has node 0 in the east, and nodes 1 to 3 in the west. They answer VerbWrite with its body.
type world struct {
	t     *testing.T
	net   *simnet.Network
	ends  [4]*simnet.Node
	nodes [4]*Forwarder

	mu      sync.Mutex
	crossed int // bytes of requests from the east
}

func node(i int) *vnodes.Node {
	return &vnodes.Node{ID: vnodes.HostID{byte(i + 1)}, DC: []string{"east", "west"}[min(i, 1)]}
}

func peer(i int) rpc.Peer { return rpc.Peer{ID: node(i).ID, Addr: fmt.Sprintf("10.0.0.%d:7000", i)} }

func inWorld(t *testing.T, f func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t}
		w.net = simnet.New(simnet.Options{
			Settle: synctest.Wait, Faults: simnet.Faults{MinDelay: oneWay / 2, MaxDelay: oneWay}, Observe: w.observe,
		})
		defer w.net.Close()
		for i := range w.nodes {
			w.ends[i] = w.net.Node(peer(i).Addr, rpc.Identity{HostID: node(i).ID, ClusterID: [16]byte{1}})
			defer func() { _ = w.ends[i].Close() }()
			w.nodes[i] = New(Options{
				Self: node(i).ID, Datacenter: node(i).DC, Transport: w.ends[i],
				Peer: func(id vnodes.HostID) (rpc.Peer, bool) { return peer(int(id[0]) - 1), true },
			})
			w.nodes[i].Handle(rpc.VerbWrite, func(in *rpc.Inbound) {
				if in.From != peer(0) || in.Verb != rpc.VerbWrite {
					t.Errorf("%s from %v", in.Verb, in.From)
				}
				in.Reply(in.Body, nil)
			})
		}
		f(w)
	})
}

func (w *world) observe(d simnet.Delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if d.From == peer(0).Addr && !d.Response {
		w.crossed += d.Size
	}
}

// send calls nodes with a payload, and returns their errors and how often the payload crossed the link.
func (w *world) send(o Fanout, class rpc.Class, payload []byte, to ...int) (errs [4]error, crossings float64) {
	var calls sync.WaitGroup
	for _, i := range to {
		body := slices.Concat([]byte{byte(i)}, payload, []byte("end"))
		calls.Add(1)
		o.Add(node(i), &rpc.Call{To: peer(i), Verb: rpc.VerbWrite, Body: body, Timeout: timeout, Class: class, Done: func(got []byte, err error) {
			if errs[i] = err; err == nil && !bytes.Equal(got, body) {
				w.t.Errorf("node %d got another body", i)
			}
			calls.Done()
		}}, payload)
	}
	o.Send()
	calls.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	crossings, w.crossed = float64(w.crossed)/float64(len(payload)), 0
	return errs, crossings
}

// payloadFor returns a new payload whose holder among nodes 1 to 3 is node 1.
func payloadFor(r *rand.Rand) []byte {
	for {
		if p := fmt.Appendf(make([]byte, 5000), "%d", r.Uint64()); digestOf(p)[0]%3 == 0 {
			return p
		}
	}
}

func newRandom() *rand.Rand { return rand.New(rand.NewPCG(1, 1)) }

func TestAPayloadCrossesOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		r := newRandom()
		for range 20 { // the payload arrives before or after the requests for it
			if errs, crossings := w.send(w.nodes[0].Fanout(), rpc.Awaited, payloadFor(r), 1, 2, 3); errs != [4]error{} || crossings > 1.05 {
				t.Errorf("%.2f crossings, %v", crossings, errs)
			}
		}
	})
}

func TestOnlyNodesOfOtherDatacentersAreTaken(t *testing.T) {
	inWorld(t, func(w *world) {
		o, none := w.nodes[0].Fanout(), (*Forwarder)(nil).Fanout()
		if !o.Takes(node(1)) || o.Takes(node(0)) || none.Takes(node(1)) {
			t.Error("wrong nodes are taken")
		}
	})
}

func TestTheSecondOfTwoSendsCarriesNothing(t *testing.T) {
	for _, lost := range []bool{false, true} {
		inWorld(t, func(w *world) {
			o, payload := w.nodes[0].Fanout(), payloadFor(newRandom())
			o.Twice = true
			w.send(o, rpc.Awaited, payload, 2)
			if lost {
				w.nodes[2].payloads.evict()
			}
			begun := time.Now()
			errs, crossings := w.send(o, rpc.Awaited, payload, 1, 2, 3)
			if took := time.Since(begun); errs != [4]error{} || (crossings < 0.05) == lost || took > 6*oneWay {
				t.Errorf("lost %v: %.2f crossings in %v, %v", lost, crossings, took, errs)
			}
		})
	}
}

func TestAFailedHolderFailsNoOtherCall(t *testing.T) {
	for name, fault := range map[string]func(w *world){
		"dead":                     func(w *world) { w.ends[1].Crash() },
		"stalled":                  func(w *world) { w.net.Stall(peer(1).Addr, time.Minute) },
		"cut off from the sender":  func(w *world) { w.net.Cut(peer(0).Addr, peer(1).Addr) },
		"cut off from its fellows": func(w *world) { w.net.Partition([]string{peer(1).Addr}, []string{peer(2).Addr, peer(3).Addr}) },
	} {
		for _, class := range []rpc.Class{rpc.Awaited, rpc.Unawaited} {
			inWorld(t, func(w *world) {
				r := newRandom()
				fault(w)
				if errs, _ := w.send(w.nodes[0].Fanout(), class, payloadFor(r), 1, 2, 3); errs[2] != nil || errs[3] != nil {
					t.Errorf("%s: %v", name, errs)
				}
				errs, crossings := w.send(w.nodes[0].Fanout(), class, payloadFor(r), 1, 2, 3)
				if errs[2] != nil || errs[3] != nil || crossings > 2.1 {
					t.Errorf("%s, the next time: %.2f crossings, %v", name, crossings, errs)
				}
			})
		}
	}
}

// behind refuses large calls, as a link does that is slower than the writes.
type behind struct{ rpc.Transport }

func (b behind) Send(c *rpc.Call) {
	if len(c.Body) > 1000 {
		c.Done(nil, errors.Join(rpc.ErrOverloaded, rpc.ErrNotSent))
		return
	}
	b.Transport.Send(c)
}

func TestUnawaitedCallsAreNotResentOverAnOverloadedLink(t *testing.T) {
	inWorld(t, func(w *world) {
		f, begun := w.nodes[0], time.Now()
		f.Transport = behind{f.Transport}
		errs, _ := w.send(f.Fanout(), rpc.Unawaited, payloadFor(newRandom()), 1, 2, 3)
		if !errors.Is(errs[3], rpc.ErrOverloaded) || errors.Is(errs[3], rpc.ErrNotSent) || f.stats.Resent.Load() > 0 || time.Since(begun) > 0 {
			t.Errorf("%v, and %d calls were resent", errs, f.stats.Resent.Load())
		}
		if time.Sleep(2 * timeout); f.inFlight.Load() != 0 {
			t.Errorf("%d bytes are still counted", f.inFlight.Load())
		}
	})
}

func TestTemplatesRebuildTheirBodies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.SliceOfN(rapid.ByteRange(0, 2), 0, 12)
		pool := rapid.SliceOfN(text, 1, 6).Draw(t, "parts")
		g := &group{offsets: map[partKey]int{}}
		var bodies, templates [][]byte
		for range 3 {
			parts, body := rapid.SliceOfN(rapid.SampledFrom(pool), 0, 6).Draw(t, "chosen"), text.Draw(t, "head")
			for _, part := range parts {
				body = slices.Concat(body, part, text.Draw(t, "gap"))
			}
			bodies, templates = append(bodies, body), append(templates, g.cut(body, parts))
		}
		for i := range bodies {
			if got, err := assemble(templates[i], g.payload); err != nil || !bytes.Equal(got, bodies[i]) {
				t.Fatalf("%x became %x, %v", bodies[i], got, err)
			}
		}
	})
}

func TestRequestsKeepTheirBytes(t *testing.T) {
	template := (&step{literal: []byte("a"), start: 1, end: 3}).append(nil)
	for want, r := range map[string]request{
		"0901070000000000000000000000000000000378797a01610102": {
			verb: rpc.VerbWrite, source: carried, digest: digest{7}, payload: []byte("xyz"), template: template,
		},
		"09020700000000000000000000000000000005000000000000000000000000000000f40301610102": {
			verb: rpc.VerbWrite, source: arriving, digest: digest{7}, holder: vnodes.HostID{5}, patience: time.Second / 2, template: template,
		},
	} {
		body := r.append(nil)
		back, err := decodeRequest(body)
		if got := hex.EncodeToString(body); got != want || err != nil || !bytes.Equal(back.append(nil), body) {
			t.Errorf("%s, %v", got, err)
		}
		for size := range len(body) - len(template) {
			if _, err := decodeRequest(body[:size]); err == nil {
				t.Errorf("the first %d bytes were accepted", size)
			}
		}
	}
}

func TestMalformedTemplatesAreRefused(t *testing.T) {
	payload := make([]byte, 1<<20)
	for name, template := range map[string][]byte{
		"beyond the payload":  (&step{start: 1, end: len(payload) + 1}).append(nil),
		"larger than a frame": bytes.Repeat((&step{end: len(payload)}).append(nil), 33),
		"cut off":             {5, 'a'},
	} {
		if _, err := assemble(template, payload); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestHoldersKeepLittleAndNotForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s store
		kept := func() int {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.bytes
		}
		for i := range 40 {
			s.put(digest{byte(i)}, make([]byte, 1<<20))
		}
		var newest []byte
		s.get(digest{39}, 0, func(payload []byte) { newest = payload })
		if kept() > maxKeptBytes || newest == nil {
			t.Errorf("%d bytes are kept", kept())
		}
		if time.Sleep(2*keepFor + time.Second); kept() != 0 {
			t.Errorf("%d bytes are still kept", kept())
		}
	})
}

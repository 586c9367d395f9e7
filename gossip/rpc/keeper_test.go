package rpc

import (
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// echoPeers starts peers that answer VerbPing.
func echoPeers(t *testing.T, n int) (peers []Peer) {
	for i := range n {
		b := newTCP(t, Options{Identity: identity(byte(2+i), 9)})
		b.Handle(VerbPing, echo)
		b.Serve()
		peers = append(peers, b.self())
	}
	return peers
}

// The test runs the keepers' pings itself, at times of its choice.
func TestOnlyAFewIdleLinksArePingedAndKept(t *testing.T) {
	a := newTCP(t, Options{Identity: identity(1, 9), Ping: time.Hour, Idle: 30 * time.Hour, Silence: time.Hour})
	for i, peer := range echoPeers(t, 3*MaxWatched) {
		if r := call(a, peer, VerbPing, nil, time.Minute); r.err != nil {
			t.Fatal(r.err)
		}
		c, watched := a.link(peer, laneData).cur.Load(), i < MaxWatched
		if c.ping(a.now() + int64(time.Hour)); c.rested != 0 {
			t.Errorf("link %d rests right after a call", i)
		}
		if c.ping(a.now() + int64(3*time.Hour)); (c.rested == 0) != watched {
			t.Errorf("link %d rests: %v", i, c.rested != 0)
		}
		c.ping(a.now() + int64(31*time.Hour))
		if r := call(a, peer, VerbPing, nil, time.Minute); r.err != nil || a.Broken(peer.ID) {
			t.Errorf("link %d is broken: %v", i, r.err)
		}
		if kept := a.link(peer, laneData).cur.Load() == c; kept != watched {
			t.Errorf("link %d stayed open: %v", i, kept)
		}
	}
}

func TestClosingIdleConnectionsFailsNoCall(t *testing.T) {
	testscale.RequireCIOrRace(t)
	a := newTCP(t, Options{Identity: identity(1, 9), Ping: time.Millisecond, Idle: time.Nanosecond})
	var all sync.WaitGroup
	for _, peer := range echoPeers(t, MaxWatched+2) {
		all.Go(func() {
			for a.Stats().Dials.Load() < 50 {
				if r := call(a, peer, VerbPing, nil, time.Minute); r.err != nil {
					t.Error(r.err)
					return
				}
			}
		})
	}
	all.Wait()
}

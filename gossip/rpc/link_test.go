package rpc

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// linksOfTokens calls a peer with many tokens, and returns the links that they use.
func linksOfTokens(t *testing.T, a *TCP, peer Peer) map[*link]bool {
	used, done := map[*link]bool{}, make(chan error)
	for token := range vnodes.Token(64) {
		c := &Call{To: peer, Verb: VerbPing, Token: token, Timeout: time.Minute, Done: func(_ []byte, err error) { done <- err }}
		l := a.linkFor(c)
		used[l] = true
		a.Send(c)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if a.linkFor(c) != l || token == 0 && !l.main() {
			t.Errorf("token %d does not keep to its connection", token)
		}
	}
	return used
}

func TestDataConnectionsAreDividedAmongPeers(t *testing.T) {
	a := newTCP(t, Options{Identity: identity(1, 9), DataConns: 9})
	for i, peer := range echoPeers(t, 5) {
		if !a.linkFor(&Call{To: peer, Token: 1}).main() {
			t.Error("the first call to a peer bypasses its main link")
		}
		if got, want := len(linksOfTokens(t, a, peer)), []int{maxDataConns, 4, 3, 2, 1}[i]; got != want {
			t.Errorf("peer %d has %d connections, want %d", i+1, got, want)
		}
	}
}

func TestCallsOnFurtherConnectionsKeepTheMainLinkInUse(t *testing.T) {
	a := newTCP(t, Options{Identity: identity(1, 9), DataConns: 2, Ping: time.Hour, Silence: time.Hour})
	peer := echoPeers(t, 1)[0]
	linksOfTokens(t, a, peer)
	main, further, later := a.link(peer, laneData), a.link(peer, laneSpread), a.now()+int64(time.Hour)
	c := main.cur.Load()
	further.noteUse(later)
	further.cur.Load().ping(later)
	c.ping(later)
	if r := call(a, peer, VerbPing, nil, time.Minute); r.err != nil || main.cur.Load() != c {
		t.Errorf("the main link was closed as idle: %v", r.err)
	}
}

package query

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
)

// peerGroup is several engines on one store. The last byte of a host id is the engine's index.
type peerGroup struct {
	t       *testing.T
	store   *oneNode
	session *Session
	options Options
	engines []SharingEngine
	members []rpc.Peer
	silent  map[byte]bool
	calls   atomic.Int64
}

const sharedWrite = "INSERT INTO t (k, c) VALUES (1, ?)"

func newPeerGroup(t *testing.T, count int) *peerGroup {
	g := &peerGroup{t: t, options: plainOptions(), engines: make([]SharingEngine, count)}
	_, g.store, g.session = smallTable(t)
	for i := range count {
		g.members = append(g.members, rpc.Peer{ID: vnodes.HostID{0: byte(i * 256 / count), 15: byte(i)}})
		g.restart(i)
	}
	return g
}

func (g *peerGroup) restart(i int) {
	g.engines[i] = NewSharingEngine(PeerOptions{
		Self: g.members[i].ID, Alive: func(vnodes.HostID) bool { return true }, Go: func(f func()) { f() },
		Members: func() []rpc.Peer { return append([]rpc.Peer(nil), g.members...) },
		Send: func(c *rpc.Call) {
			if g.calls.Add(1); !g.silent[c.To.ID[15]] {
				g.engines[c.To.ID[15]].Peers.Handle(&rpc.Inbound{From: g.members[i], Body: c.Body, Reply: c.Done})
			}
		},
	}, NewEngine(g.store, g.options))
}

func (g *peerGroup) prepare(text string) [16]byte {
	g.t.Helper()
	p, err := g.engines[0].Prepare(g.t.Context(), g.session, text, "")
	if err != nil {
		g.t.Fatal(err)
	}
	return p.ID
}

func (g *peerGroup) execute(i int, id [16]byte, want wire.ErrorCode) {
	g.t.Helper()
	p := testParams()
	p.Values = [][]byte{int32Bytes(7)}
	_, err := g.engines[i].Execute(g.t.Context(), &Session{Identity: "guest"}, id, p)
	if (err == nil) != (want == 0) || err != nil && code(g.t, err) != want {
		g.t.Fatalf("node %d: got %v, want the code %d", i, err, want)
	}
}

func (g *peerGroup) expectCalls(most int64) {
	g.t.Helper()
	if got := g.calls.Swap(0); got > most {
		g.t.Fatalf("%d calls, want at most %d", got, most)
	}
}

func TestSharedWritesSurviveRollingRestarts(t *testing.T) {
	for _, count := range []int{2, 3, 40} {
		g := newPeerGroup(t, count)
		id := g.prepare(sharedWrite)
		g.prepare(sharedWrite)
		g.expectCalls(preparedHomes)
		for i := range 2 * count {
			g.restart(i % count)
			g.engines[i%count].Peers.Restore(t.Context())
			g.expectCalls(preparedAsked)
		}
		for i := range count {
			g.execute(i, id, 0)
			g.expectCalls(preparedAsked + preparedHomes)
			g.execute(i, id, 0)
			g.expectCalls(0)
			if got := g.engines[i].Peers.Adopted.Load(); got != 1 {
				t.Errorf("node %d counts %d statements", i, got)
			}
		}
	}
}

func TestSharedWritesAreCheckedLikeOthers(t *testing.T) {
	g := newPeerGroup(t, 4)
	id := g.prepare(sharedWrite)
	g.execute(1, g.prepare("SELECT v FROM t WHERE k = ?"), wire.CodeUnprepared)
	g.options.Exec.Authorizes = true
	g.restart(1)
	g.execute(1, id, wire.CodeUnauthorized)
	must(t, g.engines[0].Engine, g.session, "DROP TABLE t")
	g.execute(2, id, wire.CodeInvalid)
	must(t, g.engines[0].Engine, g.session, "CREATE TABLE t (k int PRIMARY KEY, c float)")
	g.execute(2, id, wire.CodeUnprepared)
	g.execute(3, idIn(LanguageAuto, "ks", sharedWrite), wire.CodeUnprepared)
	g.execute(3, g.prepare(sharedWrite), 0)
}

func TestSharedWritesAreBounded(t *testing.T) {
	g := newPeerGroup(t, 2)
	g.options.MaxPreparedCost = 3 * statementBytes
	g.restart(1)
	for _, padding := range []int{statementBytes, statementBytes + 1, 3 * statementBytes} {
		g.execute(1, g.prepare(sharedWrite+strings.Repeat(" ", padding)), wire.CodeUnprepared)
		if got := g.engines[1].prepared.len(); got != 1 {
			t.Errorf("%d statements are kept", got)
		}
	}
	for i := range byte(3) {
		g.engines[0].Peers.store(preparedText{Text: strings.Repeat(" ", maxRestoreBytes/2), PlainID: [16]byte{i}})
	}
	if texts := g.engines[0].Peers.textsFor(g.members[1].ID); len(texts) != 2 || texts[0].PlainID[0] != 2 {
		t.Errorf("%d statements are restored, want the newest two", len(texts))
	}
}

func TestSharedWritesWithSilentPeers(t *testing.T) {
	g := newPeerGroup(t, 3)
	synctest.Test(t, func(t *testing.T) {
		g.t = t
		takes := func(want time.Duration, work func()) {
			t.Helper()
			began := time.Now()
			if work(); time.Since(began) != want {
				t.Errorf("took %s, want %s", time.Since(began), want)
			}
		}
		g.silent = map[byte]bool{1: true, 2: true}
		takes(shareWait, func() { g.prepare(sharedWrite) })
		g.silent[2] = false
		takes(0, func() {
			id := g.prepare(sharedWrite)
			g.restart(0)
			if _, err := g.engines[0].lookupFor(g.session, id); err != nil {
				t.Error(err)
			}
		})
		g.calls.Store(0)
		var clients sync.WaitGroup
		for range 10 {
			clients.Go(func() { g.execute(0, [16]byte{1}, wire.CodeUnprepared) })
		}
		takes(fetchTimeout, clients.Wait)
		g.expectCalls(2)
	})
}

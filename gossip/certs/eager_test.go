//go:build unix

package certs

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// connected gives both ends of a connection between nodes.
func connected(t *testing.T) (ends [2]net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	p, heard := &Peering{Keeper: open(t, authority(t), "127.0.0.1"), Required: true}, make(chan error, 1)
	go func() {
		var err error
		if ends[0], err = p.Listener(l).Accept(); err == nil {
			_, err = ends[0].Read(make([]byte, 1))
		}
		heard <- err
	}()
	if ends[1], err = p.Dial(t.Context(), &net.Dialer{Timeout: time.Minute}, l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	_, err = ends[1].Write([]byte{1})
	if err = errors.Join(err, <-heard); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = ends[0].Close(), ends[1].Close() })
	return ends
}

// Bursts are written without waiting until nobody reads; then the rest follows, and each byte comes once.
func TestBurstsOverTLS(t *testing.T) {
	testscale.RequireCIOrRace(t)
	want := make([]byte, 48<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	for from := range 2 {
		ends, sent := connected(t), 0
		const burst = 40_000
		for n := burst; n == burst; sent += n {
			n = wake.EagerOf(ends[from]).WriteSome(want[sent : sent+burst])
		}
		wrote := make(chan error, 1)
		go func() {
			_, some := ends[from].Write(want[sent : sent+7])
			_, rest := ends[from].Write(want[sent+7:])
			wrote <- errors.Join(some, rest, ends[from].(interface{ CloseWrite() error }).CloseWrite())
		}()
		got, err := io.ReadAll(ends[1-from])
		if err = errors.Join(err, <-wrote); err != nil || sent == 0 || !bytes.Equal(got, want) {
			t.Errorf("from end %d: %d bytes at once, %d of %d in all, %v", from, sent, len(got), len(want), err)
		}
	}
}

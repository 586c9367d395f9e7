package rpc

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// eastAndWest returns a transport, and a serving one in another datacenter that it has reached.
func eastAndWest(t *testing.T, o Options, handle func(west *TCP)) (east, west *TCP) {
	t.Helper()
	o.Identity, o.Datacenter = identity(1, 9), "east"
	east = newTCP(t, o)
	o.Identity, o.Datacenter = identity(2, 9), "west"
	west = newTCP(t, o)
	west.Handle(VerbPing, echo)
	handle(west)
	west.Serve()
	if r := call(east, west.self(), VerbPing, nil, time.Minute); r.err != nil {
		t.Fatal(r.err)
	}
	return east, west
}

func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func TestCompressionIsNegotiated(t *testing.T) {
	for name, c := range map[string]struct {
		a, b       Compression
		datacenter string // of b
		want       bool
	}{
		"between datacenters":    {CompressBetweenDatacenters, CompressAll, "west", true},
		"within a datacenter":    {CompressBetweenDatacenters, CompressAll, "east", false},
		"all":                    {CompressAll, CompressAll, "east", true},
		"the caller declines":    {CompressNone, CompressAll, "west", false},
		"the receiver declines":  {CompressAll, CompressNone, "west", false},
		"an older kind of hello": {CompressAll, CompressAll, strings.Repeat("x", 256), false},
	} {
		t.Run(name, func(t *testing.T) {
			a := newTCP(t, Options{Identity: identity(1, 9), Datacenter: "east", Compression: c.a})
			b := newTCP(t, Options{Identity: identity(2, 9), Datacenter: c.datacenter, Compression: c.b})
			b.Handle(VerbWrite, echo)
			b.Serve()
			const random, text = 200_000, 1_000_000
			for _, body := range [][]byte{nil, noise(random), bytes.Repeat([]byte("text"), text/4)} {
				if r := call(a, b.self(), VerbWrite, body, time.Minute); r.err != nil || !bytes.Equal(r.body, body) {
					t.Fatalf("%d bytes back of %d: %v", len(r.body), len(body), r.err)
				}
			}
			for _, traffic := range a.Stats().Traffic() {
				sent, received, raw := traffic.Sent.Load(), traffic.Received.Load(), traffic.Uncompressed.Load()
				if raw < random+text || (sent < random*11/10) != c.want || (received < random*11/10) != c.want {
					t.Errorf("%d bytes were sent as %d, and %d received", raw, sent, received)
				}
			}
		})
	}
}

func TestMalformedBlocksAreRefused(t *testing.T) {
	block := func(format byte, size int, data []byte) []byte {
		return append(binary.LittleEndian.AppendUint32(nil, uint32(size)|uint32(format)<<24), data...)
	}
	large, good := s2.Encode(nil, make([]byte, maxBlock+1)), s2.Encode(nil, make([]byte, 1000))
	for name, in := range map[string][]byte{
		"empty":                   block(blockStored, 0, nil),
		"too long":                block(blockS2, maxBlock+1, nil),
		"unknown format":          block(2, 1, []byte{0}),
		"too large decompressed":  block(blockS2, len(large), large),
		"shorter than it claims":  block(blockS2, len(good)-1, good),
		"no decompressed content": block(blockS2, 1, []byte{0}),
	} {
		if _, err := io.ReadAll(newBlockReader(bytes.NewReader(in))); !errors.Is(err, errFrame) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A connection that is stuck behind unawaited writes refuses more of them, and delays no other call.
func TestABacklogOfUnawaitedWritesDelaysNothingElse(t *testing.T) {
	testscale.RequireCIOrRace(t)
	flow := make(chan struct{})
	east, west := eastAndWest(t, Options{}, func(west *TCP) {
		west.Handle(VerbPoints, func(in *Inbound) { <-flow; in.Reply(nil, nil) }) // stops its connection
		west.Handle(VerbWrite, echo)
	})
	defer close(flow)
	unawaited := func(v Verb, timeout time.Duration) error {
		done := make(chan error, 1)
		east.Send(&Call{To: west.self(), Verb: v, Class: Unawaited, Timeout: timeout, Done: func(_ []byte, err error) { done <- err }})
		return <-done
	}
	if err := unawaited(VerbWrite, time.Minute); err != nil {
		t.Fatal(err)
	}
	const short = 50 * time.Millisecond
	errs := []error{unawaited(VerbPoints, short), unawaited(VerbPoints, short), unawaited(VerbPoints, short)}
	if !errors.Is(errs[0], ErrTimeout) || !errors.Is(errs[2], ErrOverloaded) {
		t.Errorf("unawaited calls ended with %v", errs)
	}
	for _, size := range []int{10, 10 * maxSmallCall} {
		if r := call(east, west.self(), VerbWrite, make([]byte, size), time.Second); r.err != nil {
			t.Errorf("an awaited call of %d bytes: %v", size, r.err)
		}
	}
}

// shapedConn writes through a function.
type shapedConn struct {
	net.Conn
	write func(nc net.Conn, b []byte) (int, error)
}

func (c shapedConn) Write(b []byte) (int, error) { return c.write(c.Conn, b) }

func shaped(write func(nc net.Conn, b []byte) (int, error)) func(context.Context, *net.Dialer, string) (net.Conn, error) {
	return func(ctx context.Context, d *net.Dialer, addr string) (net.Conn, error) {
		nc, err := d.DialContext(ctx, "tcp", addr)
		return shapedConn{nc, write}, err
	}
}

func TestARequestMayTakeLongerThanSilenceToArrive(t *testing.T) {
	testscale.RequireCIOrRace(t)
	slow := func(nc net.Conn, b []byte) (int, error) {
		for piece := range slices.Chunk(b, 1000) {
			if _, err := nc.Write(piece); err != nil {
				return 0, err
			}
			if len(piece) == 1000 {
				time.Sleep(10 * time.Millisecond) // the link's rate
			}
		}
		return len(b), nil
	}
	o := Options{Ping: 20 * time.Millisecond, Silence: 500 * time.Millisecond, Dial: shaped(slow)}
	east, west := eastAndWest(t, o, func(*TCP) {})
	if r := call(east, west.self(), VerbPing, make([]byte, 80_000), time.Minute); r.err != nil {
		t.Fatal(r.err)
	}
}

func TestOtherLanesRestAndStayOpen(t *testing.T) {
	testscale.RequireCIOrRace(t)
	var rests atomic.Int64
	rested := make(chan struct{})
	count := func(nc net.Conn, b []byte) (int, error) {
		if len(b) == headerSize && b[8] == kindPing && b[9] == pingRest && rests.Add(1) == 2 {
			close(rested) // after longer than Silence
		}
		return nc.Write(b)
	}
	o := Options{Ping: 60 * time.Millisecond, Silence: 600 * time.Millisecond, Dial: shaped(count)}
	east, west := eastAndWest(t, o, func(west *TCP) { west.Handle(VerbTree, echo) })
	first := call(east, west.self(), VerbTree, nil, time.Minute)
	select {
	case <-rested:
	case <-time.After(10 * time.Second):
		t.Fatal("the bulk connection did not rest")
	}
	second := call(east, west.self(), VerbTree, nil, time.Minute)
	if dials := east.Stats().Dials.Load(); first.err != nil || second.err != nil || dials != 2 {
		t.Errorf("%v, %v, after %d dials", first.err, second.err, dials)
	}
}

func TestRoundTripAndBroken(t *testing.T) {
	const delay = 20 * time.Millisecond
	var cut atomic.Bool
	link := func(nc net.Conn, b []byte) (int, error) {
		if time.Sleep(delay); cut.Load() {
			return len(b), nil
		}
		return nc.Write(b)
	}
	o := Options{Ping: 50 * time.Millisecond, Silence: 300 * time.Millisecond, Dial: shaped(link)}
	east, west := eastAndWest(t, o, func(*TCP) {})
	id := west.self().ID
	if got := east.RoundTrip(id); got < delay || east.Broken(id) || west.RoundTrip(east.self().ID) != 0 {
		t.Errorf("round trip %v, broken %v", got, east.Broken(id))
	}
	cut.Store(true)
	if r := call(east, west.self(), VerbPing, nil, time.Minute); !errors.Is(r.err, ErrUnreachable) || !east.mainLink(id).health.broken.Load() {
		t.Fatalf("not broken after %v", r.err)
	}
	cut.Store(false)
	if r := call(east, west.self(), VerbPing, nil, time.Minute); r.err != nil || east.Broken(id) {
		t.Errorf("still broken: %v", r.err)
	}
}

// A call that was meant for a peer's former address must not make the peer count as broken at its present one.
func TestLateCallToAFormerAddressBreaksNoLink(t *testing.T) {
	east, west := eastAndWest(t, Options{}, func(*TCP) {})
	gone := newTCP(t, Options{Identity: identity(9, 1)})
	former := Peer{ID: west.self().ID, Addr: gone.Addr().String()}
	if err := gone.Close(); err != nil {
		t.Fatal(err)
	}
	if r := call(east, former, VerbPing, nil, time.Minute); !errors.Is(r.err, ErrUnreachable) {
		t.Fatalf("the former address: %v", r.err)
	}
	if east.Broken(former.ID) {
		t.Error("the peer is connected, and counts as broken")
	}
}

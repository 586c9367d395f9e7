package clients

import (
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// relay forwards TCP connections to one address, in pieces of random size in both directions. It writes each piece
// separately, but the kernel may join pieces that wait for a busy receiver.
type relay struct {
	port int          // on the target's host
	sent atomic.Int64 // bytes towards the target
}

// startRelay starts a relay that ends with the test.
func startRelay(t *testing.T, host, port string, seed uint64) *relay {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{port: listener.Addr().(*net.TCPAddr).Port}
	var running sync.WaitGroup
	running.Go(func() {
		for stream := uint64(0); ; stream += 2 {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", net.JoinHostPort(host, port))
			if err != nil {
				t.Errorf("the relay can't reach the node: %v", err)
				_ = client.Close()
				continue
			}
			up, down := rand.New(rand.NewPCG(seed, stream)), rand.New(rand.NewPCG(seed, stream+1))
			running.Go(func() { forwardInPieces(server, client, up, &r.sent) })
			running.Go(func() { forwardInPieces(client, server, down, new(atomic.Int64)) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait() // the connections end with the driver's program
	})
	return r
}

// forwardInPieces closes both connections when either fails. A piece has 1 byte to 32 KiB, and small sizes are likelier.
func forwardInPieces(to io.WriteCloser, from io.ReadCloser, r *rand.Rand, count *atomic.Int64) {
	const bits = 15
	buffer := make([]byte, 1<<bits)
	for {
		n, err := from.Read(buffer[:1+r.IntN(1<<r.IntN(bits+1))])
		count.Add(int64(n))
		if err == nil {
			_, err = to.Write(buffer[:n])
		}
		if err != nil {
			_, _ = from.Close(), to.Close()
			return
		}
	}
}

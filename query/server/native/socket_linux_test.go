package native

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// A request that waits in the socket has arrived when it was sent, not when it is read.
func TestArrivalIncludesTheWaitInTheSocket(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer func() { must(l.Close()) }()
	client, err := net.Dial("tcp", l.Addr().String())
	must(err)
	server, err := l.Accept()
	must(err)
	defer func() { must(server.Close()) }()
	s, buf := newSocketReader(server), make([]byte, 16)

	// The kernel starts to take timestamps a moment after the first socket has asked for them.
	for deadline := time.Now().Add(10 * time.Second); s.stamp == 0; {
		if time.Now().After(deadline) {
			t.Fatal("the kernel gives no timestamps")
		}
		_, err = client.Write([]byte("."))
		must(err)
		_, err = s.Read(buf)
		must(err)
	}

	before := metrics.Now()
	_, err = client.Write([]byte("request"))
	must(err)
	n, err := s.Read(buf)
	must(err)
	if string(buf[:n]) != "request" {
		t.Errorf("read %q", buf[:n])
	}
	// time.Now reads two clocks one after the other, so the conversion can only make an arrival seem later.
	if got := s.arrival(); got < before {
		t.Errorf("it arrived %v before it was sent", time.Duration(before-got))
	}
	s.stamp -= int64(30 * time.Second)
	if waited := s.arrival().Elapsed(); waited < 29*time.Second {
		t.Errorf("a wait of 30 s counts as %v", waited)
	}
	s.stamp -= int64(time.Hour)
	if waited := s.arrival().Elapsed(); waited > 29*time.Second {
		t.Errorf("a jump of the clock counts as a wait of %v", waited)
	}

	must(client.Close())
	if _, err := s.Read(buf); !errors.Is(err, io.EOF) {
		t.Errorf("after the client has closed: %v", err)
	}
}

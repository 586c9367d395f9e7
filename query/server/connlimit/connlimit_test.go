package connlimit

import (
	"net"
	"net/http"
	"testing"
)

type conn struct {
	net.Conn
	closed bool
}

func (c *conn) Close() error {
	c.closed = true
	return nil
}

func TestANewConnectionReplacesTheOneThatHasWaitedLongest(t *testing.T) {
	l := New(3)
	var c [7]conn
	want := func(closed string) {
		t.Helper()
		for i := range c {
			if c[i].closed != (closed[i] == 'x') {
				t.Fatalf("connection %d: closed is %v, want %s", i, c[i].closed, closed)
			}
		}
	}
	for i := range 3 {
		l.Track(&c[i], http.StateNew)
	}
	l.Mark(&c[0], false)
	l.Mark(&c[1], false)
	l.Mark(&c[1], true)
	l.Mark(&c[2], true) // it has waited all the time
	l.Track(&c[2], http.StateActive)
	l.Track(&c[3], http.StateNew)
	want("..x....")
	l.Mark(&c[2], true)
	l.Track(&c[2], http.StateClosed)
	l.Track(&c[4], http.StateNew)
	want(".xx....")
	l.Mark(&c[3], false)
	l.Mark(&c[4], false)
	l.Track(&c[5], http.StateNew) // none waits
	l.Track(&c[0], http.StateClosed)
	l.Track(&c[3], http.StateClosed)
	l.Track(&c[6], http.StateNew)
	want(".xx....")
	l.MakeRoom()
	want(".xx..x.")
}

func TestANewConnectionEndsARequestThatYields(t *testing.T) {
	l := New(2)
	var admitted, waiting, newest conn
	for _, c := range []*conn{&admitted, &waiting} {
		l.Track(c, http.StateNew)
		l.Mark(c, false)
	}
	_, done := l.Yield(withConn(t.Context(), &admitted))
	done()
	ctx, done := l.Yield(withConn(t.Context(), &waiting))
	defer done()
	l.Track(&newest, http.StateNew)
	if admitted.closed || !waiting.closed || ctx.Err() == nil {
		t.Errorf("closed: admitted %v, waiting %v; the waiting request's context: %v", admitted.closed, waiting.closed, ctx.Err())
	}
}

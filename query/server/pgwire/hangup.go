package pgwire

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

const (
	// watchAfter is how long a message is worked on before its connection is watched. Shorter ones start no goroutine.
	watchAfter = time.Second
	// maxReadAhead is how many bytes of later messages are read to find the end of the connection behind them.
	maxReadAhead = 64 << 10
)

var errClientGone = errorf("08006", "the statement was cancelled because the client closed the connection")

// watchedSocket notices that the client has closed the connection while a statement runs. Only a read can tell that,
// so it reads ahead, and keeps the bytes for later calls of Read.
type watchedSocket struct {
	net.Conn
	ahead   bytes.Buffer
	unwatch func() // the stop of the last watch; it may be called twice
}

func (s *watchedSocket) Read(p []byte) (int, error) {
	if s.ahead.Len() > 0 {
		return s.ahead.Read(p)
	}
	return s.Conn.Read(p)
}

// watch calls gone if the connection ends before stop is called. The caller must not read until stop has returned.
func (s *watchedSocket) watch(gone func(error)) (stop func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(watchAfter, func() {
		defer close(done)
		_, err := io.CopyN(&s.ahead, s.Conn, int64(maxReadAhead-s.ahead.Len()))
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			gone(errClientGone)
		}
	})
	s.unwatch = sync.OnceFunc(func() {
		if timer.Stop() {
			return
		}
		_ = s.SetReadDeadline(time.Now()) // fails only on a closed socket, whose read has ended too
		<-done
		_ = s.SetReadDeadline(time.Time{})
	})
	return s.unwatch
}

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
	ahead bytes.Buffer

	// One timer serves all watches. It is left running, since setting it for each message would wake other threads.
	mu      sync.Mutex
	timer   *time.Timer   // nil unless it is running
	gone    func(error)   // nil between watches
	since   time.Time     // when the watch began
	reading chan struct{} // nil unless the watch reads ahead; closed when that read has ended
}

func (s *watchedSocket) Read(p []byte) (int, error) {
	if s.ahead.Len() > 0 {
		return s.ahead.Read(p)
	}
	return s.Conn.Read(p)
}

// watch calls gone if the connection ends before unwatch is called. The caller must not read until that has returned.
func (s *watchedSocket) watch(gone func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone, s.since = gone, time.Now(); s.timer == nil {
		s.timer = time.AfterFunc(watchAfter, s.readAhead)
	}
}

// readAhead runs on the timer's goroutine.
func (s *watchedSocket) readAhead() {
	gone, reading := s.beginReading()
	if gone == nil {
		return
	}
	defer close(reading)
	_, err := io.CopyN(&s.ahead, s.Conn, int64(maxReadAhead-s.ahead.Len()))
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		gone(errClientGone)
	}
}

// beginReading returns nil unless a watch has lasted for watchAfter.
func (s *watchedSocket) beginReading() (gone func(error), reading chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if left := watchAfter - time.Since(s.since); s.gone != nil && left > 0 {
		s.timer.Reset(left)
		return nil, nil
	}
	if s.timer = nil; s.gone != nil {
		s.reading = make(chan struct{})
	}
	return s.gone, s.reading
}

// unwatch ends the watch, if there is one.
func (s *watchedSocket) unwatch() {
	s.mu.Lock()
	reading := s.reading
	s.gone, s.reading = nil, nil
	s.mu.Unlock()
	if reading != nil {
		_ = s.SetReadDeadline(time.Now()) // fails only on a closed socket, whose read has ended too
		<-reading
		_ = s.SetReadDeadline(time.Time{})
	}
}

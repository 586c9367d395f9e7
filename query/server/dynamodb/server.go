package dynamodb

import (
	"bufio"
	"context"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
)

const (
	// transferTimeout is how long a connection may be idle, and how long a request and its response may take.
	transferTimeout = 2 * time.Minute
	// lingerTime is how long the rest of a refused request is discarded, so that its client gets to read the response.
	lingerTime = 5 * time.Second
	// acceptPause follows a temporary failure to accept a connection.
	acceptPause = 50 * time.Millisecond
	// bufferBytes is the size of a connection's buffer for requests, and the most that it copies of a response.
	bufferBytes = 4 << 10
)

// Server serves a Service over HTTP/1.1. It parses with a requestReader. http.Server is not used, because that
// spends more on a request than a GetItem costs: it starts a goroutine, sets five deadlines, and copies the headers.
// The price is that a request runs to its end or its timeout even if its client has left.
type Server struct {
	service *Service
	ctx     context.Context // of all requests
	cancel  context.CancelFunc
	closing atomic.Bool
	running sync.WaitGroup
	limit   *connlimit.Limit

	mu          sync.Mutex
	listener    net.Listener
	connections map[*connection]struct{}
}

// NewServer returns a server for the service.
func (s *Service) NewServer(limit *connlimit.Limit) *Server {
	ctx, cancel := context.WithCancel(context.Background())
	return &Server{service: s, ctx: ctx, cancel: cancel, limit: limit, connections: map[*connection]struct{}{}}
}

// Serve accepts connections. After Shutdown it returns http.ErrServerClosed.
func (s *Server) Serve(l net.Listener) error {
	defer func() { _ = l.Close() }() // Shutdown may have closed it
	s.mu.Lock()
	s.listener = l
	s.mu.Unlock()
	for !s.closing.Load() {
		conn, err := l.Accept()
		var failed interface{ Temporary() bool }
		switch {
		case err == nil:
			s.start(&connection{Conn: conn, header: http.Header{}})
		case s.closing.Load():
		case errors.As(err, &failed) && failed.Temporary():
			_ = clock.Sleep(s.ctx, acceptPause) // the loop ends if it is cut short
		default:
			return err
		}
	}
	return http.ErrServerClosed
}

func (s *Server) start(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		_ = c.Close() // nothing was sent
		return
	}
	s.connections[c] = struct{}{}
	c.client.Pool, c.client.Holds, c.client.HangUp = s.service.Engine.Memory(), c.holds.Load, func() { connlimit.HangUp(c.Conn) }
	c.client.Slow = func(waiting bool) { s.limit.Mark(c.Conn, waiting) }
	s.limit.Track(c.Conn, http.StateNew)
	s.running.Go(func() {
		_ = c.serve(s) // it has logged its panic
		_ = c.Close()  // nothing is left to send
		c.client.Done()
		s.limit.Track(c.Conn, http.StateClosed)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.connections, c)
	})
}

// Shutdown closes the port, and waits for the requests in flight. When ctx ends it cuts them off, and returns an error.
func (s *Server) Shutdown(ctx context.Context) error {
	busy := s.closeConnections(false)
	stop := context.AfterFunc(ctx, func() {
		s.cancel()
		s.closeConnections(true)
	})
	s.running.Wait()
	if s.cancel(); !stop() && busy > 0 {
		return ctx.Err()
	}
	return nil
}

// closeConnections returns the number of connections that it leaves open.
func (s *Server) closeConnections(evenBusy bool) (left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Store(true); s.listener != nil {
		_ = s.listener.Close() // it may be closed already
	}
	for c := range s.connections {
		if c.busy.CompareAndSwap(false, true) || evenBusy {
			_ = c.Close() // likewise
		} else {
			left++
		}
	}
	return left
}

// connection is a client's connection, and the http.ResponseWriter of its current request.
type connection struct {
	net.Conn
	busy  atomic.Bool // it has a request, or Shutdown has taken it
	armed time.Time   // when the deadline was set
	date  []byte      // that time, for the header Date
	body  requestBody

	client budget.Client
	holds  atomic.Int64 // bytes of the request or the response that waits for the client

	header  http.Header
	status  int
	content []byte
	out     []byte
	spare   [bufferBytes]byte // for the content of a small response
}

// Header implements http.ResponseWriter.
func (c *connection) Header() http.Header { return c.header }

// WriteHeader implements http.ResponseWriter.
func (c *connection) WriteHeader(status int) { c.status = status }

// Write implements http.ResponseWriter. It keeps the bytes, so a handler calls it once, and does not change them.
func (c *connection) Write(content []byte) (int, error) {
	c.content = content
	return len(content), nil
}

// arm renews the deadline, at most once a second.
func (c *connection) arm() {
	if time.Since(c.armed) >= time.Second {
		c.armed = time.Now()
		c.date = c.armed.UTC().AppendFormat(c.date[:0], http.TimeFormat)
		_ = c.SetDeadline(c.armed.Add(transferTimeout)) // the next read fails too
	}
}

// serve answers requests until the connection has to be closed. Only a panic is an error.
func (c *connection) serve(s *Server) (panicked error) {
	defer budget.Recover(&panicked, "serving a DynamoDB connection")
	limited := &io.LimitedReader{R: c.Conn}
	in, from := bufio.NewReaderSize(limited, bufferBytes), c.RemoteAddr().String()
	requests := newRequestReader(in)
	for !s.closing.Load() {
		c.arm()
		limited.N = maxHeaderBytes + bufferBytes
		if _, err := in.Peek(1); err != nil || !c.busy.CompareAndSwap(false, true) {
			return nil
		}
		c.arm()
		clear(c.header)
		r := requests.read()
		if r == nil {
			if c.status = http.StatusBadRequest; limited.N == 0 {
				c.status = http.StatusRequestHeaderFieldsTooLarge
			}
			c.content = []byte(http.StatusText(c.status))
			c.sendLast(true)
			return nil
		}
		limited.N = math.MaxInt64 // the service limits the body
		c.body = requestBody{ReadCloser: r.Body, ended: r.Body == http.NoBody, c: c, limit: s.limit}
		c.holds.Store(0)
		if r.ProtoMinor > 0 && strings.EqualFold(r.Header.Get("Expect"), "100-continue") {
			c.body.waiting = c.Conn
		}
		r.Body, r.RemoteAddr, c.status = &c.body, from, http.StatusOK
		s.handle(c, r)
		if !c.body.ended || r.Close || r.ProtoMinor == 0 || s.closing.Load() || !s.limit.KeepsAlive() {
			c.sendLast(r.Method != http.MethodHead)
			return nil
		}
		if c.send(r.Method != http.MethodHead) != nil {
			return nil
		}
		buffers.Spoil(c.spare[:])
		c.client.Done()
		s.limit.Mark(c.Conn, true)
		c.busy.Store(false)
	}
	return nil
}

// handle runs a request, unless the node has sent its clients away.
func (s *Server) handle(c *connection, r *http.Request) {
	if !s.limit.Begin(c.Conn) {
		_ = refuse(c, failf(unavailable, connlimit.Dismissed))
		return
	}
	defer s.limit.End(c.Conn)
	s.service.handle(s.ctx, c, r)
}

// isWellFormed has the checks that net/http's server adds to its parser. A proxy might read a name with a space otherwise.
func isWellFormed(r *http.Request) bool {
	for name := range r.Header {
		if strings.IndexByte(name, ' ') >= 0 {
			return false
		}
	}
	return r.ProtoMajor == 1 && (r.Host != "" || r.ProtoMinor == 0)
}

// send writes the response. A small one takes one system call.
func (c *connection) send(withContent bool) error {
	c.arm()
	out := strconv.AppendInt(append(c.out[:0], "HTTP/1.1 "...), int64(c.status), 10)
	out = append(append(out, ' '), http.StatusText(c.status)...)
	out = append(append(out, "\r\nDate: "...), c.date...)
	out = strconv.AppendInt(append(out, "\r\nContent-Length: "...), int64(len(c.content)), 10)
	for name, values := range c.header {
		for _, value := range values { // those from the request were parsed as one line
			out = append(append(append(append(out, "\r\n"...), name...), ": "...), value...)
		}
	}
	content := c.content
	if c.content = nil; !withContent {
		content = nil
	}
	if c.out = append(out, "\r\n\r\n"...); len(content) <= bufferBytes {
		c.out, content = append(c.out, content...), nil
	}
	c.holds.Store(int64(len(content)))
	c.client.Wait()
	defer c.client.Resume()
	_, err := c.Conn.Write(c.out)
	if err == nil && content != nil {
		_, err = c.Conn.Write(content)
	}
	return err
}

// sendLast sends a connection's last response. Closing it with bytes unread would reset it, and lose the response.
func (c *connection) sendLast(withContent bool) {
	c.header.Set("Connection", "close")
	if c.send(withContent) != nil || c.body.ended && c.status < http.StatusBadRequest {
		return
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // the client has left
	}
	c.busy.Store(false) // Shutdown need not wait
	if c.SetDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.Copy(io.Discard, c.Conn) // until the client closes, or the deadline
	}
}

// requestBody notes whether a body was read to its end, and asks a client that waits to send it.
type requestBody struct {
	io.ReadCloser
	waiting io.Writer
	ended   bool
	c       *connection
	limit   *connlimit.Limit // the connection counts as waiting until the body has ended
}

// Read implements io.Reader.
func (b *requestBody) Read(p []byte) (int, error) {
	if b.waiting != nil {
		if _, err := io.WriteString(b.waiting, "HTTP/1.1 100 Continue\r\n\r\n"); err != nil {
			return 0, err
		}
		b.waiting = nil
	}
	n, err := b.c.client.Read(b.ReadCloser, p)
	if b.c.holds.Add(2 * int64(n)); err == io.EOF && !b.ended { // readAll's buffer doubles
		b.ended = true
		b.c.client.Done()
		b.limit.Mark(b.c.Conn, false)
	}
	return n, err
}

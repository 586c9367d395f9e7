package native

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxBurst is how many requests the reader hands to the pool at once; maxHeld is how many of them are started before those who go on with them are woken.
var (
	maxBurst = sizes.Vary("native.maxBurst", 128, 1)
	maxHeld  = sizes.Vary("native.maxHeld", 64, 1)
)

// lingerTime is how long a connection that is closed after an error waits for the client to read it; lingerBytes is how much it reads meanwhile.
const (
	lingerTime  = time.Second
	lingerBytes = 16 << 20
)

// conn is one client's connection. Its reader decodes frame headers, answers what needs no engine, and queues the rest.
type conn struct {
	server *Server
	nc     net.Conn
	socket *socketReader
	reader *wire.FrameReader
	writer *wire.Writer
	ctx    context.Context
	cancel context.CancelCauseFunc

	wanted   context.Context // ends with stopReading, and with it a login that waits
	unwanted context.CancelFunc

	// Set by the reader before the first request is queued.
	version wire.Version
	started bool // STARTUP has been answered
	ready   bool // and authenticated
	reports bool // STARTUP had wire.OptionReportEngine
	direct  bool // STARTUP had wire.OptionDirect
	python  bool // STARTUP named pythonDriver
	gocql   bool // STARTUP named goDriver
	probed  bool // the client has sent OPTIONS
	fixed   bool // see query.Session.FixedColumns
	own     bool // STARTUP named ownDriver
	future  bool // STARTUP had wire.OptionFutureTimestamps

	sql SQLSession // nil, unless STARTUP had wire.OptionSQLSession; set by then too

	session atomic.Pointer[query.Session]    // replaced by USE
	events  atomic.Uint32                    // bits of eventBit
	stalled atomic.Bool                      // lane.stalled, for the writer
	room    chan struct{}                    // wakes the reader in pool.waitRoom
	shown   atomic.Pointer[systables.Client] // what doesn't change after STARTUP
	frames  atomic.Int64                     // requests that came
	lane    lane                             // under the pool's mutex
	burst   []*request

	movesOn    bool        // its driver repeats a refused request on another node; set by STARTUP
	unfinished atomic.Bool // see SQLSession.Unfinished
	sentAway   atomic.Bool // the reader was told to end
	refusing   sync.Mutex  // keeps the writer open while refuseHeld runs

	peers  shownPeers
	warned query.Warned

	heldBack bool // the last burst had to wait for the scheduler; the reader's own

	arriving, unsent *budget.Account // the frame that is being read; large answers that the client has not taken
	sending, reading budget.Client   // the client's part in these two
}

// errHangUp ends a connection once its answers are out: the client has been told why.
var errHangUp = errors.New("sent a protocol error to a client")

// errBacklog refuses a request that would wait too long.
var errBacklog = wire.Errorf(wire.CodeOverloaded, "overloaded: requests are arriving faster than the node completes them, "+
	"and this connection's share of the queue is full; nothing was done, try again later")

// errClientGone is why requests of a lost connection are cancelled.
var errClientGone = errors.New("the client disconnected")

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{server: s, nc: nc, version: wire.MaxVersion, room: make(chan struct{}, 1)}
	// Each request has a memory account of its own. Saying so here ends its search through the context early.
	c.ctx, c.cancel = context.WithCancelCause(budget.With(s.ctx, nil))
	c.wanted, c.unwanted = context.WithCancel(c.ctx)
	c.socket = newSocketReader(nc)
	c.reader = wire.NewFrameReader(waitingReader{c}, s.o.MaxRequestBytes)
	if s.o.Authenticate != nil {
		c.reader.SetLimit(min(maxLoginBytes, s.o.MaxRequestBytes))
	}
	c.writer = wire.NewWriter(nc, wire.WriterOptions{Timeout: s.o.WriteTimeout, Cork: s.o.Cork, Drained: c.drained, Client: &c.reading})
	c.arriving, c.unsent = s.o.Memory.Open(), s.o.Memory.Open()
	c.reader.ChargeTo(c.arriving)
	c.watchClient()
	c.session.Store(&query.Session{Client: nc.RemoteAddr().String()})
	return c
}

// serve is the connection's life, on its reader's goroutine.
func (c *conn) serve() {
	defer c.server.forget(c)
	defer c.arriving.Close()
	defer c.unsent.Close()
	defer c.sending.Done()
	defer c.reading.Done()
	writerEnded := make(chan struct{})
	go func() {
		defer close(writerEnded)
		if err := c.writer.Run(); err != nil {
			_ = c.nc.Close() // so that the reader ends
		}
	}()
	c.deadline(c.server.o.HandshakeTimeout)
	err := c.read()
	lost := !errors.Is(err, errHangUp) && !c.server.isClosed() && !c.sentAway.Load()
	if lost {
		c.cancel(errClientGone)
	}
	c.server.pool.drain(c, lost)
	if c.sql != nil {
		c.sql.Close()
	}
	draining := c.server.pool.draining.Load()
	active := c.refuseHeld() && draining || c.sentAway.Load() && !draining
	c.writer.Close()
	<-writerEnded
	if errors.Is(err, errHangUp) || active {
		c.linger()
	}
	c.cancel(nil)
	_ = c.nc.Close()
}

// linger reads on for a moment, since closing with unread bytes would destroy the error that has just been written.
func (c *conn) linger() {
	if half, ok := c.nc.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_ = c.nc.SetReadDeadline(time.Now().Add(lingerTime))
	_, _ = io.CopyN(io.Discard, c.nc, lingerBytes)
}

// deadline sets when the next read must have ended; 0: never. Shutdown's deadline, which is now, stays.
func (c *conn) deadline(d time.Duration) {
	var at time.Time
	if d > 0 {
		at = time.Now().Add(d)
	}
	_ = c.nc.SetReadDeadline(at)
	if c.server.isClosed() || c.sentAway.Load() {
		c.stopReading()
	}
}

// stopReading makes the reader end soon.
func (c *conn) stopReading() {
	c.unwanted()
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
}

// read reads frames until the connection ends, and gives the reason.
func (c *conn) read() (failed error) {
	defer func() {
		if p := recover(); p != nil {
			failed = budget.Panicked(c.server.o.Log, p, "reading a CQL frame")
		}
	}()
	for {
		h, body, err := c.reader.Next()
		if err == nil || errors.Is(err, wire.ErrTooLarge) {
			err = c.take(h, body, err)
		} else {
			err = c.broken(h, err)
		}
		if err != nil {
			c.submit() // what came before the bad frame is answered
			return err
		}
		if len(c.burst) > 0 && (len(c.burst) >= min(maxBurst, c.server.o.MaxInFlight) || !c.reader.Buffered()) {
			c.submit()
			c.server.pool.waitRoom(c)
		}
	}
}

// submit begins or queues the burst, and answers those that are too many.
func (c *conn) submit() {
	if len(c.burst) == 0 {
		return
	}
	received := c.socket.arrival() // one clock reading serves the whole burst
	for _, r := range c.burst {
		r.received = received
	}
	// While the scheduler holds a connection back, its queue is its socket.
	late := c.heldBack && received.Elapsed() > c.server.o.QueueTimeout
	if !late {
		c.heldBack = c.awaitTurn() > 0
	}
	admitted, shed := c.server.pool.admit(c, c.burst)
	for _, r := range shed {
		c.server.stats.overloaded.Add(1)
		c.refuse(r.header, wire.Errorf(wire.CodeOverloaded, "overloaded: too many requests are in flight (the limits are "+
			"%d requests and %d MiB); try again later", c.server.o.MaxQueued, c.server.o.MaxQueuedBytes>>20))
		r.release()
	}
	if late {
		for _, r := range admitted {
			r.late = true
			r.run()
			c.server.pool.done(r)
		}
		admitted = nil
	} else if c.server.starter != nil {
		admitted = c.start(admitted)
	}
	for _, r := range c.server.pool.submit(c, admitted) {
		c.server.stats.overloaded.Add(1)
		r.fail(errBacklog)
		c.server.pool.done(r)
	}
	clear(c.burst)
	c.burst = c.burst[:0]
}

// awaitTurn waits until the scheduler admits the burst, and returns how long that took.
func (c *conn) awaitTurn() time.Duration {
	if c.sql != nil { // a SQL session is admitted with regard to its locks
		return 0
	}
	size, bytes := 0, 0
	for _, r := range c.burst {
		if bytes += len(r.body); r.header.Op == wire.OpExecute {
			size++
		} else {
			size += sched.StatementSize
		}
	}
	return sched.Admit(c.ctx, size+bytes/sched.RequestBytes)
}

// start begins what the Starter takes, and gives the others. What it is begun with, the replica's writer above all, is woken for up to maxHeld requests at once.
func (c *conn) start(admitted []*request) []*request {
	cork, begun := c.server.o.Cork, 0
	cork.Hold()
	defer cork.Release()
	return slices.DeleteFunc(admitted, func(r *request) bool {
		if begun++; begun > maxHeld {
			cork.Release()
			cork.Hold()
			begun = 1
		}
		return r.start(c.server.starter)
	})
}

// broken answers bytes that are no frame of ours, and says that the connection ends.
func (c *conn) broken(h wire.Header, err error) error {
	switch {
	case errors.Is(err, wire.ErrVersion):
		// Drivers that probe for a newer version look for this text, in a frame of a version that they can read, on stream 0.
		h = wire.Header{Version: wire.MaxVersion}
		c.protocolError(h, "Invalid or unsupported protocol version (%s", after(err.Error(), "("))
		return errHangUp
	case errors.Is(err, wire.ErrMalformed):
		if h.Version != c.version {
			h = wire.Header{Version: c.version}
		}
		c.protocolError(h, "%v", err)
		return errHangUp
	}
	return err
}

// take handles one frame. An error ends the connection.
func (c *conn) take(h wire.Header, body []byte, tooLarge error) error {
	switch {
	case h.Response:
		c.protocolError(h, "%s: received a response frame where a request was expected", h.Op)
		return errHangUp
	case c.started && h.Version != c.version:
		c.protocolError(wire.Header{Version: c.version, Stream: h.Stream}, "received a protocol v%d frame on a v%d connection", h.Version, c.version)
		return errHangUp
	case tooLarge != nil && !c.ready && c.server.o.Authenticate != nil:
		c.protocolError(h, "a frame may have at most %d bytes before authentication: %v", maxLoginBytes, tooLarge)
		return errHangUp
	case errors.Is(tooLarge, budget.ErrBusy), errors.Is(tooLarge, budget.ErrLimit):
		c.refuse(h, asWireError(plan.MemoryError(tooLarge)))
		return nil
	case tooLarge != nil:
		c.refuse(h, wire.Errorf(wire.CodeInvalid, "request is too large: %v (native_transport_max_frame_size)", tooLarge))
		return nil
	}
	if h.Flags&wire.FlagCustomPayload != 0 {
		if h.Version < wire.V4 {
			return c.malformed(h, errors.New("Received frame with CUSTOM_PAYLOAD flag for native protocol version < 4")) //nolint:staticcheck // Cassandra's text
		}
		d := wire.NewDecoder(body)
		d.BytesMap() // no statement of ours takes a payload: ignored, as Cassandra does
		if body = d.Rest(); d.Err() != nil {
			return c.malformed(h, d.Err())
		}
	}
	// A connection whose login has ended is closed once it is told why, so that its driver logs in again.
	ended := c.session.Load().Login.Check()
	switch h.Op {
	case wire.OpStartup, wire.OpOptions, wire.OpRegister, wire.OpAuthResponse:
		if ended != nil {
			c.refuse(h, asWireError(ended))
			return errHangUp
		}
		return c.control(h, body)
	case wire.OpQuery, wire.OpPrepare, wire.OpExecute, wire.OpBatch:
		c.frames.Add(1)
		if !c.ready {
			c.protocolError(h, "Unexpected message %s, expecting %s", h.Op, c.expecting())
			return errHangUp
		}
		if c.sql != nil && h.Op != wire.OpQuery { // it would run outside the session's transaction
			c.protocolError(h, "a connection with %s accepts only QUERY, not %s", wire.OptionSQLSession, h.Op)
			return nil
		}
		if c.sql != nil && ended == nil && c.server.pool.draining.Load() && !c.unfinished.Load() {
			c.refuse(h, errDraining)
			return errHangUp
		}
		if c.movesOn && ended == nil && c.server.pool.draining.Load() {
			c.hold(h)
			return nil
		}
		c.burst = append(c.burst, newRequest(c, h, body))
		if ended != nil {
			return errHangUp // the engine refuses the request, and records that in the audit log
		}
		return nil
	}
	c.protocolError(h, "%s is not a request", h.Op)
	return errHangUp
}

func (c *conn) expecting() string {
	if c.started {
		return "AUTH_RESPONSE"
	}
	return "STARTUP or OPTIONS"
}

// malformed answers a body that can't be decoded. The frame was whole, so the connection goes on.
func (c *conn) malformed(h wire.Header, err error) error {
	c.protocolError(h, "%v", err)
	return nil
}

func (c *conn) protocolError(h wire.Header, format string, args ...any) {
	c.server.stats.protocolErrors.Add(1)
	c.server.o.Log.Debug("CQL protocol error", "client", c.nc.RemoteAddr().String(), "error", fmt.Sprintf(format, args...))
	c.refuse(h, wire.Errorf(wire.CodeProtocol, format, args...))
}

// refuse answers a frame by an error.
func (c *conn) refuse(h wire.Header, e *wire.Error) {
	c.server.requests.Observe(metrics.CQL, metrics.OpOther, 0)
	c.refuseTraced(h, e, trace.ID{})
}

// refuseTraced answers a frame by an error and the id of its trace, if it has one.
func (c *conn) refuseTraced(h wire.Header, e *wire.Error, id trace.ID) {
	c.server.stats.errors.Add(1)
	c.server.requests.Failed(metrics.CQL, query.ErrorKindOf(e.Code))
	out := wire.Header{Version: h.Version, Response: true, Stream: h.Stream, Op: wire.OpError}
	var before []byte
	if id != (trace.ID{}) {
		out.Flags |= wire.FlagTracing
		before = id[:]
	}
	if payload := e.Payload(); payload != nil && c.direct {
		out.Flags |= wire.FlagCustomPayload
		before = wire.AppendBytesMap(before, payload)
	}
	_ = c.writer.End(e.Append(append(c.writer.Begin(out), before...), h.Version))
}

// after gives what follows the first separator; s itself when there is none.
func after(s, separator string) string {
	for i := range s {
		if s[i:i+1] == separator {
			return s[i+1:]
		}
	}
	return s
}

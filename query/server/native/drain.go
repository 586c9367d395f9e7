package native

import (
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// The protocol has no message that asks a driver to leave, and a request that crosses the end of its connection fails.
// STATUS_CHANGE DOWN does not help: the Java and Python drivers ignore it while they have connections, and gocql closes
// its connections with their requests in flight. So Drain closes each connection when a request is least likely to come.
//
//   - Most drivers send any request to the next node after IS_BOOTSTRAPPING. These refusals are held back for a moment,
//     and go out with the end of the connection. Meanwhile their callers wait, and the driver prefers less busy nodes.
//   - gocql repeats nothing by default. It is served as before, and its connection ends right after an answer that leaves
//     nothing in flight.
//   - A SQL session is served while it has unfinished work. Its next request is refused, which ends the connection.
const (
	quietTime = time.Second            // without a request, after which a connection counts as idle
	maxHold   = 400 * time.Millisecond // of a refusal; the Java driver's requests time out after 2 s
	drainPoll = 10 * time.Millisecond
)

var errDraining = wire.Errorf(wire.CodeBootstrapping, "the node is shutting down; nothing was done, use another node")

// errInterrupted cancels a running request. Unlike errDraining, it does not make clients repeat the request.
var errInterrupted = wire.Errorf(wire.CodeServer,
	"the request was cancelled, because the node is shutting down; a write may have been applied").WithState("57P01")

// departure is a connection's state in a drain. The pool's mutex guards it.
type departure struct {
	lastRequest metrics.Instant
	held        []wire.Header // of the requests whose refusals wait
	heldSince   metrics.Instant
}

// Drain stops listening, and then does what Dismiss does. Shutdown must follow.
func (s *Server) Drain(ctx context.Context) error {
	s.stopListening()
	return s.Dismiss(ctx)
}

// Dismiss closes new connections until Resume. It returns once all connections have ended, or ctx has.
func (s *Server) Dismiss(ctx context.Context) error {
	s.pool.draining.Store(true)
	for {
		open := s.openConns()
		if len(open) == 0 {
			return nil
		}
		for _, c := range open {
			if s.pool.dismissIfIdle(c) {
				c.refuseHeld()
			}
		}
		if err := clock.Sleep(ctx, drainPoll); err != nil {
			return err
		}
	}
}

// Interrupt cuts off the connections that have outlasted Dismiss.
func (s *Server) Interrupt() {
	for _, c := range s.openConns() {
		c.cancel(errInterrupted)
		_ = c.nc.Close() // it may be closed already
	}
}

// Resume serves clients again after Dismiss has returned.
func (s *Server) Resume() {
	s.pool.draining.Store(false)
	for _, c := range s.openConns() {
		c.refuseHeld()
	}
}

func (s *Server) openConns() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.mu.open))
}

func (s *Server) stopListening() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed = true
	for l := range s.mu.listeners {
		_ = l.Close() // it accepts nobody either way
	}
	clear(s.mu.listeners)
}

// dismissIfIdle ends a connection whose moment has come. It reports whether the connection stays, with overdue refusals.
func (p *pool) dismissIfIdle(c *conn) (overdue bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := &c.lane.departure
	overdue = len(d.held) > 0 && d.heldSince.Elapsed() > maxHold
	if overdue || d.lastRequest.Elapsed() > quietTime {
		c.dismiss()
	}
	return overdue && c.lane.inFlight > 0
}

// answered follows the end of a request. A client that repeats refused requests gets time to send its next one.
// REQUIRES: the pool's mutex is held.
func (c *conn) answered(op wire.Opcode, draining bool) {
	if c.movesOn || c.sql != nil {
		c.lane.departure.lastRequest = metrics.Now()
	} else if draining && op != wire.OpPrepare { // an EXECUTE follows a PREPARE at once
		c.dismiss()
	}
}

// dismiss ends the connection unless it has unfinished work. REQUIRES: the pool's mutex is held.
func (c *conn) dismiss() {
	if c.lane.inFlight == 0 && !c.unfinished.Load() {
		c.sendAway()
	}
}

// sendAway ends the connection once the requests that it has read are answered.
func (c *conn) sendAway() {
	if !c.sentAway.Swap(true) {
		c.stopReading()
	}
}

// hold keeps a request's refusal for later.
func (c *conn) hold(h wire.Header) {
	p, d := c.server.pool, &c.lane.departure
	p.mu.Lock()
	if d.lastRequest = metrics.Now(); len(d.held) == 0 {
		d.heldSince = d.lastRequest
	}
	d.held = append(d.held, h)
	full := len(d.held) >= p.maxInFlight
	if full {
		c.dismiss()
	}
	p.mu.Unlock()
	if full || !p.draining.Load() { // Resume may have missed this refusal
		c.refuseHeld()
		p.waitRoom(c)
	}
}

// refuseHeld sends the refusals that wait. It reports whether the client has sent a request lately.
func (c *conn) refuseHeld() (active bool) {
	c.refusing.Lock()
	defer c.refusing.Unlock()
	p, d := c.server.pool, &c.lane.departure
	p.mu.Lock()
	held := d.held
	d.held, active = nil, len(held) > 0 || d.lastRequest.Elapsed() <= quietTime
	p.mu.Unlock()
	for _, h := range held {
		c.refuse(h, errDraining)
	}
	return active
}

// moveStuckClient sends gocql away if a request has failed for lack of a quorum on a node that cannot serve. The driver
// avoids a node only while it has no connection to it, so further ones from its machine are refused. Connections whose
// requests succeed, or need only one replica, stay.
func (c *conn) moveStuckClient(e *wire.Error) {
	s, level := c.server, consistency.Level(e.Consistency)
	lacksReplicas := e.Code == wire.CodeUnavailable || e.Code == wire.CodeReadTimeout || e.Code == wire.CodeWriteTimeout
	needsOne := level == consistency.One || level == consistency.LocalOne
	if c.gocql && lacksReplicas && !needsOne && s.o.CannotServe != nil && s.o.CannotServe() != nil {
		s.moved.Store(c.machine(), true)
		c.sendAway()
	}
}

// refusal returns why a new connection has to use another node, or nil.
func (c *conn) refusal() *wire.Error {
	if _, moved := c.server.moved.Load(c.machine()); !moved || !c.gocql {
		return nil
	}
	if why := c.server.o.CannotServe(); why != nil {
		return wire.Errorf(wire.CodeBootstrapping, "the node cannot serve requests: %v; use another node", why)
	}
	c.server.moved.Clear()
	return nil
}

// machine returns the client's address without its port.
func (c *conn) machine() string {
	host, _, _ := net.SplitHostPort(c.nc.RemoteAddr().String()) // clients without an IP address count as one
	return host
}

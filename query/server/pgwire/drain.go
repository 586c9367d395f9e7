package pgwire

import (
	"context"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// This file sends clients to other nodes, while this node drains or cannot serve. New sessions are refused with 57P03.
// Open sessions end with 57P01 between two transactions, so nothing that they have sent since has run.

const (
	servingPoll = time.Second // between two calls of Options.CannotServe
	drainPoll   = 10 * time.Millisecond
	// cannotConnectNow makes libpq try the next host, but only if it comes before AuthenticationOk.
	cannotConnectNow = "57P03"
	stayAdvice       = "connect to another node, or to this node with options='-c consistency=ONE'"
)

var errDraining = errorf(cannotConnectNow, "the node is shutting down; connect to another node")

// rest describes a session that waits for its next transaction. It is 0 for any other session.
type rest = uint32

const (
	resting     rest = 1 << iota
	restsAtOne       // the session needs no quorum
	restsLocked      // the session holds advisory locks, as a migration does between its transactions
)

func needsNoQuorum(level consistency.Level) bool {
	return level == consistency.One || level == consistency.LocalOne
}

// Drain returns once all sessions have ended, or ctx has. The port stays open for CancelRequests.
// Close or Resume must follow.
func (s *Server) Drain(ctx context.Context) error {
	s.draining.Store(true)
	for s.dismissResting() > 0 {
		if err := clock.Sleep(ctx, drainPoll); err != nil {
			return err
		}
	}
	return nil
}

// Interrupt cuts off the sessions that have outlasted Drain.
func (s *Server) Interrupt() {
	for _, value := range s.conns.Range {
		c := value.(*conn)
		_ = c.socket.Close() // it may be closed already
		c.interrupt()
	}
}

// Resume accepts sessions again after Drain has returned.
func (s *Server) Resume() { s.draining.Store(false) }

// watchServing ends resting sessions while the node cannot serve, until Close.
func (s *Server) watchServing() {
	for clock.Sleep(s.ctx, servingPoll) == nil {
		why := s.CannotServe()
		if s.unable.Store(why != nil); why != nil {
			s.dismissResting()
		}
	}
}

// refusal returns why a new session with some startup parameters has to use another node, or nil.
func (s *Server) refusal(parameters map[string]string) error {
	if s.draining.Load() {
		return errDraining
	}
	if s.CannotServe == nil {
		return nil
	}
	why := s.CannotServe()
	if why == nil {
		s.unable.Store(false) // the session must not be ended by an older judgement
		return nil
	}
	given, _ := parseOptions(parameters["options"]) // openState warns of invalid ones
	level := s.Consistency
	for _, g := range append(given, [2]string{settings.Consistency, parameters[settings.Consistency]}) {
		if l, err := consistency.ParseLevel(g[1]); err == nil && strings.EqualFold(g[0], settings.Consistency) {
			level = l
		}
	}
	if needsNoQuorum(level) {
		return nil
	}
	return errorf(cannotConnectNow, "the node cannot serve requests: %v; %s", why, stayAdvice)
}

// dismisses reports whether a session has to end now.
func (s *Server) dismisses(r rest) bool {
	return r != 0 && (s.draining.Load() && r&restsLocked == 0 || s.unable.Load() && r&restsAtOne == 0)
}

// dismissal returns the last error of a session that has to end.
func (s *Server) dismissal() error {
	if s.draining.Load() {
		return errShutdown
	}
	return errorf(sqlstate.AdminShutdown, "terminating the connection because the node cannot serve requests; %s", stayAdvice)
}

// dismissResting wakes the sessions that have to end, and returns the number of all sessions.
func (s *Server) dismissResting() (open int) {
	for _, value := range s.conns.Range {
		open++
		c := value.(*conn)
		if r := c.rest.Load(); s.dismisses(r) && c.rest.CompareAndSwap(r, 0) {
			_ = c.socket.SetReadDeadline(time.Now()) // the read of a closed socket has ended too
		}
	}
	return open
}

// restAfterReady returns the state of a session that has sent ReadyForQuery.
func (c *conn) restAfterReady() rest {
	if c.status() != 'I' {
		return 0
	}
	r := resting
	if needsNoQuorum(c.state.Level()) {
		r |= restsAtOne
	}
	if c.state.Session().Locks.HoldsAny() {
		r |= restsLocked
	}
	return r
}

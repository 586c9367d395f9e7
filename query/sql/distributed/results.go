package distributed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// This file decides which results a node keeps between their pages, and says why it no longer has one. PAGING.md has
// the rules.

const (
	// maxResultsOfHost is how many results the connections of one role from one host may have on a full node.
	maxResultsOfHost = MaxResults * 3 / 2
	// abandonedAfter is the pause after which a result gives way to other connections of its role and host, or to
	// queries that lack sql_memory.
	abandonedAfter = time.Minute
	// A result that holds largeResult bytes, and whose client has paused for reclaimAfter, gives way to requests that
	// are refused memory.
	largeResult  = 16 << 20
	reclaimAfter = time.Second
	// maxEnded is how many results a node remembers the end of.
	maxEnded = 4096
)

// expired is the error of a page that its cursor no longer has.
type expired struct{ error }

func (e expired) Unwrap() error { return e.error }

func expiredBecause(format string, args ...any) error {
	why := fmt.Sprintf(format, args...)
	return expired{wire.Errorf(wire.CodeInvalid, "The paging state has expired: %s; run the query again", why)}
}

var (
	errIdle          = expiredBecause("no page of its result was fetched for %v", MaxIdle)
	errFetched       = expiredBecause("its page was already fetched, and this result is kept only from its newest page on")
	errEvicted       = expiredBecause("its result was evicted, because the same client had opened too many others on this node")
	errShortOfMemory = expiredBecause("its result was evicted, because the node was short of memory")
	errRestarted     = expiredBecause("the node that held its result has restarted")
	errNodeLeft      = expiredBecause("the node that held its result has left the cluster")
	errAbandoned     = expiredBecause("its client has closed the result")
	errFailed        = expiredBecause("an earlier request for a page has failed or was cancelled")
	errForgotten     = expiredBecause("its result was closed more than %d results ago", maxEnded)

	errTooManyResults = wire.Errorf(wire.CodeOverloaded, "this node already holds its limit of SQL results whose "+
		"clients have yet to fetch more pages; read results to their end, add a LIMIT, or try again later")
)

// endedCursors remembers why the last cursors with several pages have ended.
type endedCursors struct {
	why    map[cursorID]error
	oldest []cursorID
}

func (e *endedCursors) add(id cursorID, why error) {
	put(&e.why, id, why)
	e.oldest = append(e.oldest, id)
	if len(e.oldest) > maxEnded {
		delete(e.why, e.oldest[0])
		e.oldest = e.oldest[1:]
	}
}

// forget takes a cancelled cursor off the list. REQUIRES: mu is held.
func (r *Runner) forget(c *cursor) {
	if r.mu.cursors[c.id] == c && c.paged.Load() {
		r.mu.ended.add(c.id, c.whyEnded())
	}
	delete(r.mu.cursors, c.id)
}

// whyEnded returns an expired, or nil for a cursor that has not been cancelled.
func (c *cursor) whyEnded() error {
	cause := context.Cause(c.ctx)
	if cause == nil || errors.As(cause, new(expired)) {
		return cause
	}
	return errFailed
}

// cursorOf returns a cursor, or else why the node has none with this id.
func (r *Runner) cursorOf(id cursorID) (*cursor, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.mu.cursors[id]
	switch {
	case r.life.Err() != nil:
		return nil, errClosed
	case c != nil && c.ctx.Err() == nil:
		return c, nil
	case c != nil:
		return nil, c.whyEnded()
	case r.mu.ended.why[id] != nil:
		return nil, r.mu.ended.why[id]
	case !bytes.HasPrefix(id[:], r.boot[:]):
		return nil, errRestarted
	}
	return nil, errForgotten
}

// isDispensable reports whether a result loses only time with its cursor, and neither rows nor a snapshot.
func (c *cursor) isDispensable() bool { return c.cached.Load() && c.whole == nil }

// hasPaused reports whether a cursor has waited for its client for at least some time.
func (c *cursor) hasPaused(d time.Duration) bool {
	since := c.idle.Load()
	return since != 0 && time.Since(time.Unix(0, since)) >= d
}

func (c *cursor) isOfConnection(t sched.Tag) bool {
	return c.owner.Owner == t.Owner && c.owner.Client == t.Client
}

// hostShift drops the port from a sched.Tag's Client.
const hostShift = 16

func (c *cursor) isOfHost(t sched.Tag) bool {
	return c.owner.Owner == t.Owner && c.owner.Client>>hostShift == t.Client>>hostShift
}

// holdResult finds room for a result whose first page is ready, or ends its cursor. It fails if the result needs the cursor.
func (r *Runner) holdResult(fresh *cursor) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.cursors) <= MaxResults || r.makeRoomFor(fresh) || fresh.Writes() { // A write has to report its rows.
		return nil
	}
	fresh.cancel(errEvicted)
	if r.forget(fresh); fresh.cached.Load() {
		return nil
	}
	return errTooManyResults
}

// makeRoomFor reports whether the node has room for another result, or has made some. REQUIRES: mu is held.
func (r *Runner) makeRoomFor(fresh *cursor) bool {
	all, ofHost, ofConnection := 0, 0, 0
	for _, c := range r.mu.cursors {
		if c == fresh || !c.paged.Load() {
			continue
		}
		if all++; c.isOfHost(fresh.owner) {
			ofHost++
		}
		if c.isOfConnection(fresh.owner) {
			ofConnection++
		}
	}
	if all < MaxResults {
		return true
	}
	evicts := func(may func(*cursor) bool) bool {
		return r.evict(errEvicted, func(c *cursor) bool { return c != fresh && may(c) })
	}
	if fresh.isDispensable() { // If results that are being read gave way to each other, none would keep its cursor.
		return evicts(func(c *cursor) bool {
			return c.isDispensable() && (c.hasPaused(readerPause) || fresh.reread.Load() && !c.reread.Load())
		})
	}
	return evicts((*cursor).isDispensable) ||
		sched.Fits(ofConnection, all, MaxResults) && ofHost < maxResultsOfHost ||
		evicts(func(c *cursor) bool { return c.isOfConnection(fresh.owner) }) ||
		evicts(func(c *cursor) bool { return c.isOfHost(fresh.owner) && c.hasPaused(abandonedAfter) })
}

// evict ends the one of some cursors that has waited longest for its client, if any waits. REQUIRES: mu is held.
func (r *Runner) evict(why error, may func(*cursor) bool) bool {
	var oldest *cursor
	var first int64
	for _, c := range r.mu.cursors {
		if since := c.idle.Load(); since != 0 && (oldest == nil || since < first) && may(c) {
			oldest, first = c, since
		}
	}
	if oldest != nil {
		oldest.cancel(why)
		r.forget(oldest)
	}
	return oldest != nil
}

// freeMemory ends a result for a connection's new query, because sql_memory runs short. REQUIRES: mu is held.
func (r *Runner) freeMemory(of sched.Tag) {
	_ = r.evict(errShortOfMemory, (*cursor).isDispensable) ||
		r.evict(errShortOfMemory, func(c *cursor) bool { return c.isOfConnection(of) || c.hasPaused(abandonedAfter) })
}

// Reclaim ends a result that holds much memory while it waits for its client.
func (r *Runner) Reclaim() {
	r.mu.Lock()
	defer r.mu.Unlock()
	isLarge := func(c *cursor) bool { return c.memory.Held() >= largeResult && c.hasPaused(reclaimAfter) }
	_ = r.evict(errShortOfMemory, func(c *cursor) bool { return isLarge(c) && c.isDispensable() }) ||
		r.evict(errShortOfMemory, isLarge)
}

// waitingBytes returns the memory of the cursors that wait for their clients.
func (r *Runner) waitingBytes() (n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.mu.cursors {
		if c.idle.Load() != 0 {
			n += c.memory.Held()
		}
	}
	return n
}

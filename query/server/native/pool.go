package native

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/workers"
)

// maxIdleWorkers is how many workers stay when there is nothing to do.
var maxIdleWorkers = sizes.Vary("native.maxIdleWorkers", 64, 1)

// workerTurn is how long a worker runs on in a crowd before it lets others. Go's own 10 ms, times the workers, would be what a connection's reader waits for a processor:
// before any queue that is timed, and before it can refuse.
const workerTurn = time.Millisecond

// pool runs requests on a bounded set of workers, taking roles and their connections in turn, one request each, so that no connection starves another.
//
// Invariant: a connection with queued requests is in ready, or stalled, or both until its turn comes.
type pool struct {
	maxWorkers, maxQueued, maxQueuedBytes, maxPendingBytes int
	maxInFlight, maxConnBytes                              int
	workers                                                *workers.Set

	draining atomic.Bool // see Server.Drain

	mu struct {
		sync.Mutex
		ready   sched.Slots[*conn]
		queued  int // requests queued or running, of all connections
		bytes   int // of their bodies
		backlog backlog
	}
}

// lane is what the pool keeps of a connection, under its mutex.
type lane struct {
	tag      sched.Tag // set before the first request
	queue    workers.Queue[*request]
	ready    bool // in pool.ready
	stalled  bool // too many answers pending: nothing is begun, and nothing more is read
	inFlight int  // queued or running
	bytes    int
	waiting  bool // the reader waits for room
	gone     bool // nothing more is to be begun

	departure departure
}

func newPool(o Options) *pool {
	p := &pool{
		maxWorkers: o.MaxWorkers, maxQueued: o.MaxQueued, maxQueuedBytes: o.MaxQueuedBytes, maxPendingBytes: o.MaxPendingBytes,
		maxInFlight: o.MaxInFlight, maxConnBytes: o.MaxConnBytes,
	}
	p.mu.ready.Limit = o.MaxWorkers
	p.workers = workers.New(&p.mu.Mutex, p.mu.ready.Most(), maxIdleWorkers, p.work)
	p.mu.backlog.timeout = o.QueueTimeout
	return p
}

// modestPart: the last quarter of the server's bytes is for connections that hold no more than this part of them.
const modestPart = 256

// admit counts a connection's burst of requests as in flight, and gives those that are too many for the server.
func (p *pool) admit(c *conn, burst []*request) (admitted, shed []*request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, r := range burst {
		most := p.maxQueuedBytes
		if c.lane.bytes+len(r.body) > most/modestPart {
			most -= most / 4
		}
		if p.crowdedFor(c) || (p.mu.bytes+len(r.body) > most && p.mu.queued > 0) {
			return burst[:i], burst[i:]
		}
		p.mu.queued++
		p.mu.bytes += len(r.body)
		c.lane.inFlight++
		c.lane.departure.lastRequest = r.received
		c.lane.bytes += len(r.body)
	}
	return burst, nil
}

// crowdedFor reports whether too many requests are in flight for another of c. Beyond the limit there is a reserve for
// roles that have not filled the queue. REQUIRES: mu is held.
func (p *pool) crowdedFor(c *conn) bool {
	return p.mu.queued >= p.maxQueued && (p.mu.queued >= p.maxQueued+p.maxQueued/4 || !p.othersWait(c))
}

// othersWait reports whether nearly all connections that wait for a worker have another role than c. REQUIRES: mu is held.
func (p *pool) othersWait(c *conn) bool {
	own, all := p.mu.ready.Queued(c.lane.tag)
	return 8*own < all
}

// submit queues requests that were admitted, and gives those that would wait too long. They are still counted as in flight.
func (p *pool) submit(c *conn, burst []*request) (shed []*request) {
	if len(burst) == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var now time.Time
	if p.mu.queued > p.maxWorkers {
		now = time.Now()
	}
	for i, r := range burst {
		if p.mu.backlog.full(c.lane.queue.Len(), p.mu.ready.Len()) && !p.othersWait(c) {
			shed = burst[i:]
			break
		}
		r.arrived = now
		c.lane.queue.Push(r)
	}
	p.makeReady(c)
	p.wakeOne()
	return shed
}

// done accounts for a request that no worker ran.
func (p *pool) done(r *request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finish(r)
}

// REQUIRES: mu is held.
func (p *pool) makeReady(c *conn) {
	if !c.lane.ready && !c.lane.stalled && c.lane.queue.Len() > 0 {
		c.lane.ready = true
		p.mu.ready.Push(c.lane.tag, c)
	}
}

// wakeOne wakes or starts a worker when there is work and none is on its way. REQUIRES: mu is held.
func (p *pool) wakeOne() {
	if p.mu.ready.Ready() {
		p.workers.Wake()
	}
}

// work runs requests until there are enough idle workers without this one.
func (p *pool) work(w *workers.Worker) {
	var turn time.Time
	for r := p.next(w, nil); r != nil; r = p.next(w, r) {
		crowded := !r.arrived.IsZero()
		r.run()
		if crowded && time.Since(turn) > workerTurn {
			runtime.Gosched()
			turn = time.Now()
		}
	}
}

// next accounts for the request that w has finished and waits for another. nil: w shall end.
func (p *pool) next(w *workers.Worker, finished *request) *request {
	p.mu.Lock()
	defer p.mu.Unlock()
	if finished != nil {
		p.finish(finished)
	}
	for {
		if r := p.pop(); r != nil {
			p.wakeOne()
			return r
		}
		if !p.workers.Park(w) {
			return nil
		}
	}
}

// pop takes the next request of the connection whose turn it is. REQUIRES: mu is held.
func (p *pool) pop() *request {
	for c, slot := p.mu.ready.Take(); slot != nil; c, slot = p.mu.ready.Take() {
		c.lane.ready = false
		if p.stalls(c) || c.lane.queue.Len() == 0 {
			p.mu.ready.Release(slot)
			continue
		}
		r, _ := c.lane.queue.Take()
		p.makeReady(c)
		r.slot, r.late = slot, p.mu.backlog.late(r.arrived)
		return r
	}
	if p.mu.ready.Len() == 0 {
		p.mu.backlog.standing = false
	}
	return nil
}

// stalls reports whether a connection's client must take answers before more are made. The pending bytes are looked at again after stalled is
// set: unstall, which the writer calls after every write, either saw it set or had made them fewer. REQUIRES: mu is held.
func (p *pool) stalls(c *conn) bool {
	if c.writer.Pending() <= p.maxPendingBytes {
		return false
	}
	c.lane.stalled = true
	c.stalled.Store(true)
	if c.writer.Pending() > p.maxPendingBytes {
		return true
	}
	c.lane.stalled = false
	c.stalled.Store(false)
	return false
}

// unstall lets a connection's requests begin again when its client has taken answers.
func (p *pool) unstall(c *conn) {
	if !c.stalled.Load() || c.writer.Pending() > p.maxPendingBytes {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.lane.stalled = false
	c.stalled.Store(false)
	p.makeReady(c)
	p.wakeOne()
	p.giveRoom(c)
}

// finish accounts for a request that is done with. REQUIRES: mu is held.
func (p *pool) finish(r *request) {
	c := r.conn
	p.mu.ready.Release(r.slot)
	r.slot = nil
	p.mu.queued--
	p.mu.bytes -= len(r.body)
	c.lane.inFlight--
	c.lane.bytes -= len(r.body)
	if draining := p.draining.Load(); draining || c.sql != nil {
		c.answered(r.header.Op, draining)
	}
	p.giveRoom(c)
	r.release()
}

// giveRoom wakes the reader that waits for room. REQUIRES: mu is held.
func (p *pool) giveRoom(c *conn) {
	if c.lane.waiting && p.hasRoom(c, 2) {
		c.lane.waiting = false
		c.room <- struct{}{}
	}
}

// hasRoom reports whether less than a part of the limits is in use, or, once the connection is gone, whether nothing is in flight.
// REQUIRES: mu is held.
func (p *pool) hasRoom(c *conn, part int) bool {
	if c.lane.gone {
		return c.lane.inFlight == 0
	}
	return c.lane.inFlight <= p.maxInFlight/part && c.lane.bytes <= p.maxConnBytes/part && !c.lane.stalled
}

// waitRoom lets the reader wait until the connection has room for more requests.
func (p *pool) waitRoom(c *conn) {
	p.mu.Lock()
	p.stalls(c)
	wait := !p.hasRoom(c, 1)
	c.lane.waiting = wait
	p.mu.Unlock()
	if wait {
		<-c.room
	}
}

// drain lets the reader, which has ended, wait until the connection's requests have ended; with drop, those not begun are forgotten.
func (p *pool) drain(c *conn, drop bool) {
	p.mu.Lock()
	c.lane.gone = true
	if drop {
		for r, ok := c.lane.queue.Take(); ok; r, ok = c.lane.queue.Take() {
			p.finish(r)
		}
	}
	p.mu.Unlock()
	p.waitRoom(c)
}

// close ends the workers. No connection is left.
func (p *pool) close() { p.workers.Close() }

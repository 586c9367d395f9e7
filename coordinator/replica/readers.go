package replica

import (
	"context"
	"sync"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readJob is a read that waits for a reader: a remote one, or one of this node's own coordinator; or a turn of a partition's rounds.
type readJob struct {
	m    *message.ReadMessage
	in   *rpc.Inbound // remote
	ctx  context.Context
	done func(*message.ReadReply, error) // own
	turn func()

	tag   sched.Tag
	slot  *sched.Slot[readJob] // while it runs, of the queue that it came from
	spec  *storeapi.ReadSpec   // what it reads; nil: no rows
	large bool                 // it has waited in the queue of large reads
	bytes int64                // its part of readers.mu.held
}

// readers run reads on a bounded set of goroutines. There are more of them than a machine has use for while reads find all in memory, since one that
// waits for the disk, or for the sync of what it read, holds its reader. So does a long read between its slices, and
// therefore sched.Slots divides the readers among classes and clients.
//
// So many reads of large rows would take too much memory. A read that may meet such a row moves to a second queue, and
// waits there, without holding a reader, until its estimated memory fits. It cannot deadlock, because a read that runs
// needs nothing more. Other reads pass it.
//
// Invariants:
//  1. held is at most mostBytes, unless only one large read runs.
//  2. While large reads wait, one of them runs or a reader is awake. A reader looks at both queues after each job.
type readers struct {
	run        func(*readJob)
	mostQueue  int // jobs of a class that wait in both queues
	largestRow func(*storeapi.ReadSpec) int
	mostBytes  int64
	workers    *workers.Set

	mu struct {
		sync.Mutex
		queue, large sched.Slots[readJob]
		nextLarge    readJob // it has left the queue, and waits for memory; without a slot there is none
		held         int64   // bytes, by the large reads that run
	}
}

// rowCopies is how often a read holds a row: in the store's block, in its merge, in the page, and in the answer.
const rowCopies = 4

func newReaders(run func(*readJob), o *Options) *readers {
	p := &readers{run: run, mostQueue: o.Queue, largestRow: o.LargestRow, mostBytes: o.LargeReadBytes}
	p.mu.queue.Limit, p.mu.large.Limit = o.Readers, o.Readers
	p.mu.queue.ShortLimit = o.ShortReaders
	p.workers = workers.New(&p.mu.Mutex, p.mu.queue.Most()+p.mu.large.Most(), 2*o.Readers, p.work)
	return p
}

// push queues a job, or refuses it.
func (p *readers) push(j readJob) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.workers.Closed() {
		return message.ErrClosing
	}
	if !p.hasRoom(j.tag) {
		return &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many reads are waiting on the replica"}
	}
	if p.mu.queue.Push(j.tag, j); p.mu.queue.Ready() {
		p.workers.Wake()
	}
	return nil
}

// hasRoom reports whether another job may wait. REQUIRES: mu is held.
func (p *readers) hasRoom(tag sched.Tag) bool {
	if p.mu.queue.Len()+p.mu.large.Len()+1 < p.mostQueue {
		return true
	}
	own, all := p.mu.queue.Queued(tag)
	ownLarge, allLarge := p.mu.large.Queued(tag)
	if p.mu.nextLarge.slot != nil {
		ownLarge, allLarge = ownLarge+1, allLarge+1
	}
	return sched.Fits(own+ownLarge, all+allLarge, p.mostQueue)
}

// work is a reader's life.
func (p *readers) work(w *workers.Worker) {
	for j := new(readJob); p.next(w, j); {
		if j.large || p.memoryOf(j) == 0 {
			p.run(j)
			continue
		}
		large := *j
		large.large, large.slot = true, nil
		p.mu.Lock()
		p.mu.large.Push(j.tag, large)
		p.mu.Unlock()
	}
}

// memoryOf estimates the memory of a large read. It returns 0 for any other job.
func (p *readers) memoryOf(j *readJob) int64 {
	if j.spec == nil {
		return 0
	}
	return rowCopies * int64(p.largestRow(j.spec))
}

// next releases what a reader's last job held, and replaces it by another. False: the reader shall end.
func (p *readers) next(w *workers.Worker, j *readJob) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.held -= j.bytes
	if j.large {
		p.mu.large.Release(j.slot)
	} else {
		p.mu.queue.Release(j.slot)
	}
	for {
		var ok bool
		if *j, ok = p.takeLarge(); !ok {
			job, slot := p.mu.queue.Take()
			*j, ok = job, slot != nil
			j.slot = slot
		}
		if ok && (p.mu.queue.Ready() || j.large && p.mu.large.Ready()) {
			p.workers.Wake()
		}
		if ok || !p.workers.Park(w) {
			return ok
		}
	}
}

// takeLarge takes the first large read if its memory fits. REQUIRES: mu is held.
func (p *readers) takeLarge() (readJob, bool) {
	next := &p.mu.nextLarge
	if next.slot == nil {
		if !p.mu.large.Ready() {
			return readJob{}, false
		}
		job, slot := p.mu.large.Take()
		*next = job
		next.slot = slot
	}
	next.bytes = p.memoryOf(next) // the reads before it may have changed the estimate
	if next.bytes > 0 && p.mu.held > 0 && p.mu.held+next.bytes > p.mostBytes {
		return readJob{}, false
	}
	p.mu.held += next.bytes
	j := *next
	*next = readJob{}
	return j, true
}

// close refuses what comes from now on, and waits for what is queued.
func (p *readers) close() { p.workers.Close() }

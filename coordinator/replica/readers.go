package replica

import (
	"context"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/workers"
)

// readJob is a read that waits for a reader: a remote one, or one of this node's own coordinator; or a turn of a partition's rounds.
type readJob struct {
	m    *coordinator.ReadMessage
	in   *rpc.Inbound // remote
	ctx  context.Context
	done func(*coordinator.ReadReply, error) // own
	turn func()
}

// readers run reads on a bounded set of goroutines. There are more of them than a machine has use for while reads find all in memory, since one that
// waits for the disk, or for the sync of what it read, holds its reader.
type readers struct {
	run       func(*readJob)
	mostQueue int // jobs
	workers   *workers.Set

	mu struct {
		sync.Mutex
		queue workers.Queue[readJob]
	}
}

func newReaders(run func(*readJob), most, mostQueue int) *readers {
	p := &readers{run: run, mostQueue: mostQueue}
	p.workers = workers.New(&p.mu.Mutex, most, most, p.work)
	return p
}

// push queues a job, or refuses it.
func (p *readers) push(j readJob) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.workers.Closed() {
		return errClosing
	}
	if p.mu.queue.Len() >= p.mostQueue {
		return &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many reads wait on the replica"}
	}
	p.mu.queue.Push(j)
	p.workers.Wake()
	return nil
}

// work is a reader's life.
func (p *readers) work(w *workers.Worker) {
	for j, ok := p.next(w); ok; j, ok = p.next(w) {
		p.run(&j)
	}
}

// next waits for a job. False: the reader shall end.
func (p *readers) next(w *workers.Worker) (readJob, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.mu.queue.Len() == 0 {
		if !p.workers.Park(w) {
			return readJob{}, false
		}
	}
	if p.mu.queue.Len() > 1 {
		p.workers.Wake()
	}
	return p.mu.queue.Take()
}

// close refuses what comes from now on, and waits for what is queued.
func (p *readers) close() { p.workers.Close() }

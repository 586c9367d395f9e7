package replica

import (
	"context"
	"math"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// maxQueuedWrites bounds the messages that wait for the store, and maxQueuedBytes their mutations; more are refused as overload.
	maxQueuedWrites = 8192
	maxQueuedBytes  = 128 << 20
	// maxQueuedBackground bounds the messages that wait though no client waits for them; more are refused as overload, and their senders slow down.
	// A distant sender's whole window may arrive at once. maxBackgroundBytes bounds their mutations.
	maxQueuedBackground = 256
	maxBackgroundBytes  = 64 << 20
	// readingPerCore is how many messages that read from disk are applied at once, for each core.
	readingPerCore = 8
	// manyCores is the number of cores from which less than a full batch is worth another core, and minHandOff the
	// fewest messages that are.
	manyCores  = 8
	minHandOff = 8
)

var (
	// maxBurst bounds how many messages are written as one batch, and maxBurstBytes their mutations.
	maxBurst      = sizes.Vary("replica.maxBurst", 64, 2)
	maxBurstBytes = sizes.Vary("replica.maxBurstBytes", 1<<20, 128)
)

// writer brings messages to the store: what arrived while it wrote the last batch becomes the next one. A store whose disk stalls holds up the writer alone, not the
// connections' readers nor the coordinator's callers.
//
// Messages that no client waits for have a queue and a goroutine of their own, which waits for the scheduler
// (background.go). The writer itself never does.
//
// One goroutine is enough while it keeps up, and makes the largest batches. Once a full batch is waiting behind the one
// that it takes, it starts assistants, which write batches beside it until the queue is empty. Messages may thus reach
// the store in any order, as they may over the network.
//
// With many cores, the writer and the store's sync waiter would limit the node long before a full batch waits. There,
// handOff messages are enough to start an assistant, and to be answered on another goroutine.
//
// A message that makes the store read from disk joins no batch, and has a goroutine of its own.
//
// Invariant: while messages are queued, the writer runs or its wake-up is on its way.
type writer struct {
	store           applier
	wrote           func([]storeapi.Pair)     // hears of entries of the outbox before their write is answered
	mostBytes       int                       // in queue
	assistants      int                       // that may run at once
	handOff         int                       // messages that are worth another core
	reads           func([]row.Mutation) bool // Options.WriteReads
	reading         chan struct{}             // has an element for each such message that is being applied
	cork            *wake.Cork
	wake            wake.Bell
	background      chan queued
	urgent          chan queued  // background messages of the highest urgency, which must not wait behind the others
	backgroundBytes atomic.Int64 // of the mutations in background
	stopBackground  context.CancelFunc
	batches         sync.Pool // of *batch
	ended           sync.WaitGroup

	mu struct {
		sync.Mutex
		queue  []queued // from head on
		head   int
		bytes  int  // of the mutations in queue
		idle   bool // the writer waits for wake
		closed bool

		assisting  int // assistants that run
		apart      int // messages that read, until the store has taken them
		apartBytes int // of their mutations
	}
}

// queued is a message that waits for the store.
type queued struct {
	ms       []row.Mutation
	points   []series.Batch  // instead of ms
	outbox   []storeapi.Pair // the entries of those in ms that are logged
	size     int
	admitted view.Admitted         // ends with it
	m        *message.WriteMessage // for its trace
	done     func(error)
}

// end answers a message.
func (q *queued) end(err error) {
	q.admitted.Leave()
	traceWrite(q.m, err)
	q.done(message.AsRemote(err))
}

// applier is the part of a Store that writes.
type applier interface {
	Apply(ms []row.Mutation, done func(error))
	ApplyWith(ms []row.Mutation, pairs []storeapi.Pair, done func(error))
	ApplySeries(batches []series.Batch, done func(error))
}

// apply writes mutations or points, of which one is empty.
func (w *writer) apply(ms []row.Mutation, points []series.Batch, outbox []storeapi.Pair, done func(error)) {
	if len(outbox) > 0 {
		w.store.ApplyWith(ms, outbox, func(err error) {
			w.wrote(outbox)
			done(err)
		})
		return
	}
	if len(points) > 0 {
		w.store.ApplySeries(points, done)
		return
	}
	w.store.Apply(ms, done)
}

func newWriter(store applier, cork *wake.Cork, s *sched.Scheduler) *writer {
	w := &writer{store: store, mostBytes: maxQueuedBytes, cork: cork, wake: wake.NewBell(), background: make(chan queued, maxQueuedBackground)}
	cores := runtime.GOMAXPROCS(0)
	w.assistants, w.handOff, w.reading = max(1, cores/2), math.MaxInt, make(chan struct{}, readingPerCore*cores)
	if cores >= manyCores {
		w.handOff = max(minHandOff, 2*maxBurst/cores)
	}
	ctx, cancel := context.WithCancel(context.Background())
	w.stopBackground = cancel
	w.urgent = make(chan queued, maxQueuedBackground)
	w.ended.Go(func() { w.runBackground(ctx, s, w.background) })
	w.ended.Go(func() { w.runBackground(ctx, s, w.urgent) })
	w.ended.Go(w.run)
	return w
}

func (w *writer) close() {
	w.mu.Lock()
	w.stopBackground()
	if !w.mu.closed {
		close(w.background)
		close(w.urgent)
	}
	w.mu.closed = true
	w.mu.Unlock()
	w.cork.Wake(w.wake)
	w.ended.Wait()
}

// add queues a message; its end may be called from any goroutine.
func (w *writer) add(q queued) {
	q.size = sizeOf(q.ms)
	for i := range q.outbox {
		q.size += len(q.outbox[i].Value)
	}
	for i := range q.points {
		q.size += len(q.points[i].Sections)
	}
	if err := w.push(&q); err != nil {
		q.end(err)
	}
}

// addBackground queues a message that no client waits for.
func (w *writer) addBackground(q queued) {
	if err := w.pushBackground(&q); err != nil {
		q.end(err)
	}
}

func (w *writer) pushBackground(q *queued) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.closed {
		return message.ErrClosing
	}
	queue := w.background
	if q.m != nil && q.m.Tag.Urgency >= sched.MaxUrgency {
		queue = w.urgent
	}
	if len(queue) == cap(queue) || w.backgroundBytes.Load() >= maxBackgroundBytes {
		return &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many hints are waiting for the replica's disk"}
	}
	q.size = sizeOf(q.ms)
	w.backgroundBytes.Add(int64(q.size))
	queue <- *q // it has room: all senders hold mu
	return nil
}

func (w *writer) push(q *queued) error {
	reads := w.reads != nil && w.reads(q.ms)
	w.mu.Lock()
	if w.mu.closed {
		w.mu.Unlock()
		return message.ErrClosing
	}
	waiting := len(w.mu.queue) - w.mu.head
	if all := waiting + w.mu.apart; all >= maxQueuedWrites || all > 0 && w.mu.bytes+w.mu.apartBytes+q.size > w.mostBytes {
		w.mu.Unlock()
		return &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many writes are waiting for the replica's disk"}
	}
	if reads {
		w.writeApart(q)
		w.mu.Unlock()
		return nil
	}
	w.makeRoom()
	w.mu.queue = append(w.mu.queue, *q)
	w.mu.bytes += q.size
	if waiting == w.handOff {
		w.startAssistant()
	}
	idle := w.mu.idle
	w.mu.idle = false
	w.mu.Unlock()
	if idle {
		w.cork.Wake(w.wake)
	}
	return nil
}

// writeApart starts the goroutine of a message that reads. REQUIRES: mu is held.
func (w *writer) writeApart(q *queued) {
	b, size := w.newBatch(), q.size
	b.messages = append(b.messages, *q)
	w.mu.apart++
	w.mu.apartBytes += size
	w.ended.Go(func() {
		w.reading <- struct{}{}
		w.write(b)
		<-w.reading
		w.mu.Lock()
		defer w.mu.Unlock()
		w.mu.apart--
		w.mu.apartBytes -= size
	})
}

// makeRoom moves what is queued to the front when that spares an allocation. REQUIRES: mu is held.
func (w *writer) makeRoom() {
	if len(w.mu.queue) < cap(w.mu.queue) || w.mu.head <= len(w.mu.queue)/2 {
		return
	}
	n := copy(w.mu.queue, w.mu.queue[w.mu.head:])
	clear(w.mu.queue[n:])
	w.mu.queue, w.mu.head = w.mu.queue[:n], 0
}

func (w *writer) run() {
	for b, open := w.take(); open; b, open = w.take() {
		if b != nil {
			w.write(b)
		} else {
			<-w.wake
			runtime.Gosched() // Requests that are ready to run then join the batch, and share its sync.
		}
	}
}

// take takes what is queued, as much of it as one batch may have; nil: nothing is, and the writer is to wait. open is false once the writer was closed and
// everything taken.
func (w *writer) take() (b *batch, open bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.head == len(w.mu.queue) {
		w.mu.idle = !w.mu.closed
		return nil, !w.mu.closed
	}
	return w.nextBatch(), true
}

// assist writes batches until the queue is empty.
func (w *writer) assist() {
	for {
		w.mu.Lock()
		if w.mu.head == len(w.mu.queue) {
			w.mu.assisting--
			w.mu.Unlock()
			return
		}
		b := w.nextBatch()
		w.mu.Unlock()
		w.write(b)
	}
}

// nextBatch removes a batch from the queue, and starts an assistant if another full one is waiting. REQUIRES: mu is
// held, and the queue is not empty.
func (w *writer) nextBatch() *batch {
	b, size := w.newBatch(), 0
	for w.mu.head < len(w.mu.queue) && len(b.messages) < maxBurst && size < maxBurstBytes {
		q := &w.mu.queue[w.mu.head]
		if len(b.messages) > 0 && (q.points == nil) != (b.messages[0].points == nil) {
			break // the store takes mutations and points apart
		}
		b.messages = append(b.messages, *q)
		size += q.size
		*q = queued{}
		w.mu.head++
	}
	w.mu.bytes -= size
	waiting := len(w.mu.queue) - w.mu.head
	if waiting == 0 {
		w.mu.queue, w.mu.head = w.mu.queue[:0], 0
	}
	behind := waiting >= min(maxBurst, w.handOff) || w.mu.bytes >= maxBurstBytes
	if behind {
		w.startAssistant()
	}
	b.behind = behind || len(b.messages) >= w.handOff
	return b
}

// startAssistant does nothing if all assistants run. REQUIRES: mu is held.
func (w *writer) startAssistant() {
	if w.mu.assisting < w.assistants {
		w.mu.assisting++
		w.ended.Go(w.assist)
	}
}

func sizeOf(ms []row.Mutation) (n int) {
	for i := range ms {
		n += ms[i].Size()
	}
	return n
}

// batch is messages that are written at once. Batches are used again.
type batch struct {
	w        *writer
	messages []queued
	all      []row.Mutation // of all messages
	done     func(error)    // written, made once
	behind   bool           // enough was waiting, when it was taken, to answer it on another core
}

func (w *writer) newBatch() *batch {
	if b, ok := w.batches.Get().(*batch); ok {
		return b
	}
	b := &batch{w: w}
	b.done = b.written
	return b
}

// end gives the batch back: all its messages are answered.
func (b *batch) end() {
	w := b.w
	clear(b.messages)
	clear(b.all)
	b.messages, b.all, b.behind = b.messages[:0], b.all[:0], false
	w.batches.Put(b)
	w.ended.Done()
}

// write writes a batch. When the store refuses it, each message is tried by itself: one that is refused must not take the others with it.
func (w *writer) write(b *batch) {
	w.ended.Add(1)
	if len(b.messages) == 1 {
		w.apply(b.messages[0].ms, b.messages[0].points, b.messages[0].outbox, b.done)
		return
	}
	var points []series.Batch
	var outbox []storeapi.Pair
	for i := range b.messages {
		b.all = append(b.all, b.messages[i].ms...)
		points = append(points, b.messages[i].points...)
		outbox = append(outbox, b.messages[i].outbox...)
	}
	w.apply(b.all, points, outbox, b.done)
}

// written is called by the store's one sync waiter. While the node is behind, it leaves the answers to another core.
func (b *batch) written(err error) {
	switch {
	case err != nil && len(b.messages) > 1:
		go b.oneByOne() // not here: done must not call Apply
	case b.behind:
		go b.answer(err)
	default:
		b.answer(err)
	}
}

// answer answers a batch's messages. Their answers leave together.
func (b *batch) answer(err error) {
	b.w.cork.Hold()
	for i := range b.messages {
		b.messages[i].end(err)
	}
	b.w.cork.Release()
	b.end()
}

// oneByOne writes a refused batch's messages by themselves.
func (b *batch) oneByOne() {
	var all sync.WaitGroup
	for i := range b.messages {
		q := &b.messages[i]
		all.Add(1)
		b.w.apply(q.ms, q.points, q.outbox, func(err error) {
			q.end(err)
			all.Done()
		})
	}
	all.Wait()
	b.end()
}

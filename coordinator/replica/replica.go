// Package replica is the replica's side of plain reads and writes: it checks that a request went to the right owner at the right epoch, and applies
// or reads. It may import what package coordinator may, and coordinator itself. Start reading at Replica.
// Package acceptor answers the Paxos verbs.
package replica

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Store is this node's storage.
type Store interface {
	Apply(ms []row.Mutation, done func(error))
	ApplySeries(batches []series.Batch, done func(error))
	Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error)
	ReadCached(spec *storeapi.ReadSpec, buf []byte) (page []byte, ok bool)
	acceptor.Store
}

// Options of New. Pending, Lost, Grow and LargestRow are required.
type Options struct {
	Self    vnodes.HostID
	Store   Store
	Cluster view.Cluster
	Clock   *clock.HLC
	// Admission counts this replica's writes in flight; it is shared with the node's coordinator.
	Admission *view.Admission
	// Pending reports whether a memory table's rows are not back yet after a restart: its reads are refused.
	Pending func(row.StorageID) bool
	// Lost reports whether a read asks for damaged rows that are not rebuilt yet. Store refuses such reads by itself, and
	// Readable does for caches.
	Lost func(*storeapi.ReadSpec) bool
	// QueuedBytes bounds the mutations that wait for the store; default, and at most, 128 MiB.
	QueuedBytes int
	// Grow says why mutations may not add to their rows, which are as large as they may become. It is asked for what clients write.
	Grow func([]row.Mutation) error
	// WriteReads reports whether Store may read from disk to apply mutations; nil: it never does.
	WriteReads func([]row.Mutation) bool
	// Readers is how many reads run at once; default 16 a core. Queue is how many may wait for one; default 2,048, well over what this node's own engine
	// asks for at once: more are refused as overload.
	Readers, Queue int
	// ShortReaders, if it is higher than Readers, is how many short reads and votes run at once. They mostly wait for the
	// disk, so their number depends on the memory and not on the cores.
	ShortReaders int
	// LargestRow returns the size of the largest row that a read may meet, or 0 if all rows are small.
	// Reads of large rows run in LargeReadBytes of memory together, and wait for it in the queue.
	LargestRow     func(*storeapi.ReadSpec) int
	LargeReadBytes int64
	// Cork holds wake-ups back while a burst of requests or answers is under way; nil: nothing does.
	Cork *wake.Cork
	// Incarnation names this process's shards of counters; never 0, and never given again (counter_shards.go).
	Incarnation uint64
	// Paxos has the settings of the acceptor.
	Paxos acceptor.Options
	// Scheduler runs the reads of other nodes, and is told of short requests. It may be nil.
	Scheduler *sched.Scheduler
	// Reduce applies a message's Reduction to a page. Without it, or if it fails, the whole page is sent.
	Reduce func(ctx context.Context, t *schema.Table, reduction, page []byte, now int64) ([]byte, error)
}

// Replica applies and reads on this node's own storage, for itself (Write, Read) and for others (Register).
type Replica struct {
	Options
	Acceptor *acceptor.Acceptor
	Outbox   *outbox.Outbox

	readers *readers
	writer  *writer
	fences  schemaFences
	hinted  atomic.Int64 // when hints last came, ns
	counts  counts
	shards  atomic.Uint64 // what this process's shards of counters are called
}

// New starts the writer; Close stops it, and the readers.
func New(o Options) *Replica {
	if o.Readers == 0 {
		o.Readers = 16 * runtime.GOMAXPROCS(0)
	}
	if o.Queue == 0 {
		o.Queue = 2048
	}
	r := &Replica{Options: o, writer: newWriter(o.Store, o.Cork, o.Scheduler)}
	r.shards.Store(o.Incarnation)
	r.Acceptor = acceptor.New(acceptor.Replica{
		Self: o.Self, Store: o.Store, Cluster: o.Cluster, Clock: o.Clock, Admission: o.Admission,
		Admit: r.admit, CheckOwner: r.owns, CheckWrite: r.takes, Read: r.readForRound, LargestRow: o.LargestRow,
		TrimCommit:     func(v *view.View, ms []row.Mutation) []row.Mutation { return above(v, ms, commitFloor) },
		Enqueue:        func(reads *storeapi.ReadSpec, job func()) error { return r.push(readJob{spec: reads, turn: job}) },
		EnqueueQuietly: func(job func()) error { return r.readers.push(readJob{tag: votes, turn: job}) },
		Served:         o.Scheduler.Served,
		MaxAdopting:    min(o.Readers, o.Queue),
	}, o.Paxos)
	r.Outbox = r.Acceptor.Outbox
	r.writer.wrote, r.writer.reads = r.Outbox.Wrote, o.WriteReads
	if o.QueuedBytes > 0 {
		r.writer.mostBytes = min(o.QueuedBytes, maxQueuedBytes)
	}
	r.readers = newReaders(r.run, &o)
	return r
}

// Close waits for what is queued. The transport must have stopped delivering.
func (r *Replica) Close() {
	r.readers.close()
	r.Acceptor.Close()
	r.writer.close()
}

// Register sets the verbs' handlers.
func (r *Replica) Register(t rpc.Transport) {
	r.Acceptor.Register(t)
	t.Handle(rpc.VerbWrite, r.handleWrite)
	t.Handle(rpc.VerbPoints, r.handlePoints)
	t.Handle(rpc.VerbRead, r.handleRead)
	t.Handle(rpc.VerbReadRemains, r.handleRead)
	t.Handle(rpc.VerbCount, r.handleCount)
}

func (r *Replica) handleWrite(in *rpc.Inbound) {
	w := newRemoteWrite()
	w.r, w.in = r, in
	if err := w.m.Decode(in.Body); err != nil {
		w.end(&rpc.RemoteError{Code: rpc.CodeInvalid, Message: "write: " + err.Error()})
		return
	}
	w.m.Trace, w.m.Tag = r.collect(in, "WRITE"), in.Tag
	if !w.m.Background {
		r.Scheduler.Count(in.Tag, 1+len(in.Body)/sched.RequestBytes)
	}
	r.admit(in.From, in.Deadline, &w.m.Fence, w.onAdmitted)
}

func (r *Replica) handleRead(in *rpc.Inbound) {
	m, err := message.DecodeRead(in.Body)
	if err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "read: " + err.Error()})
		return
	}
	m.Trace = r.collect(in, "READ")
	r.Scheduler.Count(in.Tag, 1)
	m.Spec.Remains = in.Verb == rpc.VerbReadRemains
	r.admit(in.From, in.Deadline, &m.Fence, func(err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		if m.Trace == nil && !m.Serial && m.Snapshot == (message.SnapshotID{}) && r.answerNow(in, m) {
			return
		}
		r.enqueue(in, m)
	})
}

// answerNow answers for another node what takes no waiting.
func (r *Replica) answerNow(in *rpc.Inbound, m *message.ReadMessage) bool {
	if m.Ranges != nil || len(m.Reduction) > maxInlineReduction {
		return false
	}
	buf := pageBuffers.Get().(*[]byte)
	defer releasePage(buf)
	page, ok := r.ReadNow(in.Tag.Class, m.Ring, &m.Spec, *buf)
	if !ok {
		return false
	}
	*buf = page
	reply := r.replyWith(context.Background(), m, page)
	message.EncodeReadReply(&reply, func(body []byte) { in.Reply(body, nil) })
	return true
}

// run answers a read, on a reader.
func (r *Replica) run(j *readJob) {
	if j.turn != nil {
		j.turn()
		return
	}
	if j.tag.Class == sched.Short {
		r.Scheduler.Served()
	}
	if j.in != nil {
		r.answer(j.in, j.m)
		return
	}
	if j.large && (j.ctx.Err() != nil || !j.m.Until.IsZero() && time.Now().After(j.m.Until)) {
		j.done(nil, errReadExpired)
		return
	}
	j.done(r.readOwn(j.ctx, j.m))
}

// readOwn reads for this node's own coordinator, which keeps the page.
func (r *Replica) readOwn(ctx context.Context, m *message.ReadMessage) (*message.ReadReply, error) {
	if m.Room != nil {
		return r.read(ctx, m, m.Room[:0])
	}
	buf := pageBuffers.Get().(*[]byte) // a page that grew from nothing would leave four times its size as garbage
	reply, err := r.read(ctx, m, (*buf)[:0])
	if err == nil && cap(reply.Page) <= maxPooled { // a larger page has left the buffer
		keepGrown(buf, reply.Page)
		reply.Page = bytes.Clone(reply.Page)
	}
	releasePage(buf)
	return reply, err
}

// enqueue hands a remote read to a reader, or sheds it.
func (r *Replica) enqueue(in *rpc.Inbound, m *message.ReadMessage) {
	if err := r.readers.push(readJob{m: m, tag: in.Tag, spec: &m.Spec, in: in}); err != nil {
		in.Reply(nil, err)
	}
}

var errReadExpired = &rpc.RemoteError{Code: rpc.CodeExpired, Message: "the read timed out in the queue"}

// answer reads for another node.
func (r *Replica) answer(in *rpc.Inbound, m *message.ReadMessage) {
	ctx, cancel := context.WithDeadline(r.Scheduler.With(context.Background(), in.Tag), in.Deadline)
	defer cancel()
	if ctx.Err() != nil {
		in.Reply(nil, errReadExpired)
		return
	}
	buf := pageBuffers.Get().(*[]byte)
	reply, err := r.read(ctx, m, (*buf)[:0])
	if err != nil {
		in.Reply(nil, err)
	} else {
		reply.Events = m.Trace.Bytes()
		message.EncodeReadReply(reply, func(body []byte) { in.Reply(body, nil) })
		keepGrown(buf, reply.Page)
	}
	releasePage(buf)
}

// maxPooled is the largest page buffer kept for reuse, in bytes: well over a full page, which ends behind the row that takes it over 1 MiB.
const maxPooled = 2 << 20

var pageBuffers = sync.Pool{New: func() any { return new([]byte) }}

// releasePage returns a buffer to pageBuffers. Nobody may look at its page any more.
func releasePage(buf *[]byte) {
	buffers.Spoil(slices.Clip(*buf))
	*buf = (*buf)[:0]
	pageBuffers.Put(buf)
}

// keepGrown lets a buffer be its page, also if the page has outgrown it.
func keepGrown(buf *[]byte, page []byte) {
	if cap(page) >= cap(*buf) && cap(page) <= maxPooled {
		*buf = page
	}
}

// admit makes sure that what the request depends on is applied here, and takes the sender's clock into account.
func (r *Replica) admit(from rpc.Peer, until time.Time, f *message.Fence, next func(error)) {
	if f.Clock != 0 {
		if err := r.Clock.Admit(f.Clock); err != nil {
			next(&rpc.RemoteError{Code: rpc.CodeClock, Message: err.Error()})
			return
		}
	}
	if r.Cluster.View().Epoch >= f.Needs {
		next(nil)
		return
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	r.Cluster.Await(ctx, from, f.Needs, func(err error) {
		cancel()
		if err != nil {
			err = &rpc.RemoteError{Code: rpc.CodeStale, Message: "replica lacks metadata: " + err.Error(), Epoch: r.Cluster.View().Epoch}
		}
		next(err)
	})
}

// Write applies a message of this node's own coordinator.
func (r *Replica) Write(m *message.WriteMessage, done func(error)) {
	if len(m.Points) > 0 {
		r.applyPoints(m, done)
		return
	}
	ms, err := m.Decoded, error(nil)
	if ms == nil {
		if ms, err = decode(nil, m); err != nil {
			done(err)
			return
		}
	}
	r.apply(m, ms, done)
}

// apply checks the ring, and queues a message's mutations as one batch. Until it is durable it counts as in flight under the ring it was admitted under.
func (r *Replica) apply(m *message.WriteMessage, ms []row.Mutation, done func(error)) {
	view, admitted := r.Admission.Enter(r.Cluster)
	for i := range ms {
		var err error
		if m.Repair || m.Background { // copies of what other replicas have
			err = r.owns(view, &m.Fence, ms[i].Storage)
		} else {
			err = r.takes(view, &m.Fence, ms[i].Storage, &admitted)
		}
		if err == nil {
			err = r.checkReopened(view, m, &ms[i])
		}
		if err != nil {
			admitted.Leave()
			done(err)
			return
		}
	}
	if !m.Repair && !m.Background {
		if err := r.Grow(ms); err != nil {
			admitted.Leave()
			done(message.AsRemote(err))
			return
		}
	}
	ms = above(view, ms, func(h row.Horizon, admitted uint64) int64 { return floorOf(m, h, admitted) })
	q := queued{ms: ms, admitted: admitted, m: m, done: done}
	q.outbox = outbox.AppendEntries(nil, view, ms)
	if err := r.Outbox.Admit(q.outbox); err != nil {
		q.end(err)
		return
	}
	if m.Background {
		r.hinted.Store(time.Now().UnixNano())
		r.writer.addBackground(q)
		return
	}
	if len(ms) <= maxShortMutations {
		r.noteWrite(m)
	}
	r.writer.add(q)
}

// maxShortMutations is the largest message that counts as a short request. Larger ones are taken for a bulk load.
const maxShortMutations = 16

// hintsLast is how long after hints came more are on their way: a holder rests for hints.maxShedPause, 5 s, at most between two messages.
const hintsLast = 10 * time.Second

// Hinted reports whether hints are being sent to this replica.
func (r *Replica) Hinted() bool { return time.Now().UnixNano()-r.hinted.Load() < int64(hintsLast) }

// decode decodes a message's mutations, in place, into dst[:0] and the room of its rows.
func decode(dst []row.Mutation, m *message.WriteMessage) ([]row.Mutation, error) {
	dst = slices.Grow(dst[:0], len(m.Mutations))[:len(m.Mutations)]
	for i, b := range m.Mutations {
		if rest, err := dst[i].Decode(b); err != nil || len(rest) != 0 {
			return dst, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: fmt.Sprintf("mutation %d of %d is malformed: %v", i+1, len(dst), err)}
		}
	}
	return dst, nil
}

// owns checks that a write was sent under a ring as new as this node's. A request of an older ring counts its answers among owners that may not be the
// present ones: even a replica that still is an owner refuses it, or former owners could make up a level.
func (r *Replica) owns(view *view.View, f *message.Fence, id row.StorageID) error {
	if view.Ring.Epoch() > f.Ring {
		return view.NotOwner()
	}
	return r.exists(view, id)
}

func (r *Replica) exists(view *view.View, id row.StorageID) error {
	if _, ok := view.Catalog.TableByStorage(id); !ok {
		return dropped(id, view.Epoch)
	}
	return nil
}

func dropped(id row.StorageID, epoch uint64) error {
	return &rpc.RemoteError{Code: rpc.CodeDropped, Epoch: epoch, Message: fmt.Sprintf("the table (storage %d) was dropped or truncated", id)}
}

// Read answers a message of this node's own coordinator, on a reader: a disk that stalls must hold up neither the coordinator's caller nor the connection
// on whose reader an answer came. The page is the caller's to keep.
func (r *Replica) Read(ctx context.Context, m *message.ReadMessage, done func(*message.ReadReply, error)) {
	j := readJob{m: m, tag: sched.From(ctx).Tag(), spec: &m.Spec, ctx: ctx, done: done}
	if err := r.readers.push(j); err != nil {
		done(nil, err)
	}
}

// ReadHere is Read on the caller's goroutine. It reports false if the read fails, or if its rows may be so large that
// it has to queue for memory.
func (r *Replica) ReadHere(ctx context.Context, m *message.ReadMessage) (page []byte, ok bool) {
	if r.LargestRow(&m.Spec) != 0 {
		return nil, false
	}
	if sched.From(ctx).Tag().Class == sched.Short {
		r.Scheduler.Served()
	}
	reply, err := r.readOwn(ctx, m)
	if err != nil {
		return nil, false
	}
	return reply.Page, true
}

// ReadNow answers a read under a ring from memory, on the caller's goroutine. False: it isn't there, or something is wrong that Read says.
func (r *Replica) ReadNow(class sched.Class, ring uint64, spec *storeapi.ReadSpec, buf []byte) (page []byte, ok bool) {
	if r.answersReads(ring, spec) != nil {
		return nil, false
	}
	if page, ok = r.Store.ReadCached(spec, buf); ok && class == sched.Short {
		r.Scheduler.Served()
	}
	return page, ok
}

// votes is the tag of rounds of Paxos and of counters. Their coordinators have admitted them, and others wait for them.
var votes = sched.Tag{Class: sched.Control}

// push hands a turn of a partition's rounds to a reader, or sheds it.
func (r *Replica) push(j readJob) error {
	r.Scheduler.Served()
	j.tag = votes
	return r.readers.push(j)
}

func (r *Replica) read(ctx context.Context, m *message.ReadMessage, buf []byte) (_ *message.ReadReply, failed error) {
	defer budget.Recover(&failed, "reading from a replica")
	if m.Ranges != nil {
		return r.readRanges(ctx, m, buf)
	}
	page, err := r.readPage(ctx, m, buf)
	if err != nil {
		return nil, err
	}
	traceRead(m, page)
	return new(r.replyWith(ctx, m, page)), nil
}

func (r *Replica) readPage(ctx context.Context, m *message.ReadMessage, buf []byte) ([]byte, error) {
	if m.Snapshot != (message.SnapshotID{}) {
		return withRemoteError(r.Acceptor.ReadPinned(ctx, m, buf))
	}
	if err := r.answersReads(m.Ring, &m.Spec); err != nil {
		return nil, err
	}
	if m.Serial {
		if err := r.Acceptor.CheckSettled(&m.Spec); err != nil {
			return nil, err
		}
	}
	return withRemoteError(r.Store.Read(ctx, &m.Spec, buf))
}

// readForRound reads the page that rides on a promise.
func (r *Replica) readForRound(ctx context.Context, m *message.ReadMessage, buf []byte) (_ []byte, failed error) {
	defer budget.Recover(&failed, "reading from a replica")
	return r.readPage(ctx, m, buf)
}

func withRemoteError(page []byte, err error) ([]byte, error) {
	if err != nil {
		return nil, message.AsRemote(err)
	}
	return page, nil
}

// answersReads checks that a read was sent under a ring as new as this node's, and that what it asks for is here.
func (r *Replica) answersReads(ring uint64, spec *storeapi.ReadSpec) error {
	if r.Pending(spec.Storage) {
		return &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the replica was restarted and is still reloading the " +
			"memory table's rows"}
	}
	view := r.Cluster.View()
	if view.Ring.Epoch() > ring {
		return view.NotOwner()
	}
	if !spec.Remains && spec.MeetsDebt(view.Absences.Of(r.Self), row.Lacks) {
		return message.ErrLacking
	}
	return nil
}

// Readable returns the error with which a read under a ring would be refused now. A cache of this replica's rows calls
// it before it answers in the replica's place.
func (r *Replica) Readable(ring uint64, spec *storeapi.ReadSpec) error {
	if r.Lost(spec) {
		return message.ErrLost
	}
	return r.answersReads(ring, spec)
}

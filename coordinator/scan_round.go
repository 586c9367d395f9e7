package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// A round waits roundPatience times as long as a single read before it asks spare replicas, and runPatience more
	// for each run.
	roundPatience = 4
	runPatience   = 100 * time.Microsecond
)

// A node may read twice its runs' share of the page, and bundleSlack bytes more.
var bundleSlack = sizes.Vary("coordinator.bundleSlack", 16<<10, 32)

// errNotInRound ends the read of a run that did not fit into a replica's reply, or whose page has ended before it.
var errNotInRound = errors.New("the token range has to be read alone")

// scanRound sends the requests of many runs as one message for each node. That includes the requests to spare
// replicas. After a digest mismatch or a ring change, a run goes on alone.
//
// Invariant: a run asks replicas only when it starts, gets an answer or loses patience, and flush follows all three.
type scanRound struct {
	c        *Coordinator
	trace    [16]byte
	span     *trace.Span
	density  float64 // the bytes that the page has left, by the width of all runs
	patience *time.Timer

	mu struct {
		sync.Mutex
		started bool      // no more reads join
		ops     []*readOp // constant once started
		waiting []*replicaRead
	}
}

// startRound starts the reads of some runs, whose widths add up to width.
func (s *scan) startRound(runs []*scanRun, width float64) *scanRound {
	r := &scanRound{c: s.c, density: float64(s.byteLimit()-s.bytes) / width}
	r.start(s.ctx, runs, s.until)
	return r
}

// ReadViewParts reads parts of a materialized view, which differ only in Spec.Among, with one request for each node. The
// caller has to read those parts alone whose pages are nil, such as the parts whose replicas differ or fail.
func (c *Coordinator) ReadViewParts(ctx context.Context, parts []ReadRequest, until time.Time) [][]byte {
	pages, v := make([][]byte, len(parts)), c.Cluster.View()
	if len(parts) <= len(v.Ring.Nodes()) || parts[0].Level.IsSerial() || !fault.ScanRounds.Take() {
		return pages
	}
	runs := make([]*scanRun, len(parts))
	for i := range parts {
		runs[i] = &scanRun{request: parts[i]}
		runs[i].request.run = runs[i]
	}
	r := &scanRound{c: c}
	r.start(ctx, runs, until)
	defer r.end()
	for i, run := range runs {
		if <-run.done; run.err == nil {
			pages[i] = run.page
		}
	}
	return pages
}

func (r *scanRound) start(ctx context.Context, runs []*scanRun, until time.Time) {
	r.trace = runs[0].request.Trace
	r.span = r.c.Traces.Span(r.trace, "coordinator")
	for _, run := range runs {
		run.round, run.request.Trace = r, [16]byte{} // a trace shows the nodes, and not each run
		r.c.startRun(ctx, run, until)
	}
	r.mu.Lock()
	r.mu.started = true
	r.mu.Unlock()
	usual := roundPatience*r.c.latency.Patience(r.flush()) + time.Duration(len(runs))*runPatience
	r.patience = time.AfterFunc(cmp.Or(r.c.SpeculateAfter, usual), r.speculate)
}

// join makes a read part of the round, unless it is a later attempt.
func (r *scanRound) join(op *readOp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.mu.started {
		op.round, r.mu.ops = r, append(r.mu.ops, op)
	}
}

// add keeps a request until the next flush.
func (r *scanRound) add(read *replicaRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.waiting = append(r.mu.waiting, read)
}

// speculate asks spare replicas for the runs that still wait.
func (r *scanRound) speculate() {
	for _, op := range r.mu.ops {
		op.replaceSilent()
	}
	r.c.stats.Speculated.Add(int64(len(r.flush())))
}

// end ends the reads that the page has not waited for.
func (r *scanRound) end() {
	r.patience.Stop()
	for _, op := range r.mu.ops {
		op.fail(errNotInRound)
	}
}

// flush sends the waiting requests, and returns the nodes that it has asked.
func (r *scanRound) flush() (asked []*vnodes.Node) {
	r.mu.Lock()
	waiting := r.mu.waiting
	r.mu.waiting = nil
	r.mu.Unlock()
	type kind struct { // requests of one kind differ only in their ranges, and in whether they want a digest
		node     vnodes.HostID
		view     *view.View
		snapshot *SnapshotRead
		single   bool
	}
	var kinds []kind
	bundles := map[kind][]*replicaRead{}
	for _, read := range waiting {
		k := kind{read.node.ID, read.op.view, read.op.r.Snapshot, read.op.single}
		if bundles[k] == nil {
			kinds, asked = append(kinds, k), append(asked, read.node)
		}
		bundles[k] = append(bundles[k], read)
	}
	for _, k := range kinds {
		r.send(bundles[k])
	}
	return asked
}

// messageOf returns the message for some requests of one kind. The runs of a table share the work of one page.
func (r *scanRound) messageOf(reads []*replicaRead) *message.ReadMessage {
	op, width := reads[0].op, 0.0
	m := &message.ReadMessage{Fence: op.fence(), Spec: op.spec, Snapshot: op.snapshotID(), Until: op.until}
	for _, read := range reads {
		if s := &read.op.spec; s.Key != nil && s.Among == nil {
			m.Ranges = append(m.Ranges, message.RangeRead{Digest: read.digest, Key: s.Key, Token: s.Token, Slices: s.Slices})
			continue
		}
		own, all := read.op.spec.Range, m.Spec.Range
		m.Ranges = append(m.Ranges, message.RangeRead{Range: own, Digest: read.digest, Among: read.op.spec.Among})
		m.Spec.Range = vnodes.Range{Start: min(all.Start, own.Start), End: max(all.End, own.End)}
		width += read.op.r.run.width
	}
	if m.Spec.Among != nil || m.Spec.Key != nil { // a digest depends on the limits, which each part has for itself
		return m
	}
	m.Spec.ReadLimit = 0 // a run that stops early is read in vain
	m.Spec.ByteLimit = int(2*r.density*width) + bundleSlack
	m.Spec.WorkLimit = max(1, cmp.Or(m.Spec.WorkLimit, pageWork)/len(reads))
	return m
}

func (r *scanRound) send(reads []*replicaRead) {
	op, node, m, sent := reads[0].op, reads[0].node, r.messageOf(reads), time.Now()
	r.span.Addf("Sending READ of %d token ranges to /%s", len(reads), node.Address)
	done := func(reply *message.ReadReply, err error) {
		traceAnswer(r.span, node, "READ", sent, err)
		r.deliver(reads, reply, err)
	}
	if node.ID == r.c.Self {
		m.Trace = r.span.On("replica")
		r.c.Local.Read(op.ctx, m, done)
		return
	}
	call := &rpc.Call{To: r.c.Cluster.Peer(node), Verb: rpc.VerbRead, Timeout: op.until.Sub(sent), Trace: r.trace}
	if call.Tag = sched.From(op.ctx).Tag(); call.Timeout <= 0 {
		done(nil, rpc.ErrTimeout)
		return
	}
	call.Done = func(body []byte, err error) {
		var reply message.ReadReply
		if err == nil {
			err = reply.Decode(bytes.Clone(body))
			r.span.Merge(node.Address, reply.Events)
		}
		done(&reply, err)
	}
	op.allowReduction(m)
	m.Encode(func(body []byte) {
		call.Body = body
		r.c.Transport.Send(call)
	})
}

// deliver gives each request its part of a node's reply.
func (r *scanRound) deliver(reads []*replicaRead, reply *message.ReadReply, err error) {
	var replies []message.ReadReply
	if err == nil {
		replies, err = message.DecodeRangeReplies(reply.Page, len(reads))
	}
	_, moved := message.Moved(err)
	for i, read := range reads {
		switch {
		case moved && i > 0: // one run fetches the new ring, and the next page has new rounds
			read.op.fail(ErrRingChanged)
		case err != nil:
			read.done(nil, err)
		case i < len(replies):
			read.done(&replies[i], nil)
		default:
			read.op.fail(errNotInRound)
		}
	}
	r.flush()
}

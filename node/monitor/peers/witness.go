package peers

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// witnesses is how many members are told of each mark after the first. They take turns.
	witnesses      = 3
	markEvery      = time.Minute
	witnessTimeout = time.Second
	// maxHeld bounds the requests that wait for one node's answer.
	maxHeld = 4096
)

// ErrOldCopy reports that other nodes have seen this node with newer data.
var ErrOldCopy = errors.New("the data directory is an old copy")

// WitnessOptions are the options of OpenWitness.
type WitnessOptions struct {
	Self    vnodes.HostID
	Config  *config.Config
	Store   storeapi.System
	Clock   *clock.HLC
	Cluster Cluster
	Logger  *slog.Logger
	// Transport is the node's transport without the witness in front of it.
	Transport interface {
		Send(c *rpc.Call)
		Retry(to rpc.Peer)
	}
	// Met is called, and must not block, before the first request is exchanged with a node.
	Met func(vnodes.HostID)
	// Random gives a number below n.
	Random func(n int) int
	// Go runs a function on a goroutine that the node waits for before it closes the store.
	Go func(func())
}

// Witness detects that this node runs on an old copy of its data directory, and keeps the marks of other nodes.
//
// An old copy has the node's host id, but lacks writes, Paxos promises and metadata votes that the node acknowledged. So
// a node writes a rising mark when it starts, every minute and when it stops, and tells other nodes. A directory that
// lacks a mark which another node has is an old copy.
//
// Invariant: this process sends no request to a node, and serves none for it, until that node has shown the mark it has
// (Send, Guard). So an old copy forms no quorum with a node that can recognize it, whichever starts first.
//
// The same meeting finds out whether the two nodes share one history of the metadata (Require).
//
// Rejected: waiting for a majority of the members. A node whose peers are lost, or a datacenter that is cut off, could not
// restart.
type Witness struct {
	WitnessOptions
	met      atomic.Pointer[map[vnodes.HostID]bool] // nodes that had no objection; replaced under mu
	objected chan struct{}                          // closed when mu.objection is set

	mu struct {
		sync.Mutex
		lineage   lineage // as stored
		marked    bool    // this process has written a mark
		objection error
		held      map[vnodes.HostID][]func(error) // by the node whose answer they wait for
		vouch     func(rpc.Peer, func(error))
		forgotten int // calls of Forget
	}
}

// OpenWitness reads the directory's marks. It refuses a directory that was found to be an old copy before.
func OpenWitness(o WitnessOptions) (w *Witness, err error) {
	w = &Witness{WitnessOptions: o, objected: make(chan struct{})}
	w.met.Store(&map[vnodes.HostID]bool{o.Self: true})
	w.mu.vouch = func(_ rpc.Peer, done func(error)) { done(nil) }
	w.mu.held = map[vnodes.HostID][]func(error){}
	if w.mu.lineage, err = readLineage(o.Store); err != nil {
		return nil, err
	}
	why, err := o.Store.GetSystem(keyOldCopy)
	if err == nil && len(why) > 0 && !o.Config.AcceptOutdatedData {
		err = oldCopyError(why)
	}
	return w, err
}

// oldCopyError is ErrOldCopy with the text of an earlier process.
type oldCopyError string

func (e oldCopyError) Error() string { return string(e) }
func (oldCopyError) Unwrap() error   { return ErrOldCopy }

// Check asks all members, and refuses an old copy of the data directory. It runs before gossip announces this node.
func (w *Witness) Check() error {
	w.meetAll(w.others())
	return w.recordObjection()
}

// Run keeps marking the data directory. A member that was down at startup may still find that the directory is an old
// copy; then Run calls outdated and returns.
func (w *Witness) Run(ctx context.Context, outdated func(error)) {
	for turn := 0; ; turn += witnesses {
		first, err := w.mark()
		if others := w.others(); err == nil { // storage reports its own failures
			if !first && len(others) > witnesses {
				others = slices.Concat(others, others)[turn%len(others):][:witnesses]
			}
			w.meetAll(others)
		}
		select {
		case <-ctx.Done():
			return
		case <-w.objected:
			outdated(w.recordObjection())
			return
		case <-time.After(markEvery):
		}
	}
}

// Leave marks the data directory of a node that is stopping, so that any copy made while it ran is an old copy.
func (w *Witness) Leave() {
	met := *w.met.Load() // any other node may have a mark that this directory lacks, and must keep it
	others := slices.DeleteFunc(w.others(), func(m *vnodes.Node) bool { return !met[m.ID] || !w.Cluster.Alive(m.ID) })
	w.mu.Lock()
	marked := w.mu.marked // otherwise Run is still storing the first mark
	w.mu.Unlock()
	if !marked || len(others) == 0 {
		return
	}
	if _, err := w.mark(); err != nil { // storage reports its own failures
		return
	}
	w.mu.Lock()
	request := witnessRequest{Newest: w.mu.lineage.newest}
	w.mu.Unlock()
	var told sync.WaitGroup
	for _, m := range others[:min(len(others), witnesses)] {
		told.Add(1)
		w.call(w.Cluster.Peer(m), request, func([]byte, error) { told.Done() })
	}
	told.Wait()
}

// mark stores the next mark. first says that it is the first of this process.
func (w *Witness) mark() (first bool, err error) {
	w.mu.Lock()
	first = !w.mu.marked
	last := w.mu.lineage
	w.mu.Unlock()
	next := last.advanced()
	if now := uint64(w.Clock.Time()); first && w.Config.AcceptOutdatedData {
		next = last.started(max(now, last.newest)+acceptedSkip, w.Random)
	} else if first {
		next = last.started(now, w.Random)
	}
	var forgiven []storeapi.Pair
	if w.Config.AcceptOutdatedData {
		next.gaps, forgiven = nil, []storeapi.Pair{{Key: keyOldCopy}}
	}
	if err := w.Store.PutSystem(append(next.pairs(), forgiven...)...); err != nil {
		return first, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.lineage, w.mu.marked = next, true
	return first, nil
}

// recordObjection returns the objection, if there is one. It also stores it, because the node that objected may be down
// at the next start.
func (w *Witness) recordObjection() error {
	w.mu.Lock()
	objection := w.mu.objection
	w.mu.Unlock()
	if objection == nil {
		return nil
	}
	return errors.Join(objection, w.Store.PutSystem(storeapi.Pair{Key: keyOldCopy, Value: []byte(objection.Error())}))
}

func (w *Witness) others() []*vnodes.Node { return membersAfter(w.Cluster.View().Ring, w.Self) }

// membersAfter returns the members other than one, beginning with the member that follows it.
func membersAfter(ring *vnodes.Ring, id vnodes.HostID) []*vnodes.Node {
	members := ring.Nodes()
	self := slices.IndexFunc(members, func(m *vnodes.Node) bool { return m.ID == id })
	return slices.Concat(members[self+1:], members[:max(self, 0)])
}

func (w *Witness) meetAll(members []*vnodes.Node) {
	var asked sync.WaitGroup
	for _, m := range members {
		asked.Add(1)
		w.meet(w.Cluster.Peer(m), func(error) { asked.Done() })
	}
	asked.Wait()
}

// needsTrust reports whether a verb depends on the data directory of its sender or receiver. The others find nodes, fetch
// decided metadata and report status.
func needsTrust(v rpc.Verb) bool {
	return !v.Unclustered() && v != rpc.VerbStatus && v != rpc.VerbWitness
}

// Send starts a call once its receiver has no objection to this data directory.
func (w *Witness) Send(c *rpc.Call) {
	if (*w.met.Load())[c.To.ID] || !needsTrust(c.Verb) {
		w.Transport.Send(c)
		return
	}
	held, deadline := *c, time.Now().Add(c.Timeout)
	held.Body = bytes.Clone(c.Body)
	w.meet(held.To, func(err error) {
		if held.Timeout = time.Until(deadline); err == nil && held.Timeout <= 0 {
			err = rpc.ErrTimeout
		}
		if err != nil {
			held.Done(nil, notSent{err})
			return
		}
		w.Transport.Send(&held)
	})
}

// notSent is the error of a call that was held, and never sent.
type notSent struct{ error }

func (e notSent) Unwrap() []error { return []error{e.error, rpc.ErrNotSent} }

// Guard returns a handler that runs h once the request's sender has no objection to this data directory.
func (w *Witness) Guard(h rpc.Handler) rpc.Handler {
	return func(in *rpc.Inbound) {
		if (*w.met.Load())[in.From.ID] || in.Verb.Unclustered() {
			h(in)
			return
		}
		w.Transport.Retry(in.From) // it is up, whatever the last attempt to reach it showed
		if !needsTrust(in.Verb) {
			w.meet(in.From, func(error) {})
			h(in)
			return
		}
		w.meet(in.From, func(err error) {
			if err != nil {
				in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNotReady,
					Message: "the node cannot confirm that its data directory and metadata are current: " + err.Error()})
				return
			}
			h(in)
		})
	}
}

// witnessRequest is the body of VerbWitness. If the receiver has a mark of the sender between After and Before, it
// answers with that mark. Otherwise it stores Newest, unless that is 0.
//
//	VerbWitness  | version u8 = 1 | after u64 | before u64 | newest u64 |      (big-endian)
//	answer       | mark u64; or nothing |
type witnessRequest struct {
	Version       uint8
	After, Before uint64
	Newest        uint64
}

func (w *Witness) call(to rpc.Peer, r witnessRequest, done func([]byte, error)) {
	r.Version = 1
	body, _ := binary.Append(nil, binary.BigEndian, r) // of fixed size
	w.Transport.Send(&rpc.Call{To: to, Verb: rpc.VerbWitness, Body: body, Timeout: witnessTimeout, Done: done})
}

// meet asks a node for the mark that it has of this one, unless that question is under way. It calls then with nil if
// the node has no objection.
func (w *Witness) meet(peer rpc.Peer, then func(error)) {
	w.mu.Lock()
	held, refusal := w.mu.held[peer.ID], w.mu.objection
	if refusal == nil && len(held) >= maxHeld {
		refusal = rpc.ErrOverloaded
	}
	if refusal == nil {
		w.mu.held[peer.ID] = append(held, then)
	}
	w.mu.Unlock()
	switch {
	case refusal != nil:
		then(refusal)
	case len(held) == 0:
		w.ask(peer)
	}
}

// Require makes every meeting begin with vouch, which must not block. If it fails, so do the requests that wait.
func (w *Witness) Require(vouch func(peer rpc.Peer, done func(error))) {
	w.mu.Lock()
	w.mu.vouch = vouch
	w.mu.Unlock()
	w.Forget()
}

// Forget holds all further requests until their nodes have been met again.
func (w *Witness) Forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.forgotten++; w.mu.objection == nil {
		w.met.Store(&map[vnodes.HostID]bool{w.Self: true})
	}
}

// ask is one meeting.
func (w *Witness) ask(peer rpc.Peer) {
	w.mu.Lock()
	vouch, forgotten := w.mu.vouch, w.mu.forgotten
	w.mu.Unlock()
	vouch(peer, func(err error) {
		if err != nil {
			w.answered(peer, forgotten, nil, err)
			return
		}
		w.call(peer, witnessRequest{Before: math.MaxUint64}, func(body []byte, err error) {
			if e, ok := errors.AsType[*rpc.RemoteError](err); ok && e.Code == rpc.CodeInternal {
				err = nil // it cannot read its marks
			}
			w.answered(peer, forgotten, body, err)
		})
	})
}

// answered takes a node's answer, tells it the newest mark, and releases the requests that waited. If Forget was called
// since the meeting began, it begins again.
func (w *Witness) answered(peer rpc.Peer, forgotten int, body []byte, err error) {
	w.mu.Lock()
	if err == nil && forgotten != w.mu.forgotten {
		w.mu.Unlock()
		w.ask(peer)
		return
	}
	if err == nil {
		err = w.weigh(peer, body)
	}
	held, marked, newest := w.mu.held[peer.ID], w.mu.marked, w.mu.lineage.newest
	delete(w.mu.held, peer.ID)
	w.mu.Unlock()
	if err == nil && marked {
		w.call(peer, witnessRequest{Newest: newest}, func([]byte, error) {}) // if it is lost, a later turn repeats it
	}
	for _, then := range held {
		then(err)
	}
}

// weigh compares the mark in a node's answer with this directory's. It returns that node's objection, or an earlier
// one. REQUIRES: mu.
func (w *Witness) weigh(peer rpc.Peer, answer []byte) error {
	if w.mu.objection != nil {
		return w.mu.objection
	}
	met := *w.met.Load()
	if len(answer) == 8 && w.mu.lineage.lacks(binary.BigEndian.Uint64(answer)) {
		why := w.describe(peer)
		if !w.Config.AcceptOutdatedData {
			w.mu.objection = why
			w.met.Store(&map[vnodes.HostID]bool{})
			close(w.objected)
			return why
		}
		if !met[peer.ID] {
			w.Logger.Warn("continuing with outdated data, because accept_outdated_data is set", "why", why)
		}
	}
	if !met[peer.ID] {
		more := maps.Clone(met)
		more[peer.ID] = true
		w.met.Store(&more)
		w.Met(peer.ID)
	}
	return nil
}

func (w *Witness) describe(peer rpc.Peer) error {
	ring := w.Cluster.View().Ring
	name := func(id vnodes.HostID, otherwise string) string {
		if m, ok := ring.Node(id); ok {
			return m.Address
		}
		return otherwise
	}
	why := fmt.Errorf("%w: %s has been in contact with a later state of it", ErrOldCopy, name(peer.ID, peer.Addr))
	return OutdatedAdvice(why, name(w.Self, w.Self.String()))
}

// Handle answers VerbWitness.
func (w *Witness) Handle(in *rpc.Inbound) {
	var r witnessRequest
	if _, err := binary.Decode(in.Body, binary.BigEndian, &r); err != nil || r.Version != 1 {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "invalid witness request: expected version 1"})
		return
	}
	w.Go(func() {
		key := keyMarksOf + in.From.ID.String()
		switch kept, err := readMark(w.Store, key); {
		case r.After < kept && kept < r.Before:
			in.Reply(binary.BigEndian.AppendUint64(nil, kept), nil)
		case err == nil && r.Newest != 0 && r.Newest != kept:
			in.Reply(nil, w.Store.PutSystem(markPair(key, r.Newest)))
		default:
			in.Reply(nil, err)
		}
	})
}

// OutdatedAdvice adds to an error what to do about an outdated data directory.
func OutdatedAdvice(why error, address string) error {
	return fmt.Errorf("%w: empty the data directory and start with --replace %s; if it has the only copy of some "+
		"data, start with --accept-outdated-data true", why, address)
}

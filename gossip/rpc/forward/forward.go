// Package forward sends a payload across the link to another datacenter once, however many nodes there need it.
// DESIGN.md in the parent folder has the protocol. Start reading at Forwarder, and then at Fanout.
package forward

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
)

// Options of New.
type Options struct {
	Self       vnodes.HostID
	Datacenter string
	Transport  rpc.Transport
	// Peer finds a member by its id.
	Peer func(vnodes.HostID) (rpc.Peer, bool)
}

// Forwarder is one node's part in forwarding. It is a Transport whose handlers also serve forwarded requests.
//
// The sender calls every node itself, but only the call to one node of a datacenter, the holder, carries the payload.
// The others name the holder, and their receivers fetch the payload from there.
//
// Invariants:
//  1. A handler gets the sender, body and deadline that a direct call would give it, and answers the sender itself.
//  2. A call whose payload doesn't arrive is sent again directly, unless it is unawaited and the link is overloaded.
type Forwarder struct {
	rpc.Transport
	opts     Options
	handlers [256]rpc.Handler
	payloads store
	holders  holders
	inFlight atomic.Int64 // bytes kept for sending directly
	stats    Stats
}

// Stats counts what a node has sent since it was started.
type Stats struct {
	Forwarded atomic.Int64 // calls that were sent without their payload
	Resent    atomic.Int64 // those of them that were then sent directly
}

// New sets the handlers of the verbs for forwarding.
func New(o Options) *Forwarder {
	f := &Forwarder{Transport: o.Transport, opts: o}
	o.Transport.Handle(rpc.VerbForward, f.handleForward)
	o.Transport.Handle(rpc.VerbPayload, f.handlePayload)
	return f
}

// Stats gives the live counters.
func (f *Forwarder) Stats() *Stats { return &f.stats }

// Handle sets the handler of a verb, for direct and forwarded requests.
func (f *Forwarder) Handle(v rpc.Verb, h rpc.Handler) {
	f.handlers[v] = h
	f.Transport.Handle(v, h)
}

func (f *Forwarder) handleForward(in *rpc.Inbound) {
	r, err := decodeRequest(in.Body)
	if err != nil {
		in.Reply(nil, err)
		return
	}
	if f.handlers[r.verb] == nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNoHandler, Message: r.verb.String() + " cannot be forwarded"})
		return
	}
	run := func(body []byte, err error) { f.run(in, r.verb, body, err) }
	switch {
	case r.source == carried:
		f.payloads.put(r.digest, r.payload)
		run(assemble(r.template, r.payload))
	case r.holder == f.opts.Self:
		f.complete(&r, run)
	default:
		f.fetch(in, &r, run)
	}
}

// run passes a completed request to its handler, and then frees its body.
func (f *Forwarder) run(in *rpc.Inbound, verb rpc.Verb, body []byte, err error) {
	if err != nil {
		in.Reply(nil, err)
		return
	}
	inner := *in
	inner.Verb, inner.Body = verb, body
	inner.Reply = func(answer []byte, err error) {
		in.Reply(answer, err)
		buffers.Put(body)
	}
	f.handlers[verb](&inner)
}

// fetch has the holder complete a request.
func (f *Forwarder) fetch(in *rpc.Inbound, r *request, done func(body []byte, err error)) {
	holder, ok := f.opts.Peer(r.holder)
	if !ok || f.Broken(r.holder) {
		done(nil, noPayload("its holder is unreachable"))
		return
	}
	answered := func(body []byte, err error) {
		if err != nil {
			done(nil, noPayload(err.Error()))
			return
		}
		done(append(buffers.Get(len(body)), body...), nil)
	}
	f.Send(&rpc.Call{To: holder, Verb: rpc.VerbPayload, Body: in.Body, Timeout: r.patience, Done: answered})
}

func (f *Forwarder) handlePayload(in *rpc.Inbound) {
	r, err := decodeRequest(in.Body)
	if err != nil {
		in.Reply(nil, err)
		return
	}
	f.complete(&r, func(body []byte, err error) {
		in.Reply(body, err)
		buffers.Put(body)
	})
}

// complete builds a request's body from a payload that is on this node, or on its way here.
func (f *Forwarder) complete(r *request, done func(body []byte, err error)) {
	var wait time.Duration
	if r.source == arriving {
		wait = r.patience
	}
	f.payloads.get(r.digest, wait, func(payload []byte) {
		if payload == nil {
			done(nil, noPayload("its holder does not have it"))
			return
		}
		done(assemble(r.template, payload))
	})
}

func noPayload(why string) error {
	return &rpc.RemoteError{Code: rpc.CodeNoPayload, Message: fmt.Sprintf("no payload for a forwarded request: %s", why)}
}

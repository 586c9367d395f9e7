package hot

import (
	"context"
	"errors"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// This file has the holder's side of read leases. copies.go keeps the answers, and replica/leases.go grants the leases.

// copyTerm is how long the holder uses a copy, from before it asked. The difference allows for the clocks' rates.
const copyTerm = message.LeaseTerm * 4 / 5

var errDiffering = errors.New("the replicas differ")

// leasedRead reads from as many replicas as its level requires, and asks each for a lease. Unlike an ordinary read it
// has no spare replicas and repairs nothing, because no client waits for it.
type leasedRead struct {
	done func(page []byte, err error)

	mu struct {
		sync.Mutex
		missing int // answers
		page    []byte
		digests [][16]byte
		err     error
	}
}

// readLeased calls done with a page that all replicas that were asked have, and have promised not to change.
func (c *Coordinator) readLeased(view *view.View, r *coordinator.ReadRequest, done func(page []byte, err error)) {
	m, replicas, err := c.core.PlanLease(view, r)
	if err != nil {
		done(nil, err)
		return
	}
	read := &leasedRead{done: done}
	read.mu.missing = len(replicas)
	for i, n := range replicas {
		own := m
		own.Digest = i > 0
		c.askLease(n, &own, func(reply *message.ReadReply, err error) { read.answered(own.Digest, reply, err) })
	}
}

func (c *Coordinator) askLease(n *vnodes.Node, m *message.ReadMessage, done func(*message.ReadReply, error)) {
	if n.ID == c.Self {
		m.Holder = &rpc.Peer{ID: c.Self}
		c.Local.Read(context.Background(), m, done)
		return
	}
	m.Encode(func(body []byte) {
		c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(n), Verb: rpc.VerbLease, Body: body, Timeout: copyTerm,
			Done: func(body []byte, err error) {
				var reply message.ReadReply
				if err == nil {
					err = reply.Decode(body)
				}
				reply.Page = append([]byte(nil), reply.Page...)
				done(&reply, err)
			}})
	})
}

func (r *leasedRead) answered(digest bool, reply *message.ReadReply, err error) {
	r.mu.Lock()
	switch {
	case err != nil:
		r.mu.err = err
	case digest:
		r.mu.digests = append(r.mu.digests, reply.Digest)
	default:
		r.mu.page = reply.Page
	}
	r.mu.missing--
	last := r.mu.missing == 0
	r.mu.Unlock()
	if !last {
		return
	}
	for _, d := range r.mu.digests {
		if r.mu.err == nil && d != readrepair.Digest(r.mu.page) {
			r.mu.err = errDiffering
		}
	}
	r.done(r.mu.page, r.mu.err)
}

// Revoke asks a holder, which may be this node, to drop its copies of a partition. With done(nil), it has.
func (c *Coordinator) Revoke(holder rpc.Peer, p pressure.Partition, done func(error)) {
	if holder.ID == c.Self {
		c.copies.drop(p)
		done(nil)
		return
	}
	message.EncodeRevoke(p.Table, p.Key, func(body []byte) {
		c.Transport.Send(&rpc.Call{To: holder, Verb: rpc.VerbRevoke, Body: body, Timeout: message.LeaseTerm,
			Done: func(_ []byte, err error) { done(err) }})
	})
}

// HandleRevoke answers VerbRevoke.
func (c *Coordinator) HandleRevoke(in *rpc.Inbound) {
	table, key, err := message.DecodeRevoke(in.Body)
	if err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "revoke: " + err.Error()})
		return
	}
	c.copies.drop(pressure.Partition{Table: table, Key: key})
	in.Reply(nil, nil)
}

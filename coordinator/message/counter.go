package message

import (
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/vnodes/row"
)

// CountMessage is VerbCount's body: [version, needs, ring, clock, life, sender, number, mutation]. Life, sender and
// number see to it that a copy of a message counts nothing.
type CountMessage struct {
	Fence
	Life   uint64 // the incarnation of the receiver that it is for; 0: not known yet
	Sender uint64 // the incarnation of the sender
	Number uint64 // of the sender's messages, ascending
	// Mutation has row.Increments and deletions.
	Mutation []byte
	// Decoded is what Mutation would be decoded to, of a message to this node's own replica, instead of it, as in
	// WriteMessage. It, Until and Trace don't travel.
	Decoded *row.Mutation
	Until   time.Time // nobody waits for the answer any more
	Trace   *trace.Span
}

// Encode passes the message's bytes to use.
func (m *CountMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

func (m *CountMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.fence(&m.Fence)
	e.uint(m.Life)
	e.uint(m.Sender)
	e.uint(m.Number)
	e.bytes(m.Mutation)
}

// DecodeCount reads a CountMessage in place: it aliases body.
func DecodeCount(body []byte) (*CountMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &CountMessage{}
	d.fence(&m.Fence)
	m.Life, m.Sender, m.Number = d.uint(), d.uint(), d.uint()
	m.Mutation = d.bytes()
	return m, d.err
}

// CountReply answers VerbCount: [version, clock, mutation, events].
type CountReply struct {
	Clock    int64 // the leader's, at or above what it stamped
	Mutation *row.Mutation
	Events   []byte
}

// EncodeCountReply gives VerbCount's answer to use, which must copy it.
func EncodeCountReply(r *CountReply, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.int(r.Clock)
		e.bytes(r.Mutation.Append(make([]byte, 0, r.Mutation.Size())))
		e.bytes(r.Events)
	}, use)
}

// DecodeCountReply reads a CountReply. Its mutation is the caller's to keep; events alias body.
func DecodeCountReply(body []byte) (*CountReply, error) {
	d := newDecoder(body)
	defer d.release()
	r := &CountReply{Clock: d.int(), Mutation: new(row.Mutation)}
	b := d.bytes()
	r.Events = d.bytes()
	if d.err != nil {
		return nil, d.err
	}
	if _, err := r.Mutation.Decode(append([]byte(nil), b...)); err != nil {
		return nil, fmt.Errorf("the cells returned by the counter leader: %w", err)
	}
	return r, nil
}

package coordinator

import (
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// RoundsMessage is VerbRounds' body: [version, needs, ring, clock, storage, start, end, after]. It asks for what a replica knows of the Paxos rounds of a range's
// partitions, for who takes the range over.
type RoundsMessage struct {
	Fence
	Storage row.StorageID
	Range   vnodes.Range
	After   string // the last entry of the page before; "": none
}

// RoundsReply answers it: [version, more?, [name, value, …]].
type RoundsReply struct {
	More    bool
	Entries []storage.Pair
}

func (m *RoundsMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.fence(&m.Fence)
	e.uint(uint64(m.Storage))
	e.tokenRange(m.Range)
	e.bytes([]byte(m.After))
}

// DecodeRounds reads a RoundsMessage.
func DecodeRounds(body []byte) (*RoundsMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &RoundsMessage{}
	d.fence(&m.Fence)
	m.Storage = row.StorageID(d.uint())
	m.Range = d.tokenRange()
	m.After = string(d.bytes())
	return m, d.err
}

// EncodeRoundsReply gives VerbRounds' answer to use, which must copy it.
func EncodeRoundsReply(r *RoundsReply, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.bool(r.More)
		e.array(2 * len(r.Entries))
		for _, p := range r.Entries {
			e.bytes([]byte(p.Key))
			e.bytes(p.Value)
		}
	}, use)
}

func decodeRoundsReply(body []byte) (*RoundsReply, error) {
	d := newDecoder(append([]byte(nil), body...))
	defer d.release()
	r := &RoundsReply{More: d.bool()}
	for n := d.array(); n > 0 && d.err == nil; n -= 2 {
		r.Entries = append(r.Entries, storage.Pair{Key: string(d.bytes()), Value: d.bytes()})
	}
	return r, d.err
}

// RoundsFrom gives all that another node knows of the rounds of a range's partitions.
func (c *Coordinator) RoundsFrom(n *vnodes.Node, t *schema.Table, r vnodes.Range) (all []storage.Pair, err error) {
	for after := ""; ; {
		view, admitted := c.Admission.Enter(c.Cluster)
		m := RoundsMessage{Fence: c.readFence(view, t), Storage: t.Storage, Range: r, After: after}
		type answer struct {
			reply *RoundsReply
			err   error
		}
		ch := make(chan answer, 1)
		encode(m.encodeTo, func(body []byte) {
			c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(n), Verb: rpc.VerbRounds, Body: body, Timeout: c.timeouts.Load().Range, Done: func(body []byte, err error) {
				admitted.Leave()
				var a answer
				if a.err = err; err == nil {
					a.reply, a.err = decodeRoundsReply(body)
				}
				ch <- a
			}})
		})
		a := <-ch
		if a.err != nil {
			return nil, a.err
		}
		all = append(all, a.reply.Entries...)
		if !a.reply.More || len(a.reply.Entries) == 0 {
			return all, nil
		}
		after = a.reply.Entries[len(a.reply.Entries)-1].Key
	}
}

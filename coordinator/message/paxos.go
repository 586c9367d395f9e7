package message

import (
	"encoding/binary"
	"fmt"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Proposal is the value of a partition's Paxos round: a mutation, and what tells it from others.
//
//	| ballot it was first proposed under, 24 | timestamp of its cells, 8, big endian | row.Mutation's bytes | a Vote's bytes, if it is one |
//
// A mutation without content is proposed where earlier rounds shall end and there is nothing to write. One that was
// never proposed (Origin is zero) is committed to say that a round has ended with nothing.
type Proposal struct {
	Origin   paxos.Ballot // whoever finishes the round keeps it, so that who began it knows the value again
	Stamp    int64
	Mutation []byte
	Vote     *Vote // nil unless it is part of a transaction, whose id is Origin
}

// Append writes the proposal's bytes; DecodeProposal reads them.
func (p *Proposal) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(p.Origin.Append(dst), uint64(p.Stamp))
	if dst = append(dst, p.Mutation...); p.Vote != nil {
		dst = p.Vote.Append(dst)
	}
	return dst
}

// DecodeProposal reads a proposal in place.
func DecodeProposal(b []byte) (p Proposal, m row.Mutation, err error) {
	origin, rest, err := paxos.DecodeBallot(b)
	if err != nil || len(rest) < 8 {
		return p, m, fmt.Errorf("proposal of %d bytes: %w", len(b), row.ErrCorrupt)
	}
	p = Proposal{Origin: origin, Stamp: int64(binary.BigEndian.Uint64(rest)), Mutation: rest[8:]}
	if m, rest, err = row.DecodeMutation(p.Mutation); err == nil && len(rest) > 0 {
		p.Mutation = p.Mutation[:len(p.Mutation)-len(rest)]
		p.Vote, err = DecodeVote(rest)
	}
	return p, m, err
}

// PrepareMessage is VerbPaxosPrepare's body: [version, ballot, whole, a ReadMessage's bytes, lost, asks, [more
// ReadMessages' bytes]]. The read rides on it.
type PrepareMessage struct {
	Ballot paxos.Ballot
	// Whole asks for the value that was accepted last also where it is committed already: another replica lacks it.
	Whole bool
	Read  ReadMessage
	Lost  paxos.Ballot // a proposal of which the sender doesn't know what became; zero: none
	// Asks is the transaction whose marker recovery asks for; zero: none.
	Asks paxos.Ballot
	More []storeapi.ReadSpec // further reads of the partition
}

// RecentCommits is how many committed proposals a replica tells of by name: who lost a round learns from them what
// became of its own. Asked for one (PrepareMessage.Lost) it tells of that alone, if it can remember: as the only one,
// or by none.
const RecentCommits = 4

// PrepareReply answers it: [version, promised?, highest ballot promised, ballot committed, its timestamp, recent ones,
// ballot accepted, value, page, unsettled?, marker, epoch, [more pages], least class].
type PrepareReply struct {
	OK        bool
	Promised  paxos.Ballot
	Committed paxos.Ballot   // the newest that this replica has the mutation of
	Stamp     int64          // of that mutation's cells
	Recent    []paxos.Ballot // the origins of those committed last, newest first
	Accepted  paxos.Ballot   // zero: nothing was
	Value     []byte         // of what was accepted, where that isn't committed here
	Page      []byte
	Unsettled bool // before this ballot another was promised, of which something may still come
	Marker    MarkerState
	Epoch     uint64   // the replica's metadata epoch, if a marker was asked for
	More      [][]byte // the pages of PrepareMessage.More
	// LeastClass is the lowest class of writes that the replica's disk has room for.
	LeastClass storeapi.WriteClass
}

// Epochs returns the fence of the message.
func (m *PrepareMessage) Epochs() *Fence { return &m.Read.Fence }

// Epochs returns the fence of a message that embeds it.
func (f *Fence) Epochs() *Fence { return f }

// ProposalMessage is the body of VerbPaxosAccept and VerbPaxosCommit: [version, needs, ring, clock, ballot, proposal,
// asks].
type ProposalMessage struct {
	Fence
	Ballot paxos.Ballot
	Value  []byte
	Asks   paxos.Ballot // as in PrepareMessage
}

// AcceptReply answers VerbPaxosAccept: [version, accepted?, highest ballot promised, marker].
type AcceptReply struct {
	OK       bool
	Promised paxos.Ballot
	Marker   MarkerState // read in the accept's turn
}

func (e *encoder) ballot(b paxos.Ballot) {
	e.bytes(b.Append(e.room[:0]))
}

func (d *decoder) ballot() (b paxos.Ballot) {
	if raw := d.bytes(); d.err == nil {
		b, _, d.err = paxos.DecodeBallot(raw)
	}
	return b
}

// Encode passes the message's bytes to use.
func (m *PrepareMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

func (m *PrepareMessage) encodeTo(e *encoder) {
	inner := newEncoder()
	m.Read.encodeTo(inner)
	e.uint(messageVersion)
	e.ballot(m.Ballot)
	e.bool(m.Whole)
	e.bytes(inner.buf.Bytes())
	inner.release()
	e.ballot(m.Lost)
	if m.Asks == (paxos.Ballot{}) && len(m.More) == 0 {
		return
	}
	e.ballot(m.Asks)
	e.array(len(m.More))
	for i := range m.More {
		encode((&ReadMessage{Spec: m.More[i]}).encodeTo, e.bytes)
	}
}

// DecodePrepare reads a PrepareMessage in place.
func DecodePrepare(body []byte) (*PrepareMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &PrepareMessage{Ballot: d.ballot(), Whole: d.bool()}
	inner := d.bytes()
	m.Lost = d.ballot()
	if d.err == nil && d.r.Len() > 0 {
		m.Asks = d.ballot()
		for n := d.array(); n > 0 && d.err == nil; n-- {
			more, err := DecodeRead(d.bytes())
			if err != nil {
				return nil, err
			}
			m.More = append(m.More, more.Spec)
		}
	}
	if d.err != nil {
		return nil, d.err
	}
	read, err := DecodeRead(inner)
	if err != nil {
		return nil, err
	}
	m.Read = *read
	return m, nil
}

// EncodePrepareReply gives VerbPaxosPrepare's answer to use, which must copy it.
func EncodePrepareReply(r *PrepareReply, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.bool(r.OK)
		e.ballot(r.Promised)
		e.ballot(r.Committed)
		e.int(r.Stamp)
		e.array(len(r.Recent))
		for _, b := range r.Recent {
			e.ballot(b)
		}
		e.ballot(r.Accepted)
		e.bytes(r.Value)
		e.bytes(r.Page)
		e.bool(r.Unsettled)
		if r.Epoch == 0 && len(r.More) == 0 && r.LeastClass == storeapi.Growing {
			return
		}
		e.uint(uint64(r.Marker))
		e.uint(r.Epoch)
		e.array(len(r.More))
		for _, page := range r.More {
			e.bytes(page)
		}
		if r.LeastClass != storeapi.Growing {
			e.uint(uint64(r.LeastClass))
		}
	}, use)
}

// DecodePrepareReply reads a PrepareReply, which keeps nothing of body.
func DecodePrepareReply(body []byte) (*PrepareReply, error) {
	d := newDecoder(append([]byte(nil), body...))
	defer d.release()
	r := &PrepareReply{OK: d.bool(), Promised: d.ballot(), Committed: d.ballot(), Stamp: d.int()}
	for n := d.array(); n > 0 && d.err == nil; n-- {
		r.Recent = append(r.Recent, d.ballot())
	}
	r.Accepted, r.Value, r.Page = d.ballot(), d.bytes(), d.bytes()
	r.Unsettled = d.bool()
	if d.err == nil && d.r.Len() > 0 {
		r.Marker, r.Epoch = MarkerState(d.uint()), d.uint()
		for n := d.array(); n > 0 && d.err == nil; n-- {
			r.More = append(r.More, d.bytes())
		}
	}
	if d.err == nil && d.r.Len() > 0 {
		r.LeastClass = storeapi.WriteClass(d.uint())
	}
	return r, d.err
}

// Encode passes the message's bytes to use.
func (m *ProposalMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

func (m *ProposalMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.fence(&m.Fence)
	e.ballot(m.Ballot)
	e.bytes(m.Value)
	if m.Asks != (paxos.Ballot{}) {
		e.ballot(m.Asks)
	}
}

// DecodeProposalMessage reads a ProposalMessage in place.
func DecodeProposalMessage(body []byte) (*ProposalMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &ProposalMessage{}
	d.fence(&m.Fence)
	m.Ballot, m.Value = d.ballot(), d.bytes()
	if d.err == nil && d.r.Len() > 0 {
		m.Asks = d.ballot()
	}
	return m, d.err
}

// EncodeAcceptReply gives VerbPaxosAccept's answer to use, which must copy it.
func EncodeAcceptReply(r *AcceptReply, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.bool(r.OK)
		e.ballot(r.Promised)
		if r.Marker != MarkerAbsent {
			e.uint(uint64(r.Marker))
		}
	}, use)
}

// DecodeAcceptReply reads an AcceptReply.
func DecodeAcceptReply(body []byte) (*AcceptReply, error) {
	d := newDecoder(body)
	defer d.release()
	r := &AcceptReply{OK: d.bool(), Promised: d.ballot()}
	if d.err == nil && d.r.Len() > 0 {
		r.Marker = MarkerState(d.uint())
	}
	return r, d.err
}

// WritesSomething reports whether a proposal's mutation has content.
func WritesSomething(m *row.Mutation) bool { return m.Header != nil || len(m.Rows) > 0 }

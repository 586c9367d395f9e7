package message

import (
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// RoundsMessage is VerbRounds' body: [version, needs, ring, clock, storage, start, end, after]. It asks for what a
// replica knows of the Paxos rounds of a range's partitions, for who takes the range over.
type RoundsMessage struct {
	Fence
	Storage row.StorageID
	Range   vnodes.Range
	After   string // the last entry of the page before; "": none
}

// RoundsReply answers it: [version, more?, [name, value, …]].
type RoundsReply struct {
	More    bool
	Entries []storeapi.Pair
}

// Encode passes the message's bytes to use.
func (m *RoundsMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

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

// DecodeRoundsReply reads a RoundsReply, which keeps nothing of body.
func DecodeRoundsReply(body []byte) (*RoundsReply, error) {
	d := newDecoder(append([]byte(nil), body...))
	defer d.release()
	r := &RoundsReply{More: d.bool()}
	for n := d.array(); n > 0 && d.err == nil; n -= 2 {
		r.Entries = append(r.Entries, storeapi.Pair{Key: string(d.bytes()), Value: d.bytes()})
	}
	return r, d.err
}

// PastRound is what a replica has of a partition whose rounds have rested for long.
type PastRound struct {
	Token     vnodes.Token
	Key       []byte
	Committed paxos.Ballot
	// What follows stays on the node.
	Value []byte // what was committed, if it is here
	Open  bool   // something was accepted that isn't committed here
}

// RoundState is what a replica says of a past round that another tells it of.
type RoundState byte

const (
	RoundGoesOn RoundState = iota // newer here, not finished, or not at rest for long
	RoundLacks                    // not committed here
	RoundEnded
)

// PastMessage is VerbPastRounds' body: [version, needs, ring, clock, storage, forget?, [token, key, ballot committed,
// …]]. It is answered by a RoundState each.
type PastMessage struct {
	Fence
	Storage row.StorageID
	Forget  bool // those that have ended
	Rounds  []PastRound
}

// Encode passes the message's bytes to use.
func (m *PastMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

func (m *PastMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.fence(&m.Fence)
	e.uint(uint64(m.Storage))
	e.bool(m.Forget)
	e.array(3 * len(m.Rounds))
	for i := range m.Rounds {
		r := &m.Rounds[i]
		e.int(int64(r.Token))
		e.bytes(r.Key)
		e.ballot(r.Committed)
	}
}

// DecodePast reads a PastMessage in place.
func DecodePast(body []byte) (*PastMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &PastMessage{}
	d.fence(&m.Fence)
	m.Storage, m.Forget = row.StorageID(d.uint()), d.bool()
	for n := d.array(); n > 0 && d.err == nil; n -= 3 {
		m.Rounds = append(m.Rounds, PastRound{Token: vnodes.Token(d.int()), Key: d.bytes(), Committed: d.ballot()})
	}
	return m, d.err
}

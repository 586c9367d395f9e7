package message

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Vote is what makes a Proposal part of a transaction. The same bytes are the value of its commit markers.
//
//	| version 1 | id 24 | epoch 8 | participants 2 | for each: storage 4 | token 8 | key length 2 | key |   (big-endian)
//
// Version 2 has Of, in 2 bytes, after the epoch.
type Vote struct {
	ID paxos.Ballot
	// Epoch is the coordinator's. A node at that epoch or later which lacks a participant's table knows that it is
	// gone.
	Epoch        uint64
	Participants []Participant
	// Of is 0, or the number of all participants of a transaction that has a primary participant. That is the last of
	// Participants, and only its own vote lists all. Every other vote lists its own partition and the primary.
	Of int
	// Lone marks a vote that a replica has made up for a write of one partition, whose round recovery then finishes.
	// It is never encoded.
	Lone bool
}

// Participant is a partition that a transaction reads or writes.
type Participant struct {
	Storage row.StorageID
	Token   vnodes.Token
	Key     []byte
}

const (
	voteVersion    = 1
	primaryVersion = 2
)

// Primary returns the last participant, which is the same in all votes of a transaction. If Of is not 0, its vote decides.
func (v *Vote) Primary() Participant { return v.Participants[len(v.Participants)-1] }

// SameRound reports whether two votes are of one transaction, or one lone write. The id is unique only on a partition:
// lone writes can share it, and so can transactions from before and after a restart.
func (v *Vote) SameRound(other *Vote) bool {
	if v.ID != other.ID {
		return false
	}
	a, b := v.Primary(), other.Primary()
	return a.Storage == b.Storage && bytes.Equal(a.Key, b.Key)
}

// Append writes the vote's bytes.
func (v *Vote) Append(dst []byte) []byte {
	version := len(dst)
	if dst = binary.BigEndian.AppendUint64(v.ID.Append(append(dst, voteVersion)), v.Epoch); v.Of > 0 {
		dst[version] = primaryVersion
		dst = binary.BigEndian.AppendUint16(dst, uint16(v.Of))
	}
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(v.Participants)))
	for _, p := range v.Participants {
		dst = binary.BigEndian.AppendUint32(dst, uint32(p.Storage))
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.Token))
		dst = append(binary.BigEndian.AppendUint16(dst, uint16(len(p.Key))), p.Key...)
	}
	return dst
}

// Size returns an upper bound of the vote's bytes.
func (v *Vote) Size() int {
	const voteHead, participantHead = 37, 14
	size := voteHead
	for _, p := range v.Participants {
		size += participantHead + len(p.Key)
	}
	return size
}

// EncodeProposal returns the bytes of a Proposal with a mutation, in one allocation. v may be nil.
func EncodeProposal(origin paxos.Ballot, stamp int64, m *row.Mutation, v *Vote) []byte {
	const proposalHead = 32
	head, size := Proposal{Origin: origin, Stamp: stamp}, proposalHead+m.Size()
	if v == nil {
		return m.Append(head.Append(make([]byte, 0, size)))
	}
	return v.Append(m.Append(head.Append(make([]byte, 0, size+v.Size()))))
}

var errCorruptVote = fmt.Errorf("a transaction's vote: %w", row.ErrCorrupt)

// DecodeVote reads a vote in place.
func DecodeVote(b []byte) (*Vote, error) {
	if len(b) == 0 || b[0] != voteVersion && b[0] != primaryVersion {
		return nil, errCorruptVote
	}
	hasPrimary := b[0] == primaryVersion
	id, b, err := paxos.DecodeBallot(b[1:])
	if err != nil || len(b) < 12 {
		return nil, errCorruptVote
	}
	v, most := &Vote{ID: id, Epoch: binary.BigEndian.Uint64(b)}, MaxParticipants
	if b = b[8:]; hasPrimary {
		v.Of, b = int(binary.BigEndian.Uint16(b)), b[2:]
		most = min(v.Of, MaxLargeParticipants)
	}
	count := int(binary.BigEndian.Uint16(b))
	if count == 0 || count > most {
		return nil, errCorruptVote
	}
	v.Participants, b = make([]Participant, count), b[2:]
	for i := range v.Participants {
		const head = 14
		if len(b) < head {
			return nil, errCorruptVote
		}
		end := head + int(binary.BigEndian.Uint16(b[12:]))
		if len(b) < end {
			return nil, errCorruptVote
		}
		v.Participants[i] = Participant{
			Storage: row.StorageID(binary.BigEndian.Uint32(b)),
			Token:   vnodes.Token(binary.BigEndian.Uint64(b[4:])),
			Key:     b[head:end:end],
		}
		b = b[end:]
	}
	if len(b) > 0 {
		return nil, errCorruptVote
	}
	return v, nil
}

// MarkerState is a replica's answer to whether it has a transaction's commit marker. Of several answers the highest
// counts.
type MarkerState uint8

const (
	// MarkerAbsent says that the replica has not committed the vote, or that the coordinator had the marker dropped.
	MarkerAbsent MarkerState = iota
	// MarkerExpired says that there is no marker, but that the transaction is so old that it may have been swept.
	MarkerExpired
	// MarkerPresent proves that the transaction is committed.
	MarkerPresent
)

// Marker names the commit marker of a transaction on one partition. A replica writes it with the vote's mutation. It
// tells recovery that the vote was chosen, after later rounds have replaced it.
type Marker struct {
	Participant
	ID paxos.Ballot
}

// EncodeMarkers writes VerbMarkers' body: [version, [storage, token, key, id, …]].
func EncodeMarkers(markers []Marker, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.array(4 * len(markers))
		for _, m := range markers {
			e.uint(uint64(m.Storage))
			e.int(int64(m.Token))
			e.bytes(m.Key)
			e.ballot(m.ID)
		}
	}, use)
}

// DecodeMarkers reads VerbMarkers' body in place.
func DecodeMarkers(body []byte) (markers []Marker, err error) {
	d := newDecoder(body)
	defer d.release()
	for n := d.array(); n > 0 && d.err == nil; n -= 4 {
		markers = append(markers, Marker{Participant{row.StorageID(d.uint()), vnodes.Token(d.int()), d.bytes()}, d.ballot()})
	}
	return markers, d.err
}

// EncodeTables writes the body of VerbFinishVotes and of VerbOpenWrites: [version, [storage, …]].
func EncodeTables(tables []row.StorageID, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.array(len(tables))
		for _, id := range tables {
			e.uint(uint64(id))
		}
	}, use)
}

// DecodeTables reads what EncodeTables wrote.
func DecodeTables(body []byte) (tables []row.StorageID, err error) {
	d := newDecoder(body)
	defer d.release()
	for n := d.array(); n > 0 && d.err == nil; n-- {
		tables = append(tables, row.StorageID(d.uint()))
	}
	return tables, d.err
}

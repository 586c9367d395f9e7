package row

import (
	"cmp"
	"encoding/binary"
)

// ChangeID identifies a write in its table's change log. The coordinator assigns it, and every copy of the mutation
// keeps it. It is independent of the cells' timestamps. The zero ChangeID is that of a mutation that is not logged.
type ChangeID struct {
	Time int64  // the coordinator's clock or the Paxos ballot, in microseconds; the same in a whole batch or transaction
	Node uint32 // a hash of the coordinator's host id
	Seq  uint32 // counts the coordinator's logged mutations
}

// ChangeIDBytes is the size of an encoded ChangeID. The bytes sort like the ids:
//
//	| time i64 | node u32 | seq u32 |      (big-endian)
const ChangeIDBytes = 16

// IsZero reports whether there is no id.
func (id ChangeID) IsZero() bool { return id.Time == 0 }

// Compare orders ids by time, node and sequence number.
func (id ChangeID) Compare(o ChangeID) int {
	if id.Time != o.Time {
		return cmp.Compare(id.Time, o.Time)
	}
	return cmp.Or(cmp.Compare(id.Node, o.Node), cmp.Compare(id.Seq, o.Seq))
}

// Append appends the id's bytes.
func (id ChangeID) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(id.Time))
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(dst, id.Node), id.Seq)
}

// ReadChangeID reads an id. REQUIRES: b has at least ChangeIDBytes.
func ReadChangeID(b []byte) ChangeID {
	be := binary.BigEndian
	return ChangeID{Time: int64(be.Uint64(b)), Node: be.Uint32(b[8:]), Seq: be.Uint32(b[12:])}
}

// MutationID returns the id in a mutation's bytes without decoding its rows. REQUIRES: the mutation is well formed.
func MutationID(b []byte) ChangeID {
	if b[0] != loggedVersion {
		return ChangeID{}
	}
	return ReadChangeID(b[mutationFixed:])
}

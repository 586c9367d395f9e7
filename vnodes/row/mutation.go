package row

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// Entry is one row of a mutation: its encoded clustering key and a fragment.
type Entry struct {
	Clustering []byte
	Fragment   []byte
}

// Mutation is a write to one partition: opaque bytes to transport, hints and streams.
type Mutation struct {
	Storage StorageID
	Token   vnodes.Token
	Key     []byte // serialized partition key, as CQL routing keys are
	Header  []byte // encoded header fragment, or nil
	Rows    []Entry
	// Admitted is the metadata epoch under which a coordinator admitted a write into a reopened past (Horizon.Admit); 0 for all others.
	Admitted uint64
	ID       ChangeID // zero unless the table has a change log
}

// The bytes of a mutation (little-endian):
//
//	| version u8 = 1 | storage u32 | token i64 | key length uvarint, key | header length uvarint, header |
//	| n uvarint | n x (clustering length uvarint, clustering, fragment length uvarint, fragment) |
//
// Version 2 has Admitted, a uvarint that is not 0, behind the token. Only a table that was reopened has such mutations, so all members can read them.
//
// Version 3 has the ID behind the token, and then Admitted, which may be 0. Only a table with a change log has such
// mutations.
//
// No fragment is empty. The end follows from the lengths, so mutations can stand one behind the other.
const (
	mutationVersion  = 1
	admittedVersion  = 2
	loggedVersion    = 3
	mutationFixed    = 13 // version, storage, token
	minFragmentBytes = 11 // a row tombstone alone; a row with a cell takes 13
	minEntryBytes    = 2 + minFragmentBytes
)

// Append writes the mutation's bytes (versioned). Rows without content are left out. It does not check the limits: see Size.
func (m *Mutation) Append(dst []byte) []byte {
	version := len(dst)
	dst = append(dst, mutationVersion)
	dst = le.AppendUint32(dst, uint32(m.Storage))
	dst = le.AppendUint64(dst, uint64(m.Token))
	if !m.ID.IsZero() {
		dst[version] = loggedVersion
		dst = binary.AppendUvarint(m.ID.Append(dst), m.Admitted)
	} else if m.Admitted != 0 {
		dst[version] = admittedVersion
		dst = binary.AppendUvarint(dst, m.Admitted)
	}
	dst = appendBytes(dst, m.Key)
	dst = appendBytes(dst, m.Header)
	dst = binary.AppendUvarint(dst, uint64(m.entries()))
	for i := range m.Rows {
		if len(m.Rows[i].Fragment) > 0 {
			dst = appendBytes(dst, m.Rows[i].Clustering)
			dst = appendBytes(dst, m.Rows[i].Fragment)
		}
	}
	return dst
}

// MutationPlace reads from a mutation's bytes where it goes, and looks at nothing else.
func MutationPlace(b []byte) (StorageID, vnodes.Token, error) {
	if len(b) < mutationFixed || b[0] < mutationVersion || b[0] > loggedVersion {
		_, _, err := DecodeMutation(b) // says what is wrong
		return 0, 0, err
	}
	return StorageID(le.Uint32(b[1:])), vnodes.Token(le.Uint64(b[5:])), nil
}

// Unannounced is the Admitted of a hint that purging may not wait for (coordinator/announce.go). No replica gets it.
const Unannounced = math.MaxUint64

// IsUnannounced reports whether a mutation's bytes have that mark. REQUIRES: MutationPlace has accepted them.
func IsUnannounced(b []byte) bool {
	at := mutationFixed
	if b[0] == loggedVersion {
		at += ChangeIDBytes
	}
	admitted, _ := binary.Uvarint(b[min(at, len(b)):])
	return b[0] != mutationVersion && admitted == Unannounced
}

// MutationKey returns the partition key in a mutation's bytes, without a copy, or nil if they are malformed.
// REQUIRES: MutationPlace has accepted them.
func MutationKey(b []byte) []byte {
	version, rest := b[0], b[mutationFixed:]
	if version == loggedVersion {
		rest = rest[min(ChangeIDBytes, len(rest)):]
	}
	if version != mutationVersion {
		_, n := binary.Uvarint(rest)
		rest = rest[max(n, 0):]
	}
	size, n := binary.Uvarint(rest)
	if n <= 0 || size > uint64(len(rest)-n) {
		return nil
	}
	return rest[n : n+int(size)]
}

// entries is the number of rows with content.
func (m *Mutation) entries() (n int) {
	for i := range m.Rows {
		if len(m.Rows[i].Fragment) > 0 {
			n++
		}
	}
	return n
}

// Size is the number of bytes that Append writes.
func (m *Mutation) Size() int {
	size := mutationFixed + sizeBytes(m.Key) + sizeBytes(m.Header) + uvarintLen(uint64(m.entries()))
	if !m.ID.IsZero() {
		size += ChangeIDBytes + uvarintLen(m.Admitted)
	} else if m.Admitted != 0 {
		size += uvarintLen(m.Admitted)
	}
	for i := range m.Rows {
		if len(m.Rows[i].Fragment) > 0 {
			size += sizeBytes(m.Rows[i].Clustering) + sizeBytes(m.Rows[i].Fragment)
		}
	}
	return size
}

func sizeBytes(b []byte) int { return uvarintLen(uint64(len(b))) + len(b) }

// CheckSize gives an ErrTooLarge that says what exceeds MaxMutationBytes, MaxKeyBytes or MaxClusteringBytes, which others would refuse to decode, or limits.Apply,
// which no replica would store: there the partition key stands before each row.
func (m *Mutation) CheckSize() error {
	if len(m.Key) > MaxKeyBytes {
		return tooLarge("partition key", len(m.Key), MaxKeyBytes)
	}
	for i := range m.Rows {
		if n := len(m.Rows[i].Clustering); n > MaxClusteringBytes {
			return tooLarge("clustering key", n, MaxClusteringBytes)
		}
	}
	if size := m.Size(); size > MaxMutationBytes {
		return tooLarge("mutation", size, MaxMutationBytes)
	} else if stored := size + len(m.Rows)*len(m.Key); stored > limits.Apply {
		return tooLarge(fmt.Sprintf("partition key of %d bytes before each of %d rows", len(m.Key), len(m.Rows)), stored, limits.Apply)
	}
	return nil
}

// DecodeMutation reads one mutation in place and gives what follows it. It checks fragments too: its input is not trusted. (That Token is
// the key's token is for the caller to know.)
func DecodeMutation(b []byte) (m Mutation, rest []byte, err error) {
	rest, err = m.Decode(b)
	return m, rest, err
}

// Decode is DecodeMutation that reuses the room of m.Rows: without it a batch of mutations allocates once for each.
func (m *Mutation) Decode(b []byte) (rest []byte, err error) {
	*m = Mutation{Rows: m.Rows[:0]}
	rows := m.Rows
	if rest, err = m.read(b); err != nil {
		*m = Mutation{Rows: rows[:0]}
		return nil, err
	}
	if read := len(b) - len(rest); read > MaxMutationBytes {
		*m = Mutation{Rows: rows[:0]}
		return nil, tooLarge("mutation", read, MaxMutationBytes)
	}
	return rest, nil
}

func (m *Mutation) read(b []byte) (rest []byte, err error) {
	if len(b) < mutationFixed {
		return nil, corrupt("mutation of %d bytes", len(b))
	}
	at := mutationFixed
	if b[0] == loggedVersion {
		if at += ChangeIDBytes; len(b) < at || ReadChangeID(b[mutationFixed:]).Time <= 0 {
			return nil, corrupt("id of a mutation")
		}
		m.ID = ReadChangeID(b[mutationFixed:])
	}
	if b[0] == admittedVersion || b[0] == loggedVersion {
		var size int
		if m.Admitted, size = uvarint(b[at:]); size == 0 || m.Admitted == 0 && b[0] == admittedVersion {
			return nil, corrupt("epoch of a mutation")
		}
		at += size
	} else if err := checkVersion(b[0], mutationVersion, "mutation"); err != nil {
		return nil, err
	}
	m.Storage, m.Token = StorageID(le.Uint32(b[1:])), vnodes.Token(le.Uint64(b[5:]))
	if m.Key, b, err = takeBytes(b[at:], MaxKeyBytes, "partition key"); err != nil {
		return nil, err
	}
	if m.Header, b, err = takeBytes(b, MaxMutationBytes, "partition header"); err != nil {
		return nil, err
	}
	if len(m.Header) == 0 {
		m.Header = nil
	} else if _, err := DecodeHeader(m.Header); err != nil {
		return nil, err
	}
	return m.readRows(b)
}

func (m *Mutation) readRows(b []byte) (rest []byte, err error) {
	n, size := uvarint(b)
	b = b[size:]
	if size == 0 || n > uint64(len(b)/minEntryBytes) {
		return nil, corrupt("number of rows in a mutation")
	}
	if uint64(cap(m.Rows)) < n {
		m.Rows = make([]Entry, 0, n)
	}
	for range n {
		var e Entry
		if e.Clustering, b, err = takeBytes(b, MaxClusteringBytes, "clustering key"); err != nil {
			return nil, err
		}
		if e.Fragment, b, err = takeBytes(b, MaxMutationBytes, "row"); err != nil {
			return nil, err
		}
		if len(e.Fragment) == 0 {
			return nil, corrupt("row without content in a mutation")
		}
		if err := View(e.Fragment).Check(); err != nil {
			return nil, err
		}
		m.Rows = append(m.Rows, e)
	}
	return b, nil
}

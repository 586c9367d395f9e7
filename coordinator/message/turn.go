package message

import (
	"encoding/binary"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

// TurnMessage is VerbLine's body: [version, leave?, id, storage, partition key, age in µs, weight, if free?]. It is
// answered when the sender's turn has come, by one byte if it had to wait; or when the turn has ended, by one byte
// if others were waiting.
type TurnMessage struct {
	Leave   bool
	ID      uint64 // of the turn, the sender's own
	Storage row.StorageID
	Key     []byte
	Age     time.Duration // of the request
	Weight  int           // of its round
	IfFree  bool          // a turn that the sender had to wait for ends at once
}

// Encode passes the message's bytes to use.
func (m *TurnMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

func (m *TurnMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.bool(m.Leave)
	e.uint(m.ID)
	e.uint(uint64(m.Storage))
	e.bytes(m.Key)
	if m.Age > 0 || m.Weight > 0 || m.IfFree {
		e.int(m.Age.Microseconds())
	}
	if m.Weight > 0 || m.IfFree {
		e.uint(uint64(m.Weight))
	}
	if m.IfFree {
		e.bool(true)
	}
}

// DecodeTurn reads a TurnMessage in place.
func DecodeTurn(body []byte) (*TurnMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &TurnMessage{Leave: d.bool(), ID: d.uint(), Storage: row.StorageID(d.uint()), Key: d.bytes()}
	if d.err == nil && d.r.Len() > 0 {
		m.Age = time.Duration(d.int()) * time.Microsecond
	}
	if d.err == nil && d.r.Len() > 0 {
		m.Weight = int(min(d.uint(), maxWeight))
	}
	if d.err == nil && d.r.Len() > 0 {
		m.IfFree = d.bool()
	}
	return m, d.err
}

// Name returns the PartitionName of the message's partition.
func (m *TurnMessage) Name() string { return PartitionName(m.Storage, m.Key) }

// PartitionName returns a map key for a partition of a table.
func PartitionName(id row.StorageID, key []byte) string {
	return string(binary.LittleEndian.AppendUint32(make([]byte, 0, 4), uint32(id))) + string(key)
}

package message

import (
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// SnapshotID names a snapshot: the node that took it, and a number that differs from process to process.
type SnapshotID struct {
	Node   vnodes.HostID
	Number uint64
}

// SnapshotStep is what a replica is asked to do for a snapshot. Only append to this list: it is on the wire.
type SnapshotStep uint8

// The steps, in their order. coordinator/txn/SNAPSHOTS.md explains them.
const (
	// StepPin pins the rows, and keeps the commits that arrive from then on.
	StepPin SnapshotStep = iota + 1
	// StepAsk returns the highest stamp of the writes that the pin may lack.
	StepAsk
	// StepCut waits until the replica has all writes up to At. Sending it again renews the pin's lease.
	StepCut
	// StepRelease drops the pin.
	StepRelease
)

// SnapshotMessage is VerbSnapshot's body: [version, needs, ring, clock, node, number, step, schema, at, [storage, …]].
type SnapshotMessage struct {
	Fence
	ID     SnapshotID
	Step   SnapshotStep
	Schema uint64          // the epoch of the sender's schema
	At     int64           // of StepCut
	Tables []row.StorageID // of StepPin; none: all
	Here   bool            // the sender is the only replica, and lends its goroutine. It does not travel
}

func (e *encoder) snapshot(id SnapshotID) {
	e.bytes(id.Node[:])
	e.uint(id.Number)
}

func (d *decoder) snapshot() (id SnapshotID) {
	copy(id.Node[:], d.bytes())
	id.Number = d.uint()
	return id
}

// Encode passes the message's bytes to use.
func (m *SnapshotMessage) Encode(use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.fence(&m.Fence)
		e.snapshot(m.ID)
		e.uint(uint64(m.Step))
		e.uint(m.Schema)
		e.int(m.At)
		e.array(len(m.Tables))
		for _, id := range m.Tables {
			e.uint(uint64(id))
		}
	}, use)
}

// DecodeSnapshot reads a SnapshotMessage, which keeps nothing of body.
func DecodeSnapshot(body []byte) (*SnapshotMessage, error) {
	d := newDecoder(body)
	defer d.release()
	m := &SnapshotMessage{}
	d.fence(&m.Fence)
	m.ID, m.Step, m.Schema, m.At = d.snapshot(), SnapshotStep(d.uint()), d.uint(), d.int()
	for n := d.array(); n > 0 && d.err == nil; n-- {
		m.Tables = append(m.Tables, row.StorageID(d.uint()))
	}
	return m, d.err
}

// snapshotReadVersion begins the body of a VerbRead at a snapshot: [version, node, number, the bytes of the ordinary
// body].
const snapshotReadVersion = 2

func (m *ReadMessage) encodeAtSnapshot(e *encoder) {
	present := *m
	present.Snapshot = SnapshotID{}
	e.uint(snapshotReadVersion)
	e.snapshot(m.Snapshot)
	present.Encode(e.bytes)
}

func decodeReadAtSnapshot(body []byte) (*ReadMessage, error) {
	d := newDecoder(body)
	defer d.release()
	d.err = nil // of the version
	id, inner := d.snapshot(), d.bytes()
	if d.err != nil {
		return &ReadMessage{}, d.err
	}
	m, err := decodePlainRead(inner)
	m.Snapshot = id
	return m, err
}

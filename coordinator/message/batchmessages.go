package message

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
)

// BatchID names a logged batch. It is never given again.
type BatchID [16]byte

// BatchMessage is VerbBatchLog's body: [version, clock, id, entry].
type BatchMessage struct {
	Clock int64 // the coordinator's hybrid clock, µs
	ID    BatchID
	Entry []byte
}

// batchEntryVersion begins an entry of the batch log.
const batchEntryVersion = 1

// MaxBatchBytes bounds an entry, and MaxBatchMutations its mutations.
const (
	MaxBatchBytes     = limits.BatchEntry
	MaxBatchMutations = maxItems
)

// AppendBatchEntry appends an entry's bytes, the same on disk and wire:
//
//	| version u8 = 1 | mutation | mutation | … |        at least one; each ends by itself (vnodes/row, mutation.go)
func AppendBatchEntry(dst []byte, mutations [][]byte) []byte {
	dst = append(dst, batchEntryVersion)
	for _, m := range mutations {
		dst = append(dst, m...)
	}
	return dst
}

// DecodeBatchEntry gives an entry's mutations, in place: they alias b. It checks them, so that nothing is kept that no replica takes.
func DecodeBatchEntry(b []byte) (mutations [][]byte, err error) {
	if len(b) < 2 || len(b) > MaxBatchBytes {
		return nil, fmt.Errorf("batch log entry of %d bytes, expected 2 to %d", len(b), MaxBatchBytes)
	}
	if b[0] != batchEntryVersion {
		return nil, fmt.Errorf("batch log entry of version %d, expected %d: written by a newer nodedb?", b[0], batchEntryVersion)
	}
	var m row.Mutation
	for rest := b[1:]; len(rest) > 0; {
		next, err := m.Decode(rest)
		if err != nil {
			return nil, fmt.Errorf("mutation %d of a batch log entry: %w", len(mutations)+1, err)
		}
		if len(mutations) == MaxBatchMutations {
			return nil, fmt.Errorf("batch log entry of more than %d mutations", MaxBatchMutations)
		}
		end := len(rest) - len(next)
		mutations = append(mutations, rest[:end:end])
		rest = next
	}
	return mutations, nil
}

// Encode passes the message's bytes to use.
func (m *BatchMessage) Encode(use func(body []byte)) { encode(m.encodeTo, use) }

func (m *BatchMessage) encodeTo(e *encoder) {
	e.uint(messageVersion)
	e.int(m.Clock)
	e.bytes(m.ID[:])
	e.bytes(m.Entry)
}

// DecodeBatch reads a BatchMessage in place: its entry aliases body.
func DecodeBatch(body []byte) (*BatchMessage, error) {
	d := newDecoder(body)
	m := &BatchMessage{Clock: d.int()}
	m.ID = d.batchID()
	m.Entry = d.bytes()
	return m, d.err
}

// EncodeBatchDone writes VerbBatchDone's body: [version, [id…]].
func EncodeBatchDone(ids []BatchID, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.array(len(ids))
		for i := range ids {
			e.bytes(ids[i][:])
		}
	}, use)
}

// DecodeBatchDone reads VerbBatchDone's body.
func DecodeBatchDone(body []byte) (ids []BatchID, err error) {
	d := newDecoder(body)
	n := d.array()
	for i := 0; i < n && d.err == nil; i++ {
		ids = append(ids, d.batchID())
	}
	return ids, d.err
}

func (d *decoder) batchID() (id BatchID) {
	if b := d.bytes(); d.err == nil && copy(id[:], b) != len(b) || len(b) != len(id) && d.err == nil {
		d.err = fmt.Errorf("batch id of %d bytes, expected %d", len(b), len(id))
	}
	return id
}

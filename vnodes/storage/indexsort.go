package storage

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/row"
)

// entrySorter sorts entries of a table's indexes by their keys. A record is:
//
//	| key | value | length of the key u32 |
type entrySorter struct {
	*sorter.Sorter
	indexes []*index
	record  []byte
}

const keyLengthBytes = 4

func (e *engineCore) newEntrySorter(indexes []*index) *entrySorter {
	s := &entrySorter{Sorter: sorter.New(nil, e.temporary), indexes: indexes}
	s.BreakTie = func(a, b []byte) int { return bytes.Compare(entryIn(a).key, entryIn(b).key) }
	return s
}

func entryIn(record []byte) entry {
	end := len(record) - keyLengthBytes
	n := binary.LittleEndian.Uint32(record[end:])
	return entry{record[:n], record[n:end]}
}

// add copies an entry. If it reports that the sorter is full, the caller must call drain.
func (s *entrySorter) add(key, value []byte) (full bool) {
	s.record = binary.LittleEndian.AppendUint32(append(append(s.record[:0], key...), value...), uint32(len(key)))
	return s.Add(s.abbreviate(key), s.record)
}

// abbreviate returns a number that sorts as a key does, or ties: the rank of its index in one byte, and then the first
// bytes in which that index's keys differ.
func (s *entrySorter) abbreviate(key []byte) uint64 {
	id, rank, start := row.StorageID(binary.BigEndian.Uint32(key)), 0, fixedBytes
	for _, x := range s.indexes {
		if x.ID < id {
			rank++
		} else if x.ID == id && x.Place != nil {
			start = storageBytes
		}
	}
	if rank >= math.MaxUint8 {
		return math.MaxUint64
	}
	short := [8]byte{byte(rank)}
	copy(short[1:], key[start:])
	return binary.BigEndian.Uint64(short[:])
}

// drain passes each distinct key to yield, in ascending order. Key and value are valid during the call.
func (s *entrySorter) drain(yield func(key, value []byte) error) error {
	var last []byte
	return s.Drain(func(record []byte) error {
		one := entryIn(record)
		if bytes.Equal(one.key, last) {
			return nil
		}
		last = append(last[:0], one.key...)
		return yield(one.key, one.value)
	})
}

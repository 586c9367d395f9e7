package core

import (
	"bytes"
	"encoding/binary"

	"github.com/nodedb/nodedb/vnodes/base/sorter"
)

// EntrySorter sorts entries of a table's indexes by their keys. A record is:
//
//	| key | value | length of the key u32 |
type EntrySorter struct {
	*sorter.Sorter
	record []byte
}

const keyLengthBytes = 4

func (e *storeState) NewEntrySorter() *EntrySorter {
	s := &EntrySorter{Sorter: sorter.New(nil, e.temporary)}
	s.KeyOf = func(record []byte) []byte { return entryIn(record).Key }
	return s
}

func entryIn(record []byte) Entry {
	end := len(record) - keyLengthBytes
	n := binary.LittleEndian.Uint32(record[end:])
	return Entry{record[:n], record[n:end]}
}

// AddEntry copies an entry. If it reports that the sorter is full, the caller must call drain.
func (s *EntrySorter) AddEntry(key, value []byte) (full bool) {
	s.record = binary.LittleEndian.AppendUint32(append(append(s.record[:0], key...), value...), uint32(len(key)))
	return s.Add(0, s.record)
}

// DrainEntries passes each distinct key to yield, in ascending order. Key and value are valid during the call.
func (s *EntrySorter) DrainEntries(yield func(key, value []byte) error) error {
	var last []byte
	return s.Drain(func(record []byte) error {
		one := entryIn(record)
		if bytes.Equal(one.Key, last) {
			return nil
		}
		last = append(last[:0], one.Key...)
		return yield(one.Key, one.Value)
	})
}

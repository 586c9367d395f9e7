// Package sorter sorts records by a 64-bit key in bounded memory: an external merge sort. Bulk writes use it to put their
// rows into the order of the store, which coordinator/BULK.md explains. Start reading at Sorter.
package sorter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

var (
	// RunBytes bounds the records that are sorted in memory at a time, and also the blocks that a merge holds.
	RunBytes = sizes.Vary("sorter.RunBytes", 16<<20, 256)
	// blockBytes is how much of a run is written and read at a time.
	blockBytes = sizes.Vary("sorter.blockBytes", 64<<10, 32)
)

// runsPerAccount is how many runs would fit into an account's limit.
const runsPerAccount = 16

// File is a temporary file. Close removes it.
type File interface {
	io.Writer
	io.ReaderAt
	io.Closer
}

// Sorter collects records until it is full, and then returns them by ascending keys. Records with equal keys keep the
// order in which they were added. It is not safe for concurrent use.
//
// A Sorter never refuses a record. If memory or disk space is short, it is only full sooner.
type Sorter struct {
	// KeyOf, if it is set before the first Add, gives the bytes of a record by which it is sorted. Add's key must then be 0.
	KeyOf func(record []byte) []byte

	account  *budget.Account
	create   func() (File, error)
	runBytes int

	records []byte  // of the run in memory
	entries []entry // likewise
	charged int

	file       File
	written    int64
	runs       [][]block
	mergeBytes int // the sum of each run's largest block

	merging *cursors // nil until Next
}

// entry is a record in memory.
type entry struct {
	key        uint64
	start, end uint32
}

const entryBytes = 16

// block is a part of a run in the file. It has whole records, which no other process reads:
//
//	| key u64 | length uvarint | record | …
type block struct {
	offset int64
	size   int
	sum    uint64
}

// New returns an empty sorter, which the caller must close. Without create, it uses only memory. account may be nil.
func New(account *budget.Account, create func() (File, error)) *Sorter {
	return &Sorter{account: account, create: create, runBytes: int(min(int64(RunBytes), account.Limit()/runsPerAccount))}
}

// Add copies a record. If it reports that the sorter is full, the caller must call Drain before the next Add.
func (s *Sorter) Add(key uint64, record []byte) (full bool) {
	start := len(s.records)
	if cap(s.records)-start < len(record) { // append would copy a large run five times over.
		s.records = slices.Grow(s.records, len(record)+max(0, min(start, s.runBytes-start)))
	}
	s.records = append(s.records, record...)
	s.entries = append(s.entries, entry{key, uint32(start), uint32(len(s.records))})
	if !s.charge() {
		return true
	}
	if len(s.records)+entryBytes*len(s.entries) < s.runBytes {
		return false
	}
	return !s.spill() || s.mergeBytes >= s.runBytes
}

// charge reports whether the account has room for the sorter's buffers.
func (s *Sorter) charge() bool {
	needed := cap(s.records) + entryBytes*cap(s.entries) + s.mergeBytes
	if needed > s.charged && s.account.Charge(int64(needed-s.charged)) != nil {
		return false
	}
	s.charged = max(s.charged, needed)
	return true
}

func (s *Sorter) sortRun() {
	if s.KeyOf != nil {
		s.sortByBytes(s.entries, 0)
		return
	}
	slices.SortFunc(s.entries, func(a, b entry) int {
		if a.key != b.key {
			return cmp.Compare(a.key, b.key)
		}
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.end, b.end))
	})
}

// Fewer than fewEntries are sorted by their whole keys, and so are keys that agree in longPrefix bytes.
const fewEntries, longPrefix = 8, 64

// sortByBytes sorts entries whose keys agree in some first bytes. It sorts by eight bytes at a time, which it copies into the
// entries: a comparison that looks at the records would miss the CPU's caches.
func (s *Sorter) sortByBytes(entries []entry, agreed int) {
	keyOf := func(e entry) []byte { return s.KeyOf(s.records[e.start:e.end]) }
	if len(entries) < fewEntries || agreed >= longPrefix {
		slices.SortFunc(entries, func(a, b entry) int { return bytes.Compare(keyOf(a), keyOf(b)) })
		for i := range entries {
			entries[i].key = 0
		}
		return
	}
	var part [8]byte
	for i, e := range entries {
		key := keyOf(e)
		clear(part[copy(part[:], key[min(agreed, len(key)):]):])
		entries[i].key = binary.BigEndian.Uint64(part[:])
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.key, b.key) })
	for len(entries) > 0 {
		same := 1
		for same < len(entries) && entries[same].key == entries[0].key {
			same++
		}
		s.sortByBytes(entries[:same], agreed+len(part))
		entries = entries[same:]
	}
}

// spill moves the run from memory to the file, and reports whether it could. Otherwise the run stays in memory.
func (s *Sorter) spill() bool {
	if s.create == nil {
		return false
	}
	if s.file == nil {
		file, err := s.create()
		if err != nil {
			return false
		}
		s.file = file
	}
	s.sortRun()
	var run []block
	var data []byte
	largest := 0
	for rest := s.entries; len(rest) > 0; {
		data, rest = s.appendBlock(data[:0], rest)
		if _, err := s.file.Write(data); err != nil {
			return false
		}
		run = append(run, block{s.written, len(data), xxhash.Sum64(data)})
		s.written, largest = s.written+int64(len(data)), max(largest, len(data))
	}
	s.runs, s.mergeBytes = append(s.runs, run), s.mergeBytes+largest
	s.records, s.entries = buffers.Reuse(s.records), s.entries[:0]
	return true
}

// appendBlock appends the first of some records, and returns the others.
func (s *Sorter) appendBlock(data []byte, entries []entry) ([]byte, []entry) {
	for ; len(entries) > 0 && len(data) < blockBytes; entries = entries[1:] {
		e := entries[0]
		data = binary.AppendUvarint(binary.LittleEndian.AppendUint64(data, e.key), uint64(e.end-e.start))
		data = append(data, s.records[e.start:e.end]...)
	}
	return data, entries
}

// ErrDamaged says that a temporary file does not have what was written to it.
var ErrDamaged = errors.New("a temporary file of sorted rows is damaged")

// Drain passes all records to yield, until that fails. A record is valid only during its call. The sorter is empty
// afterwards, also after an error.
func (s *Sorter) Drain(yield func(record []byte) error) error {
	defer s.empty()
	for {
		record, err := s.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = yield(record)
		}
		if err != nil {
			return err
		}
	}
}

func (s *Sorter) empty() {
	if s.file != nil {
		_ = s.file.Close() // Nothing in it is needed any more.
	}
	s.records, s.entries = buffers.Reuse(s.records), s.entries[:0]
	s.file, s.written, s.runs, s.mergeBytes, s.merging = nil, 0, nil, 0, nil
}

// Close discards the records, and releases the memory.
func (s *Sorter) Close() {
	s.empty()
	s.account.Release(int64(s.charged))
	s.records, s.entries, s.charged = nil, nil, 0
}

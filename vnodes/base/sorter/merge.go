package sorter

import (
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
)

// cursor reads one run.
type cursor struct {
	key    uint64
	run    int // an earlier run wins a tie
	record []byte

	data, unread []byte // of the present block
	blocks       []block
	entries      []entry // instead of blocks, for the run in memory
}

// advance moves a cursor to its next record. It returns io.EOF after the last.
func (s *Sorter) advance(c *cursor) error {
	buffers.Spoil(slices.Clip(c.record))
	if len(c.entries) > 0 {
		e := c.entries[0]
		c.key, c.record, c.entries = e.key, s.records[e.start:e.end], c.entries[1:]
		return nil
	}
	if len(c.unread) == 0 {
		if err := s.readBlock(c); err != nil {
			return err
		}
	}
	const keyBytes = 8
	length, n := binary.Uvarint(c.unread[keyBytes:])
	start, end := keyBytes+n, keyBytes+n+int(length)
	c.key, c.record, c.unread = binary.LittleEndian.Uint64(c.unread), c.unread[start:end], c.unread[end:]
	return nil
}

func (s *Sorter) readBlock(c *cursor) error {
	if len(c.blocks) == 0 {
		return io.EOF
	}
	b := c.blocks[0]
	c.data = slices.Grow(c.data[:0], b.size)[:b.size]
	if n, err := s.file.ReadAt(c.data, b.offset); n < b.size {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if xxhash.Sum64(c.data) != b.sum {
		return fmt.Errorf("%w: wrong checksum at byte %d", ErrDamaged, b.offset)
	}
	c.unread, c.blocks = c.data, c.blocks[1:]
	return nil
}

// Next is Drain for one record, which is valid until the next call. It returns io.EOF after the last. No Add may follow
// until it has returned an error; the sorter is then empty.
func (s *Sorter) Next() (record []byte, err error) {
	if s.merging == nil {
		err = s.beginMerge()
	} else if err = s.advance(s.merging.list[0]); err == nil {
		heap.Fix(s.merging, 0)
	} else if err == io.EOF {
		heap.Pop(s.merging)
		err = nil
	}
	if err == nil && s.merging.Len() > 0 {
		return s.merging.list[0].record, nil
	}
	s.empty()
	return nil, cmp.Or(err, io.EOF)
}

func (s *Sorter) beginMerge() error {
	s.sortRun()
	s.merging = &cursors{keyOf: s.KeyOf}
	for run := range len(s.runs) + 1 {
		c := &cursor{run: run, entries: s.entries}
		if run < len(s.runs) {
			c.blocks, c.entries = s.runs[run], nil
		}
		if err := s.advance(c); err == nil {
			s.merging.list = append(s.merging.list, c)
		} else if err != io.EOF {
			return err
		}
	}
	heap.Init(s.merging)
	return nil
}

// cursors is a container/heap with the next record on top.
type cursors struct {
	list  []*cursor
	keyOf func(record []byte) []byte
}

func (h *cursors) Less(i, j int) bool {
	a, b := h.list[i], h.list[j]
	switch {
	case a.key != b.key:
		return a.key < b.key
	case h.keyOf != nil:
		return bytes.Compare(h.keyOf(a.record), h.keyOf(b.record)) < 0
	}
	return a.run < b.run
}

func (h *cursors) Len() int      { return len(h.list) }
func (h *cursors) Swap(i, j int) { h.list[i], h.list[j] = h.list[j], h.list[i] }
func (h *cursors) Push(c any)    { h.list = append(h.list, c.(*cursor)) }

func (h *cursors) Pop() any {
	last := h.list[len(h.list)-1]
	h.list = h.list[:len(h.list)-1]
	return last
}

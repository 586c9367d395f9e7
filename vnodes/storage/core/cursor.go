package core

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// Cursor walks over entries in key order, within bounds given when it was made. Rows and headers come merged. Both
// kinds of table have one, so that there is one code path that reads (read.go).
type Cursor interface {
	// SeekPrefixGE goes to the first entry at or after key, of key's partition only; from then on only next and another
	// SeekPrefixGE make sense.
	SeekPrefixGE(key []byte) bool
	SeekGE(key []byte) bool
	SeekLT(key []byte) bool
	Next() bool
	Prev() bool
	// NextPrefix goes to the first entry of the next partition.
	NextPrefix() bool
	// Key and value are valid until the cursor moves.
	Key() []byte
	Value() ([]byte, error)
	// Close gives the first error that ended a walk early.
	Close() error
}

// pebbleCursor is a cursor over a table on disk.
type pebbleCursor struct {
	it    lend.Iterator
	blobs *storeState     // reads the rows in blob files; nil: Pebble does
	blob  *direct.Fetcher // nil until there is such a row
	keeps bool            // the blocks of blob files that it passes are worth caching
	err   error           // of the first move that failed
	// fence, unless it is nil, is the key after a partition's header. The cursor stops there, so that a search for the
	// header doesn't walk over the removed rows that follow.
	fence []byte

	versions *versionWatch // nil: backward moves pass every version of a row

	buffers *block.BufferPool // nil: the iterator's blocks go to the block cache

	borrowed bool // the iterator outlives the cursor
}

func (c *pebbleCursor) SeekPrefixGE(key []byte) bool {
	if c.fence != nil {
		return c.SeekGE(key)
	}
	return c.it.SeekPrefixGE(key) || c.ended()
}

func (c *pebbleCursor) SeekGE(key []byte) bool {
	return c.it.SeekGEWithLimit(key, c.fence) == pebble.IterValid || c.ended()
}

// steps is the number of Pebble's keys that the cursor has passed, with old versions and Pebble's own tombstones.
func (c *pebbleCursor) steps() int { return int(c.it.Stats().InternalStats.PointCount) }

func (c *pebbleCursor) Next() bool       { return c.fence == nil && c.it.Next() || c.ended() }
func (c *pebbleCursor) NextPrefix() bool { return c.it.NextPrefix() || c.ended() }
func (c *pebbleCursor) Key() []byte      { return c.it.Key() }

// ended keeps the error of a move that found no entry, and returns false. The next seek would clear that error, and a
// damaged block would read as an empty one.
func (c *pebbleCursor) ended() bool {
	if c.err == nil {
		c.err = c.it.Error()
	}
	return false
}

func (c *pebbleCursor) Value() ([]byte, error) {
	v := c.it.LazyValue()
	if v.Fetcher == nil {
		return v.ValueOrHandle, nil
	}
	if c.blobs == nil || !InBlobFile(v) || !direct.Enabled() {
		return c.it.ValueAndErr()
	}
	if c.blob == nil {
		c.blob = c.blobs.Direct.NewFetcher(!c.keeps)
	}
	return c.blobs.readBlob(c.blob, v)
}

func (c *pebbleCursor) Close() error {
	if c.blob != nil {
		c.blob.Close()
	}
	c.ended()
	err := c.err
	c.blob, c.err = nil, nil
	if c.borrowed {
		return err
	}
	if closed := c.it.Close(); err == nil {
		err = closed
	}
	if c.buffers != nil {
		c.buffers.Release()
		c.buffers = nil
	}
	return err
}

// getCursor gives one row on disk: SeekPrefixGE finds the very key or nothing, and nothing is behind it.
// After takeMerged it may stand on the header before that row.
type getCursor struct {
	from   Getter
	found  []byte // its key
	bytes  []byte
	closer io.Closer // of bytes; nil: nothing found
	err    error

	rowKey []byte
	row    pebble.ValueMerger // what next goes to; nil: nothing
}

// takeMerged goes to a key whose entries were read already, and reports whether there are any.
func (c *getCursor) takeMerged(key []byte, entries pebble.ValueMerger) bool {
	if entries == nil {
		return false
	}
	if c.err = c.Close(); c.err == nil {
		c.found = key
		c.bytes, c.closer, c.err = entries.Finish(true)
	}
	return c.err == nil
}

func (c *getCursor) SeekPrefixGE(key []byte) bool {
	if c.err = c.Close(); c.err != nil {
		return false
	}
	c.found = key
	if c.bytes, c.closer, c.err = lend.Value(c.from.Get(key)); c.err == nil {
		return true
	}
	if errors.Is(c.err, pebble.ErrNotFound) {
		c.err = nil
	}
	return false
}

func (c *getCursor) SeekGE([]byte) bool     { return false }
func (c *getCursor) SeekLT([]byte) bool     { return false }
func (c *getCursor) Next() bool             { return c.takeMerged(c.rowKey, c.row) }
func (c *getCursor) Prev() bool             { return false }
func (c *getCursor) NextPrefix() bool       { return false }
func (c *getCursor) Key() []byte            { return c.found }
func (c *getCursor) Value() ([]byte, error) { return c.bytes, nil }

func (c *getCursor) Close() error {
	err := c.err
	if c.closer != nil {
		err = errors.Join(err, c.closer.Close())
	}
	*c = getCursor{from: c.from}
	return err
}

// OpenCursor returns a cursor over some keys of a table that is no series table, or over the headers of one.
func (e *storeState) OpenCursor(t *Table, lower, upper []byte, keeps bool) (Cursor, error) {
	if t.Memory != nil {
		return newMemCursor(t.Memory, lower, upper, false), nil
	}
	it, err := lend.Iter(e.DB.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}))
	return &pebbleCursor{it: it, blobs: e, keeps: keeps}, err
}

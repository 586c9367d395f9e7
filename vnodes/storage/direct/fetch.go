package direct

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// Fetcher reads the values that an iterator's keys refer to. Neighbouring keys may refer to hundreds of blob files, but
// each file is in key order. Its current block waits in the Reader's cache, also from one page of a scan to the next,
// so a scan reads each block once. Not safe for concurrent use.
type Fetcher struct {
	d       *Reader
	scans   bool
	buffers blockBuffers
	cost    ReadCost

	at     cacheKey // of data and values; zero: none
	data   []byte
	values colblk.RawBytes
	held   *entry[cachedBlock] // has values; nil: buffers has them
}

// NewFetcher returns a Fetcher, which the caller has to close. The blocks that a scan has passed don't stay cached.
func (d *Reader) NewFetcher(scans bool) *Fetcher {
	f := d.fetchers.Get().(*Fetcher)
	f.scans, f.cost, f.buffers.cost = scans, ReadCost{}, &f.cost
	return f
}

// ReadCost is what was read from files, and how long that took without decompression.
type ReadCost struct {
	Bytes uint64
	Time  time.Duration
}

// Cost returns the cost of the Fetcher's reads so far. f may be nil.
func (f *Fetcher) Cost() ReadCost {
	if f == nil {
		return ReadCost{}
	}
	return f.cost
}

func (c *ReadCost) add(bytes int, since time.Time) {
	c.Bytes += uint64(bytes)
	c.Time += time.Since(since)
}

// Value returns a value that is in a blob file. It is valid until the next call.
func (f *Fetcher) Value(v pebble.LazyValue) ([]byte, error) {
	handle := blob.DecodeHandleSuffix(v.ValueOrHandle)
	if err := f.seek(cacheKey{uint64(v.Fetcher.BlobFileID), uint64(handle.BlockID)}); err != nil {
		return nil, err
	}
	return valueIn(&f.values, handle, v.Len())
}

// seek makes a block the current one.
func (f *Fetcher) seek(at cacheKey) error {
	if at == f.at {
		return nil
	}
	f.leaveBlock()
	if f.held = f.d.blocks.get(at); f.held != nil {
		f.data, f.values = f.held.value.data, f.held.value.values
	} else if err := f.load(at); err != nil {
		return err
	}
	f.at = at
	return nil
}

// load reads a block that is not cached.
func (f *Fetcher) load(at cacheKey) error {
	cache := &f.d.blocks
	var ahead *readAhead
	if before := cache.get(cacheKey{at.file, at.block - 1}); before != nil {
		ahead = new(before.value.ahead)
		if f.scans {
			cache.passed(before.key)
		}
		cache.release(before)
	}
	data, err := f.d.Blobs.readBlock(at, &f.buffers, ahead)
	if err != nil {
		return err
	}
	if len(data) > maxCachedBlock {
		f.data, f.values = data, decodeValues(data)
		return nil
	}
	f.held = cache.newEntry(at, data)
	f.data, f.values = f.held.value.data, decodeValues(f.held.value.data)
	f.held.value.values = f.values
	if ahead != nil {
		f.held.value.ahead = *ahead
	}
	cache.add(f.held)
	return nil
}

func (f *Fetcher) leaveBlock() {
	if f.held != nil {
		f.d.blocks.release(f.held)
	}
	f.at, f.held = cacheKey{}, nil
}

// Close ends the use of the Fetcher and of its last value.
func (f *Fetcher) Close() {
	f.leaveBlock()
	f.buffers.spoil()
	if max(cap(f.buffers.stored), cap(f.buffers.plain)) <= maxDirectBlock {
		f.d.fetchers.Put(f)
	}
}

package core

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The system entries without which no row can be served, such as the schema, have a copy outside of Pebble. The file has
// Pebble's batches, in the record format of a manifest. Applied in order, they restore those entries:
//
//	| a range deletion for each copied prefix | the entries when the file was begun … | a batch for each change … |
//
// A batch's sequence number is 0 if the copy is incomplete without the next batch. The others ascend.
const EntryCopyFile = "nodedb-entries"

// EntryCopyBytes is the size of the first batches. The file is begun again once it has doubled and grown by that much.
var EntryCopyBytes = sizes.Vary("core.EntryCopyBytes", 1<<20, 256)

// entryCopy writes that file. Safe for concurrent use.
//
// Invariants:
//  1. A change is synced in the copy after it is in the store, and before it is acknowledged.
//  2. Each process begins the file again, because a crash may have come between those two steps.
//  3. The witness file has the last sequence number, so a truncated or outdated copy is not used.
type entryCopy struct {
	core   *storeState
	ranges atomic.Pointer[[]pebble.KeyRange] // the copied keys; nil: there is no copy

	writing  storefile.IOLock // guards the fields below
	file     vfs.File
	records  *record.Writer
	sequence int64
	limit    int64 // the size at which the file is begun again
}

func (c *entryCopy) Path() string { return c.core.FS.PathJoin(c.core.Dir, EntryCopyFile) }

// scan visits the batches up to the first damaged one. It returns the copied keys, and whether the copy is complete.
func (c *entryCopy) scan(visit func(batch []byte) error) (ranges []pebble.KeyRange, complete bool, _ error) {
	f, err := c.core.FS.Open(c.Path())
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, storeapi.ErrCorrupt) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, fmt.Errorf("storage: %w", err)
	}
	defer func() { _ = f.Close() }() // it was only read
	for records := record.NewReader(f, 0); ; {
		var batch []byte
		next, err := records.Next()
		if err == nil {
			batch, err = io.ReadAll(next)
		}
		header, ok := batchrepr.ReadHeader(batch)
		if err != nil || !ok {
			return ranges, complete, nil
		}
		complete = int64(header.SeqNum) >= max(1, c.sequence)
		wal.EachInBatch(batch, func(kind pebble.InternalKeyKind, start, end []byte) {
			if kind == pebble.InternalKeyKindRangeDelete {
				ranges = append(ranges, pebble.KeyRange{Start: bytes.Clone(start), End: bytes.Clone(end)})
			}
		})
		if err := visit(batch); err != nil {
			return nil, false, err
		}
	}
}

// resume continues the copy of an earlier process, if there is one.
func (c *entryCopy) resume() error {
	ranges, _, err := c.scan(func([]byte) error { return nil })
	if len(ranges) == 0 {
		return err
	}
	return c.begin(ranges)
}

// Restore writes the copy into the store, unless the copy is missing or incomplete.
func (c *entryCopy) Restore() (restored bool, err error) {
	if _, complete, err := c.scan(func([]byte) error { return nil }); !complete {
		return false, err
	}
	_, restored, err = c.scan(func(batch []byte) error {
		batchrepr.SetSeqNum(batch, 0) // Pebble panics if a large batch has one already
		b := c.core.DB.NewBatch()
		if err := b.SetRepr(batch); err != nil {
			return err
		}
		return errors.Join(c.core.DB.Apply(b, pebble.NoSync), b.Close())
	})
	if err == nil && !restored {
		err = fmt.Errorf("storage: %s could not be read a second time; run the repair again", c.Path())
	}
	return restored, err
}

// begin replaces the file by one with the store's entries. If those can't be read, the old file stays in use.
// REQUIRES: the lock is held, or the store is being opened.
func (c *entryCopy) begin(ranges []pebble.KeyRange) error {
	fs := c.core.FS
	f, err := fs.Create(c.Path()+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	was, records := c.ranges.Swap(&ranges), record.NewWriter(f) // before the entries are read: see update
	if err := errors.Join(c.writeAll(records, ranges), f.Sync()); err != nil {
		c.ranges.Store(was)
		return errors.Join(c.core.ReadError("copy the system entries", err), f.Close())
	}
	err = errors.Join(c.close(), fs.Rename(c.Path()+".tmp", c.Path()),
		fs.change("sync the directory of", c.Path(), func() error { return disk.SyncDir(fs, c.core.Dir) }))
	c.file, c.records, c.limit = f, records, 2*records.Size()+int64(EntryCopyBytes)
	return c.synced(err)
}

func (c *entryCopy) writeAll(to *record.Writer, ranges []pebble.KeyRange) error {
	b := new(pebble.Batch)
	for _, r := range ranges {
		_ = b.DeleteRange(r.Start, r.End, nil) // fails only for indexed batches
	}
	it, err := lend.Iter(c.core.DB.NewIter(nil))
	if err != nil {
		return err
	}
	for i := 0; i < len(ranges) && err == nil && it.Error() == nil; i++ {
		it.SetBounds(ranges[i].Start, ranges[i].End)
		for ok := it.First(); ok && err == nil; ok = it.Next() {
			if _ = b.Set(it.Key(), it.Value(), nil); b.Len() >= EntryCopyBytes {
				err, b = writeBatch(to, b, 0), new(pebble.Batch)
			}
		}
	}
	return errors.Join(err, it.Close(), writeBatch(to, b, c.sequence+1))
}

func writeBatch(to *record.Writer, b *pebble.Batch, sequence int64) error {
	batch := b.Repr()
	batchrepr.SetSeqNum(batch, pebble.SeqNum(sequence))
	_, err := to.WriteRecord(batch)
	return errors.Join(err, to.Flush())
}

// synced ends a change of the file. A copy that has missed a change stops the engine.
func (c *entryCopy) synced(err error) error {
	if err != nil {
		c.core.fail(fmt.Errorf("%w: write %s: %w", ErrFailStop, c.Path(), err))
	}
	c.sequence++
	c.core.FS.Witness.Record(witness.Entries, c.sequence)
	return c.core.Verdict(nil)
}

// systemKeysOf returns the keys of the system entries that a batch writes. REQUIRES: it is not committed yet.
func systemKeysOf(b *pebble.Batch) (written [][]byte) {
	wal.EachInBatch(b.Repr(), func(kind pebble.InternalKeyKind, key, _ []byte) {
		if kind != pebble.InternalKeyKindRangeDelete && keys.TableOfBound(key) == 0 {
			written = append(written, bytes.Clone(key))
		}
	})
	return written
}

// update is called after some keys were written. It copies their current values, so concurrent writers of one key need
// no common order.
func (c *entryCopy) update(keys [][]byte) error {
	ranges := c.ranges.Load()
	keys = slices.DeleteFunc(keys, func(key []byte) bool {
		return ranges == nil || !slices.ContainsFunc(*ranges, wal.LostKeys{First: key, Last: key}.Meets)
	})
	if len(keys) == 0 {
		return nil
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.file == nil { // the first begin has failed meanwhile
		return nil
	}
	if c.records.Size() > c.limit {
		c.limit *= 2
		_ = c.begin(*c.ranges.Load()) // damage has made a suspect, and a failed write has stopped the engine
	}
	b := new(pebble.Batch)
	for _, key := range keys {
		value, closer, err := lend.Value(c.core.DB.Get(key))
		if err == nil {
			err = errors.Join(b.Set(key, value, nil), closer.Close())
		} else if errors.Is(err, pebble.ErrNotFound) {
			err = b.Delete(key, nil)
		}
		if err != nil {
			return c.synced(c.core.systemError("copy a system entry", key, err))
		}
	}
	return c.synced(errors.Join(writeBatch(c.records, b, c.sequence+1), c.file.SyncData()))
}

func (c *entryCopy) close() error {
	if c.file == nil {
		return nil
	}
	return c.file.Close()
}

// Keep makes the copy one of some keys.
func (c *entryCopy) Keep(ranges []pebble.KeyRange) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	same := func(a, b pebble.KeyRange) bool { return bytes.Equal(a.Start, b.Start) }
	if was := c.ranges.Load(); was != nil && slices.EqualFunc(*was, ranges, same) {
		return nil
	}
	return c.begin(ranges)
}

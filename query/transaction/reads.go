package transaction

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file remembers what a transaction has read. validator.go tells whether it still holds.

// maxStrictPartitions is how many partitions a transaction may have pinned before further reads under SERIALIZABLE are
// validated by comparing their whole table.
const maxStrictPartitions = roundPartitionLimit / 2

// maxDeletedBytes is how many bytes a transaction may have pinned before the deletion of a range makes it large.
const maxDeletedBytes = MaxBytes / 4

// omittedBytes is about what an omitted tombstone adds to the page that COMMIT reads.
const omittedBytes = 32

// keyRead is a read of one partition.
type keyRead struct {
	key      []byte // that of window, unless only is set
	window   window
	kept     keptRow
	digest   digest
	unknown  row.ColumnID // see hasher.unknown
	depends  aspect       // the last one that must not change
	number   int64        // orders the reads
	bytes    int
	pinnedBy int64 // as partition.pinnedBy
	need     need  // the highest so far

	// Only under FOR KEY SHARE: COMMIT compares these of columns instead of digest.
	only    []row.ColumnID
	columns columnDigests
}

// scan is one page of a read of a token range.
type scan struct {
	table  *schema.Table
	spec   storeapi.ReadSpec
	stop   *row.Position
	digest uint64
	rows   int
	bytes  int
	number int64 // of the next write
	whole  bool  // it stands for all reads of its table, and has no digest yet: see compareWhole
}

// read returns the read of a window, or nil.
func (p *partition) read(w window) *keyRead { return p.reads.get(treeKey{key: w.key()}) }

// need says how much a transaction depends on a read.
type need uint8

const (
	// forgotten is a read that nothing depends on.
	forgotten need = iota
	// shown is a query's read by key at READ COMMITTED. It matters only if the transaction then overwrites the row blindly:
	// see shown.go.
	shown
	// queried is a read by key of a plain table. It matters only if the transaction then writes the table: see plain.go.
	queried
	// sought is a read by which a write finds its row. It is pinned, so it must be validated, as are those below. The
	// read of the locked row replaces it.
	sought
	// strict is a read under SERIALIZABLE.
	strict
	// shared is the read of a row under FOR SHARE.
	shared
	// changed is the read of the rows that a write is decided from, or under FOR UPDATE.
	changed
	// overwritten is changed for a write that doesn't look at the row. See shownReads.check.
	overwritten
	// deleted is changed for a range of rows, which may be of any size.
	deleted
)

func (n need) pins() bool { return n >= sought }

// noteRead pins a page of one partition.
func (b *Buffer) noteRead(asked *coordinator.ReadRequest, page []byte, how need) error {
	t, spec := asked.Table, &asked.Spec
	c, err := b.validator.partitionContents(spec, page, t.NextColumn)
	if err != nil || c.stop != nil && !c.stop.Done && c.stop.Clustering == nil {
		return err
	}
	w := windowOf(spec, spec.Key, c.stop)
	key, found := w.key(), c.ofWindow(w)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil
	}
	p, err := b.touch(t, treeKeyOf(spec))
	if err != nil {
		return err
	}
	r := p.reads.get(treeKey{key: key})
	switch {
	case r == nil:
		if err := b.Charge(entryBytes + 2*len(key)); err != nil {
			return err
		}
		r = &keyRead{key: key, window: w.clone(), bytes: len(page) + omittedBytes*row.OmittedOf(page).Count}
		p.reads.put(treeKey{key: key}, r)
	case r.need >= strict && how <= strict:
		return b.pinRead(p, r, how)
	case r.need >= strict:
		then, err := b.validator.partitionContents(spec, page, r.unknown)
		if err != nil {
			return err
		}
		if !r.digest.agrees(then.ofWindow(w), r.depends) {
			return conflict("a row of table %s that was read has changed", t.FullName())
		}
	}
	b.reads++
	r.digest, r.unknown, r.number = found, t.NextColumn, b.reads
	if err = b.pinRead(p, r, how); err == nil && (how == changed || how == overwritten) && c.stop == nil {
		b.keep(r, asked, page)
	}
	return err
}

// pinRead makes a read one that COMMIT must validate. REQUIRES: mu is held.
func (b *Buffer) pinRead(p *partition, r *keyRead, how need) error {
	if r.pinnedBy == 0 {
		if how == deleted && b.readBytes+r.bytes > maxDeletedBytes {
			return overflow("validate at most %d bytes of deleted rows", maxDeletedBytes)
		}
		if how == strict && (b.pinned >= maxStrictPartitions || b.readBytes+r.bytes > MaxBytes/2) ||
			b.readBytes+r.bytes > MaxBytes {
			return overflow("validate at most %d bytes of rows", MaxBytes)
		}
		if err := b.pin(p); err != nil {
			return err
		}
		r.pinnedBy, b.readBytes = b.last+1, b.readBytes+r.bytes
		b.pins = append(b.pins, pin{r.pinnedBy, p, r})
	}
	if r.need = max(r.need, how); how >= changed && p.table.Transactional() {
		r.depends = shareLocks
	} else if how == shared {
		r.depends = max(r.depends, updateLocks)
	}
	return nil
}

// noteScan remembers a page of a token range.
func (b *Buffer) noteScan(t *schema.Table, spec *storeapi.ReadSpec, page []byte) error {
	c, err := b.validator.contentsOf(t.Storage, page, spec.After, b.validator.secondOf(spec), t.NextColumn)
	if err != nil {
		return err
	}
	s := scan{table: t, spec: *spec, stop: c.stop, digest: c.ofScan(t, spec.Match), rows: c.live, bytes: len(page)}
	s.spec.After, s.spec.RowLimit = spec.After.Clone(), 0
	if len(spec.Slices) > 0 {
		s.spec.Slices = windowOf(&storeapi.ReadSpec{Slices: spec.Slices}, nil, nil).clone()
	}
	if c.stop != nil && spec.Descending() {
		s.spec.Range.Start = max(spec.Range.Start, c.stop.Token-1)
	} else if c.stop != nil && c.stop.Token > spec.Range.Start {
		s.spec.Range.End = min(spec.Range.End, c.stop.Token)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || slices.ContainsFunc(b.scans, s.repeats) {
		return nil
	}
	if b.scanned+s.rows > MaxScannedRows || b.readBytes+s.bytes > MaxBytes {
		return overflow("scan at most %d rows and %d bytes under SERIALIZABLE", MaxScannedRows, MaxBytes)
	}
	if err := b.Charge(2 * entryBytes); err != nil {
		return err
	}
	b.tableOf(t)
	s.number = b.last + 1
	b.scans, b.scanned, b.readBytes = append(b.scans, s), b.scanned+s.rows, b.readBytes+s.bytes
	return nil
}

// repeats reports whether two scans have read all rows of the same range, and found the same.
func (s *scan) repeats(other scan) bool {
	plain := func(s *scan) bool {
		return s.spec.Match == nil && len(s.spec.Slices) == 0 && !s.spec.Reverse && s.spec.Within == nil
	}
	return s.digest == other.digest && s.spec.Storage == other.spec.Storage && s.spec.Range == other.spec.Range &&
		plain(s) && plain(&other) && samePosition(s.spec.After, other.spec.After) && samePosition(s.stop, other.stop)
}

func samePosition(a, b *row.Position) bool {
	return a == b || a != nil && b != nil && bytes.Equal(a.Append(nil), b.Append(nil))
}

package transaction

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file turns the pages that a transaction reads into entries of its readSet.

// maxStrictPartitions is how many partitions a transaction may have pinned before further reads under SERIALIZABLE are
// validated by comparing their whole table.
const maxStrictPartitions = roundPartitionLimit / 2

// maxDeletedBytes is how many bytes a transaction may have pinned before the deletion of a range makes it large.
const maxDeletedBytes = MaxBytes / 4

// omittedBytes is about what an omitted tombstone adds to the page that COMMIT reads.
const omittedBytes = 32

// need says how much a transaction depends on a read.
type need uint8

const (
	// forgotten is a read that nothing depends on.
	forgotten need = iota
	// selected is a query's read by key at READ COMMITTED. It matters only if the transaction then overwrites the row blindly:
	// see lostupdate.go.
	selected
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
	// overwritten is changed for a write that doesn't look at the row. See checkSelected.
	overwritten
	// deleted is changed for a range of rows, which may be of any size.
	deleted
)

func (n need) pins() bool { return n >= sought }

// keyReadOf returns the entry of a page of one partition, without its number and need. It borrows the keys of the request.
// hasRows is false if the page stops before any row.
func (val *validator) keyReadOf(asked *coordinator.ReadRequest, page []byte) (r keyRead, hasRows bool, err error) {
	t, spec := asked.Table, &asked.Spec
	c, err := val.partitionContents(spec, page, t.NextColumn)
	if err != nil || c.stop != nil && !c.stop.Done && c.stop.Clustering == nil {
		return r, false, err
	}
	r = keyRead{treeKey: treeKeyOf(spec), window: windowOf(spec, spec.Key, c.stop), bytes: len(page), unknown: t.NextColumn}
	r.digest, r.stops = c.ofWindow(r.window), c.stop != nil
	return r, true, nil
}

// noteRead pins a page of one partition.
func (b *Buffer) noteRead(asked *coordinator.ReadRequest, page []byte, how need) error {
	found, hasRows, err := b.validator.keyReadOf(asked, page)
	if !hasRows {
		return err
	}
	t, name := asked.Table, found.window.key()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil
	}
	p, err := b.touch(t, found.treeKey)
	if err != nil {
		return err
	}
	r := p.reads.get(treeKey{key: name})
	switch {
	case r == nil:
		r = &pinnedRead{name: name}
		r.window, r.need, r.bytes = found.window.clone(), how, len(page)+omittedBytes*row.OmittedOf(page).Count
		if err := b.pinRead(p, r); err != nil {
			return err
		}
	case r.need >= strict && how <= strict:
		return nil
	case r.need >= strict:
		then, err := b.validator.partitionContents(&asked.Spec, page, r.unknown)
		if err != nil {
			return err
		}
		if !r.digest.agrees(then.ofWindow(found.window), r.depends) {
			return conflict("a row of table %s that was read has changed", t.FullName())
		}
	}
	r.digest, r.unknown = found.digest, found.unknown
	r.need = max(r.need, how)
	if how >= changed && p.table.Transactional() {
		r.depends = shareLocks
	} else if how == shared {
		r.depends = max(r.depends, updateLocks)
	}
	if (how == changed || how == overwritten) && !found.stops {
		b.keep(r, asked, page)
	}
	return nil
}

// pinRead adds a read to the round, or fails with an overflow. REQUIRES: mu is held.
func (b *Buffer) pinRead(p *partition, r *pinnedRead) error {
	bytes := b.reads.pageBytes + r.bytes
	if r.need == deleted && bytes > maxDeletedBytes {
		return overflow("validate at most %d bytes of deleted rows", maxDeletedBytes)
	}
	if r.need == strict && (len(b.round.pinned) >= maxStrictPartitions || bytes > MaxBytes/2) || bytes > MaxBytes {
		return overflow("validate at most %d bytes of rows", MaxBytes)
	}
	r.number = b.last + 1
	if err := b.round.pin(p, r.number, b.bytes); err != nil {
		return err
	}
	return b.reads.pin(p, r)
}

// logPage remembers a page of one partition that is checked beforeRound or atReservation.
func (b *Buffer) logPage(when checkTime, asked *coordinator.ReadRequest, page []byte, how need) error {
	r, hasRows, err := b.validator.keyReadOf(asked, page)
	if !hasRows {
		return err
	}
	r.key, r.window, r.depends = slices.Clone(r.key), r.window.clone(), shareLocks
	if how == shared {
		r.depends = updateLocks
	}
	return b.logRead(when, asked.Table, r)
}

// logRead is logPage for an entry, whose bytes it keeps.
func (b *Buffer) logRead(when checkTime, t *schema.Table, r keyRead) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if when == atReservation {
		b.tableOf(t)
	}
	r.number = b.last + 1
	return b.reads.log(when, t, r)
}

// expectLocked comes before some rows are read under the lock of their table. If the read set has no room for them, one
// digest of the table stands for them. Only a writer that takes no locks can change that digest.
func (b *Buffer) expectLocked(ctx context.Context, t *schema.Table, rows int) (err error) {
	b.mu.Lock()
	ready := b.reads.get(beforeRound, t.Storage).whole != nil || b.reads.reserve(rows)
	whole := scanOfAll(t, b.last+1)
	b.mu.Unlock()
	if ready {
		return nil
	}
	if whole.digest, err = b.validator.digestOf(ctx, &whole, nil); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reads.addWhole(beforeRound, whole)
	return nil
}

// comparesWhole reports whether COMMIT compares all of a table with the snapshot, so that a read under SERIALIZABLE needs
// no entry. That begins when the read set is full, or when the read overflows the round.
func (b *Buffer) comparesWhole(r *coordinator.ReadRequest, overflows bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.Snapshot != nil && (overflows || !b.reads.hasRoom(1)) {
		whole := scanOfAll(r.Table, 0)
		whole.bySnapshot = true
		b.tableOf(r.Table)
		b.reads.addWhole(inRound, whole)
	}
	return b.reads.get(inRound, r.Table.Storage).whole != nil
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
	if b.closed {
		return nil
	}
	b.tableOf(t)
	s.number = b.last + 1
	return b.reads.addScan(s)
}

// repeats reports whether two scans of a table have read all rows of the same range, and found the same.
func (s *scan) repeats(other scan) bool {
	plain := func(s *scan) bool {
		return s.spec.Match == nil && len(s.spec.Slices) == 0 && !s.spec.Reverse && s.spec.Within == nil
	}
	return s.digest == other.digest && s.spec.Range == other.spec.Range &&
		plain(s) && plain(&other) && samePosition(s.spec.After, other.spec.After) && samePosition(s.stop, other.stop)
}

func samePosition(a, b *row.Position) bool {
	return a == b || a != nil && b != nil && bytes.Equal(a.Append(nil), b.Append(nil))
}

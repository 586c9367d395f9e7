package transaction

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file remembers what a transaction has read, and tells whether it still holds.

// maxOptionalReads bounds the partitions, and the reads of each, that are remembered although no write depends on them.
const maxOptionalReads = 1024

// maxStrictPartitions is how many partitions a transaction may have pinned before further reads under SERIALIZABLE are
// validated by comparing their whole table.
const maxStrictPartitions = MaxRoundPartitions / 2

// maxDeletedBytes is how many bytes a transaction may have pinned before reads of deleted ranges become early.
const maxDeletedBytes = MaxBytes / 4

// keyRead is a read of one partition.
type keyRead struct {
	window   window
	digest   digest
	unknown  row.ColumnID // see hasher.unknown
	depends  aspect       // the last one that must not change
	number   int64        // orders the reads
	bytes    int
	pinnedBy int64 // as partition.pinnedBy
	need     need  // the highest so far
	early    bool  // it is too large for the round of COMMIT, and is validated just before

	columns columnDigests  // what the client has seen, or nil
	only    []row.ColumnID // if not nil, COMMIT compares these of columns instead of digest
}

// scan is one page of a read of a token range.
type scan struct {
	table  *schema.Table
	spec   storage.ReadSpec
	stop   *row.Position
	digest uint64
	rows   int
	bytes  int
	number int64 // of the next write
	whole  bool  // it stands for all reads of its table, and has no digest yet: see compareWhole
}

func windowKey(w window) string {
	var key []byte
	for _, s := range w {
		key = append(binary.AppendUvarint(key, uint64(len(s.Start))), s.Start...)
		key = append(binary.AppendUvarint(key, uint64(len(s.End))), s.End...)
	}
	return string(key)
}

// need says how much a transaction depends on a read.
type need uint8

const (
	// forgotten is a read that nothing depends on.
	forgotten need = iota
	// shown is a query's read by key at READ COMMITTED. It matters only if the transaction then overwrites the row blindly.
	shown
	// sought is a read by which a write finds its row. It is pinned, so it must be validated, as are those below. The
	// read of the locked row replaces it.
	sought
	// strict is a read under SERIALIZABLE.
	strict
	// shared is the read of a row under FOR SHARE.
	shared
	// changed is the read of the rows that a write is decided from, or under FOR UPDATE.
	changed
	// overwritten is changed for a write that doesn't look at the row. See checkShown.
	overwritten
	// deleted is changed for a range of rows, which may be of any size.
	deleted
)

func (n need) pins() bool { return n >= sought }

// secondOf returns the second at which a read's statement judges what has expired.
func (b *Buffer) secondOf(spec *storage.ReadSpec) int64 {
	if spec.Now == 0 {
		return b.x.Cluster().Seconds()
	}
	return spec.Now
}

// partitionContents returns the contents of a page of one partition, in ascending order.
func (b *Buffer) partitionContents(spec *storage.ReadSpec, page []byte, unknown row.ColumnID) (contents, error) {
	c, err := b.contentsOf(page, nil, b.secondOf(spec), unknown)
	if spec.Reverse {
		slices.Reverse(c.rows)
	}
	return c, err
}

// noteRead remembers a page of one partition.
func (b *Buffer) noteRead(t *schema.Table, spec *storage.ReadSpec, page []byte, how need) error {
	c, err := b.partitionContents(spec, page, t.NextColumn)
	if err != nil || c.stop != nil && !c.stop.Done && c.stop.Clustering == nil {
		return err
	}
	w := windowOf(spec, spec.Key, c.stop)
	key, found := windowKey(w), c.ofWindow(w)
	var columns columnDigests
	if how == shown {
		if columns, err = b.columnsOf(page, w); err != nil {
			return err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || !how.pins() && b.optional >= maxOptionalReads && b.find(t.Storage, spec.Key) == nil {
		return nil
	}
	p, err := b.touch(t, spec.Token, spec.Key)
	if err != nil {
		return err
	}
	r := p.reads[key]
	switch {
	case r == nil && !how.pins() && len(p.reads) >= maxOptionalReads:
		return nil
	case r == nil:
		if err := b.Charge(entryBytes + 2*len(key) + columnBytes*len(columns)); err != nil {
			return err
		}
		r = &keyRead{window: w, bytes: len(page)}
		p.reads[key] = r
	case r.need >= strict && how <= strict, r.need == shown && how == sought:
		return b.pinRead(p, r, how)
	case r.need >= strict:
		then, err := b.partitionContents(spec, page, r.unknown)
		if err != nil {
			return err
		}
		if !r.digest.agrees(then.ofWindow(w), r.depends) {
			return conflict("a row of table %s.%s that was read has changed", t.Keyspace, t.Name)
		}
	}
	b.reads++
	if how != overwritten || r.unknown != t.NextColumn { // otherwise the next statement may overwrite other columns
		r.columns = columns
	}
	r.digest, r.unknown, r.number = found, t.NextColumn, b.reads
	return b.pinRead(p, r, how)
}

// checkShown fails if the client was shown other values than a page has in some columns.
func (b *Buffer) checkShown(r *coordinator.ReadRequest, page []byte, columns []row.ColumnID) error {
	var read keyRead
	key := windowKey(windowOf(&r.Spec, r.Spec.Key, nil))
	b.mu.Lock()
	if p := b.find(r.Table.Storage, r.Spec.Key); p != nil && p.reads[key] != nil {
		read = *p.reads[key]
	}
	b.mu.Unlock()
	if read.columns == nil {
		return nil
	}
	known := slices.DeleteFunc(slices.Clone(columns), func(c row.ColumnID) bool { return c >= read.unknown })
	return b.checkColumns(r.Table, &read, page, append(known, row.Marker))
}

// checkColumns fails unless a page has what a read has found in some columns.
func (b *Buffer) checkColumns(t *schema.Table, r *keyRead, page []byte, columns []row.ColumnID) error {
	now, err := b.columnsOf(page, r.window)
	if err == nil && slices.ContainsFunc(columns, func(c row.ColumnID) bool { return now[c] != r.columns[c] }) {
		return conflict("a row of table %s.%s that was read has changed", t.Keyspace, t.Name)
	}
	return err
}

// pinRead makes a read one that COMMIT must validate, if its need says so. REQUIRES: mu is held.
func (b *Buffer) pinRead(p *partition, r *keyRead, how need) error {
	if r.pinnedBy == 0 && how.pins() {
		if how == deleted && b.readBytes+r.bytes > maxDeletedBytes {
			r.early, r.bytes = true, 0
		}
		if how == strict && b.upgraded && (b.pinned >= maxStrictPartitions || b.readBytes+r.bytes > MaxBytes/2) ||
			b.readBytes+r.bytes > MaxBytes {
			return overflow("validate at most %d bytes of rows", MaxBytes)
		}
		if err := b.pin(p); err != nil {
			return err
		}
		r.pinnedBy, b.readBytes = b.last+1, b.readBytes+r.bytes
	}
	if r.need = max(r.need, how); how >= changed && p.table.Transactional() {
		r.depends = shareLocks
	} else if how == shared {
		r.depends = max(r.depends, updateLocks)
	}
	return nil
}

// noteScan remembers a page of a token range.
func (b *Buffer) noteScan(t *schema.Table, spec *storage.ReadSpec, page []byte) error {
	c, err := b.contentsOf(page, spec.After, b.secondOf(spec), t.NextColumn)
	if err != nil {
		return err
	}
	s := scan{table: t, spec: *spec, stop: c.stop, digest: c.ofScan(spec.Match != nil), rows: c.live, bytes: len(page)}
	s.spec.After, s.spec.RowLimit = spec.After.Clone(), 0
	if len(spec.Slices) > 0 {
		s.spec.Slices = windowOf(&storage.ReadSpec{Slices: spec.Slices}, nil, nil) // a copy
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

// fetch reads one page from the cluster.
func (b *Buffer) fetch(ctx context.Context, r *coordinator.ReadRequest) (page []byte, err error) {
	done := make(chan struct{})
	b.x.Cluster().Read(ctx, r, func(p []byte, failed error) {
		page, err = p, failed
		close(done)
	})
	<-done
	return page, err
}

// whole calls read for each page of one partition, and joins the pages.
func whole(spec storage.ReadSpec, read func(*storage.ReadSpec) ([]byte, error)) ([]byte, error) {
	var w row.PageWriter
	w.Reset(nil)
	for begun := false; ; {
		page, err := read(&spec)
		if err != nil {
			return nil, err
		}
		parts, stop, err := row.PageMutations(spec.Storage, page)
		if err != nil {
			return nil, err
		}
		for _, m := range parts {
			if !begun {
				w.Partition(m.Token, m.Key, m.Header)
			}
			begun = true
			for _, e := range m.Rows {
				w.Row(e.Clustering, e.Fragment)
			}
		}
		if stop == nil || stop.Done || spec.RowLimit > 0 {
			return w.Finish(stop), nil
		}
		if spec.After = stop; w.Len() > MaxBytes {
			return nil, overflow("validate at most %d bytes of rows", MaxBytes)
		}
	}
}

// rescan fails unless a scan would return what it has returned before.
func (b *Buffer) rescan(ctx context.Context, s *scan) (err error) {
	before := s.digest
	if s.whole {
		if before, err = b.digestOf(ctx, s, b.snapshot.read); err != nil {
			return err
		}
	}
	now, err := b.digestOf(ctx, s, nil)
	if err == nil && now != before {
		return conflict("rows of table %s.%s that were scanned have changed", s.table.Keyspace, s.table.Name)
	}
	return err
}

// digestOf repeats a scan at a snapshot, or for nil at the present.
func (b *Buffer) digestOf(ctx context.Context, s *scan, at *coordinator.SnapshotRead) (uint64, error) {
	var end row.PageWriter
	end.Reset(nil)
	cut := end.Finish(s.stop) // merging a page with it leaves out what is behind the stop
	sum, spec := uint64(0), s.spec
	for spec.Now = b.x.Cluster().Seconds(); ; {
		page, err := b.fetch(ctx, &coordinator.ReadRequest{Level: consistency.Quorum, Table: s.table, Spec: spec, Snapshot: at})
		if err != nil {
			return 0, err
		}
		merged, err := readrepair.MergeInOrder(spec.Storage, [][]byte{cut, page}, spec.Reverse, spec.Descending())
		if err != nil {
			return 0, err
		}
		c, err := b.contentsOf(merged.Page, spec.After, spec.Now, s.table.NextColumn)
		if err != nil {
			return 0, err
		}
		if sum, spec.After = sum+c.ofScan(spec.Match != nil), c.stop; samePosition(c.stop, s.stop) {
			return sum, nil
		}
	}
}

// check is reads of one partition, as COMMIT validates them.
type check struct {
	txn.Read
	reads []keyRead
}

// holds fails unless a page of the check's spec has what was read. A cell that has expired since is a change.
func (b *Buffer) holds(k *check, page []byte) error {
	second, byColumns := b.x.Cluster().Seconds(), map[row.ColumnID]*contents{}
	for _, r := range k.reads {
		if r.only != nil {
			if err := b.checkColumns(k.Table, &r, page, r.only); err != nil {
				return err
			}
			continue
		}
		c := byColumns[r.unknown]
		if c == nil {
			read, err := b.contentsOf(page, nil, second, r.unknown)
			if err != nil {
				return err
			}
			c, byColumns[r.unknown] = &read, &read
		}
		switch now := c.ofWindow(r.window); {
		case !now.agrees(r.digest, min(r.depends, versions)):
			return conflict("a row of table %s.%s that was read has changed", k.Table.Keyspace, k.Table.Name)
		case !now.agrees(r.digest, r.depends):
			return conflict("another transaction has locked a row of table %s.%s", k.Table.Keyspace, k.Table.Name)
		}
	}
	return nil
}

// reread is holds for a page that it reads by itself.
func (b *Buffer) reread(ctx context.Context, k *check, level consistency.Level) error {
	page, err := whole(k.Spec, func(spec *storage.ReadSpec) ([]byte, error) {
		return b.fetch(ctx, &coordinator.ReadRequest{Level: level, Table: k.Table, Spec: *spec})
	})
	if err != nil {
		return err
	}
	return b.holds(k, page)
}

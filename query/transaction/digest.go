package transaction

import (
	"bytes"
	"hash/maphash"
	"maps"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// digest stands for the state of some rows. It has one hash for each aspect. That of several rows is the sum of theirs.
type digest [aspects]uint64

// aspect is a way in which rows can change. A read that depends on an aspect also depends on those before it.
type aspect uint8

const (
	// values are the live cells, without their timestamps.
	values aspect = iota
	// versions are the timestamps of the live cells and of recent tombstones. Any write changes them.
	versions
	// updateLocks change when a transaction commits that has selected a row FOR UPDATE.
	updateLocks
	// shareLocks do so for FOR SHARE.
	shareLocks
	aspects
)

func (d *digest) add(other digest) {
	for i := range d {
		d[i] += other[i]
	}
}

// agrees reports whether two digests are equal up to and including an aspect.
// Rows that are absent in both have no versions to compare: the deletion of a range hides their tombstones.
func (d digest) agrees(other digest, upTo aspect) bool {
	if d[values] == 0 {
		d[versions] = other[versions]
	}
	return slices.Equal(d[:upTo+1], other[:upTo+1])
}

// recentSeconds is how long before a transaction began a tombstone may have been written, and still count. It is far
// more than clocks may differ. Replicas may purge older tombstones at any time, which is no change.
const recentSeconds = 60

// contents is the digests of a page.
type contents struct {
	statics    digest
	rowStatics digest // the static cells of each live row's partition, once for each row
	deletions  uint64 // the recent tombstones of partitions and ranges
	rows       []rowDigest
	live       int // of rows
	stop       *row.Position
}

type rowDigest struct {
	clustering []byte
	digest     digest
}

// contentsOf reads a page as it is at a second, without the columns from unknown on. The header of a
// partition that an earlier page has begun counts only in rowStatics.
func (val *validator) contentsOf(
	table row.StorageID, page []byte, begun *row.Position, now int64, unknown row.ColumnID,
) (c contents, err error) {
	missing, references := val.missingValues(table), val.cluster.Catalog().Link(table) != nil
	h := hasher{seed: val.seed, now: now, unknown: unknown, recent: (val.began - recentSeconds) * 1e6}
	var statics digest // of the current partition
	var r row.PageReader
	for r.Reset(page); ; {
		event, err := r.Next()
		switch {
		case err != nil:
			return c, err
		case event == row.PageEnd:
			c.stop = r.Stop().Clone()
			return c, nil
		case event == row.PageRow && references && constraints.IsBuiltEntry(r.Row):
		case event == row.PageRow:
			d := h.row(r.Key, r.Clustering, asIfStored(missing, r.Row))
			if d != (digest{}) {
				c.rows = append(c.rows, rowDigest{r.Clustering, d})
			}
			if d[values] != 0 {
				c.live++
				c.rowStatics.add(statics)
			}
		default:
			statics = h.row(r.Key, nil, r.Header.Static)
			if begun != nil && begun.Clustering != nil && bytes.Equal(begun.Key, r.Key) {
				continue
			}
			c.statics.add(statics)
			latest := r.Header.Deletion
			for _, deleted := range r.Header.Ranges {
				latest = max(latest, deleted.Timestamp)
			}
			c.deletions += h.tombstone(maphash.Bytes(val.seed, r.Key), row.Marker, latest)
		}
	}
}

// missingValues returns those of a table. Without them, a digest would not change when one is set to NULL.
func (val *validator) missingValues(table row.StorageID) (none schema.MissingValues) {
	if t, ok := val.cluster.Catalog().TableByStorage(table); ok {
		return t.Missing()
	}
	return none
}

// asIfStored returns a row with the cells that constraints.Checker.StoreMissing would give it, so that writing those
// changes no digest.
func asIfStored(missing schema.MissingValues, v row.View) row.View {
	if !missing.Any() {
		return v
	}
	x, cells := v.Index(), make([]row.Cell, 0, 4)
	for _, c := range missing.Columns {
		if cell, ok := missing.Cell(&x, c); ok {
			cell.Timestamp = max(cell.Timestamp, c.Missing.Since)
			cells = append(cells, cell)
		}
	}
	return v.With(cells...)
}

// hasher makes the digests of one page.
type hasher struct {
	seed   maphash.Seed
	now    int64 // seconds: cells that have expired by then are tombstones
	recent int64 // the oldest timestamp of a tombstone that counts
	// unknown is the id of the first column that was added after the read. Filling such a column changes nothing that
	// was read.
	unknown row.ColumnID
}

// row returns a row's digest. Its values are 0 if the row has no live cell.
func (h *hasher) row(key, clustering []byte, v row.View) (d digest) {
	if len(v) == 0 {
		return d
	}
	var live maphash.Hash
	live.SetSeed(h.seed)
	add := func(part []byte) {
		maphash.WriteComparable(&live, len(part))
		_, _ = live.Write(part) // it never fails
	}
	add(key)
	add(clustering)
	name, cells := live.Sum64(), v.Index()
	d[versions] = h.tombstone(name, row.Marker, cells.Deletion())
	for i := range cells.Len() {
		switch c := cells.At(i); {
		case c.Column >= h.unknown && c.Column < schema.ItemChangeColumn:
		case c.LiveAt(h.now):
			maphash.WriteComparable(&live, [2]int64{int64(c.Column), c.Expiry})
			add(c.Path)
			add(c.Value)
			d[versions] += h.version(name, c.Column, c.Timestamp)
		case c.Column == schema.UpdateLockColumn:
			d[updateLocks] = h.tombstone(name, c.Column, c.Timestamp)
		case c.Column == schema.ShareLockColumn:
			d[shareLocks] = h.tombstone(name, c.Column, c.Timestamp)
		default:
			d[versions] += h.tombstone(name, c.Column, c.Timestamp)
		}
	}
	if v.LiveAt(h.now) {
		d[values] = live.Sum64() | 1
	}
	return d
}

func (h *hasher) version(name uint64, column row.ColumnID, timestamp int64) uint64 {
	return maphash.Comparable(h.seed, [3]uint64{name, uint64(column), uint64(timestamp)})
}

func (h *hasher) tombstone(name uint64, column row.ColumnID, timestamp int64) uint64 {
	if timestamp < h.recent {
		return 0
	}
	return h.version(name, column, timestamp)
}

// ofScan is the digest of a scan's page. It includes versions, because a scan is not repeated at one moment: one half
// of a write and the other half of the write that undoes it would look like no change.
// An index returns dead rows only when replicas differ, so they do not count there.
// The sum over a scan's pages must not depend on where they stop.
func (c *contents) ofScan(t *schema.Table, match *storeapi.Match) uint64 {
	sum, byIndex := c.statics, match != nil
	if byIndex && !findsPartitions(t, match) { // a header comes only with a matching row, which may be on any page
		sum = c.rowStatics
	}
	for _, r := range c.rows {
		if !byIndex || r.digest[values] != 0 {
			sum.add(r.digest)
		}
	}
	if !byIndex {
		sum[versions] += c.deletions
	}
	return sum[values] + sum[versions]
}

// findsPartitions reports whether a match is of a static column, so that a partition without rows may be a result.
func findsPartitions(t *schema.Table, match *storeapi.Match) bool {
	return slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool {
		c, ok := t.Column(x.Column)
		return ok && x.Storage == match.Index && c.Kind == schema.Static
	})
}

// ofWindow is the digest of a window. REQUIRES: the page is of one partition, in ascending order.
func (c *contents) ofWindow(w window) digest {
	sum := c.statics
	for _, s := range w {
		i, _ := slices.BinarySearchFunc(c.rows, s.Start, func(r rowDigest, key []byte) int {
			return bytes.Compare(r.clustering, key)
		})
		for ; i < len(c.rows) && (s.End == nil || bytes.Compare(c.rows[i].clustering, s.End) < 0); i++ {
			sum.add(c.rows[i].digest)
		}
	}
	return sum
}

// columnDigests has a hash of the live values of each column. That of row.Marker says which rows exist.
type columnDigests map[row.ColumnID]uint64

// columnBytes is the memory of one of them.
const columnBytes = 32

// columnsOf returns the digests of a window in a page of one partition.
func (val *validator) columnsOf(t *schema.Table, page []byte, w window) (columnDigests, error) {
	each, err := val.columnsOfEach(t, page, []window{w})
	return each[0], err
}

// columnsOfEach is columnsOf for several windows. REQUIRES: they are ascending and disjoint, and only a single one is empty.
func (val *validator) columnsOfEach(t *schema.Table, page []byte, windows []window) ([]columnDigests, error) {
	each, now := make([]columnDigests, len(windows)), val.cluster.Seconds()
	for i := range each {
		each[i] = columnDigests{}
	}
	hash := func(part []byte) uint64 { return maphash.Bytes(val.seed, part) }
	add := func(sums columnDigests, name uint64, v row.View) {
		cells := v.Index()
		for i := range cells.Len() {
			if c := cells.At(i); c.Column != row.Marker && c.LiveAt(now) {
				sums[c.Column] += maphash.Comparable(val.seed, [3]uint64{name, hash(c.Path), hash(c.Value)})
			}
		}
	}
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil, event == row.PageEnd:
			return each, err
		case event == row.PageRow:
			i := sort.Search(len(windows)-1, func(i int) bool { return bytes.Compare(r.Clustering, windows[i+1][0].Start) < 0 })
			if windows[i].contains(r.Clustering) && len(r.Row) > 0 && r.Row.LiveAt(now) {
				each[i][row.Marker] += hash(r.Clustering) | 1
				add(each[i], hash(r.Clustering), val.missingValues(t.Storage).Fill(r.Row))
			}
		case len(r.Header.Static) > 0:
			statics := columnDigests{}
			add(statics, 0, r.Header.Static)
			for _, sums := range each {
				maps.Copy(sums, statics)
			}
		}
	}
}

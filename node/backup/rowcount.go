package backup

import (
	"bytes"
	"context"
	"os"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// RowCounts is what became of the rows of a restore. The static columns of a partition count as one row.
type RowCounts struct {
	// Written is the number of live rows in the backup. Each counts once, however many replicas had it.
	Written int64 `json:"rows_written"`
	// Hidden is how many of those don't read as in the backup, because the table has newer writes or deletes.
	Hidden int64 `json:"rows_hidden"`
}

// rowCounter counts the rows of a restore, one token range at a time. The rows of a range's first replica are counted as
// they pass. That is the result if all replicas have the same pages and the target can hide nothing. For the other cases
// the outlines of the pages (snapshot.Outline) are appended to a scratch file, and merged afterwards (merge.go). Memory
// grows by some bytes for each page, and not with the rows.
//
// A failure to count is kept in err, and doesn't stop the restore.
type rowCounter struct {
	scratch string
	ranges  map[*schema.Table]map[vnodes.Range]*rangeCount
	file    *os.File // nil until a page is saved
	size    int64    // of file
	outline []byte   // reused
	err     error
}

// pageDigest identifies the bytes of a page.
type pageDigest [2]uint64

// savedPage is where the outline of a page is in the scratch file.
type savedPage struct{ offset, size int64 }

// rangeCount is what the replicas of one token range had.
type rangeCount struct {
	first   *part
	rows    int64  // live ones, of first
	lastKey []byte // of the last partition whose static row was counted
	saved   map[pageDigest]savedPage
	pages   map[*part][]savedPage
}

func newRowCounter(scratch string) *rowCounter {
	return &rowCounter{scratch: scratch, ranges: map[*schema.Table]map[vnodes.Range]*rangeCount{}}
}

func (c *rowCounter) close() {
	if c.file != nil {
		_ = c.file.Close() // nothing in it is needed again
		_ = os.Remove(c.file.Name())
		c.file = nil
	}
}

// add takes the next page of a source. mayHide says that count will have to compare its rows with the target.
func (c *rowCounter) add(from source, page []byte, digest pageDigest, mayHide bool) {
	if c.err != nil {
		return
	}
	if c.err = c.addPage(from, page, digest, from.shared || mayHide); c.err != nil {
		c.close() // if the disk is full, the restore needs the room
	}
}

func (c *rowCounter) addPage(from source, page []byte, digest pageDigest, save bool) (err error) {
	r := c.rangeOf(from)
	saved, known := r.saved[digest]
	if !known {
		if c.outline, err = snapshot.Outline(c.outline, from.table, page); err != nil {
			return err
		}
		if from.part == r.first {
			err = r.countPage(c.outline, time.Now().Unix())
		}
		if err != nil || !save {
			return err
		}
		if saved, err = c.save(c.outline); err != nil {
			return err
		}
		r.saved[digest] = saved
	}
	r.pages[from.part] = append(r.pages[from.part], saved)
	return nil
}

func (c *rowCounter) rangeOf(from source) *rangeCount {
	if c.ranges[from.table] == nil {
		c.ranges[from.table] = map[vnodes.Range]*rangeCount{}
	}
	ranges := c.ranges[from.table]
	if ranges[from.span] == nil {
		ranges[from.span] = &rangeCount{first: from.part, saved: map[pageDigest]savedPage{}, pages: map[*part][]savedPage{}}
	}
	return ranges[from.span]
}

func (c *rowCounter) save(page []byte) (saved savedPage, err error) {
	if c.file == nil {
		if c.file, err = os.CreateTemp(c.scratch, "nodedb-count-"); err != nil {
			return saved, err
		}
		_ = os.Remove(c.file.Name()) // so that a killed command leaves nothing; where open files can't be removed, close does it
	}
	saved = savedPage{c.size, int64(len(page))}
	c.size += saved.size
	_, err = c.file.Write(page)
	return saved, err
}

// countPage adds the live rows of the first replica's next page.
func (r *rangeCount) countPage(page []byte, now int64) error {
	var in row.PageReader
	in.Reset(page)
	for {
		switch event, err := in.Next(); {
		case err != nil || event == row.PageEnd:
			return err
		case event == row.PageRow && in.Row.LiveAt(now):
			r.rows++
		case event == row.PagePartition && in.Header.Static.LiveAt(now):
			if !bytes.Equal(in.Key, r.lastKey) { // each page of a partition repeats its header
				r.rows++
			}
			r.lastKey = append(r.lastKey[:0], in.Key...)
		}
	}
}

// versions returns the pages of each replica that differs from the others.
func (r *rangeCount) versions() (list [][]savedPage) {
	for _, pages := range r.pages {
		if !slices.ContainsFunc(list, func(other []savedPage) bool { return slices.Equal(other, pages) }) {
			list = append(list, pages)
		}
	}
	return list
}

// count counts one table, once all its rows are written.
func (c *rowCounter) count(ctx context.Context, n remote.Node, from *schema.Table, to *target) (counts RowCounts, err error) {
	if c.err != nil {
		return counts, c.err
	}
	compare := func(page []byte) error {
		if !to.mayHide {
			return context.Cause(ctx)
		}
		var answer api.HiddenRows
		err := to.post(ctx, n, "/hidden", slices.Concat(to.layout, page), &answer)
		counts.Hidden += answer.Hidden
		return err
	}
	for _, r := range c.ranges[from] {
		rows := r.rows
		if versions := r.versions(); len(versions) > 1 || to.mayHide {
			if rows, err = mergeReplicas(c.file, versions, time.Now().Unix(), compare); err != nil {
				return counts, err
			}
		}
		counts.Written += rows
	}
	return counts, nil
}

package backup

import (
	"bytes"
	"cmp"
	"io"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// replicaCursor reads the saved pages of one replica as if they were one page.
type replicaCursor struct {
	row.PageReader
	event row.Event // PageEnd only after the last page
	file  io.ReaderAt
	pages []savedPage // that are still to be read
}

// advance goes to the next partition or row. What the cursor gave before stays valid.
func (c *replicaCursor) advance() (err error) {
	key := c.Key
	for {
		c.event, err = c.Next()
		switch {
		case err != nil:
			return err
		case c.event == row.PagePartition && key != nil && bytes.Equal(c.Key, key):
			// A page that goes on inside a partition repeats its header.
		case c.event != row.PageEnd || len(c.pages) == 0:
			return nil
		default:
			page := make([]byte, c.pages[0].size)
			if _, err := c.file.ReadAt(page, c.pages[0].offset); err != nil {
				return err
			}
			c.pages = c.pages[1:]
			c.Reset(page)
		}
	}
}

func comparePartitions(a, b *replicaCursor) int {
	return cmp.Or(cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key))
}

func compareRows(a, b *replicaCursor) int { return bytes.Compare(a.Clustering, b.Clustering) }

// replicaMerge merges the replicas of one token range as a read would. It holds one page of each in memory.
type replicaMerge struct {
	cursors []*replicaCursor
	now     int64 // unix seconds
	emit    func(page []byte) error
	rows    int64 // live ones so far
	out     row.PageWriter

	// Reused from row to row.
	first            []*replicaCursor
	fragments        [][]byte
	merged, shadowed []byte
}

// mergeReplicas counts the rows that are live in the merge of some replicas, and gives them to emit in pages. Each replica
// is a list of pages in file, in the order of a scan.
func mergeReplicas(file io.ReaderAt, replicas [][]savedPage, now int64, emit func(page []byte) error) (rows int64, err error) {
	m := replicaMerge{now: now, emit: emit}
	m.out.Reset(nil)
	for _, pages := range replicas {
		c := &replicaCursor{file: file, pages: pages}
		if err := c.advance(); err != nil {
			return 0, err
		}
		m.cursors = append(m.cursors, c)
	}
	for m.findFirst(row.PagePartition, comparePartitions) {
		if err := m.mergePartition(); err != nil {
			return 0, err
		}
	}
	if m.rows == 0 {
		return 0, nil
	}
	return m.rows, emit(m.out.Finish(nil))
}

// findFirst sets m.first to the cursors that are at the first partition or row, and reports whether there are any.
func (m *replicaMerge) findFirst(event row.Event, compare func(a, b *replicaCursor) int) bool {
	m.first = m.first[:0]
	for _, c := range m.cursors {
		if c.event != event {
			continue
		}
		order := 0
		if len(m.first) > 0 {
			order = compare(c, m.first[0])
		}
		if order < 0 {
			m.first = m.first[:0]
		}
		if order <= 0 {
			m.first = append(m.first, c)
		}
	}
	return len(m.first) > 0
}

// takeFirst collects the distinct headers or rows of m.first in m.fragments, and advances those cursors.
func (m *replicaMerge) takeFirst() error {
	m.fragments = m.fragments[:0]
	for _, c := range m.first {
		fragment := c.HeaderBytes
		if c.event == row.PageRow {
			fragment = c.Row
		}
		if len(m.fragments) == 0 || !bytes.Equal(fragment, m.fragments[0]) {
			m.fragments = append(m.fragments, fragment)
		}
		if err := c.advance(); err != nil {
			return err
		}
	}
	return nil
}

// mergePartition merges the partition of m.first. Only the cursors that have it get to a row meanwhile.
func (m *replicaMerge) mergePartition() error {
	token, key := m.first[0].Token, m.first[0].Key
	if err := m.takeFirst(); err != nil {
		return err
	}
	encoded, err := row.MergeHeaders(nil, m.fragments...)
	if err != nil {
		return err
	}
	header, err := row.DecodeHeader(encoded)
	if err != nil {
		return err
	}
	m.out.Partition(token, key, nil)
	if header.Static.LiveAt(m.now) {
		if err := m.countRow(token, key); err != nil {
			return err
		}
		static := row.Header{Deletion: row.NoDeletion, Static: header.Static}
		m.out.Partition(token, key, static.Append(nil))
	}
	for m.findFirst(row.PageRow, compareRows) {
		clustering := m.first[0].Clustering
		cells, err := m.mergeRow(header.Covering(clustering))
		if err != nil {
			return err
		}
		if !cells.LiveAt(m.now) {
			continue
		}
		if err := m.countRow(token, key); err != nil {
			return err
		}
		m.out.Row(clustering, cells)
	}
	return nil
}

// mergeRow merges the row of m.first under the deletion that covers it. The result is valid until the next call.
func (m *replicaMerge) mergeRow(deletion int64) (cells row.View, err error) {
	if err := m.takeFirst(); err != nil {
		return nil, err
	}
	if m.merged, err = row.Merge(m.merged[:0], m.fragments...); err != nil || deletion == row.NoDeletion {
		return m.merged, err
	}
	m.shadowed = row.Shadow(m.shadowed[:0], m.merged, deletion)
	return m.shadowed, nil
}

// countRow counts a live row of a partition, and begins a new page for it if the last is full.
func (m *replicaMerge) countRow(token vnodes.Token, key []byte) error {
	m.rows++
	if m.out.Len() < pageBytes {
		return nil
	}
	page := m.out.Finish(nil)
	err := m.emit(page)
	m.out.Reset(page)
	m.out.Partition(token, key, nil)
	return err
}

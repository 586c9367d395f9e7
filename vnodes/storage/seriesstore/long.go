package seriesstore

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// A chunk costs some 60 bytes and a seek, however few rows it has. So where a series has few rows in a window, they
// share long chunks with those of its other such windows in the period. When a window gets more, its rows move out.
var (
	// A window is sparse with sparseRows, and with as many more as make sparseRate rows in a whole window. So a series that
	// is written often has chunks in its window from the first minutes on.
	sparseRows  = sizes.Vary("seriesstore.sparseRows", 16, 1)
	sparseRate  = series.FullRows / 2
	sparseBytes = sizes.Vary("seriesstore.sparseBytes", 64<<10, 64)
)

// findLongChunks notes whether a table that is being opened has any.
func (st *Tables) findLongChunks(s *Table) error {
	it, err := lend.Iter(st.store.DB().NewIter(&pebble.IterOptions{
		LowerBound: AppendArea(nil, s.id, FirstPeriod), UpperBound: AppendArea(nil, s.id, FirstWindow),
	}))

	if err != nil {
		return err
	}
	s.long.Store(it.First())
	return it.Close()
}

// isSparse is about all rows that a series has in a window.
func (p *packer) isSparse(rows []row.Entry) bool {
	a, b := p.def.TimeAt(rows[0].Clustering), p.def.TimeAt(rows[len(rows)-1].Clustering)
	share := float64(max(a, b)-min(a, b)) / float64(p.def.Window)
	return len(rows) <= sparseRows+int(share*float64(sparseRate)) && series.RowBytes(rows) <= sparseBytes && p.def.Extended
}

// mergeIntoPeriod writes ascending rows of one period. The series has no chunks in their windows, but for long ones.
func (p *packer) mergeIntoPeriod(rows []row.Entry) (err error) {
	first, last := p.windowOf(rows[0]), p.windowOf(rows[len(rows)-1])
	if p.s.long.Load() {
		if rows, err = p.withLongChunks(rows, first, last); err != nil {
			return err
		}
	}
	sparse := rows[:0]
	for len(rows) > 0 {
		a, some := p.firstWindowOf(rows)
		if rows = rows[len(some):]; a < first || a > last || p.isSparse(some) { // of the outer ones, some rows may be missing here
			sparse = append(sparse, some...)
			continue
		}
		p.enter(a)
		if err := p.putFulls(some, p.def.Desc); err != nil {
			return err
		}
	}
	if len(sparse) == 0 {
		return nil
	}
	p.s.long.Store(true)
	p.enter(first.Period())
	return p.putFulls(sparse, p.def.Desc)
}

// withLongChunks deletes the series' long chunks that reach into some windows, and a short one on each side of them. It
// returns their rows, merged with others.
func (p *packer) withLongChunks(rows []row.Entry, first, last Area) ([]row.Entry, error) {
	it, c := p.fulls, &p.chunk
	p.old, p.oldArena = p.old[:0], p.oldArena[:0]
	var before []byte // the key of the chunk before the windows, if it is short
	ok := p.seekIn(first.Period())
	for ; ok && p.windowOf(row.Entry{Clustering: it.Key()[len(p.prefix):]}) < first; ok = p.nextIn() {
		if err := openAt(it, c); err != nil {
			return nil, err
		}
		if before = nil; isShort(c) {
			before = bytes.Clone(it.Key())
		}
	}
	if before != nil && it.Error() == nil {
		ok = it.SeekGE(before)
	}
	for behind := false; ok && !behind; ok = p.nextIn() {
		err := openAt(it, c)
		behind = min(WindowAt(p.def, c.MinTime), WindowAt(p.def, c.MaxTime)) > last
		if err == nil && (!behind || isShort(c)) {
			p.old, p.oldArena, err = c.AppendRows(p.old, p.oldArena, 0, c.Rows, row.NoDeletion)
			_ = p.batch.Delete(it.Key(), nil) // a chunk with the same last key is set behind this
		}
		if err != nil {
			return nil, err
		}
	}
	if len(p.old) == 0 || it.Error() != nil {
		return rows, it.Error()
	}
	p.old = append(p.old, rows...)
	return series.Merged(p.old)
}

// nextIn goes to the series' next chunk in the area under prefix.
func (p *packer) nextIn() bool { return p.fulls.Next() && bytes.HasPrefix(p.fulls.Key(), p.prefix) }

// openAt opens the chunk under an iterator.
func openAt(it lend.Iterator, c *series.Chunk) error {
	stored, err := it.ValueAndErr()
	if err != nil {
		return err
	}
	return c.Open(stored)
}

// trimPeriod takes the expired rows out of the long chunks of the period that has the cut-off.
func (p *packer) trimPeriod() (err error) {
	period := WindowAt(p.def, p.def.Cutoff).Period()
	it, err := lend.Iter(p.owner.store.DB().NewIter(&pebble.IterOptions{
		LowerBound: AppendArea(nil, p.s.id, period), UpperBound: AppendArea(nil, p.s.id, period+1),
	}))

	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		if err = openAt(it, &p.chunk); err == nil && p.chunk.MinTime < p.def.Cutoff {
			err = p.trimChunk(it.Key())
		}
		if err == nil && p.batch.Len() >= packBytes {
			err = p.commit(nil)
		}
	}
	if err = errors.Join(err, it.Close()); err != nil || p.batch.Empty() {
		return err
	}
	return p.commit(nil)
}

// trimChunk replaces the open chunk.
func (p *packer) trimChunk(key []byte) error {
	from, to, err := p.chunk.Between(p.def.Cutoff, p.chunk.MaxTime)
	if err == nil {
		p.old, p.oldArena, err = p.chunk.AppendRows(p.old[:0], p.oldArena[:0], from, to, row.NoDeletion)
	}
	if err != nil {
		return err
	}
	_ = p.batch.Delete(key, nil) // batches that are not indexed take anything
	p.prefix = append(p.prefix[:0], key[:keys.Split(key)+1]...)
	return p.putFulls(p.old, false)
}

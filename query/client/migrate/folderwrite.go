package migrate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/sstable"
)

// fileChunkRows is enough rows for two batches of every writer.
var fileChunkRows = 2 * writers * batchRows

// fileWriter writes merged SSTables into a table.
//
//  1. Cells and tombstones carry their own timestamps, so their batches may arrive in any order.
//  2. Lists and counters are read before they are written. That happens after all tombstones that cover them have
//     been written: chunks are written one after the other, and within a chunk the batches go first.
//  3. At most two chunks are in memory: one is filled while the other is written.
type fileWriter struct {
	m        *migration
	t        *source
	wasEmpty bool // the table had no rows, so deleted ranges have nothing to delete

	chunks chan []*fileRow
	chunk  []*fileRow
	size   int

	// The rows that the table has in the current partition, read from the partition's first deleted range on.
	existing *cells.Rows
	next     *cells.Row
}

// fileRow is what is written for a row of the files, or for a deleted partition.
type fileRow struct {
	rowWrite
	live    bool
	fragile *cells.Row // its lists or counters
}

func (w *fileWriter) writeAll(ctx context.Context, files *merger) error {
	w.chunks = make(chan []*fileRow)
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error {
		for chunk := range w.chunks {
			if err := w.writeChunk(running, chunk); err != nil {
				return err
			}
		}
		return nil
	})
	group.Go(func() error {
		defer close(w.chunks)
		for running.Err() == nil {
			e, err := files.next()
			if e == nil || err != nil {
				return cmp.Or(err, w.flush(running))
			}
			if err := w.take(running, e); err != nil {
				return err
			}
		}
		return nil
	})
	err := group.Wait()
	return cmp.Or(context.Cause(ctx), err)
}

func (w *fileWriter) add(ctx context.Context, r *fileRow) error {
	w.chunk, w.size = append(w.chunk, r), w.size+r.size()+r.row.Size()
	if len(w.chunk) < fileChunkRows && w.size < 2*chunkBytes {
		return nil
	}
	return w.flush(ctx)
}

func (w *fileWriter) flush(ctx context.Context) error {
	select {
	case w.chunks <- w.chunk:
		w.chunk, w.size = nil, 0
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// stamp returns the timestamp to write, and raises the table's watermark to it.
func (w *fileWriter) stamp(timestamp int64) int64 {
	timestamp = w.m.stamp(w.t.Table, timestamp)
	if timestamp > w.t.watermark && plausible(timestamp) {
		w.t.watermark = timestamp
	}
	return timestamp
}

func (w *fileWriter) take(ctx context.Context, e *entry) error {
	if e.starts {
		w.existing, w.next = nil, nil
		return w.delete(ctx, &cells.Row{Key: e.key}, e.deleted)
	}
	if err := w.clearRange(ctx, e); err != nil || e.row == nil {
		return err
	}
	now := time.Now().Unix()
	r := &fileRow{rowWrite: rowWrite{row: e.name(w.t.Table), change: cells.Change{Now: now}}}
	row := w.m.liveRow(w.t.Table, e, now)
	if row != nil {
		r.row, r.live = row, true
		var plain *cells.Row
		if plain, r.fragile = splitFragile(w.t.Table, row); plain != nil {
			r.change = w.t.writer.Change(plain, nil, 0)
		}
		w.stamp(row.Marker.Time)
		for i := range row.Cells {
			w.stamp(row.Cells[i].Time)
		}
	}
	if !w.t.Counter {
		w.tombstones(r, e.row, now)
	}
	return w.add(ctx, r)
}

// splitFragile separates the cells that can't be written twice, lists and counters, from the others.
func splitFragile(t *cells.Table, row *cells.Row) (plain, fragile *cells.Row) {
	inList := func(c cells.Cell) bool { return isList(t.Columns[c.Column].Type) }
	switch {
	case t.Counter:
		return nil, row
	case !slices.ContainsFunc(row.Cells, inList):
		return row, nil
	}
	others, lists := *row, *row
	others.Cells = slices.DeleteFunc(slices.Clone(row.Cells), inList)
	lists.Cells = slices.DeleteFunc(slices.Clone(row.Cells), func(c cells.Cell) bool { return !inList(c) })
	lists.Marker, lists.Partial = cells.Marker{Known: true}, true
	return &others, &lists
}

// delete adds the tombstone of a partition or a row, if there is one.
func (w *fileWriter) delete(ctx context.Context, at *cells.Row, timestamp int64) error {
	if timestamp == sstable.None || w.t.Counter {
		return nil
	}
	r := &fileRow{rowWrite: rowWrite{row: at, change: cells.Change{Now: time.Now().Unix()}}}
	w.t.writer.Delete(&r.change, at, w.stamp(timestamp))
	return w.add(ctx, r)
}

// tombstones adds a row's deletions. An expired cell deletes older ones too.
func (w *fileWriter) tombstones(r *fileRow, merged *mergedRow, now int64) {
	if merged.deleted != sstable.None {
		w.t.writer.Delete(&r.change, r.row, w.stamp(merged.deleted))
	}
	for _, c := range merged.covers {
		w.t.writer.DeleteCell(&r.change, r.row, &cells.Cell{Column: c.Column, Time: w.stamp(c.Time)})
	}
	for _, c := range merged.cells {
		if c.Value != nil && !expired(c.End, now) {
			continue
		}
		if timestamp := w.stamp(c.Time); !isList(w.t.Columns[c.Column].Type) { // CQL can't name a list's element by its path
			w.t.writer.DeleteCell(&r.change, r.row, &cells.Cell{Column: c.Column, Path: c.Path, Time: timestamp})
		}
	}
}

// clearRange deletes the table's rows between the entry before and this one, if a range deletion covers them. CQL has
// no single statement for every range that an SSTable can have.
func (w *fileWriter) clearRange(ctx context.Context, e *entry) (err error) {
	w.stamp(e.ranges)
	if w.wasEmpty || w.t.Counter || w.existing == nil && e.row != nil {
		return nil
	}
	if w.existing == nil {
		w.existing = w.t.have.Partition(&cells.Row{Key: e.key})
		w.next, err = w.existing.Next(ctx)
	}
	for ; err == nil && w.next != nil; w.next, err = w.existing.Next(ctx) {
		if w.next.Statics {
			continue
		}
		if comparePositions(w.t.Table, position{values: w.next.Clustering}, e.at) > 0 {
			return nil
		}
		key := &cells.Row{Key: e.key, Clustering: make([][]byte, len(w.next.Clustering))}
		for i, value := range w.next.Clustering {
			key.Clustering[i] = slices.Clone(value) // or the chunk would keep the whole page
		}
		if err := w.delete(ctx, key, e.ranges); err != nil {
			return err
		}
	}
	return err
}

func (w *fileWriter) writeChunk(ctx context.Context, chunk []*fileRow) error {
	writes := make([]*rowWrite, len(chunk))
	for i, r := range chunk {
		writes[i] = &r.rowWrite
	}
	if err := inParallel(ctx, writers, w.m.batchTasks(w.t, writes)); err != nil {
		return err
	}
	var tasks []func(context.Context) error
	for _, r := range chunk {
		if r.fragile != nil && !r.rejected {
			tasks = append(tasks, func(ctx context.Context) error {
				wanted := func(context.Context) (*cells.Row, error) { return r.fragile, nil }
				_, err := w.t.writer.Bring(ctx, w.m.to, w.t.have, r.fragile, r.row.Newest(), wanted)
				return w.m.reject(w.t, &r.rowWrite, err)
			})
		}
	}
	if err := inParallel(ctx, writers, tasks); err != nil {
		return err
	}
	for _, r := range chunk {
		if r.live {
			w.m.meter.read(!r.rejected)
		}
	}
	return nil
}

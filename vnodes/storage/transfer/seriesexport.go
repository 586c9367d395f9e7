package transfer

import (
	"cmp"
	"context"
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesread"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The SSTable of a series table is that of an ordinary table (export.go), except that a chunk which nothing overlaps
// or deletes may be one entry, under the key of its last row. Its value begins with a byte that begins no row:
//
//	| sortedChunk | series.Chunk |
//
// The receiver decodes the chunks and writes their rows, so it packs them with whatever it was sent meanwhile.
const sortedChunk = 0xFF

// chunkShare of a file's bytes may be chunks, which take their receiver much longer than as many bytes of rows.
const chunkShare = 8

// exportSeries is Export of a series table.
func (e Transfers) exportSeries(ctx context.Context, spec storeapi.ReadSpec, dst []byte) (file []byte, stop *row.Position, err error) {
	spec.ByteLimit = max(1, cmp.Or(spec.ByteLimit, storeapi.DefaultByteLimit)/chunkShare)
	file, err = appendSorted(dst, exportCodec(e.Tables.Load(), spec.Storage), func(add func(key, value []byte) error) (err error) {
		_, stop, err = seriesread.Reader{Store: e.Store}.ReadPieces(ctx, &spec, &seriesExport{id: spec.Storage, add: add})
		return err
	})
	return file, stop, err
}

// seriesExport adds pieces to an SSTable.
type seriesExport struct {
	id         row.StorageID
	add        func(key, value []byte) error
	key, value []byte
	prefix     int // the length of the partition's part of key
}

func (x *seriesExport) Series(token vnodes.Token, key, header []byte, _ bool) error {
	x.key = keys.AppendPrefix(x.key[:0], x.id, token, key)
	if x.prefix = len(x.key); len(header) == 0 {
		return nil
	}
	return x.add(append(x.key, keys.MarkerHeader), header)
}

func (x *seriesExport) Takes(int, []byte, []byte) bool { return true }

func (x *seriesExport) entry(clustering []byte, value []byte) error {
	x.key = append(append(x.key[:x.prefix], keys.MarkerRow), clustering...)
	return x.add(x.key, value)
}

// Chunk leaves the write times as they are: the receiver's reads raise them to the same horizon.
func (x *seriesExport) Chunk(_ *series.Chunk, stored, last []byte, _ int64) error {
	x.value = append(append(x.value[:0], sortedChunk), stored...)
	return x.entry(last, x.value)
}

func (x *seriesExport) Rows(rows []row.Entry) (err error) {
	for i := 0; i < len(rows) && err == nil; i++ {
		err = x.entry(rows[i].Clustering, rows[i].Fragment)
	}
	return err
}

// checkSortedPoints checks the value of a row's key in the SSTable of a series table.
func checkSortedPoints(value []byte) error {
	if !isSortedChunk(value) {
		return row.View(value).Check()
	}
	var c series.Chunk
	if err := c.Open(value[1:]); err != nil {
		return err
	}
	return c.Verify()
}

func isSortedChunk(value []byte) bool { return len(value) > 0 && value[0] == sortedChunk }

// applySeriesTable writes the rows of a checked file of a series table.
func (e Transfers) applySeriesTable(ctx context.Context, id row.StorageID, table []byte) error {
	var (
		w     series.BatchWriter
		chunk series.Chunk
		rows  []row.Entry
		arena []byte
	)
	w.Reset(id)
	task, most := sched.Begin(ctx), e.bulkWriteBytes()
	defer task.End()
	flush := func() error {
		task.Pause()
		defer task.Resume()
		task.Disk(len(w.Sections))
		done := make(chan error, 1)
		e.ApplySeries([]series.Batch{w.Batch}, func(err error) { done <- err })
		defer w.Reset(id)
		return <-done
	}
	err := eachOperand(table, func(key, value []byte) (err error) {
		task.Checkpoint()
		token, partition, n := keys.Parse(nil, key)
		if key[n] == keys.MarkerHeader {
			header := operandMutation(key, value)
			return e.ApplyParts(header.Split(nil))
		}
		if !isSortedChunk(value) {
			rows = append(rows[:0], row.Entry{Clustering: key[n+1:], Fragment: value})
		} else if err = chunk.Open(value[1:]); err == nil {
			rows, arena, err = chunk.AppendRows(rows[:0], arena[:0], 0, chunk.Rows, row.NoDeletion)
		}
		for i := 0; i < len(rows) && err == nil; i++ {
			if len(rows[i].Fragment) > limits.Part/4 { // it may have outgrown one write
				large := row.Mutation{Storage: id, Token: token, Key: partition, Rows: rows[i : i+1]}
				err = e.ApplyParts(large.Split(nil))
				continue
			}
			w.Series(token, partition, nil) // for each row: it cuts long sections
			if w.Row(rows[i].Clustering, rows[i].Fragment); len(w.Sections) >= most {
				err = flush()
			}
		}
		return err
	})
	if err == nil && len(w.Sections) > 0 {
		err = flush()
	}
	if err != nil {
		return fmt.Errorf("storage: write the streamed points of storage id %d: %w", id, err)
	}
	return nil
}

package blobfiles

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// A table has about tablePieces pieces, each of one to maxPieceMemTables memtables. A compaction reaches beyond both
// ends of its piece, so smaller pieces waste writes.
const (
	tablePieces       = 16
	maxPieceMemTables = 16
)

// blobSpace is the bytes of some SSTables with the rows that they refer to, and their part of the garbage in blob files.
// An overwritten row counts as live until a compaction drops its reference.
type blobSpace struct{ live, garbage int64 }

func (s *blobSpace) share() float64 { return float64(s.garbage) / float64(max(s.live, 1)) }

func (s *blobSpace) add(other blobSpace) {
	s.live += other.live
	s.garbage += other.garbage
}

// blobTable is an ordinary table with blob files.
type blobTable struct {
	blobSpace
	id     row.StorageID
	pieces []*blobPiece // in key order
}

func (t *blobTable) deeperThan(depth int) []*blobPiece {
	return slices.DeleteFunc(slices.Clone(t.pieces), func(p *blobPiece) bool { return p.depth <= depth })
}

// blobPiece is adjacent SSTables of the last level, and those above that end among them.
type blobPiece struct {
	blobSpace
	span   pebble.KeyRange
	bottom []pebble.KeyRange // the SSTables of the last level
	depth  int               // the most blob files that one of those refers to
	oldest uint64            // the lowest number among those that refer to any; 0: none
}

// surveyedFile is an SSTable.
type surveyedFile struct {
	blobSpace
	span       pebble.KeyRange
	bottom     bool
	number     uint64
	references []direct.Reference
}

// survey measures the ordinary tables that have blob files. It reads no file.
func (r *blobRewriter) survey(ctx context.Context) (map[row.StorageID]*blobTable, error) {
	levels, err := r.DB.SSTables()
	if err != nil {
		return nil, err
	}
	task := sched.Begin(ctx)
	defer task.End()
	tables, files := r.Tables.Load(), map[row.StorageID][]surveyedFile{}
	for level := range levels {
		for i := range levels[level] {
			task.Checkpoint()
			f := &levels[level][i].TableInfo
			id := keys.TableOfBound(f.Smallest.UserKey)
			if !isOrdinary(tables, tables.Get(id)) {
				continue
			}
			_, upper := keys.TableSpan(id)
			end := keys.EarlierEnd(append(bytes.Clone(f.Largest.UserKey), 0), upper)
			files[id] = append(files[id], surveyedFile{
				blobSpace: blobSpace{live: int64(f.Size)}, span: pebble.KeyRange{Start: f.Smallest.UserKey, End: end},
				bottom: level == core.LastLevel, number: uint64(f.FileNum), references: direct.References(f),
			})
		}
	}
	surveyed := map[row.StorageID]*blobTable{}
	for id, list := range files {
		if !slices.ContainsFunc(list, func(f surveyedFile) bool { return len(f.references) > 0 }) {
			continue
		}
		if err := r.addBlobSpace(&task, list); err != nil {
			return nil, err
		}
		surveyed[id] = inPieces(id, list, r.MemTableSize)
	}
	return surveyed, nil
}

// addBlobSpace divides the bytes of each blob file among the SSTables that refer to it.
func (r *blobRewriter) addBlobSpace(task *sched.Task, files []surveyedFile) error {
	spaces := map[uint64]*blobSpace{}
	for i := range files {
		task.Checkpoint()
		for _, ref := range files[i].references {
			if spaces[ref.File] == nil {
				size, err := r.blobSize(ref.File)
				if err != nil {
					return err
				}
				spaces[ref.File] = &blobSpace{garbage: size}
			}
			spaces[ref.File].add(blobSpace{live: ref.Bytes, garbage: -ref.Bytes - 1}) // Bytes is rounded down
		}
	}
	for i := range files {
		task.Checkpoint()
		for _, ref := range files[i].references {
			files[i].add(blobSpace{live: ref.Bytes, garbage: int64(float64(ref.Bytes) * max(spaces[ref.File].share(), 0))})
		}
	}
	return nil
}

// blobSize returns the size of a blob file, or 0 if it has been deleted.
func (r *blobRewriter) blobSize(number uint64) (int64, error) {
	if size, ok := r.sizes.Load(number); ok {
		return size.(int64), nil
	}
	info, err := r.FS.Stat(r.BlobPath(number))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	r.sizes.Store(number, info.Size())
	return info.Size(), nil
}

// inPieces divides the SSTables of a table.
func inPieces(id row.StorageID, files []surveyedFile, memTable int64) *blobTable {
	t := &blobTable{id: id}
	for i := range files {
		t.add(files[i].blobSpace)
	}
	slices.SortFunc(files, func(a, b surveyedFile) int { return bytes.Compare(a.span.End, b.span.End) })
	size := min(max(t.live/tablePieces, memTable), maxPieceMemTables*memTable)
	piece, left := &blobPiece{}, t.live
	piece.span.Start, _ = keys.TableSpan(id)
	for _, f := range files {
		piece.add(f.blobSpace)
		piece.span.End = f.span.End
		if f.bottom {
			piece.bottom, piece.depth = append(piece.bottom, f.span), max(piece.depth, len(f.references))
		}
		if f.bottom && len(f.references) > 0 && (piece.oldest == 0 || f.number < piece.oldest) {
			piece.oldest = f.number
		}
		left -= f.live
		if f.bottom && piece.live >= size && left >= size/2 && !bytes.Equal(f.span.End, files[len(files)-1].span.End) {
			t.pieces = append(t.pieces, piece)
			piece = &blobPiece{span: pebble.KeyRange{Start: f.span.End}}
		}
	}
	t.pieces = append(t.pieces, piece)
	return t
}

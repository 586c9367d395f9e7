package blobfiles

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

const (
	// maxBlobDepth is how many blob files an SSTable may refer to before its rows are rewritten in key order.
	maxBlobDepth = 256
	// rewriteGarbage is the garbage in a table's blob files, for each live byte, from which pieces are rewritten.
	rewriteGarbage = 0.25
	// urgentGarbage is the same for Pebble's own compactions, which under full load leave no turn to the rewriter's.
	urgentGarbage = 0.35
	// surveyPause is the least time after a survey that found nothing to do.
	surveyPause = 2 * time.Second
	// urgencyLook is how often the rewriter checks for urgentGarbage while it waits for a compaction.
	urgencyLook = 5 * time.Second
)

// blobRewriter bounds the garbage and the depth of ordinary tables' blob files. It compacts one piece
// of a table at a time, and has that compaction copy the live rows to new blob files, in key order.
//
// A blob file is deleted when all pieces that share it are rewritten. Each rewrite leaves more garbage to its
// neighbours, so always taking the piece with the most garbage finishes one region before it begins another.
type blobRewriter struct {
	*core.Store
	owner  *Blobs
	depth  int                             // maxBlobDepth, but for tests
	look   chan struct{}                   // wakes rewriteDue, capacity 1
	states map[row.StorageID]*rewriteState // only rewriteDue uses it

	sizes     sync.Map // number of a blob file (uint64) -> its bytes (int64)
	wanted    sync.Map // of *pebble.KeyRange; see want
	running   atomic.Int32
	rewritten atomic.Uint64 // bytes
}

// rewriteState is what the rewriter remembers of a table.
type rewriteState struct {
	ordering bool   // all deep pieces are being rewritten
	tried    uint64 // blobPiece.oldest of the last rewrite
}

// Want makes compactions of a span into the last level copy their rows, until the result is called.
func (bs *Blobs) Want(span pebble.KeyRange) (done func()) {
	bs.rewriter.wanted.Store(&span, nil)
	return func() { bs.rewriter.wanted.Delete(&span) }
}

// wants reports whether an input of a compaction overlaps a wanted span.
func (r *blobRewriter) wants(inputs []pebble.LevelInfo) bool {
	for key := range r.wanted.Range {
		span := key.(*pebble.KeyRange)
		for _, level := range inputs {
			if slices.ContainsFunc(level.Tables, func(f pebble.TableInfo) bool {
				return bytes.Compare(f.Smallest.UserKey, span.End) < 0 && bytes.Compare(span.Start, f.Largest.UserKey) <= 0
			}) {
				return true
			}
		}
	}
	return false
}

// rewriteDue rewrites one piece of each table that needs it. It runs after compactions, its own too.
func (r *blobRewriter) rewriteDue(ctx context.Context, _ *background.Run) error {
	if r.Format.Load() < storefile.RowBlobFormat || r.Failed.Load() != nil {
		return nil
	}
	// Pebble announces the end of a compaction before it lists the new files. Metrics waits for its lock, and so for that.
	begun := time.Now()
	if r.DB.Metrics().BlobFiles.LiveCount == 0 {
		return nil
	}
	wasFull := r.Space.Full.Load()
	tables, failed := r.survey(ctx)
	pause := min(max(reclaimSpacing*time.Since(begun), surveyPause), reclaimPause)
	maps.DeleteFunc(r.states, func(id row.StorageID, _ *rewriteState) bool { return tables[id] == nil })
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		t, state := tables[id], cmp.Or(r.states[id], &rewriteState{})
		r.states[id] = state
		switch piece := r.duePiece(t, state); {
		case piece == nil:
		case piece.oldest != 0 && piece.oldest == state.tried: // the last rewrite left that SSTable, as a snapshot can cause
			state.tried = 0
			background.Signal(r.look)
			pause = reclaimPause
		case r.hasRoom(t):
			state.tried = piece.oldest
			failed, pause = errors.Join(failed, r.rewrite(ctx, t.id, piece)), 0
		case t.share() > rewriteGarbage:
			failed = errors.Join(failed, r.owner.emptySparse(ctx, id, rewriteGarbage/2))
			if !wasFull {
				pause = reclaimPause
			}
		}
	}
	if failed = r.UnlessEnding(failed); failed != nil {
		r.Logger.Warn("storage: cannot free the space of deleted rows yet", "err", failed)
		pause = reclaimPause
		background.Signal(r.look)
	}
	return errors.Join(failed, r.rest(ctx, pause, wasFull))
}

// rest sleeps between two passes. It ends early if the disk has filled up since the last one, because writes are then
// refused, and the next pass may use the reserve.
func (r *blobRewriter) rest(ctx context.Context, pause time.Duration, wasFull bool) error {
	for ; pause > 0 && (wasFull || !r.Space.Full.Load()); pause -= surveyPause {
		if err := background.Sleep(ctx, min(pause, surveyPause)); err != nil {
			return err
		}
	}
	return nil
}

// duePiece returns the piece of a table to rewrite next, or nil.
//
// A growing table becomes too deep everywhere at about the same time. All of it is then rewritten, because stopping
// halfway would leave the old files half used. A table with garbage may get twice as deep: its rewrites will come anyway.
func (r *blobRewriter) duePiece(t *blobTable, state *rewriteState) *blobPiece {
	begins := t.share() < rewriteGarbage/4 && len(t.deeperThan(r.depth)) > 0
	pieces := t.deeperThan(r.depth / 2)
	state.ordering = (state.ordering || begins) && len(pieces) > 0
	switch {
	case r.decideReturn(t) && len(t.deeperThan(0)) > 0:
		pieces = t.deeperThan(0)
	case state.ordering:
	case t.share() > rewriteGarbage && t.garbage >= r.MemTableSize/selectedShare:
		pieces = t.pieces
	default:
		pieces = t.deeperThan(2 * r.depth)
	}
	if len(pieces) == 0 {
		return nil
	}
	return slices.MaxFunc(pieces, func(a, b *blobPiece) int { return cmp.Compare(a.share(), b.share()) })
}

// hasRoom reports whether the disk takes the pieces that must be rewritten before the blob files of a flush are deleted.
// Such a file spans about an eighth of its table, and relocationRoom is half of the spare space.
// While the disk counts as full, compactions copy no rows, even if more than the reserve is free.
func (r *blobRewriter) hasRoom(t *blobTable) bool {
	return !r.Space.Full.Load() && r.owner.relocationRoom(t.id) >= min(t.live, int64(r.depth)*r.MemTableSize)/8
}

// RewriteTable leaves a table's blob files without garbage and, if the disk has room, in key order.
// REQUIRES: the table was just compacted.
func (bs *Blobs) RewriteTable(ctx context.Context, id row.StorageID) error {
	if bs.Format.Load() < storefile.RowBlobFormat {
		return nil
	}
	r := &bs.rewriter
	tables, err := r.survey(ctx)
	t := tables[id]
	if t == nil || t.garbage == 0 && len(t.deeperThan(1)) == 0 {
		return err
	}
	for _, piece := range t.pieces {
		if !r.hasRoom(t) {
			return r.owner.emptySparse(ctx, id, 0)
		}
		if err := r.rewrite(ctx, id, piece); err != nil {
			return err
		}
	}
	return nil
}

// rewrite copies the live rows of a piece to new files.
func (r *blobRewriter) rewrite(ctx context.Context, id row.StorageID, p *blobPiece) error {
	for _, file := range p.bottom {
		if err := r.Touch(file); err != nil {
			return err
		}
	}
	r.running.Add(1)
	defer r.running.Add(-1)
	defer r.owner.Want(p.span)()
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { r.watchUrgency(watching, id) })
	defer watcher.Wait()
	defer stop()
	if err := r.CompactSpan(ctx, p.span.Start, p.span.End); err != nil {
		return err
	}
	r.rewritten.Add(uint64(p.live))
	return nil
}

// watchUrgency wants the worse pieces of a table whenever the table has urgentGarbage, until ctx ends.
func (r *blobRewriter) watchUrgency(ctx context.Context, id row.StorageID) {
	for err := background.Sleep(ctx, urgencyLook); err == nil; {
		var wants []func()
		begun := time.Now()
		tables, _ := r.survey(ctx) // rewriteDue reports errors
		if t := tables[id]; t != nil && t.share() > urgentGarbage {
			for _, p := range t.pieces {
				if p.share() >= t.share() {
					wants = append(wants, r.owner.Want(p.span))
				}
			}
		}
		err = background.Sleep(ctx, max(urgencyLook, reclaimSpacing*time.Since(begun)))
		for _, done := range wants {
			done()
		}
	}
}

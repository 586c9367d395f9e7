package seriesstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// When the packer works. It packs a head when that is ripe, or the largest one when all heads together take half of their
// limit. It settles a table, which leaves only full chunks, when writes pause, and at the latest after settleEvery.
const (
	// After shortPause a table is settled if that rewrites no more rows than were written, and after longPause anyway. A
	// sender's interval between two batches must not have every series' last chunk rewritten each time.
	shortPause  = 5 * time.Second
	longPause   = 2 * time.Minute
	settleEvery = time.Hour
	// packRetry is the packer's wait after an error.
	packRetry = time.Second
)

// ripeRows is the least that is packed for its own sake: each pack leaves a range deletion in Pebble.
var ripeRows = sizes.Vary("seriesstore.ripeRows", 32<<10, 2)

// isRipe reports whether a head's series fill a chunk each, on average, or one is long: a read sorts its rows.
func isRipe(h *series.Head) bool {
	return h != nil && (h.Rows() >= max(ripeRows, h.Series()*series.FullRows) || h.Longest() >= 4*ripeRows)
}

const packerJob = "series_compaction"

// setUrgency gives the packer a larger share as the heads fill, and the largest when they are half full.
func (st *Tables) setUrgency() {
	st.options.Jobs.Scheduler().SetUrgency(packerJob, int(2*sched.MaxUrgency*st.room.bytes.Load()/max(st.room.limit, 1)))
}

// packer returns the job that packs heads.
func (st *Tables) packer() background.Job {
	failing := false
	step := func(ctx context.Context, run *background.Run) error {
		st.setUrgency()
		defer st.setUrgency()
		wait, failure := st.packDue(ctx)
		st.room.announce(failure)
		err := st.store.UnlessEnding(failure)
		if err != nil && !failing {
			st.options.Logger.Warn("storage: cannot pack the rows of a series table; retrying", "err", err)
		}
		if failing = failure != nil; failing {
			wait = packRetry
		}
		if wait > 0 {
			run.After(wait)
		}
		return err
	}
	return background.Job{Name: packerJob, AtStart: true, Wake: st.look, Step: step}
}

// packDue does what is due, and returns when to look again; 0: when something is written.
func (st *Tables) packDue(ctx context.Context) (wait time.Duration, err error) {
	if err := st.store.Enter(); err != nil {
		return 0, err
	}
	defer st.store.Leave()
	var largest *Table
	var errs []error
	most := 0
	for _, s := range st.Sorted() {
		pack, settleIn, bytes := s.due(time.Now())
		switch {
		case !st.store.Knows(s.id) && !st.room.isFull():
			continue // the kinds of its columns are not known yet
		case pack || settleIn == 0:
			errs = append(errs, st.packIfDue(ctx, s))
		case bytes > most:
			largest, most = s, bytes
		}
		if errs = append(errs, st.DropWindows(ctx, s)); settleIn >= 0 {
			wait = shortPause
		}
	}
	if largest != nil && st.room.isHalfFull() {
		errs = append(errs, st.Pack(ctx, largest, false))
	}
	return wait, errors.Join(errs...)
}

// due says whether to pack the head, and in what time to settle the table; negative: it is settled.
func (s *Table) due(now time.Time) (pack bool, settleIn time.Duration, headBytes int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.head != nil {
		headBytes = s.head.Bytes()
	}
	if pack = s.frozen != nil || isRipe(s.head); s.unsettled.IsZero() {
		return pack, -1, headBytes
	}
	pause := longPause
	if s.fresh > 0 && s.fresh >= s.widest*series.FullRows/2 {
		pause = shortPause
	}
	return pack, max(0, min(s.written.Add(pause).Sub(now), s.unsettled.Add(settleEvery).Sub(now))), headBytes
}

// withTurn calls f as the only one who changes a table's chunks. A table that was dropped is no error.
func (st *Tables) withTurn(ctx context.Context, s *Table, f func(p *packer) error) (err error) {
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-s.turn }()
	p := packers.Get().(*packer)
	def := *s.def.Load()
	def.Extended = st.allowFormat4.Load()
	p.owner, p.ctx, p.s, p.def, p.batch = st, ctx, s, &def, st.store.DB().NewBatch()
	defer p.release()
	defer budget.Recover(&err, "packing a series table")
	switch err = f(p); {
	case err == nil || errors.Is(err, storeapi.ErrDropped):
		return nil
	case errors.Is(err, storeapi.ErrClosed) || errors.Is(err, storeapi.ErrDiskFull) || errors.Is(err, ctx.Err()):
		return err
	}
	return st.store.ReadError(fmt.Sprintf("pack storage id %d", s.id), err)
}

// Pack writes all rows of a table's head as chunks. With settle, no small chunk is left either, but for what is written
// meanwhile.
func (st *Tables) Pack(ctx context.Context, s *Table, settle bool) error {
	if err := st.store.AdmitSpace(); err != nil {
		return err
	}
	return st.withTurn(ctx, s, func(p *packer) error { return p.packAll(settle) })
}

// packIfDue looks again once it has the turn: whoever held it may have done the work.
func (st *Tables) packIfDue(ctx context.Context, s *Table) error {
	if err := st.store.AdmitSpace(); err != nil {
		return err
	}
	return st.withTurn(ctx, s, func(p *packer) error {
		if pack, settleIn, _ := s.due(time.Now()); pack || settleIn == 0 {
			return p.packAll(settleIn == 0)
		}
		return nil
	})
}

// DropWindows deletes the windows before a table's cut-off. Pebble then removes their files without reading them.
func (st *Tables) DropWindows(ctx context.Context, s *Table) error {
	if s.def.Load().Cutoff == s.dropped.Load() {
		return nil
	}
	return st.withTurn(ctx, s, func(p *packer) error {
		for _, span := range AreasBefore(s.id, p.def, p.def.Cutoff) {
			if err := p.dropSpan(span); err != nil {
				return err
			}
		}
		if err := p.trimPeriod(); err != nil {
			return err
		}
		s.dropped.Store(p.def.Cutoff)
		return nil
	})
}

func (p *packer) dropSpan(span pebble.KeyRange) error {
	st, ctx := p.owner, p.ctx
	it, err := lend.Iter(st.store.DB().NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End}))
	if err != nil {
		return err
	}
	some := it.First()
	if err = it.Close(); err != nil || !some {
		return err
	}
	_ = p.batch.DeleteRange(span.Start, span.End, nil) // batches that are not indexed take anything
	if err = p.commit(nil); err == nil {
		st.drops.Add(1)
		st.options.Jobs.Go(func() { _ = st.store.FreeSpan(ctx, span.Start, span.End) }) // a courtesy: compactions free it too
	}
	return err
}

// Bounds returns the bounds of a token range, which doesn't wrap, in each area of a series table that has keys.
func (st *Tables) Bounds(id row.StorageID, r vnodes.Range) (spans []pebble.KeyRange, err error) {
	_, upper := keys.TableSpan(id)
	it, err := lend.Iter(st.store.DB().NewIter(&pebble.IterOptions{LowerBound: AppendArea(nil, id, AreaHeaders), UpperBound: upper}))
	if err != nil {
		return nil, err
	}
	add := func(a Area) {
		lower, upper := AreaBounds(id, a, r)
		spans = append(spans, pebble.KeyRange{Start: lower, End: upper})
	}
	add(AreaHeaders)
	for a := AreaSmall; it.SeekGE(AppendArea(nil, id, a)); a++ {
		a = AreaOf(it.Key())
		add(a)
	}
	return spans, it.Close()
}

// DeleteRange is DeleteRange of a series table. The head is packed first: its entries are not in token order.
func (st *Tables) DeleteRange(s *Table, r vnodes.Range) error {
	return st.withTurn(context.Background(), s, func(p *packer) error {
		if err := p.packAll(false); err != nil {
			return err
		}
		b := st.store.DB().NewBatch()
		for _, part := range keys.Unwrap(r) {
			spans, err := st.Bounds(s.id, part)
			if err != nil {
				return errors.Join(err, b.Close())
			}
			for _, span := range spans {
				_ = b.DeleteRange(span.Start, span.End, nil)
			}
		}
		return st.store.Rewrite(b)
	})
}

// Size is Size of a series table, for a range that doesn't wrap. The head is not counted.
func (st *Tables) Size(id row.StorageID, r vnodes.Range) (total uint64, err error) {
	spans, err := st.Bounds(id, r)
	if r == everyToken { // one look at each file
		_, upper := keys.TableSpan(id)
		spans = []pebble.KeyRange{{Start: AppendArea(nil, id, AreaHeaders), End: upper}}
	}
	for i := 0; i < len(spans) && err == nil; i++ {
		var n uint64
		n, err = st.store.DB().EstimateDiskUsage(spans[i].Start, spans[i].End)
		total += n
	}
	return total, err
}

// TouchChunk writes a chunk or a head entry again as it is, if it is still there.
func (st *Tables) TouchChunk(s *Table, key []byte) error {
	return st.withTurn(context.Background(), s, func(p *packer) error {
		value, closer, err := lend.Value(st.store.DB().Get(key))
		if errors.Is(err, pebble.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		return errors.Join(p.batch.Set(key, value, nil), closer.Close(), p.commit(nil))
	})
}

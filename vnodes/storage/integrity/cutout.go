package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// cutStep is hit between the steps of a cut. An error ends the cut there.
var cutStep = fault.New("storage/cut-step")

// CutOutDamage removes the spans that can't be read, and rewrites the rest of the damaged files. The engine may be
// serving. damage is the result of Scrub or Examine.
//
//  1. The spans are recorded as lost. From here on, reads of them are refused.
//  2. While writers wait, a checkpoint keeps all files of the spans (cutrecord.go), and the spans are excised from all
//     levels: an unreadable block may have held the purge of older data below it.
//  3. What is left of the damaged files is compacted, so that Pebble deletes them.
//
// After an interruption, the next scrub finds what remains to be done.
func (in *Integrity) CutOutDamage(ctx context.Context, damage []Damage) error {
	if err := in.Enter(); err != nil {
		return err
	}
	defer in.Leave()
	damage = withSparingCuts(damage)
	var spans []lostspan.Span
	for _, d := range damage {
		if d.System {
			return fmt.Errorf("%w: %s held this node's identity or votes, which no other node can restore", storeapi.ErrCorrupt, d.File)
		}
		spans = append(spans, d.Spans...)
	}
	defer in.isolate(damage)()
	if len(spans) > 0 {
		if err := in.cutOut(ctx, damage, spans); err != nil {
			return fmt.Errorf("storage: remove damaged data: %w", err)
		}
	}
	ctx, stop := in.Suspects.UntilStarved(ctx)
	defer stop()
	if in.Offline && slices.ContainsFunc(damage, hasManyTokens) { // before any other compaction: see deleteTokens
		if err := in.renewReferrers(ctx, damage); err != nil {
			return in.Verdict(err)
		}
	}
	files, err := in.SSTables()
	for i := 0; err == nil && i < len(files); i++ {
		if isAmong(uint64(files[i].BackingSSTNum), damage) {
			err = in.renew(ctx, &files[i])
		}
	}
	if err == nil {
		err = in.abandon(ctx, damage)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return in.Verdict(err)
}

// Separable divides a result of Examine into what CutOutDamage can remove, and what has to stay. A cut can't split a
// damaged file that stays, so more may stay than mustStay selects.
func (in *Integrity) Separable(damage []Damage, mustStay func(Damage) bool) (cut, stays []Damage, err error) {
	cut = slices.Clone(damage)
	for before := -1; before != len(stays); {
		before = len(stays)
		cut = slices.DeleteFunc(cut, func(d Damage) bool {
			split, failed := in.splitBy(possibleCuts([]Damage{d}))
			err = errors.Join(err, failed)
			own, _ := storefile.Number(d.File) // two virtual SSTables may share a file
			isStaying := func(n uint64) bool { return isAmong(n, stays) }
			if !mustStay(d) && !slices.ContainsFunc(append(storefile.NumbersOf(split), own), isStaying) {
				return false
			}
			stays = append(stays, d)
			return true
		})
	}
	return cut, stays, err
}

// cutOut is the first two steps of CutOutDamage.
func (in *Integrity) cutOut(ctx context.Context, damage []Damage, spans []lostspan.Span) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	defer background.Signal(in.changed)
	if err := in.recordLoss(spans); err != nil {
		return err
	}
	for _, s := range in.Series.Sorted() {
		if slices.ContainsFunc(spans, func(lost lostspan.Span) bool { return lost.Storage == s.ID() }) {
			s.TakeTurn()
			defer s.EndTurn()
		}
	}
	for _, s := range spans {
		if t := in.Table(s.Storage); t != nil {
			defer in.Seals.BeginReplacing(t, s.Range())()
		}
	}
	// This flush leaves little to the one that writers have to wait for.
	if err := errors.Join(cutStep.Hit(), in.Flush(ctx)); err != nil {
		return err
	}
	unseen, err := in.excise(ctx, damage, spans)
	if len(unseen) > 0 {
		err = errors.Join(err, in.recordLoss(unseen))
	}
	return err
}

// excise is the second step of CutOutDamage. If Pebble 2.1.7 can't read the block at which it splits a file, it silently
// drops that side of the file. unseen is the spans of such files, which were damaged after they were verified.
func (in *Integrity) excise(ctx context.Context, damage []Damage, spans []lostspan.Span) (unseen []lostspan.Span, err error) {
	defer in.LockForFiles()()
	if err := in.keepForSalvage(ctx, damage, spans); err != nil {
		return nil, err
	}
	excised := damage
	if in.Offline {
		if excised, err = in.deleteTokens(damage); err != nil {
			return nil, err
		}
	}
	fences, err := in.beginSparingCuts(damage)
	if err := errors.Join(err, cutStep.Hit(), in.cutOtherAreas(damage), in.Flush(ctx)); err != nil {
		return nil, err
	}
	cuts := append(fences, cutsOf(excised)...)
	split, err := in.splitBy(cuts)
	for i := 0; err == nil && i < len(cuts); i++ {
		err = errors.Join(in.DB.Excise(ctx, cuts[i]), cutStep.Hit())
	}
	met := in.Suspects.All()
	for _, f := range split {
		if number := uint64(f.BackingSSTNum); met[number] && !isAmong(number, damage) {
			unseen = append(unseen, in.SpansOf(f.Smallest.UserKey, f.Largest.UserKey)...)
		}
	}
	return unseen, err
}

// beginSparingCuts deletes the spans of all sparing cuts, and returns their fences. The first excise may take the damaged
// block away, and after a crash nothing would have the other spans cut.
func (in *Integrity) beginSparingCuts(damage []Damage) (fences []pebble.KeyRange, err error) {
	for _, d := range damage {
		if d.sparing == nil {
			continue
		}
		fences = append(fences, d.sparing.fence)
		for _, s := range d.Spans {
			keys := s.Keys()
			err = errors.Join(err, in.DB.DeleteRange(keys.Start, keys.End, pebble.NoSync))
		}
	}
	return fences, err
}

// splitBy returns the SSTables in which one of some cuts begins or ends.
func (in *Integrity) splitBy(cuts []pebble.KeyRange) ([]pebble.SSTableInfo, error) {
	files, err := in.SSTables()
	return slices.DeleteFunc(files, func(f pebble.SSTableInfo) bool {
		splits := func(key []byte) bool {
			return bytes.Compare(f.Smallest.UserKey, key) < 0 && bytes.Compare(key, f.Largest.UserKey) <= 0
		}
		return !slices.ContainsFunc(cuts, func(c pebble.KeyRange) bool { return splits(c.Start) || splits(c.End) })
	}), err
}

// cutsOf returns the keys to excise. It joins cuts that touch, because a cut reads the blocks at its ends, which may be
// another's damage.
func cutsOf(damage []Damage) (cuts []pebble.KeyRange) {
	var all []pebble.KeyRange
	for _, d := range damage {
		if d.inArea != nil {
			all = append(all, *d.inArea)
			continue
		}
		for _, s := range d.Spans {
			all = append(all, s.Keys())
		}
	}
	slices.SortFunc(all, func(a, b pebble.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	for _, r := range all {
		switch n := len(cuts) - 1; {
		case n < 0 || bytes.Compare(cuts[n].End, r.Start) < 0:
			cuts = append(cuts, r)
		case bytes.Compare(cuts[n].End, r.End) < 0:
			cuts[n].End = r.End
		}
	}
	return cuts
}

// renewPoll is how often renew checks whether its file is still in use.
const renewPoll = 100 * time.Millisecond

// renew has a file rewritten. Pebble compacts no file without a newer key above it, so the file's first key is written
// again as it is. REQUIRES: the file has no system entries, or nobody writes any.
func (in *Integrity) renew(ctx context.Context, f *pebble.SSTableInfo) error {
	if in.isRewritten(f) {
		return nil
	}
	first := firstKey(f)
	if err := in.writeUnchanged(first); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var err error
	compacted := make(chan struct{})
	go func() {
		defer close(compacted)
		err = in.CompactSpan(ctx, first.Start, first.End)
	}()
	for {
		select {
		case <-compacted:
			return err
		case <-time.After(renewPoll):
		}
		if in.isRewritten(f) { // Pebble would go on to the last level, behind all of its own compactions.
			cancel()
			<-compacted
			return nil
		}
	}
}

// isRewritten reports whether it is certain that none of an SSTable's keys are read from its file any more.
func (in *Integrity) isRewritten(f *pebble.SSTableInfo) bool {
	levels, err := in.DB.SSTables(pebble.WithKeyRangeFilter(f.Smallest.UserKey, append(bytes.Clone(f.Largest.UserKey), 0)))
	return err == nil && !slices.Contains(storefile.NumbersOf(slices.Concat(levels...)), uint64(f.BackingSSTNum))
}

// firstKey returns the range that has only the first key of an SSTable.
func firstKey(f *pebble.SSTableInfo) pebble.KeyRange {
	return pebble.KeyRange{Start: f.Smallest.UserKey, End: append(bytes.Clone(f.Smallest.UserKey), 0)}
}

// writeUnchanged writes the only key of a range again, or its deletion. It reads no Bloom filter, which may be damaged.
func (in *Integrity) writeUnchanged(only pebble.KeyRange) error {
	in.Doubt.BeginAll()
	defer in.Doubt.EndAll()
	defer in.Stripes.LockAll()()
	if s := in.Table(keys.TableOf(only.Start)); s != nil && s.Series != nil {
		s.Series.Lock()
		defer s.Series.Unlock()
	}
	it, err := lend.Iter(in.DB.NewIter(&pebble.IterOptions{LowerBound: only.Start, UpperBound: only.End}))
	if err != nil {
		return err
	}
	b := in.DB.NewBatch()
	if it.First() {
		_ = b.Set(only.Start, it.Value(), nil) // fails only for indexed batches
	} else {
		_ = b.Delete(only.Start, nil)
	}
	if err = it.Close(); err == nil {
		err = in.DB.Apply(b, pebble.NoSync)
	}
	return errors.Join(err, b.Close())
}

// StandIn creates an empty file in the place of a missing one. Pebble neither lists nor checkpoints a store without it.
func StandIn(fs vfs.FS, path string) error {
	if _, err := fs.Stat(path); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return f.Close()
}

// isolate has flushes and compactions end their files at the bounds of damaged SSTables. Otherwise the key that renew
// writes would share a file with distant writes, and all that lies between them would be rewritten. Calls must not overlap.
func (in *Integrity) isolate(damage []Damage) (stop func()) {
	var bounds [][]byte
	for _, d := range damage {
		if d.table != nil {
			last := d.table.Largest.UserKey
			bounds = append(bounds, d.table.Smallest.UserKey, keys.ImmediateSuccessor(nil, last[:keys.Split(last)]))
		}
	}
	slices.SortFunc(bounds, bytes.Compare)
	in.bounds.Store(&bounds)
	return func() { in.bounds.Store(nil) }
}

// Span returns where files that begin at start have to end, which is no later than end. A nil end is no bound.
func (in *Integrity) Span(start, end []byte) []byte {
	if bounds := in.bounds.Load(); bounds != nil {
		for _, bound := range *bounds {
			if bytes.Compare(start, bound) < 0 {
				return keys.EarlierEnd(end, bound)
			}
		}
	}
	return end
}

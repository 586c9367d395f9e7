package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file moves the readable rows of a cut from its checkpoint (cutrecord.go) back into the store.
//
// Invariants:
//  1. A readable row leaves the checkpoint only after it is durable in the store, as a row or withheld (doubts.go).
//  2. A checkpoint's holes are recorded before its damaged files are replaced.
//  3. No sweep changes a table while it has lost spans, so every tombstone that covers a salvaged row is still there,
//     unless it was in a hole.

// releaseBytes is how much is salvaged before it is deleted from the checkpoint. A span may be a whole table, for whose
// copy the disk has no room.
var releaseBytes = sizes.Vary("integrity.releaseBytes", 8<<20, 256)

// Below tightFloors reserves of free space, the salvage releases at tightBytes, and flushes each time. Recycled WALs never
// shrink, and would take that space.
const tightFloors, tightBytes = 3, 1 << 20

// Salvager decides which salvaged rows return to the store.
type Salvager interface {
	// Wanted returns the parts of a lost span to salvage, as ranges that don't wrap.
	Wanted(lostspan.Span) []vnodes.Range
	// MayBePurged returns the timestamp up to which other replicas may purge the tombstones of a token without this
	// node, or row.NoDeletion.
	MayBePurged(row.StorageID, vnodes.Token) int64
	// Restore writes salvaged rows.
	Restore([]row.Mutation) error
}

// Salvage restores the readable rows of all lost spans, unless that is done, and returns the Loss that this holds for.
// Calls must not overlap.
func (in *Integrity) Salvage(ctx context.Context, to Salvager) (*lostspan.Loss, error) {
	if err := in.Enter(); err != nil {
		return nil, err
	}
	defer in.Leave()
	loss, cuts, err := in.openCuts()
	for i := 0; err == nil && !loss.Salvaged && i < len(cuts); i++ {
		err = (&salvage{in: in, cut: cuts[i], loss: loss, to: to}).run(ctx)
	}
	if err != nil || loss.Salvaged || len(loss.Spans) == 0 {
		return loss, err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.Loss() != loss {
		return nil, errCutAgain
	}
	in.Space.Borrowed.Store(true)
	in.publish(&lostspan.Loss{Spans: loss.Spans, Salvaged: true})
	return in.Loss(), nil
}

// salvage is the work on one checkpoint.
type salvage struct {
	in   *Integrity
	cut  *cutRecord
	loss *lostspan.Loss
	to   Salvager

	from       *core.Store
	unreleased int   // bytes
	unreadable error // why rows stay in the checkpoint, other than the damaged blocks
}

func (s *salvage) run(ctx context.Context) error {
	dir := s.in.checkpointOf(s.cut)
	if s.cut.Salvaged {
		return s.in.FS.RemoveAll(dir)
	}
	if err := s.moveRows(ctx, dir); err != nil {
		return err
	}
	if s.unreadable != nil {
		kept := s.in.FS.PathJoin(s.in.salvageDir, fmt.Sprint(".unreadable-", time.Now().Unix(), s.cut.name))
		s.in.Logger.Warn("storage: some rows beside a damaged block cannot be salvaged; delete their files once the "+
			"rows are rebuilt from other replicas", "kept_in", kept, "why", s.unreadable)
		if err := s.in.FS.FS.Rename(dir, kept); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	s.cut.Salvaged = true
	if err := s.in.saveCut(s.cut); err != nil { // which syncs the rows
		return err
	}
	return s.in.FS.RemoveAll(dir)
}

// giveUp records that some spans can't be read from the checkpoint. It returns an error that another attempt may not have.
func (s *salvage) giveUp(why error, spans ...lostspan.Span) error {
	if !errors.Is(why, storeapi.ErrCorrupt) && !errors.Is(why, ErrNoStore) {
		return why
	}
	s.unreadable, s.cut.Holes = why, append(s.cut.Holes, hole{Spans: spans})
	return s.in.saveCut(s.cut)
}

func (s *salvage) moveRows(ctx context.Context, dir string) (err error) {
	var tables []row.StorageID
	definitions := map[row.StorageID]series.Definition{}
	for _, span := range s.cut.Lost {
		tables = append(tables, span.Storage)
		if store := s.in.Series.All()[span.Storage]; store != nil {
			definitions[span.Storage] = *store.Definition()
		}
	}
	tables = slices.Compact(tables)
	s.from, err = s.in.openRemains(ctx, s.in.FS.FS, dir, tables, definitions, s.needs, func(damage []Damage) error {
		for _, d := range damage {
			if len(d.Missing) > 0 {
				s.cut.Holes = append(s.cut.Holes, d.hole())
			}
		}
		return s.in.saveCut(s.cut)
	})
	if err != nil {
		return s.giveUp(err, s.cut.Lost...)
	}
	defer func() { _ = s.from.Close() }() // nothing depends on what was deleted from it
	for i, span := range s.cut.Removed {
		background.Progress(ctx, int64(i), int64(len(s.cut.Removed)), "ranges to salvage")
		if !s.loss.Includes(span) {
			continue
		}
		ranges := s.to.Wanted(span)
		slices.SortFunc(ranges, func(a, b vnodes.Range) int {
			return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.After, b.After))
		})
		for _, r := range ranges {
			if err := s.moveRange(ctx, span, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// needs reports whether an entry of a damaged file may matter to the salvage. A cut is usually a small part of the file,
// and the store has kept the rest.
func (s *salvage) needs(e *direct.Entry) bool {
	key := e.Key.UserKey
	if len(key) < keys.FixedBytes || e.Blob != nil || keys.TableOf(key) == 0 || s.in.Series.Has(keys.TableOf(key)) {
		return true
	}
	token := keys.TokenOfBound(key)
	at := lostspan.Span{Storage: keys.TableOf(key), First: token, Last: token}
	return slices.ContainsFunc(s.cut.Lost, func(lost lostspan.Span) bool { return lost.Includes(at) })
}

// moveRange salvages a range of a span. REQUIRES: the ranges before it are salvaged.
func (s *salvage) moveRange(ctx context.Context, span lostspan.Span, r vnodes.Range) error {
	for spec := (&storeapi.ReadSpec{Storage: span.Storage, Range: r}); ; {
		page, err := s.from.Read(ctx, spec, nil)
		if errors.Is(err, storeapi.ErrDamaged) { // since the checkpoint was scrubbed, which the next attempt does again
			return err
		} else if err != nil {
			return s.giveUp(err, span)
		}
		ms, stop, err := row.PageMutations(span.Storage, page)
		if err == nil {
			err = s.restore(ms)
		}
		if s.unreleased += len(page); err == nil && s.releaseIsDue() && len(ms) > 0 {
			err = s.release(ctx, span, &ms[len(ms)-1])
		}
		if err != nil || stop == nil {
			return err
		}
		spec.After = stop
	}
}

// restore writes rows to the store, but withholds what a lost purge may have deleted.
func (s *salvage) restore(ms []row.Mutation) error {
	sound, doubtful := s.in.divide(ms, s.cut.Holes)
	var withheld []row.Mutation
	for _, m := range doubtful {
		if upTo := s.to.MayBePurged(m.Storage, m.Token); m.MinTimestamp() <= upTo {
			withheld = append(withheld, m)
			m = m.Above(upTo)
		}
		sound = append(sound, m)
	}
	if err := s.to.Restore(sound); err != nil {
		return err
	}
	return s.in.withhold(withheld)
}

func (s *salvage) diskIsTight() bool {
	space := &s.in.Space
	return space.Watched && space.FreeNow() < tightFloors*space.Floor
}

func (s *salvage) releaseIsDue() bool {
	return s.unreleased >= s.in.releaseBytes || s.unreleased >= tightBytes && s.diskIsTight()
}

// release deletes the part of a span before a partition from the checkpoint.
func (s *salvage) release(ctx context.Context, span lostspan.Span, next *row.Mutation) (err error) {
	isSeries := s.from.Series.Has(span.Storage)
	if isSeries && next.Token == span.First || s.unreadable != nil {
		return nil
	}
	cuts := []pebble.KeyRange{{Start: span.Keys().Start, End: keys.AppendPrefix(nil, span.Storage, next.Token, next.Key)}}
	if isSeries {
		span.Last = next.Token - 1
		cuts, err = s.from.Series.Bounds(span.Storage, span.Range())
	}
	s.unreleased = (1 - len(cuts)) * s.in.releaseBytes // each excise costs a sync
	err = errors.Join(err, s.in.Sync())
	if err == nil && s.diskIsTight() {
		err = s.in.Flush(ctx)
	}
	for i := 0; err == nil && i < len(cuts); i++ {
		err = s.from.DB.Excise(ctx, cuts[i])
	}
	if err == nil && len(s.from.Suspects.All()) > 0 { // Pebble has dropped the rest of a file: see sparingCut
		return s.giveUp(storeapi.ErrDamaged, s.cut.Lost...)
	}
	return err
}

package purging

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/space"
	"github.com/nodedb/nodedb/vnodes/storage/zones"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// keyTrailerBytes is what Pebble adds to each key in an SSTable.
	keyTrailerBytes = 8
	// CompactionsPerSweep is the time after which a sweep leaves further groups to the next one, because purging on all
	// nodes waits for it.
	CompactionsPerSweep = 30 * time.Second
)

// afterSweep compacts the parts of a table that have much garbage. A lack of space doesn't fail the sweep, because
// purging on all nodes would wait for that. REQUIRES: the turn of the table's zones.
func (e Sweeper) afterSweep(ctx context.Context, t *core.Table) error {
	if t.Memory != nil || e.Space.Full.Load() && e.Tables.Load().InBlobs[t.ID] { // blob files have their own reclaimer
		return nil
	}
	err := e.compactGarbage(ctx, t)
	if errors.Is(err, storeapi.ErrDiskFull) {
		e.Logger.Warn("storage: cannot free the space of deleted rows yet", "storage_id", t.ID, "err", err)
		return nil
	}
	return err
}

func (e Sweeper) compactGarbage(ctx context.Context, t *core.Table) error {
	zm := &t.Zones
	if zm.Unsure {
		size, err := e.DB.EstimateDiskUsage(keys.TableSpan(t.ID))
		if err != nil {
			return err
		}
		zm.Unsure = int64(size) >= core.WorthCompacting
	}
	if !zm.Unsure && zm.Whole().Garbage < core.WorthCompacting {
		return nil
	}
	levels, err := e.DB.SSTables(pebble.WithKeyRangeFilter(keys.TableSpan(t.ID)))
	if err != nil {
		return err
	}
	groups := zm.Groups(levels[len(levels)-1])
	// The SSTables of other tables hold rows in another form than the one that a sweep counts.
	if t.Series == nil && !e.Tables.Load().InBlobs[t.ID] {
		if err := e.measure(ctx, zm, groups); err != nil {
			return err
		}
	}
	zm.Unsure = false
	var lacksRoom error
	began := time.Now()
	for _, g := range e.worthwhile(groups) {
		if time.Since(began) > CompactionsPerSweep && !e.Space.Full.Load() {
			break
		}
		switch err := e.Compactor.Compact(ctx, g.Lower, g.Upper); {
		case errors.Is(err, storeapi.ErrDiskFull): // the next group may fit
			lacksRoom = err
		case err != nil:
			return err
		default:
			zm.SetGarbage(&g, 0)
		}
	}
	return lacksRoom
}

func (e Sweeper) worthwhile(groups []zones.Group) []zones.Group {
	return zones.Worthwhile(groups, e.Space.Full.Load(), core.WorthCompacting)
}

// measure corrects the garbage of groups by the statistics of their SSTables. Pebble may have compacted the garbage
// by itself, and an unknown zone may have garbage that no sweep has seen.
func (e Sweeper) measure(ctx context.Context, zm *zones.Map, groups []zones.Group) error {
	flushed := len(e.worthwhile(groups)) > 0
	if flushed {
		if err := e.Space.AdmitFreeing(space.EighthsToCompact); err != nil {
			return err
		}
		if err := e.Flush(ctx); err != nil {
			return err
		}
	}
	for i := range groups {
		g := &groups[i]
		if !zm.Unsure && (!flushed || !g.HasMuchGarbage(e.Space.Full.Load())) {
			continue
		}
		stored, err := e.storedBytes(g.Lower, g.Upper)
		if err != nil {
			return fmt.Errorf("storage: read the properties of SSTables: %w", err)
		}
		if garbage := max(0, stored-g.Bytes); flushed || garbage > g.Garbage {
			zm.SetGarbage(g, garbage)
		}
	}
	return nil
}

// storedBytes estimates the uncompressed size of all versions of the keys between two bounds in SSTables.
func (e Sweeper) storedBytes(lower, upper []byte) (stored int64, err error) {
	levels, err := e.DB.SSTables(pebble.WithKeyRangeFilter(lower, upper), pebble.WithProperties(),
		pebble.WithApproximateSpanBytes())
	for _, f := range slices.Concat(levels...) {
		p := f.Properties
		raw := float64(p.RawKeySize+p.RawValueSize) - float64(keyTrailerBytes*p.NumEntries)
		stored += int64(raw * float64(f.ApproximateSpanBytes) / float64(max(1, f.Size)))
	}
	return stored, err
}

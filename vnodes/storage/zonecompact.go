package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// keyTrailerBytes is what Pebble adds to each key in an SSTable.
	keyTrailerBytes = 8
	// compactionsPerSweep is the time after which a sweep leaves further groups to the next one, because purging on all
	// nodes waits for it.
	compactionsPerSweep = 30 * time.Second
	// maxJoinedBytes is the size from which a group is not joined with the next, so that a sweep can stop between them.
	maxJoinedBytes = 256 << 20
)

// zoneGroup is adjacent zones that are compacted together.
type zoneGroup struct {
	zones          []*zone
	lower, upper   []byte
	bytes, garbage int64
}

// afterSweep compacts the parts of a table that have much garbage. A lack of space doesn't fail the sweep, because
// purging on all nodes would wait for that. REQUIRES: zoneMap.turn.
func (c *compactor) afterSweep(ctx context.Context, t *table) error {
	if t.memory != nil || c.space.full.Load() && c.tables.Load().inBlobs[t.id] { // blob files have their own reclaimer
		return nil
	}
	err := c.compactGarbage(ctx, t)
	if errors.Is(err, storeapi.ErrDiskFull) {
		c.logger.Warn("storage: cannot free the space of deleted rows yet", "storage_id", t.id, "err", err)
		return nil
	}
	return err
}

func (c *compactor) compactGarbage(ctx context.Context, t *table) error {
	zm := &t.zones
	if zm.unsure {
		size, err := c.db.EstimateDiskUsage(keys.TableSpan(t.id))
		if err != nil {
			return err
		}
		zm.unsure = int64(size) >= worthCompacting
	}
	if !zm.unsure && zm.groups(nil)[0].garbage < worthCompacting {
		return nil
	}
	levels, err := c.db.SSTables(pebble.WithKeyRangeFilter(keys.TableSpan(t.id)))
	if err != nil {
		return err
	}
	groups := zm.groups(levels[len(levels)-1])
	// The SSTables of other tables hold rows in another form than the one that a sweep counts.
	if t.series == nil && !c.tables.Load().inBlobs[t.id] {
		if err := c.measure(ctx, zm, groups); err != nil {
			return err
		}
	}
	zm.unsure = false
	var lacksRoom error
	began := time.Now()
	for _, g := range c.worthwhile(groups) {
		if time.Since(began) > compactionsPerSweep && !c.space.full.Load() {
			break
		}
		switch err := c.compact(ctx, g.lower, g.upper); {
		case errors.Is(err, storeapi.ErrDiskFull): // the next group may fit
			lacksRoom = err
		case err != nil:
			return err
		default:
			zm.setGarbage(&g, 0)
		}
	}
	return lacksRoom
}

// groups divides the zones where the SSTables of the last level end, because a compaction rewrites whole files.
func (zm *zoneMap) groups(files []pebble.SSTableInfo) (groups []zoneGroup) {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	ended := true
	for i, z := range zm.mu.zones {
		if ended {
			groups = append(groups, zoneGroup{lower: z.From})
		}
		g := &groups[len(groups)-1]
		g.extend(&zoneGroup{zones: []*zone{z}, upper: zm.end(i), bytes: z.bytes(), garbage: z.Garbage})
		for ended = false; len(files) > 0 && bytes.Compare(files[0].Largest.UserKey, g.upper) < 0; ended = true {
			files = files[1:]
		}
	}
	return groups
}

func (g *zoneGroup) extend(next *zoneGroup) {
	g.zones, g.upper = append(g.zones, next.zones...), next.upper
	g.bytes, g.garbage = g.bytes+next.bytes, g.garbage+next.garbage
}

func (c *compactor) hasMuchGarbage(g *zoneGroup) bool { return g.garbage > g.bytes/c.worthwhileShare() }

// worthwhile returns the groups that are worth a compaction, with neighbours joined.
func (c *compactor) worthwhile(groups []zoneGroup) (joined []zoneGroup) {
	for i := range groups {
		g := &groups[i]
		if !c.hasMuchGarbage(g) {
			continue
		}
		if last := len(joined) - 1; last < 0 || !bytes.Equal(joined[last].upper, g.lower) || joined[last].bytes >= maxJoinedBytes {
			joined = append(joined, zoneGroup{lower: g.lower})
		}
		joined[len(joined)-1].extend(g)
	}
	return slices.DeleteFunc(joined, func(g zoneGroup) bool { return g.garbage < worthCompacting })
}

// measure corrects the garbage of groups by the statistics of their SSTables. Pebble may have compacted the garbage
// by itself, and an unknown zone may have garbage that no sweep has seen.
func (c *compactor) measure(ctx context.Context, zm *zoneMap, groups []zoneGroup) error {
	flushed := len(c.worthwhile(groups)) > 0
	if flushed {
		if err := c.space.admitFreeing(eighthsToCompact); err != nil {
			return err
		}
		if err := c.flush(ctx); err != nil {
			return err
		}
	}
	for i := range groups {
		g := &groups[i]
		if !zm.unsure && (!flushed || !c.hasMuchGarbage(g)) {
			continue
		}
		stored, err := c.storedBytes(g.lower, g.upper)
		if err != nil {
			return fmt.Errorf("storage: read the properties of SSTables: %w", err)
		}
		if garbage := max(0, stored-g.bytes); flushed || garbage > g.garbage {
			zm.setGarbage(g, garbage)
		}
	}
	return nil
}

// storedBytes estimates the uncompressed size of all versions of the keys between two bounds in SSTables.
func (c *compactor) storedBytes(lower, upper []byte) (stored int64, err error) {
	levels, err := c.db.SSTables(pebble.WithKeyRangeFilter(lower, upper), pebble.WithProperties(),
		pebble.WithApproximateSpanBytes())
	for _, f := range slices.Concat(levels...) {
		p := f.Properties
		raw := float64(p.RawKeySize+p.RawValueSize) - float64(keyTrailerBytes*p.NumEntries)
		stored += int64(raw * float64(f.ApproximateSpanBytes) / float64(max(1, f.Size)))
	}
	return stored, err
}

func (zm *zoneMap) setGarbage(g *zoneGroup, garbage int64) {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	g.garbage, zm.mu.changed = garbage, true
	for _, z := range g.zones {
		z.Garbage = garbage / int64(len(g.zones))
	}
}

package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/cells"
)

// A correction is right only while the source is the authority. If the application has switched to this cluster and
// nobody ran --finish, its writes look like differences. So a correction requires one of two kinds of evidence:
//
//   - The source has received a write since the difference arose. Any switch then came after the difference.
//   - A scan of all tables has found no value that only this cluster has and that is newer than all of the source's.
//
// Deletions and increments reveal no timestamp. In a table that has been equal, undoing them requires the first kind.

// ErrSwitched says that corrections would undo writes that the application sends only to this cluster.
var ErrSwitched = errors.New("import: the application seems to write only to this cluster")

// errSourceWritten ends the guard's scan early.
var errSourceWritten = errors.New("the source is being written to")

// scanRest is for how many times its own duration the result of a scan is used. It bounds the cost of the scans.
const scanRest = 4

type switchGuard struct {
	c *comparison

	scanning   requestLock
	validUntil time.Time // of the last scan; guarded by scanning
	refusal    error     // it applies to all rows that waited for the scan; guarded by scanning

	mu       sync.Mutex
	newest   int64             // the newest timestamp seen in the source
	newestOf map[*source]int64 // the same, by table
}

// saw takes note of a row of the source.
func (g *switchGuard) saw(t *source, r *cells.Row) {
	if r == nil || !g.c.corrects {
		return
	}
	newest := watermarkOf(r, 0, false)
	if plausible(r.Marker.Time) {
		newest = max(newest, r.Marker.Time)
	}
	g.sawWrite(t, newest)
}

func (g *switchGuard) sawWrite(t *source, newest int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.newest, g.newestOf[t] = max(g.newest, newest), max(g.newestOf[t], newest)
}

func (g *switchGuard) writtenSince(timestamp int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.newest >= timestamp
}

// explains reports whether a write that only this cluster has was made before any switch. Once a table has been equal,
// its application may switch before others do, so only the table's own writes count, if it reveals their timestamps.
func (g *switchGuard) explains(t *source, timestamp int64) bool {
	m, equalAt := g.c.m, t.mark(markConverged)
	if timestamp <= max(equalAt, 1) || m.ignoresLocalWrites() && timestamp <= m.began.UnixMicro() {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if equalAt != 0 && g.newestOf[t] != 0 {
		return timestamp <= g.newestOf[t]
	}
	return timestamp <= g.newest
}

// targetAhead returns the newest timestamp of the values in some units that only this cluster has, or 0.
func targetAhead(t *source, both pair, fixes []cells.Fix) (newest int64) {
	want, have := t.Units(both.want), t.Units(both.have)
	for _, f := range fixes {
		inSource := map[string]int{}
		for _, c := range want[f.Unit] {
			inSource[string(c.Value)]++
		}
		for _, c := range have[f.Unit] {
			inSource[string(c.Value)]--
			renewed := f.Unit != cells.Existence && cells.SameValues(want[f.Unit], have[f.Unit]) // only the TTL differs
			if (inSource[string(c.Value)] < 0 || renewed) && plausible(c.Time) {
				newest = max(newest, c.Time)
			}
		}
	}
	return newest
}

// undated reports whether a row has been equal, and has since lost a value or gained an increment only in this cluster.
func (g *switchGuard) undated(t *source, both pair, fixes []cells.Fix) bool {
	equalAt := t.mark(markConverged)
	if equalAt == 0 || g.c.m.ignoresLocalWrites() {
		return false
	}
	want, have := t.Units(both.want), t.Units(both.have)
	return slices.ContainsFunc(fixes, func(f cells.Fix) bool {
		a, b := want[f.Unit], have[f.Unit]
		if t.Counter {
			return counterOf(b) > counterOf(a)
		}
		return len(b) < len(a) && newestElement(a)[0].Time != 0 && newestElement(a)[0].Time < equalAt
	})
}

// permit returns nil if a row may be corrected.
func (g *switchGuard) permit(ctx context.Context, t *source, s *sample, fixes []cells.Fix) error {
	ahead, undated := targetAhead(t, s.pair, fixes), g.undated(t, s.pair, fixes)
	evident := func() bool { return g.explains(t, ahead) && g.writtenSince(s.tolerance.Settled) }
	if evident() {
		return nil
	}
	g.scanning.lock()
	defer g.scanning.unlock()
	if g.refusal == nil {
		g.refusal = g.search(ctx, t, s, ahead, undated, evident)
	}
	return g.refusal
}

// search looks for the evidence that permit lacks. REQUIRES: scanning is held.
func (g *switchGuard) search(ctx context.Context, t *source, s *sample, ahead int64, undated bool, evident func() bool) error {
	if evident() || g.explains(t, ahead) && !undated && s.began.Before(g.validUntil) {
		return nil
	}
	began := time.Now()
	leads, err := g.scan(ctx, evident)
	if errors.Is(err, errSourceWritten) {
		return nil
	}
	if err != nil {
		return err
	}
	took := time.Since(began)
	if !g.explains(t, ahead) {
		return switchedError(t, s.row(), ahead)
	}
	if undated { // The watchers of other counters may still see the source change.
		if clock.Sleep(ctx, g.c.delay) != nil || evident() {
			return context.Cause(ctx)
		}
		return switchedError(t, s.row(), 0)
	}
	if err := g.confirm(ctx, leads); err != nil {
		return err
	}
	g.validUntil = time.Now().Add(max(scanRest*took, g.c.delay))
	return nil
}

// lead is the row of a part with the newest value that only this cluster has.
type lead struct {
	table     *source
	key       *cells.Row
	timestamp int64
}

func (g *switchGuard) aheadIn(t *source, both pair) int64 {
	if g.saw(t, both.want); both.have == nil || t.writer.Same(both.want, both.have) {
		return 0
	}
	var fixes []cells.Fix
	tolerance := g.c.tolerance(t, time.Now())
	for u := range t.Unequal(both.want, both.have, &tolerance) {
		fixes = append(fixes, cells.Fix{Unit: u})
	}
	return targetAhead(t, both, fixes)
}

// scan reads the tables on both sides until enough returns true. It takes them in turns, to find a busy one soon.
func (g *switchGuard) scan(ctx context.Context, enough func() bool) ([]lead, error) {
	tables := slices.DeleteFunc(slices.Clone(g.c.tables), func(t *source) bool { return t.Counter })
	leads := make([]lead, parts*len(tables))
	var tasks []func(context.Context) error
	for i := range leads {
		t := tables[i%len(tables)]
		after, to := bounds(int32(i / len(tables)))
		tasks = append(tasks, func(ctx context.Context) error {
			return eachPair(ctx, t, after, to, func(both pair) error {
				if ahead := g.aheadIn(t, both); ahead > leads[i].timestamp {
					leads[i] = lead{t, both.row().KeyCopy(), ahead}
				}
				if enough() {
					return errSourceWritten
				}
				return nil
			})
		})
	}
	return leads, inParallel(ctx, g.c.m.o.Parallel, tasks)
}

// confirm fails if a lead was not just a write in flight.
func (g *switchGuard) confirm(ctx context.Context, leads []lead) error {
	leads = slices.DeleteFunc(leads, func(l lead) bool { return l.key == nil || g.explains(l.table, l.timestamp) })
	if len(leads) == 0 {
		return nil
	}
	if clock.Sleep(ctx, g.c.delay) != nil {
		return context.Cause(ctx)
	}
	for _, l := range leads {
		now, err := again(ctx, l.table, l.key)
		if err != nil {
			return err
		}
		if ahead := min(g.aheadIn(l.table, now), l.timestamp); !g.explains(l.table, ahead) {
			return switchedError(l.table, l.key, ahead)
		}
	}
	return nil
}

// switchedError names a write that only this cluster has. Its timestamp is 0 if it is unknown.
func switchedError(t *source, row *cells.Row, timestamp int64) error {
	what := "was changed here after the table had been equal, and the source shows no current writes"
	if timestamp != 0 {
		what = "was written here at " + time.UnixMicro(timestamp).UTC().Format(time.DateTime) +
			" UTC, and the source has no write that recent"
	}
	return fmt.Errorf("%w: %s: %s %s. The import stopped, because corrections would undo such writes. If the "+
		"application has switched, run with --finish. If the source is still the authority, add --ignore-local-writes",
		ErrSwitched, t, t.RowName(row), what)
}

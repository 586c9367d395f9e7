package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
)

// With Options.DualWrites, the application writes to both clusters. The copy then only adds what the target lacks, and
// leaves every conflict to the comparison that follows it (comparison.go).

// Names of a table's rows in nodedb_import.marks.
const (
	markDual      = "dual"      // 1 if the table has been copied with Options.DualWrites
	markConverged = "converged" // when it was last found equal under dual writes; this mark is never reset
)

// ErrDualWrites says that an import without Options.DualWrites has met dual writes, and has left rows that differ.
var ErrDualWrites = errors.New("import: the application seems to write to both clusters, and the tables are not " +
	"equal. While the source is the authority, run the import again with --dual-writes")

// A cell in both clusters is taken for a dual write if it is this recent, and its two timestamps are this close.
const (
	recentWrite = 10 * time.Minute
	closeWrites = time.Second
)

func (o *Options) corrects() bool { return o.Correct || o.DualWrites && !o.Verify }

// hasDualWrites reports whether the operator has said, now or at the last copy, that both clusters get a table's writes.
func (o *Options) hasDualWrites(t *source) bool { return o.DualWrites || t.mark(markDual) != 0 }

// hasOwnTimestamps reports whether dual writes or corrections may have given a table other timestamps than the source's.
func (o *Options) hasOwnTimestamps(t *source) bool {
	return o.hasDualWrites(t) || o.Correct || t.mark(markConverged) != 0
}

func (o *Options) checkDualWrites() error {
	switch {
	case o.Correct && !o.Verify:
		return fmt.Errorf("%w: --correct requires --verify", ErrOptions)
	case o.WriteDelay < 0 || o.WriteDelay == 0 && o.corrects():
		return fmt.Errorf("%w: --write-delay must be positive, such as %s", ErrOptions, DefaultWriteDelay)
	}
	return nil
}

// beginCopy prepares the copy of a table. A table that has been equal under dual writes is only compared, because the
// comparison checks for a switch before it writes.
func (m *migration) beginCopy(ctx context.Context, t *source, all []*part) error {
	if !m.o.DualWrites {
		if t.mark(markDual) != 0 && !m.ignoresLocalWrites() {
			return fmt.Errorf("%s was imported with --dual-writes, and a plain import could undo or repeat the application's "+
				"writes. Add --dual-writes, or --ignore-local-writes if the application writes only to the source again", t)
		}
		return cmp.Or(m.state().forgetComparison(ctx, t), m.state().setMark(ctx, t, markDual, 0))
	}
	for _, p := range all {
		p.ended = p.ended || t.mark(markConverged) != 0
	}
	if slices.ContainsFunc(all, func(p *part) bool { return !p.ended }) { // The copy may change rows that were equal.
		if err := m.state().forgetComparison(ctx, t); err != nil {
			return err
		}
	}
	return m.state().setMark(ctx, t, markDual, 1)
}

// mergeChunk writes the rows of a chunk beside dual writes. The target's rows may have been read as early as scanned.
func (m *migration) mergeChunk(ctx context.Context, p *part, chunk []pair, scanned time.Time) error {
	t := p.table
	var tasks []func(context.Context) error
	var writes []*rowWrite
	for _, both := range chunk {
		switch {
		case both.want == nil, t.Counter && (t.before || both.have != nil):
		case t.Counter:
			tasks = append(tasks, func(ctx context.Context) error { return m.mergeCounters(ctx, t, both.want) })
		default:
			if want := withSettledLists(t, both.want, scanned.Add(-m.o.WriteDelay).UnixMicro()); want != nil {
				c := t.writer.Merge(want, both.have)
				writes = append(writes, &rowWrite{row: want, change: c, once: c.Fragile})
			}
		}
	}
	if err := inParallel(ctx, writers, append(tasks, m.batchTasks(t, writes)...)); err != nil {
		return err
	}
	for _, w := range writes {
		m.meter.changed(true, len(w.change.Statements) > 0 && !w.rejected, 0)
	}
	return nil
}

// withSettledLists leaves out the lists that the target may have received elements of since it was read, and all lists
// of a table that was imported before. Columns with guessed timestamps count as lists. It returns nil if nothing
// else remains.
func withSettledLists(t *source, want *cells.Row, settled int64) *cells.Row {
	var skipped []int
	for _, c := range want.Cells {
		fragile := t.IsList(cells.Unit{Column: c.Column}) || c.Guessed
		if fragile && (t.before || c.Time > settled) && !slices.Contains(skipped, c.Column) {
			skipped = append(skipped, c.Column)
		}
	}
	if skipped == nil {
		return want
	}
	if want = want.Only(func(u cells.Unit) bool { return !slices.Contains(skipped, u.Column) }); len(want.Cells) == 0 {
		return nil
	}
	return want
}

// mergeCounters writes a row of counters unless the application has incremented it in the target.
func (m *migration) mergeCounters(ctx context.Context, t *source, want *cells.Row) error {
	have, err := t.have.Again(ctx, want)
	if err != nil || have != nil {
		return err
	}
	w := rowWrite{row: want, change: t.writer.Merge(want, nil)}
	if err = t.writer.Apply(ctx, m.to, &w.change); errors.Is(err, session.ErrUnknown) {
		return nil
	}
	m.meter.changed(true, err == nil, 0)
	return m.reject(t, &w, err)
}

// noticeDual looks for a write that both clusters have, although no import has copied it: it is newer than the
// watermark that the pass began with. After a switch, the source does not have the application's writes.
func (m *migration) noticeDual(t *source, both pair, watermark int64) {
	if both.want == nil || both.have == nil || m.o.DualWrites || m.metDual.Load() {
		return
	}
	if t.Counter && !t.before && !m.summary.Resumed { // This is no evidence: a snapshot may have brought them.
		m.note("%s: this cluster already had counters, which get the source's values. If the application writes to "+
			"both clusters, that can miscount: import again with --dual-writes", t)
	}
	if both.have.Newest() <= watermark {
		return
	}
	want, recent := t.Units(both.want), m.began.Add(-recentWrite).UnixMicro()
	for u, have := range t.Units(both.have) {
		c := newestElement(have)[0]
		partialList := t.IsList(u) && len(have) < len(want[u]) && !cells.SameValues(have, want[u][:len(have)])
		if u == cells.Existence || c.Time <= watermark || !plausible(c.Time) || c.Time < recent && !partialList {
			continue
		}
		if slices.ContainsFunc(want[u], func(o cells.Cell) bool {
			near := o.Time > watermark && max(o.Time-c.Time, c.Time-o.Time) <= closeWrites.Microseconds()
			return (near || o.Time == 0 && !t.before) && bytes.Equal(o.Value, c.Value)
		}) {
			m.metDual.Store(true)
		}
	}
}

// copyAndCompare does the work of a pass. It copies the parts unless the options ask only for a comparison. A copy is
// followed by a comparison if the application writes to both clusters.
func (m *migration) copyAndCompare(ctx context.Context, tables []*source, todo []*part) error {
	if m.o.Verify {
		return m.compareTables(ctx, tables)
	}
	if err := m.announceCare(ctx); err != nil {
		return err
	}
	m.meter.begin(todo)
	if err := m.parallel(ctx, todo); err != nil {
		return err
	}
	if m.o.DualWrites {
		return m.compareTables(ctx, tables)
	}
	if !m.metDual.Swap(false) {
		return nil
	}
	if err := m.compareTables(ctx, tables); err != nil {
		return err
	}
	if m.summary.Different+m.summary.Undecided > 0 {
		return cmp.Or(m.saveRun(ctx, true), ErrDualWrites) // The next run must not resume a copy that has ended.
	}
	m.note("this cluster already had some of the source's writes, so the tables were compared, and they are equal. If " +
		"the application writes to both clusters, import with --dual-writes")
	return nil
}

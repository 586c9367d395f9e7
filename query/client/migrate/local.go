package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// An import must not undo local writes: what an application has done to this cluster since it switched over.
//
//  1. No timestamp comes from the clock. A part's watermark (part.newest) is the newest source timestamp seen in it.
//     Deletions that the import infers are stamped at or below the watermark that the pass began with. Data without a
//     timestamp is stamped one microsecond above it, and raises the watermark to that.
//  2. The watermark is saved before the rows that raise it are written. So a cell above it is a local write.
//  3. Once a table has a local write, its watermarks are capped below that write. Otherwise one late write to the
//     source would lift them above the application's rows, and the next pass would delete those.
//  4. Timestamps don't protect counters, or elements removed from a list. digest.go does.
//
// Options.IgnoreLocalWrites is the one exception to 1. It lifts the cap, and raises the watermarks to the time at which
// the run began: the operator has said that no earlier write or tombstone is an application's.

// maxAhead is how far a source's clock may be ahead. A timestamp further in the future doesn't raise a watermark.
const maxAhead = 5 * time.Second

// Names of a table's rows in nodedb_import.marks.
const (
	markImported = "imported" // 1 once a pass over the table has ended
	markFiles    = "files"    // the newest timestamp in the SSTables that were imported, tombstones included
	markCap      = "cap"      // the cap on its watermarks, or noCap
	markFinished = "finished" // 1 after Options.Finish
)

const noCap = math.MaxInt64

// marks is what the import remembers about a whole table of this cluster.
type marks struct {
	mu     sync.Mutex
	values map[string]int64
}

func (s stateStore) loadMarks(ctx context.Context, t *source) error {
	rows, err := s.to.Rows(ctx, "SELECT name, value FROM "+stateKeyspace+".marks WHERE target = ?", t.target)
	t.marks.values = map[string]int64{markCap: noCap}
	for _, r := range rows {
		t.marks.values[string(r[0])] = types.Int64(r[1])
	}
	return err
}

func (t *source) mark(name string) int64 {
	t.marks.mu.Lock()
	defer t.marks.mu.Unlock()
	return t.marks.values[name]
}

// setMark stores a mark unless it already has the value. Only one goroutine at a time may set the same mark.
func (s stateStore) setMark(ctx context.Context, t *source, name string, value int64) error {
	if t.mark(name) == value {
		return nil
	}
	return s.setMarks(ctx, t, map[string]int64{name: value})
}

// setMarks stores several marks of a table atomically.
func (s stateStore) setMarks(ctx context.Context, t *source, values map[string]int64) error {
	const insert = "INSERT INTO " + stateKeyspace + ".marks (target, name, value) VALUES (?, ?, ?)"
	var all session.Write
	for name, value := range values {
		row := [][]byte{t.target, []byte(name), types.AppendInt64(nil, value)}
		all.Statements = append(all.Statements, session.Statement{CQL: insert, Values: row})
	}
	if err := s.to.Write(ctx, &all); err != nil {
		return fmt.Errorf("saving the import's progress: %w", err)
	}
	t.remember(values)
	return nil
}

func (t *source) remember(values map[string]int64) {
	t.marks.mu.Lock()
	defer t.marks.mu.Unlock()
	maps.Copy(t.marks.values, values)
}

// ignoresLocalWrites reports whether this pass overrides local writes. Only the first does, because an import that
// follows its source may be left running across the switch.
func (m *migration) ignoresLocalWrites() bool { return m.o.IgnoreLocalWrites && m.passes == 0 }

// plausible reports whether a timestamp may raise a watermark.
func plausible(timestamp int64) bool { return timestamp <= time.Now().Add(maxAhead).UnixMicro() }

// watermarkOf returns the watermark that covers a source row. written says that the row is about to be written, in a
// pass that began with the watermark known.
func watermarkOf(r *cells.Row, known int64, written bool) (newest int64) {
	for i := range r.Cells {
		if t := r.Cells[i].Time; t > newest && plausible(t) {
			newest = t
		}
	}
	if m := r.Marker; !m.Untimed && m.Time > newest && plausible(m.Time) {
		newest = m.Time
	}
	if written && r.Untimed() {
		return max(newest, known) + 1
	}
	return newest
}

// noticeLocal caps the table's watermarks if a row that differs shows a local write.
func (m *migration) noticeLocal(ctx context.Context, t *source, both pair, known int64) error {
	oldest, ok := t.writer.OldestLocal(both.want, both.have, known)
	if !ok || !plausible(oldest) {
		return nil
	}
	return m.capAt(ctx, t, oldest-1)
}

// capAt caps the table's watermarks at a timestamp, or where they were when the pass began if that is lower. The first
// pass has nothing to compare with, and sets no cap.
func (m *migration) capAt(ctx context.Context, t *source, timestamp int64) error {
	if !t.before || m.ignoresLocalWrites() {
		return nil
	}
	t.capping.lock()
	defer t.capping.unlock()
	return m.state().setMark(ctx, t, markCap, min(timestamp, t.watermark, t.mark(markCap)))
}

// confirm reads back a row that a repeated import has inserted or deleted. If a local write or deletion has won, the
// row is reported as kept.
func (m *migration) confirm(ctx context.Context, t *source, both pair) error {
	have, err := t.have.Again(ctx, both.row())
	if err != nil || (have == nil) == (both.want == nil) {
		return err
	}
	want, err := t.want.Again(ctx, both.row())
	if err != nil || (want == nil) != (both.want == nil) { // the source has changed meanwhile, or the row has expired
		return err
	}
	m.meter.keep(both.want != nil)
	if both.want != nil && len(both.want.Cells) == 0 { // stamped above all the import's deletions: a local one hides it
		return m.capAt(ctx, t, noCap)
	}
	return nil
}

// endTable records that a pass over a table has ended, and reports a cap.
func (m *migration) endTable(ctx context.Context, t *source) error {
	if t.mark(markCap) != noCap && !m.o.DualWrites {
		m.note("%s: this cluster has writes that did not come from the import. To protect them, the import no longer "+
			"deletes values or changes lists that are newer than the first of them. Tests, a recreated source table and source "+
			"timestamps in the future also cause this. If no application uses this cluster yet, run with --ignore-local-writes. "+
			"If one does, stop importing, and run with --finish", t)
	}
	return m.state().setMark(ctx, t, markImported, 1)
}

// markFilesOf records the newest timestamp of a snapshot, so that an import from the running source starts above it.
// A role that may only write the snapshot's tables gets a note instead.
func (m *migration) markFilesOf(ctx context.Context, t *source) error {
	err := m.saveFilesMark(ctx, t)
	var refusal *wire.Error
	if !errors.As(err, &refusal) || refusal.Code != wire.CodeUnauthorized {
		return err
	}
	m.marksFiles = false
	m.note("this role may not write to %s, so the snapshot's newest timestamp is not recorded. If you import from the "+
		"running source next, before the switch, add --ignore-local-writes", stateKeyspace)
	return nil
}

func (m *migration) saveFilesMark(ctx context.Context, t *source) error {
	if err := m.makeState(ctx); err != nil {
		return fmt.Errorf("creating the keyspace %s: %w", stateKeyspace, err)
	}
	t.target = t.ID
	if err := m.state().loadMarks(ctx, t); err != nil {
		return err
	}
	return m.state().setMark(ctx, t, markFiles, max(t.watermark, t.mark(markFiles)))
}

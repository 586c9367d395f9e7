package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A comparison keeps its progress in marks whose names begin with markComparing and the source table's id:
//
//	began   when the comparison began, in µs since 1970
//	0 … 31  how many tokens at the beginning of the part have only equal rows
//
// A resumed comparison therefore meets every row again that differed or had no verdict. Only dual writes keep the other
// rows equal meanwhile, so a table without them has no progress.
const markComparing = "comparing "

// resumeWithin is the age up to which an interrupted comparison is resumed. Older results say too little about today.
const resumeWithin = 24 * time.Hour

func (t *source) comparing(what any) string { return fmt.Sprintf("%s%x %v", markComparing, t.ID, what) }

// ledger knows which rows of a comparison have a verdict.
type ledger struct {
	m       *migration
	began   map[*source]int64
	unsaved bool // the marks do not exist, or the role may not write them
	unread  bool // the role may not read the marks

	mu      sync.Mutex
	entries map[*part]*ledgerEntry
	pending int
}

type ledgerEntry struct {
	scanned int64         // all rows up to this token have been read
	equal   int64         // no row up to this token has been found unequal
	pending map[int64]int // the rows without a verdict, by token
}

// open returns the parts of the tables, each from where an interrupted comparison left it.
func (l *ledger) open(ctx context.Context, m *migration, tables []*source) (todo []*part, err error) {
	l.m, l.began, l.entries = m, map[*source]int64{}, map[*part]*ledgerEntry{}
	for _, t := range tables {
		if err := l.openTable(ctx, t); err != nil {
			return nil, err
		}
		for _, p := range newParts(t) {
			if !l.unsaved {
				p.after += t.mark(t.comparing(p.number))
			}
			p.ended = p.after == p.to
			l.entries[p] = &ledgerEntry{scanned: p.after, equal: p.to, pending: map[int64]int{}}
			todo = append(todo, p)
		}
	}
	return todo, nil
}

func (l *ledger) openTable(ctx context.Context, t *source) error {
	m := l.m
	there, err := cells.Tables(ctx, m.to, t.Keyspace, t.Name)
	if err != nil {
		return err
	}
	t.target, l.began[t] = there[0].ID, time.Now().UnixMicro()
	if err := m.state().loadMarks(ctx, t); err != nil {
		l.unread = hasCode(err, wire.CodeUnauthorized)
		return l.tolerate(err)
	}
	if m.o.corrects() {
		if err := t.checkUnfinished(); err != nil {
			return err
		}
	}
	if m.o.Verify && m.o.Announce != nil && t.mark(markDual) != 0 && t.mark(markImported)+t.mark(markConverged) == 0 {
		m.o.Announce(fmt.Sprintf("%s: its import has not ended, and --verify is slow for missing rows. Resume the import "+
			"with --dual-writes first", t))
	}
	began := t.mark(t.comparing("began"))
	if m.o.Correct && began == 0 && t.mark(markDual) != 0 && t.mark(markImported) == 0 && t.mark(markConverged) == 0 {
		return fmt.Errorf("%s: its import has not ended, and --correct would copy the remaining rows one by one. "+
			"Resume the import with --dual-writes, without --verify", t)
	}
	outdated := time.Since(time.UnixMicro(began)) > resumeWithin || t.mark(t.comparing("columns")) != columnsHash(t)
	if outdated || !m.o.hasDualWrites(t) {
		return l.tolerate(m.state().forgetComparison(ctx, t))
	}
	// A role that cannot end the comparison must not resume it, or it would skip the same rows each time.
	if err := m.state().setMark(ctx, t, t.comparing("resumed"), l.began[t]); err != nil {
		return l.tolerate(err)
	}
	l.began[t], m.summary.Resumed = began, true
	m.note("resumed an interrupted comparison: the rows that it had found equal were not read again. To compare all " +
		"rows as they are now, run the command once more")
	return nil
}

// columnsHash changes when the table gets other columns, which an earlier comparison has not read.
func columnsHash(t *source) int64 {
	var names cells.Row
	for _, c := range t.Columns {
		names.Key = append(names.Key, []byte(c.Name))
	}
	return hashOf(&names)
}

func hasCode(err error, code wire.ErrorCode) bool {
	answer, ok := errors.AsType[*wire.Error](err)
	return ok && answer.Code == code
}

// tolerate lets a comparison that writes no rows go on without the marks.
func (l *ledger) tolerate(err error) error {
	switch {
	case l.m.o.corrects():
		return err
	case hasCode(err, wire.CodeUnauthorized):
		l.m.note("this role may not write to %s, so the comparison cannot resume, and --finish will not know its result",
			stateKeyspace)
	case !hasCode(err, wire.CodeInvalid): // If the marks don't exist, nothing was imported into this cluster.
		return err
	}
	l.unsaved = true
	return nil
}

func (l *ledger) mayHaveDualWrites(t *source) bool {
	o := l.m.o
	return l.unread || !o.Verify || o.hasOwnTimestamps(t)
}

// forgetComparison deletes the progress of a table's comparison.
func (s stateStore) forgetComparison(ctx context.Context, t *source) error {
	t.marks.mu.Lock()
	before := len(t.marks.values)
	maps.DeleteFunc(t.marks.values, func(name string, _ int64) bool { return strings.HasPrefix(name, markComparing) })
	none := len(t.marks.values) == before
	t.marks.mu.Unlock()
	if none {
		return nil
	}
	return s.write(ctx, "DELETE FROM "+stateKeyspace+".marks WHERE target = ? AND name > ? AND name < ?",
		t.target, []byte(markComparing), []byte(markComparing+"~"))
}

// scanned says that a scan has reached a row, and whether its verdict is still to come.
func (l *ledger) scanned(p *part, token int64, pending bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[p]
	if e.scanned = token - 1; pending {
		e.pending[token]++
		l.pending++
	}
}

func (l *ledger) scannedAll(p *part) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries[p].scanned = p.to
}

func (l *ledger) decided(p *part, token int64, equal bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[p]
	l.pending--
	if e.pending[token]--; e.pending[token] == 0 {
		delete(e.pending, token)
	}
	if !equal {
		e.equal = min(e.equal, token-1)
	}
}

func (l *ledger) pendingRows() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pending
}

// equalTokens returns how many tokens at the beginning of a part are done, and whether no row is unequal so far.
func (l *ledger) equalTokens(p *part) (count int64, clean bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[p]
	done := min(e.scanned, e.equal)
	for token := range e.pending {
		done = min(done, token-1)
	}
	first, _ := bounds(p.number)
	return done - first, e.equal == p.to
}

// save stores the progress, with one request for each table that has made any.
func (l *ledger) save(ctx context.Context) error {
	changed := map[*source]map[string]int64{}
	for p := range l.entries {
		t := p.table
		count, clean := l.equalTokens(p)
		resumable := l.m.o.hasDualWrites(t)
		if !resumable && !clean && !l.unsaved && t.mark(markVerified) != 0 {
			changed[t] = map[string]int64{markVerified: 0}
		}
		if l.unsaved || !resumable || count == t.mark(t.comparing(p.number)) && (clean || t.mark(markVerified) == 0) {
			continue
		}
		if changed[t] == nil {
			changed[t] = map[string]int64{t.comparing("began"): l.began[t], t.comparing("columns"): columnsHash(t)}
		}
		if changed[t][t.comparing(p.number)] = count; !clean {
			changed[t][markVerified] = 0
		}
	}
	for t, values := range changed {
		if l.m.o.corrects() {
			if err := l.m.state().stopIfFinished(ctx, t); err != nil {
				return err
			}
		}
		if err := l.m.state().setMarks(ctx, t, values); err != nil {
			return l.tolerate(err)
		}
	}
	return nil
}

// close records the result of each table.
func (l *ledger) close(ctx context.Context) error {
	unequal := map[*source]bool{}
	for p := range l.entries {
		if _, clean := l.equalTokens(p); !clean {
			unequal[p.table] = true
		}
	}
	for t, began := range l.began {
		if l.unsaved {
			break
		}
		err := l.m.state().forgetComparison(ctx, t)
		if err == nil {
			err = l.m.state().setVerified(ctx, t, began, !unequal[t])
		}
		if err == nil && !unequal[t] && (l.m.o.corrects() || t.mark(markDual) != 0 || t.mark(markConverged) != 0) {
			err = l.m.state().setMark(ctx, t, markConverged, began)
		}
		if err != nil {
			return l.tolerate(err)
		}
	}
	return nil
}

// stopIfFinished fails if another process has run --finish since the table's marks were loaded.
func (s stateStore) stopIfFinished(ctx context.Context, t *source) error {
	rows, err := s.to.Rows(ctx, "SELECT value FROM "+stateKeyspace+".marks WHERE target = ? AND name = ?",
		t.target, []byte(markFinished))
	if err != nil || len(rows) == 0 {
		return err
	}
	t.remember(map[string]int64{markFinished: types.Int64(rows[0][0])})
	return t.checkUnfinished()
}

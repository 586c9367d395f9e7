package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Timestamps cannot protect all of an application's writes (local.go). Options.Finish therefore marks the tables, and
// no import writes to a marked table.

// ErrFinished says that an application has switched to a table that was to be imported.
var ErrFinished = errors.New("import: finished already")

// tableName names a table in both clusters.
type tableName struct{ keyspace, table string }

func (m *migration) selectedNames() (names []tableName) {
	for _, k := range m.keyspaces {
		for _, t := range k.tables {
			names = append(names, tableName{t.Keyspace, t.Name})
		}
	}
	return names
}

// finish marks tables of this cluster as finished.
func (m *migration) finish(ctx context.Context, names []tableName) error {
	if err := m.makeState(ctx); err != nil {
		return fmt.Errorf("creating the keyspace %s: %w", stateKeyspace, err)
	}
	var tables []*source
	for _, name := range names {
		t, err := m.state().markedTable(ctx, name)
		if err != nil {
			return err
		}
		tables = append(tables, t)
	}
	if err := m.noteUnverified(ctx, tables); err != nil {
		return err
	}
	for _, t := range tables {
		if err := m.state().setMark(ctx, t, markFinished, 1); err != nil {
			return err
		}
		m.summary.Tables++
	}
	return nil
}

// noteUnverified names the tables that their last comparison did not find equal, or that lack a column of the source.
func (m *migration) noteUnverified(ctx context.Context, tables []*source) error {
	missing, err := m.missingSchema(ctx)
	if err != nil {
		return err
	}
	var times []time.Time
	for _, t := range tables {
		at, verified := t.verifiedAt()
		if lacks := missing[t.String()]; lacks != "" {
			m.note("this cluster lacks %s", lacks)
		} else if verified {
			times = append(times, at)
			continue
		}
		m.summary.Unverified = append(m.summary.Unverified, t.String())
	}
	if len(times) > 0 {
		m.note("%d tables were verified, at %s or later", len(times), slices.MinFunc(times, time.Time.Compare).Format(utcLayout))
	}
	if len(m.summary.Unverified) > 0 {
		m.note("warning: these tables were not verified, or differed when they were: %s. Run the command with --verify "+
			"before the application writes only to this cluster", strings.Join(m.summary.Unverified, ", "))
	}
	return nil
}

// markedTable returns a table of this cluster with its marks.
func (s stateStore) markedTable(ctx context.Context, name tableName) (*source, error) {
	found, err := cells.Tables(ctx, s.to, name.keyspace, name.table)
	if err != nil {
		return nil, err
	}
	t := &source{Table: found[0], target: found[0].ID}
	return t, s.loadMarks(ctx, t)
}

// refuseFinished precedes an import's schema changes. The tables and the marks may not exist yet, and the import of a
// folder requires no permission on the marks.
func (s stateStore) refuseFinished(ctx context.Context, names []tableName) error {
	for _, name := range names {
		t, err := s.markedTable(ctx, name)
		if refusal, ok := errors.AsType[*wire.Error](err); ok &&
			(refusal.Code == wire.CodeInvalid || refusal.Code == wire.CodeUnauthorized) || errors.Is(err, cells.ErrTable) {
			continue
		}
		if err == nil {
			err = t.checkUnfinished()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *source) checkUnfinished() error {
	if t.mark(markFinished) == 0 {
		return nil
	}
	return fmt.Errorf("%w: another import could undo the application's writes to %s. Name other tables with --only. "+
		"If no application uses the table, allow imports again with: DELETE FROM %s.marks WHERE target = %s AND name = '%s'",
		ErrFinished, t, stateKeyspace, types.AppendUUID(nil, t.target), markFinished)
}

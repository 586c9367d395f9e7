package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
)

// HiddenTTLPolicy says when the values of a column expire, if the source does not report their TTL.
type HiddenTTLPolicy string

// The policies. The zero value is KeepHidden, except that it refuses some tables: see hiddenColumns.refusal.
const (
	KeepHidden HiddenTTLPolicy = "keep" // never
	RowHidden  HiddenTTLPolicy = "row"  // with the row's newest other value, or else after the table's default TTL
)

// ErrHiddenTTL says that the import of a table requires Options.HiddenTTL.
var ErrHiddenTTL = errors.New("import: --hidden-ttl is required")

// hiddenColumns deals with the columns of a table whose write times and TTLs the source hides.
type hiddenColumns struct {
	m          *migration
	table      *cells.Table
	reader     *cells.Reader // of the source
	names      []string
	defaultTTL int64

	expiringRows sync.Once // reports that the table has rows whose values all expire
}

func (m *migration) hiddenColumnsOf(ctx context.Context, t *cells.Table, r *cells.Reader) (*hiddenColumns, error) {
	ttl, err := t.DefaultTTL(ctx, m.from)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrSource, t, err)
	}
	h := &hiddenColumns{m: m, table: t, reader: r, defaultTTL: ttl}
	for i, c := range t.Columns {
		if r.Hides(i) {
			h.names = append(h.names, c.Name)
		}
	}
	return h, nil
}

// reviewHidden reports the hidden columns of all tables before anything is written, and returns the tables' refusals.
func (m *migration) reviewHidden(ctx context.Context) (refusals []error, err error) {
	if m.o.SchemaOnly {
		return nil, nil
	}
	for _, k := range m.keyspaces {
		for _, t := range k.tables {
			reader, err := cells.NewReader(ctx, m.from, t)
			if err != nil {
				return nil, fmt.Errorf("%w: %s: %w", ErrSource, t, err)
			}
			h, err := m.hiddenColumnsOf(ctx, t, reader)
			if err != nil {
				return nil, err
			}
			if err := h.refusal(); err != nil {
				refusals = append(refusals, err)
				h.list(h.names)
				continue
			}
			h.report(h.names)
		}
	}
	return refusals, nil
}

// refusal returns ErrHiddenTTL for a table that has a default TTL and only hidden columns, if the options would write
// to it and have no policy. Either none of its rows would expire, or permanent ones would.
func (h *hiddenColumns) refusal() error {
	t, o := h.table, h.m.o
	allHidden := len(h.names) > 0 && len(h.names) == len(t.Columns)-len(t.Key(true))
	if !allHidden || h.defaultTTL == 0 || o.HiddenTTL != "" || o.Verify && !o.Correct {
		return nil
	}
	return fmt.Errorf("%w: %s has default_time_to_live = %d, but the source reports the TTL of none of its columns "+
		"(%s). With --hidden-ttl keep, its rows never expire. With --hidden-ttl row, they expire after the default TTL, "+
		"even if they are permanent in the source. An import of a snapshot keeps their exact TTL",
		ErrHiddenTTL, t, h.defaultTTL, strings.Join(h.names, ", "))
}

// guess completes the cells of a source row that have no write time and TTL, and reports a guessed lifetime.
func (h *hiddenColumns) guess(r *cells.Row) {
	r.Guess(h.m.o.HiddenTTL == RowHidden, h.defaultTTL)
	for i := range r.Cells {
		if c := &r.Cells[i]; c.Guessed && !h.reader.Hides(c.Column) { // The source has answered null.
			h.report([]string{h.table.Columns[c.Column].Name})
		}
	}
	permanent := func(c cells.Cell) bool { return c.End == 0 }
	if !r.Marker.Known && !r.Statics && len(r.Cells) > 0 && !slices.ContainsFunc(r.Cells, permanent) {
		h.expiringRows.Do(func() {
			h.m.note("%s: the source does not report the TTL of a primary key, so a row expires here with its last "+
				"value. In the source, its key stays if an INSERT without that TTL wrote it", h.table)
		})
	}
}

// report says what the command does with some hidden columns.
func (h *hiddenColumns) report(names []string) {
	if len(names) == 0 {
		return
	}
	h.list(names)
	outcome := "their values never expire here"
	if h.defaultTTL > 0 {
		outcome += ", despite default_time_to_live"
	}
	outcome += ". With --hidden-ttl row, they expire with their row's newest other value"
	if h.m.o.HiddenTTL == RowHidden {
		outcome = "their values expire with their row's newest other value, or else after the default TTL, even if " +
			"they are permanent in the source"
	}
	if h.m.o.Verify {
		outcome = "these were not compared. The comparison expects that " + outcome
	}
	h.m.note("%s: the source does not report the write time and TTL of the columns %s, so %s. An import of a snapshot "+
		"keeps both", h.table, strings.Join(names, ", "), outcome)
}

// list adds some hidden columns to Summary.Hidden.
func (h *hiddenColumns) list(names []string) {
	h.m.mu.Lock()
	defer h.m.mu.Unlock()
	all := &h.m.summary.Hidden
	for _, name := range names {
		if name = h.table.String() + "." + types.QuoteName(name); !slices.Contains(*all, name) {
			*all = append(*all, name)
		}
	}
}

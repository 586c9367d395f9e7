package cells

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Declaration is what nodedb knows of a column beyond system_schema.columns.
type Declaration struct {
	Order                             int // from 0
	SQLType, Default, Comment, Checks string
	NotNull, Hidden                   bool
}

// ReadDeclarations fills in Column.Declared and Table.SQL for tables of one keyspace. It leaves them empty if the
// server is not nodedb.
func ReadDeclarations(ctx context.Context, s *session.Session, tables []*Table) error {
	if len(tables) == 0 {
		return nil
	}
	rows, err := s.Rows(ctx, "SELECT table_name, column_name, position, sql_type, default_value, comment, checks, "+
		"not_null, hidden, sql_schema FROM system_views.declared_columns WHERE keyspace_name = ?", []byte(tables[0].Keyspace))
	if err != nil && session.Passing(err) {
		return err
	}
	byName := map[string]*Table{}
	for _, t := range tables {
		byName[t.Name] = t
	}
	isTrue := func(value []byte) bool { return len(value) == 1 && value[0] != 0 }
	for _, r := range rows {
		t := byName[string(r[0])]
		if t == nil {
			continue
		}
		i := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == string(r[1]) })
		if i < 0 {
			continue // it was added a moment ago
		}
		t.Columns[i].Declared = Declaration{
			Order: int(types.Int32(r[2])), SQLType: string(r[3]), Default: string(r[4]),
			Comment: string(r[5]), Checks: string(r[6]), NotNull: isTrue(r[7]), Hidden: isTrue(r[8]),
		}
		t.SQL = t.SQL || isTrue(r[9]) || isTrue(r[8])
	}
	return nil
}

// InDeclaredOrder returns the columns as they were declared, or as they are if that is not known.
func (t *Table) InDeclaredOrder() []Column {
	return slices.SortedStableFunc(slices.Values(t.Columns), func(a, b Column) int { return a.Declared.Order - b.Declared.Order })
}

// bindRequired binds the NOT NULL columns that an INSERT at a stamp would leave unset, and so be refused for. Each of
// these values is replaced afterwards by the same value with its own, later timestamp.
func (w *Writer) bindRequired(st *session.Statement, want *Row, at stamp) {
	first := len(w.t.Key(true))
	for i, column := range w.simple {
		if !st.Unset[first+i] || !w.t.Columns[column].Declared.NotNull {
			continue
		}
		if cells := want.of(column); len(cells) == 1 && (at.time < cells[0].Time || at == cells[0].stamp()) {
			st.Values[first+i], st.Unset[first+i] = cells[0].Value, false
		}
	}
}

// Mark gives a row that has all its cells the marker that a file has recorded.
//
// Constraints and defaults apply to the INSERT that writes a marker, so that INSERT must come with values, and must not
// override any. In a table that may have either, the row keeps its lifetime but not always the marker's timestamp.
func (w *Writer) Mark(r *Row, m Marker) {
	hasRules := func(c Column) bool { return c.Declared.NotNull || c.Declared.Default != "" || c.Declared.Checks != "" }
	if w.t.SQL || slices.ContainsFunc(w.t.Columns[len(w.t.Key(true)):], hasRules) {
		if ofCells, ok := w.marker(r, r.Read); ok && (!m.There || ofCells.end == 0 || m.End != 0 && m.End <= ofCells.end) {
			return
		}
		for i := range r.Cells {
			m.Time = min(m.Time, r.Cells[i].Time-1)
		}
	}
	r.Marker = m
}

package schema

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A column that is added with a default keeps that value in the catalog, so that no row has to be written. PostgreSQL
// calls it the column's missing value.
//
// Invariants:
//  1. A live row without any cell of the column has the missing value. A tombstone or an expired cell is NULL.
//  2. The value has the timestamp and the expiry of the row's longest-lived cell, so it keeps no row alive.
//  3. It is never stored or merged as a replica's data. Readers apply it to the merged row.
//  4. A write that creates a row gives it a cell of the column, if only a row.UnsetCell. That requires a read, so the
//     table is transactional.
//  5. A purge keeps a dead cell of the column for as long as anything else of the row (row.Purge.KeepsNulls).

// missingValuesLayout is the version of a catalog that has a missing value.
const missingValuesLayout = 15

// Missing is a column's missing value. The field names are stored.
type Missing struct {
	Value []byte `json:"value"` // never nil
	Since int64  `json:"since"` // the write timestamp at which the column was added
}

// SameValue reports whether rows without a cell mean the same under both. Either may be nil.
func (m *Missing) SameValue(other *Missing) bool {
	return m == other || m != nil && other != nil && bytes.Equal(m.Value, other.Value)
}

// clause returns what CREATE TABLE says of it. m may be nil.
func (m *Missing) clause() string {
	if m == nil {
		return ""
	}
	return fmt.Sprintf(" MISSING 0x%x AT %d", m.Value, m.Since)
}

// MissingValue returns the value of a live row that has no cell of the column. nil is NULL.
func (c *Column) MissingValue() []byte {
	if c.Missing == nil {
		return nil
	}
	return c.Missing.Value
}

// MissingValues applies the missing values of a table to its rows. The zero value has none.
type MissingValues struct {
	table   *Table
	Columns []*Column // that have one
}

// Missing returns the table's missing values.
func (t *Table) Missing() MissingValues { return MissingValues{t, t.missing} }

// Any reports whether any column has one.
func (m MissingValues) Any() bool { return len(m.Columns) > 0 }

// IDs returns the ids of Columns.
func (m MissingValues) IDs() (ids []row.ColumnID) {
	for _, c := range m.Columns {
		ids = append(ids, c.ID)
	}
	return ids
}

// Allows reports whether a column of the table can have a missing value.
func (m MissingValues) Allows(c *Column, value []byte) bool {
	t := m.table
	return t.Transactional() && t.Series == nil && !t.Compact && !t.Has(TraitItems) && !t.Has(TraitBucket) &&
		c.Kind == Regular && c.HiddenUpTo == nil && !c.Type.IsMultiCell() && !isCounter(c) &&
		!containsKind(c.Type, types.Vector) && !containsKind(c.Type, types.UDT) &&
		value != nil && len(value) <= MaxDeclarationBytes && c.Type.Validate(value) == nil
}

// Cell returns the cell that stands for a column's missing value, if a row has that value. It may have expired.
func (m MissingValues) Cell(x *row.Index, c *Column) (cell row.Cell, found bool) {
	if c.Missing == nil || x.Has(c.ID) {
		return cell, false
	}
	cell, found = m.LongestLived(x)
	cell.Column, cell.Path, cell.Value = c.ID, nil, c.Missing.Value
	return cell, found
}

// LongestLived returns the cell with which a row expires.
func (m MissingValues) LongestLived(x *row.Index) (last row.Cell, found bool) {
	for i := range x.Len() {
		switch cell := x.At(i); {
		case cell.Kind != row.Live || !m.keepsAlive(cell.Column):
		case cell.Expiry == row.NoExpiry:
			return cell, true
		case !found || cell.Expiry > last.Expiry:
			last, found = cell, true
		}
	}
	return last, found
}

// keepsAlive reports whether a column's values make a row of the stored table exist.
func (m MissingValues) keepsAlive(id row.ColumnID) bool {
	t := m.table
	if t.Base != nil {
		t = t.Base
	}
	_, known := t.ColumnByID(id)
	return id == row.Marker || known && (t.VersionsFrom == 0 || id < t.VersionColumns())
}

// Fill returns a whole row with the Cell of each missing value that it has.
func (m MissingValues) Fill(v row.View) row.View {
	return m.with(v, func(cell row.Cell) row.Cell { return cell })
}

// Unset returns the cells of a new row with a row.UnsetCell wherever it would otherwise have a missing value.
func (m MissingValues) Unset(v row.View) row.View {
	return m.with(v, func(cell row.Cell) row.Cell { return row.UnsetCell(cell.Column, v.MaxTimestamp()) })
}

func (m MissingValues) with(v row.View, convert func(row.Cell) row.Cell) row.View {
	if !m.Any() {
		return v
	}
	x, cells := v.Index(), make([]row.Cell, 0, 4)
	for _, c := range m.Columns {
		if cell, ok := m.Cell(&x, c); ok {
			cells = append(cells, convert(cell))
		}
	}
	return v.With(cells...)
}

// LogsWritesOnly reports whether the table has consumers of changes that learn of a value only from its write.
func (t *Table) LogsWritesOnly() bool {
	return t.Log != nil && !t.Log.WholeRows() && isMapText(t.Options.Option(OptionCDC))
}

func withMissing(columns []*Column) (list []*Column) {
	for _, c := range columns {
		if c.Missing != nil {
			list = append(list, c)
		}
	}
	return list
}

// checkMissing is what has to hold after CREATE TABLE and after ALTER TABLE.
func (t tableBuilder) checkMissing() error {
	for _, c := range withMissing(slices.Concat(t.PartitionKey, t.Clustering, t.Statics, t.Regulars)) {
		if !t.Transactional() {
			return invalid("Table '%s' must be transactional while its rows don't store the default of column %s. "+
				"If that column was just added, try again", t.FullName(), c.Name)
		}
		if !t.Missing().Allows(c, c.Missing.Value) {
			return about(c.Name, invalid("Column %s cannot have this MISSING value", c.Name))
		}
	}
	return nil
}

// SetMissing gives a column that the change creates a missing value.
func (s *SQLChange) SetMissing(column string, m *Missing) {
	if i := slices.IndexFunc(s.Columns, func(d ColumnDeclaration) bool { return d.Column == column }); i >= 0 {
		s.Columns[i].Missing = m
	} else {
		s.Columns = append(s.Columns, ColumnDeclaration{Column: column, Missing: m})
	}
}

func (s *SQLChange) changesMissing() bool {
	return s != nil && (slices.ContainsFunc(s.Columns, func(d ColumnDeclaration) bool { return d.Missing != nil }) ||
		s.Stored != nil)
}

// storedMissing is a missing value in a catalog's bytes.
type storedMissing struct {
	Column string
	Value  Missing
}

func (r *reader) missingValues(t *Table, list []storedMissing) {
	for _, one := range list {
		c := t.byName[one.Column]
		if c == nil || c.Kind != Regular || one.Value.Value == nil {
			r.fail("missing value of " + t.Name)
			return
		}
		c.Missing = &one.Value
	}
	t.missing = withMissing(t.Regulars)
}

package schema

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/row"
)

// A table's missing values end when new rows would no longer get a cell of their columns. The statement first writes
// them to the rows. The rows in a history or an archive still lack them.

// StoredValues says that all rows store the missing values of some columns. The field names are stored.
type StoredValues struct {
	Below row.ColumnID // the columns with lower ids
	Time  int64        // after the last row was written, in microseconds
}

// FormerMissing is the missing value that a column had until a time. The field names are stored.
type FormerMissing struct {
	Column row.ColumnID
	Value  Missing
	Until  int64
}

// EndedBy reports whether an ALTER TABLE makes the table plain, or drops a column whose missing value would be there
// again after an ADD. Such a change requires SQLChange.Stored.
func (m MissingValues) EndedBy(ch *Change) bool {
	if ch.Op != AlterTable {
		return false
	}
	drop := ch.More.Drop
	return strings.EqualFold(ch.Options[OptionTransactionalMode], ModeOff) ||
		drop != nil && drop.KeepNewer && slices.ContainsFunc(m.Columns, func(c *Column) bool {
			return slices.Contains(ch.Dropped, c.Name) && c.Missing.Since > drop.Timestamp
		})
}

// WithStored returns a copy of the change which says that the rows of t store all its missing values.
func (c *Change) WithStored(t *Table, now int64) Change {
	with, sql := *c, SQLChange{}
	if c.More.SQL != nil {
		sql = *c.More.SQL
	}
	sql.Stored, with.More.SQL = &StoredValues{Below: t.NextColumn, Time: now}, &sql
	return with
}

// endMissing removes the missing values that are stored. stored may be nil.
func (t tableBuilder) endMissing(stored *StoredValues) {
	for _, c := range t.missing {
		if stored == nil || c.ID >= stored.Below {
			continue
		}
		if t.Log != nil {
			log := *t.Log
			log.FormerMissing = append(slices.Clip(log.FormerMissing), FormerMissing{c.ID, *c.Missing, stored.Time})
			t.Log = &log
		}
		c.Missing = nil
	}
	t.missing = withMissing(t.Regulars)
}

// At returns the missing values of the table's history at a time.
func (m MissingValues) At(time int64) MissingValues {
	if m.table.Log == nil {
		return m
	}
	for _, former := range m.table.Log.FormerMissing {
		c, exists := m.table.ColumnByID(former.Column)
		if exists && time < former.Until && (c.HiddenUpTo == nil || *c.HiddenUpTo < former.Value.Since) {
			then := *c
			then.Missing = &former.Value
			m.Columns = append(slices.Clip(m.Columns), &then)
		}
	}
	return m
}

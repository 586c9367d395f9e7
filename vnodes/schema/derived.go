package schema

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
)

// DerivedStorages returns the ids of the hidden tables that can be built again from the table's rows: those of unique
// indexes, foreign keys and global indexes. Change logs, histories, rollups and chunks have data that the rows lack.
func (t *Table) DerivedStorages() []row.StorageID {
	ids := t.ConstraintStorages()
	for _, x := range t.Indexes.Global() {
		ids = append(ids, x.Storage)
	}
	return ids
}

// DerivedFrom returns the table that has an id among its DerivedStorages, or nil.
func (c *Catalog) DerivedFrom(id row.StorageID) *Table {
	hidden, ok := c.TableByStorage(id)
	if !ok || c.Lists(hidden) {
		return nil
	}
	for t := range c.Keyspaces[hidden.Keyspace].Tables.Having(WithIndexes | WithForeignKeys) {
		if slices.Contains(t.DerivedStorages(), id) {
			return t
		}
	}
	return nil
}

// IsDerived reports whether a table can be built again from the rows of another, so that damage to it loses nothing.
func (c *Catalog) IsDerived(id row.StorageID) bool { return c.DerivedFrom(id) != nil }

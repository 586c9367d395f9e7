package view

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func (v *View) noteGlobalIndexes() {
	for _, t := range v.Catalog.Having(schema.WithGlobalIndex) {
		if v.indexed == nil {
			v.indexed = map[row.StorageID]*schema.Table{}
		}
		v.indexed[t.Storage] = t
	}
}

// HasGlobalIndex reports whether a table's writes require entries.
func (v *View) HasGlobalIndex(id row.StorageID) bool { return v.indexed[id] != nil }

// HasGlobalIndexes reports whether any table has a global index.
func (v *View) HasGlobalIndexes() bool { return len(v.indexed) > 0 }

// Indexed returns the table with a storage id if it has a global index, or nil.
func (v *View) Indexed(id row.StorageID) *schema.Table { return v.indexed[id] }

func (v *View) noteChangeLogs() {
	v.logs = v.Catalog.Having(schema.WithLog)
	for _, t := range v.logs {
		if v.logged == nil {
			v.logged = map[row.StorageID]*schema.Table{}
		}
		v.logged[t.Storage], v.logsEpoch = t, max(v.logsEpoch, t.Log.Epoch)
	}
	slices.SortFunc(v.logs, func(a, b *schema.Table) int { return int(a.Log.Storage) - int(b.Log.Storage) })
}

// LogOf returns the change log of the table with a storage id, or nil.
func (v *View) LogOf(id row.StorageID) *schema.ChangeLog {
	if t := v.logged[id]; t != nil {
		return t.Log
	}
	return nil
}

// Logged returns the tables that have a change log. The caller must not change the list.
func (v *View) Logged() []*schema.Table { return v.logs }

// TableOfLog returns the table whose change log has a storage id, or nil.
func (v *View) TableOfLog(log row.StorageID) *schema.Table {
	i, ok := slices.BinarySearchFunc(v.logs, log, func(t *schema.Table, id row.StorageID) int { return int(t.Log.Storage) - int(id) })
	if !ok {
		return nil
	}
	return v.logs[i]
}

// LogsEpoch returns the epoch from which a replica knows all of the view's change logs.
func (v *View) LogsEpoch() uint64 { return v.logsEpoch }

package core

import (
	"maps"

	"github.com/nodedb/nodedb/vnodes/row"
)

const tablesPerPage = 128

type tablePage [tablesPerPage]*Table

// tableMap finds tables by storage id. It is immutable. Ids are given in order, so it is divided into pages of
// neighbours, and a change copies only the pages that it touches.
type tableMap struct {
	pages map[row.StorageID]*tablePage // by id / tablesPerPage; none is empty
	Count int
}

// Get returns a table, or nil.
func (m *tableMap) Get(id row.StorageID) *Table {
	if page := m.pages[id/tablesPerPage]; page != nil {
		return page[id%tablesPerPage]
	}
	return nil
}

// All yields the tables in no order.
func (m *tableMap) All(yield func(row.StorageID, *Table) bool) {
	for _, page := range m.pages {
		for _, t := range page {
			if t != nil && !yield(t.ID, t) {
				return
			}
		}
	}
}

// with returns the map in which some ids have other tables. A nil table removes its id.
func (m *tableMap) with(changed map[row.StorageID]*Table) tableMap {
	copies, count := map[row.StorageID]*tablePage{}, m.Count
	for id, t := range changed {
		number := id / tablesPerPage
		if copies[number] == nil {
			copies[number] = new(tablePage)
			if old := m.pages[number]; old != nil {
				*copies[number] = *old
			}
		}
		copies[number][id%tablesPerPage] = t
		if m.Get(id) != nil {
			count--
		}
		if t != nil {
			count++
		}
	}
	pages := cloneOrMake(m.pages)
	maps.Copy(pages, copies)
	for number, page := range copies {
		if *page == (tablePage{}) {
			delete(pages, number)
		}
	}
	return tableMap{pages, count}
}

// IsNew reports whether no ChangeTables has made the map.
func (m *tableMap) IsNew() bool { return m.pages == nil }

// Table returns a table as it is now, or nil.
func (e *storeState) Table(id row.StorageID) *Table { return e.Tables.Load().Get(id) }

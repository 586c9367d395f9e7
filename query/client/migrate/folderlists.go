package migrate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
)

// CQL can't name the place of a list's element, so the files' list can't be merged with another one in the table.

// listCheck compares the lists of a snapshot with those of its table.
type listCheck struct {
	m *migration
	t *source
}

// files refuses files whose lists would replace elements of the table that the files don't delete, or would be
// left out beside newer ones. It writes nothing.
func (l listCheck) files(ctx context.Context, s *snapshot) error {
	files, err := s.merge(l.t.Table)
	if err != nil {
		return err
	}
	defer files.close()
	for {
		e, err := files.next()
		if e == nil || err != nil {
			return err
		}
		if e.row == nil {
			continue
		}
		if err := l.row(ctx, e); err != nil {
			return err
		}
	}
}

func (l listCheck) row(ctx context.Context, e *entry) error {
	t, now := l.t, time.Now().Unix()
	want := l.m.liveRow(t.Table, e, now)
	if want == nil || !slices.ContainsFunc(want.Cells, func(c cells.Cell) bool { return isList(t.Columns[c.Column].Type) }) {
		return nil
	}
	have, err := t.have.Again(ctx, want)
	if have == nil || err != nil {
		return err
	}
	for i, column := range t.Columns {
		if !isList(column.Type) {
			continue
		}
		var tombstones []int64
		for _, c := range e.row.cells {
			if c.Column == i && (c.Value == nil || expired(c.End, now)) {
				tombstones = append(tombstones, c.Time)
			}
		}
		covered := e.shadow(i, unchanged)
		ofOthers := func(c cells.Cell) bool { return c.Column != i || c.Time <= covered }
		inFiles := slices.DeleteFunc(slices.Clone(want.Cells), func(c cells.Cell) bool { return c.Column != i })
		inTable := slices.DeleteFunc(slices.Clone(have.Cells), ofOthers)
		if l.losesElements(inFiles, inTable, tombstones, want.Newest()) {
			return fmt.Errorf("a row has other elements in the list %s than in the files, and the two lists cannot be "+
				"merged. No row of the table was changed: TRUNCATE it, and import the newest files of all nodes together", column.Name)
		}
	}
	return nil
}

// losesElements reports whether an element of either list would be missing after the import, although the files have no
// tombstone for it. The import replaces the table's list, unless that has further elements that are newer than newest.
func (l listCheck) losesElements(inFiles, inTable []cells.Cell, tombstones []int64, newest int64) bool {
	if len(inFiles) == 0 {
		return false
	}
	type element struct {
		value string
		time  int64
	}
	elementOf := func(c cells.Cell) element {
		if l.m.o.Future == ClampFuture { // each run clamps to another time
			return element{value: string(c.Value)}
		}
		return element{string(c.Value), c.Time}
	}
	unmatched, lacking := map[element]int{}, len(inFiles)
	for _, c := range inFiles {
		unmatched[elementOf(c)]++
	}
	var further []int64
	for _, c := range inTable {
		if key := elementOf(c); unmatched[key] > 0 {
			unmatched[key]--
			lacking--
		} else {
			further = append(further, c.Time)
		}
	}
	slices.Sort(further)
	slices.Sort(tombstones)
	if len(further) > 0 && further[len(further)-1] > newest {
		return lacking > 0
	}
	// The table doesn't tell which element a tombstone is for, so each may be for any one that is not newer.
	for _, deleted := range tombstones {
		if len(further) > 0 && further[0] <= deleted {
			further = further[1:]
		}
	}
	return len(further) > 0
}

package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/sstable"
)

// CQL can't name the place of a list's element, so the files' list can't be merged with another one in the table.

// listCheck compares the lists of a snapshot with those of its table.
type listCheck struct {
	m *migration
	t *source
}

// files refuses files whose lists would replace elements of the table that the files don't delete, or would be
// left out beside newer ones, or whose tombstones cannot be applied. It writes nothing.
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
	t := l.t
	if !slices.ContainsFunc(e.row.cells, func(c sstable.Cell) bool { return isList(t.Columns[c.Column].Type) }) {
		return nil
	}
	have, err := t.have.Again(ctx, e.name(t.Table))
	if have == nil || err != nil {
		return err
	}
	now := time.Now().Unix()
	want := cmp.Or(l.m.liveRow(t.Table, e, now), &cells.Row{})
	for i, column := range t.Columns {
		if isList(column.Type) && l.conflicts(e, i, want, have, now) {
			return fmt.Errorf("a row has other elements in the list %s than in the files, and the two lists cannot be "+
				"merged. No row of the table was changed: TRUNCATE it, and import the newest files of all nodes together", column.Name)
		}
	}
	return nil
}

// element is all that the table tells about an element of a list.
type element struct {
	value string
	time  int64
}

func (l listCheck) elementOf(value []byte, time int64) element {
	if l.m.o.Future == ClampFuture { // each run clamps to another time
		return element{value: string(value)}
	}
	return element{string(value), time}
}

// conflicts reports whether a list could lack an element after the import, or keep one that the files delete. The import
// replaces the table's list, unless the files have no live element, or the table has further ones that are newer than want.
func (l listCheck) conflicts(e *entry, column int, want, have *cells.Row, now int64) bool {
	unmatched, live := map[element]int{}, 0
	for _, c := range want.Cells {
		if c.Column == column {
			unmatched[l.elementOf(c.Value, c.Time)]++
			live++
		}
	}
	var further []cells.Cell
	lacking, covered := live, e.shadow(column, unchanged)
	for _, c := range have.Cells {
		switch key := l.elementOf(c.Value, c.Time); {
		case c.Column != column || c.Time <= covered:
		case unmatched[key] > 0:
			unmatched[key]--
			lacking--
		default:
			further = append(further, c)
		}
	}
	// A tombstone has only the place of its element, and the table tells no places. So an element is known to be deleted
	// only if the files still have its value.
	deleted, lastDeletion := l.deletions(e.row, column, now)
	if live == 0 || slices.ContainsFunc(further, func(c cells.Cell) bool { return c.Time > want.Newest() }) {
		return lacking > 0 || slices.ContainsFunc(further, func(c cells.Cell) bool { return c.Time <= lastDeletion })
	}
	for _, c := range further {
		key := l.elementOf(c.Value, c.Time)
		if deleted[key] == 0 {
			return true
		}
		deleted[key]--
	}
	return false
}

// deletions counts the elements of a list that the files have but that are deleted, overwritten or expired. It also
// returns the timestamp of the list's newest tombstone or expired element.
func (l listCheck) deletions(r *mergedRow, column int, now int64) (deleted map[element]int, newest int64) {
	deleted, newest = map[element]int{}, sstable.None
	count := func(c sstable.Cell) {
		if c.Column == column && c.Value != nil {
			_, value := asRead(l.t.Columns[column].Type, c.Path, c.Value)
			deleted[l.elementOf(value, c.Time)]++
		}
	}
	for _, c := range r.replaced {
		count(c)
	}
	for _, c := range r.cells {
		if c.Column == column && (c.Value == nil || expired(c.End, now)) {
			newest = max(newest, c.Time)
			count(c)
		}
	}
	return deleted, newest
}

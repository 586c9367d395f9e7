package constraints

import (
	"bytes"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file computes generated columns.

// generate returns the write of a row's generated columns, if their values change.
func (e *enforcer) generate(c *change) ([]coordinator.Write, error) {
	t := c.to.table
	if len(t.Constraints.Generated) == 0 {
		return nil, nil
	}
	r, err := e.rowAfter(c.to)
	if r == nil || err != nil {
		return nil, err
	}
	var b row.Builder
	for _, g := range t.Constraints.Generated {
		column := t.ColumnAt(g.Column)
		value, _, err := e.evaluate(r, &g.Value, column)
		if err != nil {
			return nil, err
		}
		if !sameValue(value, r.Value(0, column)) {
			b.Add(e.cellOf(r, column.ID, value))
		}
	}
	if fragment := b.Append(nil); len(fragment) > 0 {
		return []coordinator.Write{c.to.write(fragment)}, nil
	}
	return nil, nil
}

func sameValue(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

// withoutGenerated returns a write without the values that it has for generated columns.
func withoutGenerated(t *schema.Table, w coordinator.Write) coordinator.Write {
	if len(t.Constraints.Generated) == 0 {
		return w
	}
	return withoutCells(w, func(cell row.Cell) bool {
		c, ok := t.ColumnByID(cell.Column)
		return ok && t.Constraints.GenerationOf(c) != nil
	})
}

func withoutCells(w coordinator.Write, unwanted func(row.Cell) bool) coordinator.Write {
	rows := w.Mutation.Rows
	w.Mutation.Rows = nil
	for _, entry := range rows {
		var b row.Builder
		cells := row.View(entry.Fragment).Index()
		b.Delete(cells.Deletion())
		for i := range cells.Len() {
			if cell := cells.At(i); !unwanted(cell) {
				b.Add(cell)
			}
		}
		if entry.Fragment = b.Append(nil); len(entry.Fragment) > 0 {
			w.Mutation.Rows = append(w.Mutation.Rows, entry)
		}
	}
	return w
}

// withGenerated returns the cells of a new row with those of its generated columns.
func (c Checker) withGenerated(ref rowRef, cells row.View, now int64) (row.View, error) {
	generated := ref.table.Constraints.Generated
	r, err := ref.decodeAsWritten(cells, now)
	if r == nil || generated == nil || err != nil {
		return cells, err
	}
	var b row.Builder
	for _, g := range generated {
		column := ref.table.ColumnAt(g.Column)
		value, _, err := c.evaluate(r, &g.Value, column)
		if err != nil {
			return nil, err
		}
		if value != nil {
			b.Add(row.Cell{Column: column.ID, Timestamp: row.Never - 1, Value: value})
		}
	}
	return row.Merge(nil, cells, b.Append(nil))
}

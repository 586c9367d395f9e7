package cells

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A server may hide the write time and TTL of a column. It then refuses writetime() and ttl(), or answers with one
// number for a column that has a cell for each element. Which columns it hides differs even between patch releases,
// so the server is asked.

// Hides reports whether the server hides the write time and TTL of a column. Its cells are Guessed.
func (r *Reader) Hides(column int) bool { return slices.Contains(r.hidden, column) }

// HidesAny reports whether the server hides any column.
func (r *Reader) HidesAny() bool { return len(r.hidden) > 0 }

func timeSelectors(c *Column) []string {
	name := types.QuoteName(c.Name)
	return []string{"writetime(" + name + ")", "ttl(" + name + ")"}
}

// refused reports whether a server does not accept a statement.
func refused(err error) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && (e.Code == wire.CodeInvalid || e.Code == wire.CodeSyntax)
}

// findHidden adds those of some columns that the server hides to r.hidden. It asks for them one by one only if the
// server refuses them together.
func (r *Reader) findHidden(ctx context.Context, columns []int) error {
	if len(columns) == 0 {
		return nil
	}
	var selectors []string
	for _, i := range columns {
		selectors = append(selectors, timeSelectors(&r.t.Columns[i])...)
	}
	p, err := r.s.Prepare(ctx, "SELECT "+strings.Join(selectors, ", ")+" FROM "+r.t.String())
	if err != nil && !refused(err) {
		return err
	}
	for n, i := range columns {
		switch {
		case err != nil && len(columns) > 1:
			if err := r.findHidden(ctx, []int{i}); err != nil {
				return err
			}
		case err != nil, len(p.Columns) != len(selectors),
			r.t.Columns[i].many() != (p.Columns[2*n].Type.Kind == types.List):
			r.hidden = append(r.hidden, i)
		}
	}
	return nil
}

// Guess gives the Guessed cells the write time of the row's newest other cell, if there is one: see Writer.stamped.
// They never expire, unless expire is set. Then they expire with that cell, or without it after defaultTTL seconds.
func (r *Row) Guess(expire bool, defaultTTL int64) {
	var newest *Cell
	for i := range r.Cells {
		if c := &r.Cells[i]; !c.Guessed && (newest == nil || c.Time > newest.Time) {
			newest = c
		}
	}
	var guess stamp
	if newest != nil {
		guess = newest.stamp()
	} else if defaultTTL > 0 {
		guess.end = r.Read + defaultTTL
	}
	if !expire {
		guess.end = 0
	}
	for i := range r.Cells {
		if c := &r.Cells[i]; c.Guessed {
			c.Time, c.End = guess.time, guess.end
		}
	}
}

// anyGuessed reports whether one of the cells is Guessed.
func anyGuessed(cells []Cell) bool {
	return slices.ContainsFunc(cells, func(c Cell) bool { return c.Guessed })
}

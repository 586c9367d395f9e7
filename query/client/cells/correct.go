package cells

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file writes to a cluster that receives the application's writes too. Writer.Change is for one that doesn't.

// firstClockTimestamp is the year 2000. A lower timestamp is a version number, or is not in microseconds. The
// application's next timestamp may then be just above it, so a correction must not choose a higher one.
const firstClockTimestamp = 946_684_800e6

// Merge returns the change that adds the cells of want that have lacks or has in an older version. It deletes nothing,
// and it writes a list or a counter only if have has none.
func (w *Writer) Merge(want, have *Row) Change {
	if have == nil {
		return w.Change(want, nil, 0)
	}
	c := Change{Now: time.Now().Unix()}
	if w.t.Counter {
		return c
	}
	a, b := w.t.Units(want), w.t.Units(have)
	want = w.stamped(want, nil, 0)
	missing := want.Only(func(u Unit) bool {
		return len(b[u]) == 0 || !w.t.IsList(u) && b[u][0].Time < a[u][0].Time && !SameValues(a[u], b[u])
	})
	if len(missing.Cells) > 0 {
		w.put(&c, keepingMarker(want, have), missing.Cells)
	}
	return c
}

// keepingMarker returns want without a marker if have has one, which is better than a guess.
func keepingMarker(want, have *Row) *Row {
	if have == nil || !have.Marker.There {
		return want
	}
	out := *want
	out.Marker = Marker{Known: true}
	return &out
}

// Fix asks for the correction of a unit.
type Fix struct {
	Unit
	Hidden bool // a tombstone in the target hides cells with the source's timestamps
}

// correction builds the statements of Correct.
type correction struct {
	Change
	w          *Writer
	want, have *Row
	settled    int64
	put        []Cell
}

// Correct returns the change that gives some units of have the values of want. Either row may be nil.
//
// A cell keeps the source's timestamp if that wins. Any other timestamp is at most settled, so it cannot hide a write
// that is in flight or comes later. A unit that would need a higher timestamp is left as it is.
func (w *Writer) Correct(want, have *Row, fixes []Fix, settled int64) Change {
	c := correction{Change: Change{Now: time.Now().Unix()}, w: w, want: want, have: have, settled: settled}
	if w.t.Counter {
		c.counters(fixes)
		return c.Change
	}
	a, b := w.t.Units(want), w.t.Units(have)
	marker := Marker{Known: true}
	for _, f := range fixes {
		switch {
		case f.Unit == Existence && want == nil:
			c.deleteRow()
		case f.Unit == Existence:
			marker = c.marker(f.Hidden)
		case w.t.IsList(f.Unit):
			c.list(a[f.Unit], b[f.Unit], f.Hidden)
		default:
			c.cell(a[f.Unit], b[f.Unit], f.Hidden)
		}
	}
	if want != nil {
		row := *want
		row.Marker = marker
		w.put(&c.Change, &row, c.put)
	}
	return c.Change
}

// timestamp returns the timestamp with which a cell of the source wins over the target's old one. A source that does
// not reveal the timestamp has 0.
func (c *correction) timestamp(source int64, old []Cell, hidden bool) (chosen int64, ok bool) {
	if chosen = source; source == 0 {
		chosen = 1
	}
	if len(old) > 0 {
		chosen = max(chosen, old[0].Time+1)
	} else if hidden {
		chosen = max(chosen, c.settled)
	}
	return chosen, chosen == source || chosen <= c.settled && (source == 0 || source >= firstClockTimestamp)
}

func (c *correction) cell(want, have []Cell, hidden bool) {
	if len(want) == 0 {
		if len(have) > 0 && have[0].Time <= c.settled {
			c.w.takeAway(&c.Change, c.have, &have[0])
		}
		return
	}
	cell, ok := want[0], false
	if cell.Time, ok = c.timestamp(cell.Time, have, hidden); ok {
		c.put = append(c.put, cell)
	}
}

// deleteRow deletes the settled part of a row. Newer cells may be writes that have not reached the source yet.
func (c *correction) deleteRow() {
	newest := max(c.have.Newest(), c.have.Marker.Time)
	if len(c.have.Cells) == 0 && !c.have.Marker.Known {
		newest = c.settled
	}
	c.w.Delete(&c.Change, c.have, min(newest, c.settled))
}

// marker returns the marker with which the row lives as long as in the source.
func (c *correction) marker(hidden bool) Marker {
	want := *c.want
	var old []Cell
	if c.have != nil && c.have.Marker.There {
		old = []Cell{{Time: c.have.Marker.Time}}
		want.Marker.Known = want.Marker.There // CQL cannot delete only a marker, so it must expire with the cells.
	}
	s, there := c.w.marker(&want, c.Now)
	if c.want.keyOnly() {
		s, there = stamp{want.Marker.Time, want.Marker.End}, true
	}
	chosen, ok := c.timestamp(s.time, old, hidden)
	return Marker{Known: true, There: there && ok, Time: chosen, End: s.end}
}

// list prepends what a list lacks at its beginning, which commutes with the application's appends. Any other list is
// written anew. Its old elements are removed by value, because a tombstone for the whole list would hide writes in
// flight, and an index may have moved.
func (c *correction) list(want, have []Cell, hidden bool) {
	want = slices.Clone(want)
	for i := range want {
		var ok bool
		if want[i].Time, ok = c.timestamp(want[i].Time, nil, hidden); !ok {
			return
		}
	}
	if missing := len(want) - len(have); missing > 0 && SameValues(want[missing:], have) {
		want, have = want[:missing], nil
	}
	if len(have) > 0 {
		old := Row{Cells: have}
		c.updateList(c.have, have, stamp{time: old.Newest()}, false)
	}
	for end := len(want); end > 0; {
		begin, s := end-1, want[end-1].stamp()
		for begin > 0 && want[begin-1].stamp() == s {
			begin--
		}
		if s.end == 0 || s.end > c.Now {
			c.updateList(c.want, want[begin:end], s, true)
		}
		end = begin
	}
}

// updateList prepends elements to a list, or removes their values from it.
func (c *correction) updateList(at *Row, elements []Cell, s stamp, prepend bool) {
	t := c.w.t
	name := types.QuoteName(t.Columns[elements[0].Column].Name)
	operation := name + " - ?"
	if prepend {
		operation = "? + " + name
	}
	values := [][]byte{nil, nil, types.AppendCount(nil, len(elements))}
	s.bind(values, c.Now)
	for i := range elements {
		values[2] = types.AppendElement(values[2], elements[i].Value)
	}
	cql := "UPDATE " + t.String() + t.using("TIMESTAMP ? AND TTL ?") + " SET " + name + " = " + operation + t.whereOf(at)
	c.Statements = append(c.Statements, session.Statement{CQL: cql, Values: at.keys(values)})
}

// counters adds the difference to each counter, which commutes with the application's increments.
func (c *correction) counters(fixes []Fix) {
	fixed := func(u Unit) bool { return slices.ContainsFunc(fixes, func(f Fix) bool { return f.Unit == u }) }
	want := c.want
	if want == nil {
		want = c.have.KeyCopy()
	}
	c.w.count(&c.Change, want.Only(fixed), c.have.Only(fixed))
}

// Apply sends a change once. If its outcome is unknown, the error wraps session.ErrUnknown.
func (w *Writer) Apply(ctx context.Context, s *session.Session, c *Change) error {
	if len(c.Statements) == 0 {
		return nil
	}
	return w.once(ctx, s, c)
}

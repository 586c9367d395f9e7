package cells

import (
	"bytes"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Unit names a part of a row that can be compared and corrected by itself: a value, an element of a set or map, a field
// of a user type, a whole list, or the row's existence.
type Unit struct {
	Column int
	Path   string
}

// Existence is the unit that every row has, except static columns and counters. Its one cell has the marker's times.
var Existence = Unit{Column: -1}

// IsList reports whether a unit is a list that is not frozen.
func (t *Table) IsList(u Unit) bool {
	return u != Existence && t.Columns[u.Column].Type.Kind == types.List && t.Columns[u.Column].many()
}

// Units returns the cells of each unit of a row, which may be nil.
func (t *Table) Units(r *Row) map[Unit][]Cell {
	if r == nil {
		return nil
	}
	all := make(map[Unit][]Cell, len(r.Cells)+1)
	for _, c := range r.Cells {
		if c.Guessed {
			c.Time = 0 // A guess changes whenever another column does.
		}
		u := Unit{c.Column, string(c.Path)}
		all[u] = append(all[u], c)
	}
	if !r.Statics && !t.Counter {
		all[Existence] = []Cell{{Column: Existence.Column, Time: r.Marker.Time, End: r.Marker.End}}
		if !r.Marker.Known {
			all[Existence][0].End = 0 // A guessed expiry time changes with each read.
		}
	}
	return all
}

// Tolerance says how two clusters that receive the same writes may differ in what they store.
type Tolerance struct {
	Now     time.Time
	Exact   bool  // the target has only copies, so the timestamps must be the same
	Expiry  int64 // seconds between the expiry times of one write
	Skew    int64 // µs between the timestamps of one write, usually
	Settled int64 // all writes up to this timestamp had reached both clusters before the rows were read
}

// expires reports whether the other cluster's copy of a cell may have expired already.
func (o *Tolerance) expires(end int64) bool { return end != 0 && end <= o.Now.Unix()+o.Expiry }

func (o *Tolerance) sameEnd(a, b int64) bool {
	return (a == 0) == (b == 0) && max(a-b, b-a) <= o.Expiry
}

// equal compares two cells by value and expiry. Without Exact, a timestamp matters only if it hides later writes.
func (o *Tolerance) equal(want, have *Cell) bool {
	if !bytes.Equal(want.Value, have.Value) {
		return false
	}
	if want.Guessed { // A write to both clusters has a TTL that only the target shows.
		return !o.Exact || (want.End == 0) == (have.End == 0)
	}
	if o.Exact {
		return want.Time == have.Time && o.sameEnd(want.End, have.End)
	}
	future := have.Time > want.Time && have.Time/1e6 > o.Now.Unix()+o.Expiry
	return !future && o.sameEnd(want.End, have.End)
}

// Unequal returns the units in which two rows have different values or expiry times. Either row may be nil.
func (t *Table) Unequal(want, have *Row, o *Tolerance) map[Unit]bool {
	a, b := t.Units(want), t.Units(have)
	unequal := map[Unit]bool{}
	for _, units := range []map[Unit][]Cell{a, b} {
		for u := range units {
			if u == Existence && !o.equalLifetimes(want, have) ||
				u != Existence && !o.equalCells(a[u], b[u], t.IsList(u)) {
				unequal[u] = true
			}
		}
	}
	return unequal
}

func (o *Tolerance) equalLifetimes(want, have *Row) bool {
	switch {
	case want == nil:
		return o.expires(have.expiryWith(have.Marker))
	case have == nil:
		return o.expires(want.expiryWith(want.Marker))
	}
	lenient := Writer{Slack: o.Expiry}
	return lenient.sameLifetime(want, have)
}

func (o *Tolerance) equalCells(want, have []Cell, list bool) bool {
	if !list && len(want) == 1 && len(have) == 1 {
		return o.equal(&want[0], &have[0])
	}
	for len(want) > 0 || len(have) > 0 {
		both := len(want) > 0 && len(have) > 0
		switch {
		case both && o.equal(&want[0], &have[0]) && (want[0].Guessed || o.sameAppend(&want[0], &have[0])):
			want, have = want[1:], have[1:]
		case len(want) > 0 && o.expires(want[0].End):
			want = want[1:]
		case len(have) > 0 && o.expires(have[0].End):
			have = have[1:]
		default:
			return false
		}
	}
	return true
}

// sameAppend returns false if one of two equal list elements may be a write in flight, which only happens to stand in
// the place of a missing element.
func (o *Tolerance) sameAppend(a, b *Cell) bool {
	return max(a.Time, b.Time) <= o.Settled || max(a.Time-b.Time, b.Time-a.Time) <= o.Skew
}

// SameValues reports whether two units have the same values in the same order.
func SameValues(a, b []Cell) bool {
	return slices.EqualFunc(a, b, func(x, y Cell) bool { return bytes.Equal(x.Value, y.Value) })
}

// Only returns a copy of the row with the cells of the units that keep accepts, or nil for a nil row.
func (r *Row) Only(keep func(Unit) bool) *Row {
	if r == nil {
		return nil
	}
	out := *r
	out.Cells = slices.DeleteFunc(slices.Clone(r.Cells), func(c Cell) bool { return !keep(Unit{c.Column, string(c.Path)}) })
	return &out
}

// KeyCopy returns the row's primary key. The copy does not keep the page that the row was read from in memory.
func (r *Row) KeyCopy() *Row {
	out := &Row{Token: r.Token, Statics: r.Statics}
	for _, v := range r.Key {
		out.Key = append(out.Key, bytes.Clone(v))
	}
	for _, v := range r.Clustering {
		out.Clustering = append(out.Clustering, bytes.Clone(v))
	}
	return out
}

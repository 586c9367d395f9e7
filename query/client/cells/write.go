package cells

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Writer makes the statements that write rows of one table, cell by cell.
type Writer struct {
	Slack int64 // seconds by which two ends of a time to live may differ and be the same

	t       *Table
	insert  string     // a row with its marker, and its simple columns
	updates [2]string  // without their WHERE
	places  [2][]place // what the markers of an UPDATE stand for: of rows, and of statics
	simple  []int      // the columns of insert that are no key
}

// place of a marker in an UPDATE.
type place struct {
	column int
	field  int // of a user type that isn't frozen; else -1
}

// Change is what has to be done so that a row is what it should be.
type Change struct {
	Statements []session.Statement
	Now        int64 // for session.Write
	// Fragile says that the statements rest on what is there now: they add to a list or a counter, or take something away. Both rows should be read again, and the
	// statements be done once.
	Fragile bool
	Newer   int // cells that stay as they are, because they were written later, or by somebody else
}

// NewWriter makes a writer of a table's rows.
func NewWriter(t *Table) *Writer {
	w := &Writer{t: t}
	var sets [2][]string
	for i := len(t.Key(true)); i < len(t.Columns); i++ {
		c := &t.Columns[i]
		name, which := types.QuoteName(c.Name), 0
		if c.Kind == Static {
			which = 1
		}
		switch {
		case c.Type.Kind == types.UDT && c.many():
			for f, field := range c.Type.Fields {
				sets[which] = append(sets[which], name+"."+types.QuoteName(field)+" = ?")
				w.places[which] = append(w.places[which], place{i, f})
			}
			continue
		case c.many() || t.Counter:
			sets[which] = append(sets[which], name+" = "+name+" + ?")
		default:
			sets[which] = append(sets[which], name+" = ?")
			if which == 0 {
				w.simple = append(w.simple, i)
			}
		}
		w.places[which] = append(w.places[which], place{i, -1})
	}
	w.insert = w.insertWithKeys(len(t.Key(true)))
	using := t.using("TIMESTAMP ? AND TTL ?")
	if t.Counter {
		using = ""
	}
	for i := range sets {
		w.updates[i] = "UPDATE " + t.String() + using + " SET " + strings.Join(sets[i], ", ")
	}
	return w
}

// stamp is what cells have in common that one statement can write.
type stamp struct{ time, end int64 }

func (c *Cell) stamp() stamp { return stamp{c.Time, c.End} }

// Change gives what makes of a row (have; nil: it isn't there) what it should be (want; nil: nothing). What was written after known is nobody's to take away.
func (w *Writer) Change(want, have *Row, known int64) Change {
	c := Change{Now: time.Now().Unix()}
	if have != nil && have.Read != 0 && (want == nil || want.Read <= have.Read) { // else what is wanted may have begun to live after that
		c.Now = have.Read // a list's indexes are those of that second: in the next an element may have ended
	}
	want = w.stamped(want, have, known)
	switch {
	case want == nil && have == nil:
	case w.t.Counter:
		w.count(&c, want, have)
	case want == nil:
		w.remove(&c, have, known)
	case have == nil:
		w.put(&c, want, want.Cells)
	default:
		if put := w.difference(&c, want, have, known); w.fixLifetime(&c, want, have, known) || len(put) > 0 {
			w.put(&c, want, put)
		}
	}
	return c
}

func (w *Writer) same(a, b *Cell) bool {
	return a.Column == b.Column && a.Time == b.Time && max(a.End-b.End, b.End-a.End) <= w.Slack && (a.End == 0) == (b.End == 0) && bytes.Equal(a.Path, b.Path) &&
		bytes.Equal(a.Value, b.Value) && (a.Value == nil) == (b.Value == nil)
}

// Same reports whether two rows have the same cells and lifetime. A nil row has none.
func (w *Writer) Same(a, b *Row) bool {
	if a == nil || b == nil {
		return a == b
	}
	return w.sameLifetime(a, b) && slices.EqualFunc(a.Cells, b.Cells, func(x, y Cell) bool {
		if x.Guessed {
			return w.sameButTime(x, &y)
		}
		return w.same(&x, &y)
	})
}

// difference gives the cells to write, and adds to c what takes away the others.
func (w *Writer) difference(c *Change, want, have *Row, known int64) (put []Cell) {
	if w.Same(want, have) {
		return nil
	}
	for i := len(w.t.Key(true)); i < len(w.t.Columns); i++ {
		a, b := want.of(i), have.of(i)
		if want.Partial && len(a) == 0 || slices.EqualFunc(a, b, func(a, b Cell) bool { return w.same(&a, &b) }) {
			continue
		}
		if t := w.t.Columns[i].Type; t.Kind == types.List && t.IsMultiCell() {
			put = append(put, w.list(c, want, a, b, known)...)
			continue
		}
		there := map[string]*Cell{}
		for j := range b {
			there[string(b[j].Path)] = &b[j]
		}
		for j := range a {
			old := there[string(a[j].Path)]
			delete(there, string(a[j].Path))
			switch {
			case old == nil || old.Time <= a[j].Time && !w.same(&a[j], old):
				put = append(put, a[j])
			case old.Time > a[j].Time:
				c.Newer++
			}
		}
		for _, old := range there {
			if old.Time > known {
				c.Newer++
				continue
			}
			w.takeAway(c, want, old)
		}
	}
	return put
}

// of gives the cells of a column.
func (r *Row) of(column int) []Cell {
	from, _ := slices.BinarySearchFunc(r.Cells, column, func(c Cell, column int) int { return cmp.Compare(c.Column, column) })
	to := from
	for to < len(r.Cells) && r.Cells[to].Column == column {
		to++
	}
	return r.Cells[from:to]
}

// list keeps the elements that both have from the beginning, takes the others away by their index, and gives those to append.
func (w *Writer) list(c *Change, at *Row, want, have []Cell, known int64) []Cell {
	same := 0
	for same < len(want) && same < len(have) && w.same(&want[same], &have[same]) {
		same++
	}
	for i := range have[same:] {
		if have[same+i].Time > known {
			c.Newer++
			return nil
		}
	}
	for i := len(have) - 1; i >= same; i-- { // from the end, so that an index stays what it is
		old := &have[i]
		c.add(w.deletion(at, old, "?"), types.AppendInt32(nil, int32(i)), types.AppendInt64(nil, old.Time), at)
	}
	return want[same:]
}

// Delete adds what takes away a whole partition (at.Clustering is nil), or a row, as of a time.
func (w *Writer) Delete(c *Change, at *Row, time int64) {
	w.deleteWhole(c, at, " USING TIMESTAMP ?", [][]byte{types.AppendInt64(nil, time)})
}

// deleteWhole names all clustering columns of a row, and so is refused if some are null. With only their prefix, it
// would also delete all longer keys.
func (w *Writer) deleteWhole(c *Change, at *Row, using string, values [][]byte) {
	values = append(values, at.Key...)
	cql := "DELETE FROM " + w.t.String() + using + w.t.where(len(at.Clustering) > 0)
	c.Statements = append(c.Statements, session.Statement{CQL: cql, Values: append(values, at.Clustering...)})
	c.Fragile = true
}

// DeleteCell adds what takes away one cell as of when it was written, or, without a path, all of its column: what comes later stays.
func (w *Writer) DeleteCell(c *Change, at *Row, old *Cell) { w.takeAway(c, at, old) }

func (w *Writer) takeAway(c *Change, at *Row, old *Cell) {
	kind := w.t.Columns[old.Column].Type.Kind
	switch {
	case old.Path == nil:
		c.add(w.deletion(at, old, ""), nil, types.AppendInt64(nil, old.Time), at)
	case kind == types.UDT:
		c.add(w.deletion(at, old, "."), nil, types.AppendInt64(nil, old.Time), at)
	default:
		c.add(w.deletion(at, old, "?"), old.Path, types.AppendInt64(nil, old.Time), at)
	}
}

// deletion is the text that takes away a column, a field of it (part is a point), or the element of a marker.
func (w *Writer) deletion(at *Row, old *Cell, part string) string {
	column := &w.t.Columns[old.Column]
	name := types.QuoteName(column.Name)
	switch part {
	case ".":
		name += "." + types.QuoteName(column.Type.Fields[int(old.Path[0])<<8|int(old.Path[1])])
	case "?":
		name += "[?]"
	}
	using := " USING TIMESTAMP ?"
	if w.t.Counter {
		using = ""
	} else if at.hasPartialKey() { // A DELETE requires the whole key.
		return "UPDATE " + w.t.String() + w.t.using("TIMESTAMP ?") + " SET " + name + " = null" + w.t.whereOf(at)
	}
	return "DELETE " + name + " FROM " + w.t.String() + using + w.t.whereOf(at)
}

// add appends a statement that takes something away.
func (c *Change) add(cql string, element, time []byte, at *Row) {
	var values [][]byte
	if element != nil {
		values = append(values, element)
	}
	if time != nil {
		values = append(values, time)
	}
	c.Statements = append(c.Statements, session.Statement{CQL: cql, Values: at.keys(values)})
	c.Fragile = true
}

func (r *Row) keys(after [][]byte) [][]byte {
	after = append(after, r.Key...)
	if !r.Statics {
		after = append(after, r.ClusteringPrefix()...)
	}
	return after
}

// isOnlyCells reports whether a row has to be deleted cell by cell: it is statics, or its key is a prefix.
func (r *Row) isOnlyCells() bool {
	return r.Statics || len(r.Cells) > 0 && r.hasPartialKey()
}

func (r *Row) hasPartialKey() bool { return len(r.ClusteringPrefix()) < len(r.Clustering) }

// remove takes a row away, or statics, as far as they were written before known.
func (w *Writer) remove(c *Change, have *Row, known int64) {
	if have.isOnlyCells() {
		for i := len(have.Cells) - 1; i >= 0; i-- {
			old := &have.Cells[i]
			if old.Time > known {
				c.Newer++
				continue
			}
			if w.t.Columns[old.Column].Type.Kind == types.List && old.Path == nil && w.t.Columns[old.Column].many() {
				index := i - slices.IndexFunc(have.Cells, func(o Cell) bool { return o.Column == old.Column })
				c.add(w.deletion(have, old, "?"), types.AppendInt32(nil, int32(index)), types.AppendInt64(nil, old.Time), have)
				continue
			}
			w.takeAway(c, have, old)
		}
		return
	}
	newest := int64(math.MinInt64)
	for i := range have.Cells {
		if t := have.Cells[i].Time; t <= known {
			newest = max(newest, t)
		} else {
			c.Newer++
		}
	}
	if len(have.Cells) == 0 {
		newest = known // nothing tells when a row of keys alone was written
	}
	if len(have.Cells) == 0 && known == 0 { // nothing was imported yet, so the row is someone else's
		c.Newer++
		return
	}
	if newest != math.MinInt64 {
		w.Delete(c, have, newest)
	}
}

package cells

import (
	"bytes"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/types"
)

// put writes cells of a row, of which want is all that it should have, one statement for each write time and end.
func (w *Writer) put(c *Change, want *Row, cells []Cell) {
	if !w.putWhole(c, want, cells) {
		w.putByStamps(c, want, cells)
	}
}

// putWhole is a shortcut of putByStamps for the usual row, which one INSERT has written. It reports false for others.
func (w *Writer) putWhole(c *Change, want *Row, cells []Cell) bool {
	s, ok := w.marker(want, c.Now)
	if !ok || want.Statics || (&Row{Cells: cells}).Size()+cellOverhead*len(cells) > statementBytes {
		return false
	}
	all := make([]*Cell, 0, 32) // on the stack
	for i := range cells {
		if cells[i].stamp() != s || w.t.Columns[cells[i].Column].many() {
			return false
		}
		all = append(all, &cells[i])
	}
	if !fault.WholeRows.Take() {
		return false
	}
	w.putRow(c, want, s, all)
	return true
}

func (w *Writer) putByStamps(c *Change, want *Row, cells []Cell) {
	var order []stamp
	groups := map[stamp][]*Cell{}
	if (&Row{Cells: cells}).Size()+cellOverhead*len(cells) > statementBytes {
		c.Fragile = true // so each statement is sent in a request of its own
	}
	add := func(cell *Cell) {
		s := cell.stamp()
		if s.end != 0 && s.end <= c.Now {
			return // it has ended meanwhile
		}
		if groups[s] == nil {
			order = append(order, s)
		}
		groups[s] = append(groups[s], cell)
	}
	var lists []*Cell
	for i := range cells {
		if t := w.t.Columns[cells[i].Column].Type; t.Kind == types.List && t.IsMultiCell() {
			lists = append(lists, &cells[i])
			c.Fragile = true
			continue
		}
		add(&cells[i])
	}
	if !want.Statics {
		s, ok := w.marker(want, c.Now)
		if !ok && !want.Marker.Known {
			return // all has ended
		}
		if ok {
			if fitting(groups[s]) < len(groups[s]) { // A constraint is to refuse the row before any of it is written.
				slices.SortStableFunc(groups[s], func(a, b *Cell) int { return len(a.Value) - len(b.Value) })
			}
			n := fitting(groups[s])
			groups[s] = append(w.putRow(c, want, s, groups[s][:n]), groups[s][n:]...)
		}
	}
	for _, s := range order {
		w.update(c, want, s, groups[s])
	}
	// A list's elements stand in the order in which they come: those of one time together, one statement after the other.
	for len(lists) > 0 {
		n := 1
		for n < len(lists) && lists[n].Column == lists[0].Column && lists[n].stamp() == lists[0].stamp() {
			n++
		}
		if s := lists[0].stamp(); s.end == 0 || s.end > c.Now {
			w.update(c, want, s, lists[:n])
		}
		lists = lists[n:]
	}
}

// A statement has cells of about statementBytes, or one larger cell. A node accepts 16 MiB in a request, and a row may
// have twice as much.
const statementBytes, cellOverhead = 8 << 20, 64

// fitting returns how many of the first cells go into one statement.
func fitting(cells []*Cell) int {
	size := 0
	for i, cell := range cells {
		if size += len(cell.Path) + len(cell.Value) + cellOverhead; size > statementBytes && i > 0 {
			return i
		}
	}
	return len(cells)
}

// marker is what says that a row is there though all its columns may be null. If its time is not known, it gets that of the row's oldest cell without end, or if all have
// one, of the oldest cell that ends last. false: all have ended.
func (w *Writer) marker(want *Row, now int64) (best stamp, ok bool) {
	if m := &want.Marker; m.Known {
		return stamp{m.Time, m.End}, m.There && (m.End == 0 || m.End > now)
	}
	for i := range want.Cells {
		s := want.Cells[i].stamp()
		switch {
		case s.end != 0 && s.end <= now:
		case !ok, s.end == 0 && best.end != 0, s.end == best.end && s.time < best.time,
			s.end != 0 && best.end != 0 && s.end > best.end:
			best, ok = s, true
		}
	}
	return best, ok
}

// putRow writes the marker with those cells that can go with it, and gives the others.
func (w *Writer) putRow(c *Change, want *Row, s stamp, cells []*Cell) (rest []*Cell) {
	n := len(w.t.Key(true))
	st := session.Statement{CQL: w.insert, Unset: make([]bool, n+len(w.simple)+2)}
	st.Values = append(append(make([][]byte, 0, len(st.Unset)), want.Key...), want.Clustering...)
	st.Values = st.Values[:cap(st.Values)]
	for i := range w.simple {
		st.Unset[n+i] = true
	}
	for _, cell := range cells {
		i, found := slices.BinarySearch(w.simple, cell.Column)
		if !found {
			rest = append(rest, cell)
			continue
		}
		st.Values[n+i], st.Unset[n+i] = cell.Value, false
	}
	w.bindRequired(&st, want, s)
	s.bind(st.Values[n+len(w.simple):], c.Now)
	if null := len(want.Clustering) - len(want.ClusteringPrefix()); null > 0 {
		st.CQL = w.insertWithKeys(n - null)
		st.Values, st.Unset = slices.Delete(st.Values, n-null, n), slices.Delete(st.Unset, n-null, n)
	}
	c.Statements = append(c.Statements, st)
	return rest
}

// insertWithKeys returns the INSERT of a row with its simple columns, and the first columns of the primary key.
func (w *Writer) insertWithKeys(keys int) string {
	var names []string
	for _, c := range w.t.Columns[:keys] {
		names = append(names, types.QuoteName(c.Name))
	}
	for _, i := range w.simple {
		names = append(names, types.QuoteName(w.t.Columns[i].Name))
	}
	return "INSERT INTO " + w.t.String() + " (" + strings.Join(names, ", ") + ") VALUES (" +
		strings.TrimSuffix(strings.Repeat("?, ", len(names)), ", ") + ")" + w.t.using("TIMESTAMP ? AND TTL ?")
}

func (s stamp) bind(values [][]byte, now int64) {
	ttl := int64(0)
	if s.end != 0 {
		ttl = s.end - now
	}
	both := types.AppendInt32(types.AppendInt64(make([]byte, 0, 12), s.time), int32(ttl))
	values[0], values[1] = both[:8:8], both[8:]
}

// update writes cells of one stamp.
func (w *Writer) update(c *Change, want *Row, s stamp, cells []*Cell) {
	for len(cells) > 0 {
		n := fitting(cells)
		c.Statements, cells = append(c.Statements, w.updateOf(want, s, cells[:n], c.Now)), cells[n:]
	}
}

func (w *Writer) updateOf(want *Row, s stamp, cells []*Cell, now int64) session.Statement {
	which := 0
	if want.Statics {
		which = 1
	}
	places := w.places[which]
	values, unset := make([][]byte, len(places)+2), make([]bool, len(places)+2, len(places)+2+len(w.t.Key(true)))
	s.bind(values, now)
	for i, p := range places {
		values[2+i], unset[2+i] = w.gathered(p, cells)
	}
	values = want.keys(values)
	return session.Statement{CQL: w.updates[which] + w.t.whereOf(want), Values: values, Unset: unset[:len(values)]}
}

// gathered is what cells say of a place: one value, or a collection of elements.
func (w *Writer) gathered(p place, cells []*Cell) (value []byte, unset bool) {
	column := &w.t.Columns[p.column]
	var elements [][]byte
	for _, cell := range cells {
		switch {
		case cell.Column != p.column:
		case !column.many():
			return cell.Value, false
		case p.field >= 0:
			if int(cell.Path[0])<<8|int(cell.Path[1]) == p.field {
				return cell.Value, false
			}
		default:
			if cell.Path != nil {
				elements = append(elements, cell.Path)
			}
			if column.Type.Kind != types.Set {
				elements = append(elements, cell.Value)
			}
		}
	}
	if len(elements) == 0 {
		return nil, true
	}
	n := len(elements)
	if column.Type.Kind == types.Map {
		n /= 2
	}
	value = types.AppendCount(nil, n)
	for _, e := range elements {
		value = types.AppendElement(value, e)
	}
	return value, false
}

// count adds to a row's counters what they lack.
func (w *Writer) count(c *Change, want, have *Row) {
	if w.Same(want, have) {
		return
	}
	c.Fragile = true
	if want == nil && !have.isOnlyCells() {
		w.deleteWhole(c, have, "", nil)
		return
	}
	at := want
	if want == nil {
		at, want = have, &Row{}
	}
	if have == nil {
		have = &Row{}
	}
	which := 0
	if at.Statics {
		which = 1
	}
	st := session.Statement{CQL: w.updates[which] + w.t.whereOf(at)}
	adds := false
	for _, p := range w.places[which] {
		a, b := want.of(p.column), have.of(p.column)
		if len(a) == 0 && len(b) > 0 && !want.Partial {
			c.add(w.deletion(at, &b[0], ""), nil, nil, at)
		}
		var by int64
		if len(a) > 0 {
			by = types.Int64(a[0].Value)
			if len(b) > 0 {
				by -= types.Int64(b[0].Value)
			}
		}
		changed := len(a) > 0 && (len(b) == 0 || !bytes.Equal(a[0].Value, b[0].Value))
		st.Values, st.Unset, adds = append(st.Values, types.AppendInt64(nil, by)), append(st.Unset, !changed), adds || changed
	}
	if adds {
		st.Values = at.keys(st.Values)
		st.Unset = append(st.Unset, make([]bool, len(st.Values)-len(st.Unset))...)
		c.Statements = append(c.Statements, st)
	}
}

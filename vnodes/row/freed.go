package row

import ()

// A freed cell is an expired cell without its value. It keeps its place, timestamp, expiry and TTL.
//
//  1. No reader takes it for a value, whatever the reader's clock shows: its Kind is Tombstone.
//  2. It covers the older cells that its full form covers, and is purged at the same horizon.
//  3. It loses the tie against its full form, so any other copy restores a value that was freed too early.
//  4. All expired cells of a row are freed together, the marker too. A reader whose clock is behind sees the row as it
//     is at a later time, and never half of an INSERT.

// WrittenKind is the Kind that the cell had before it was freed.
func (c *Cell) WrittenKind() Kind {
	if c.Freed {
		return Live
	}
	return c.Kind
}

// expiring reports whether the cell has a value and an expiry.
func (c *Cell) expiring() bool { return c.Kind == Live && c.Expiry != NoExpiry }

// HasExpiry reports whether any cell of the row has an expiry. It decodes no cell.
func (v View) HasExpiry() bool { return len(v) > 1 && v[1]&flagExpiry != 0 }

// Expired describes what Free does to a row at some time.
type Expired struct {
	Cells int   // how many cells it frees
	Next  int64 // the earliest expiry of the values that stay, in unix seconds; Never if none of them expires
}

// ExpiredAt reports what Free does to the row at now (unix seconds).
func (v View) ExpiredAt(now int64) Expired {
	e := Expired{Next: Never}
	if !v.HasExpiry() {
		return e
	}
	x := v.Index()
	var c Cell
	for i := range x.n {
		switch x.decode(i, &c); {
		case !c.expiring():
		case c.LiveAt(now):
			e.Next = min(e.Next, c.Expiry)
		default:
			e.Cells++
		}
	}
	return e
}

// Free appends a canonical row, with all cells freed that have expired at now (unix seconds).
func Free(dst []byte, v View, now int64) []byte {
	x := v.Index()
	m := mergers.Get().(*merger)
	defer m.release()
	m.add(&x, NoDeletion)
	for i := range m.from {
		if c := &m.from[i]; c.expiring() && !c.LiveAt(now) {
			c.Kind, c.Freed, c.Value = Tombstone, true, nil
		}
	}
	return appendRow(dst, x.deletion, m.from)
}

// HasExpired reports whether a cell of the row is freed, or has expired at now (unix seconds).
func (v View) HasExpired(now int64) bool {
	if !v.HasExpiry() {
		return false
	}
	x := v.Index()
	for i := range x.n {
		if c := x.At(i); c.Expiry != NoExpiry && !c.LiveAt(now) {
			return true
		}
	}
	return false
}

// Free frees the mutation's cells that have expired at now (unix seconds). It doesn't change the bytes that m was
// decoded from. REQUIRES: m is sound.
func (m *Mutation) Free(now int64) Expired {
	total := Expired{Next: Never}
	free := func(v View) View {
		e := v.ExpiredAt(now)
		if total = (Expired{total.Cells + e.Cells, min(total.Next, e.Next)}); e.Cells == 0 {
			return v
		}
		return Free(nil, v, now)
	}
	if h, _ := DecodeHeader(m.Header); h.Static.HasExpiry() {
		h.Static = free(h.Static)
		m.Header = h.Append(nil)
	}
	for i := range m.Rows {
		m.Rows[i].Fragment = free(m.Rows[i].Fragment)
	}
	return total
}

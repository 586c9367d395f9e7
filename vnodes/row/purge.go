package row

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
)

// Purge says what a table's rows lose: tombstones and cells of dropped columns written at or below Horizon, and cells that were written and had expired by then. It looks at
// no clock, so replicas that held the same hold the same afterwards.
type Purge struct {
	Horizon int64      // Horizon.Agreed
	Dropped []ColumnID // ascending
	Hidden  Hidden     // of the columns that lose only their older cells
	// KeepsNulls are the columns with a missing value. Their dead cells go only with the rest of the row.
	KeepsNulls []ColumnID
	// Loose orders the paths of the columns that may have outdated elements (Index.Outdated).
	Loose map[ColumnID]func(a, b []byte) int
	// FreeUpTo is the time, in unix seconds, up to which a sweep also frees expired values (Free); 0: it frees none. Each
	// replica chooses its own, and the methods of Purge ignore it.
	FreeUpTo int64
	// Split has the horizon of each token, if they differ. Horizon is then the lowest of them, and a row's own comes
	// from HorizonAt.
	Split Spans[int64]
}

// HorizonAt returns the horizon of a token.
func (p *Purge) HorizonAt(t vnodes.Token) int64 {
	if p.Split == nil {
		return p.Horizon
	}
	return ValueAt(p.Split, t)
}

// Horizons returns the horizons of all tokens.
func (p *Purge) Horizons() Spans[int64] {
	if p.Split == nil {
		return OneSpan(p.Horizon)
	}
	return p.Split
}

// Below reports whether p has a lower horizon than other at any token.
func (p *Purge) Below(other *Purge) bool {
	return !AllHave(Combine(p.Horizons(), other.Horizons(), func(a, b int64) bool { return a < b }), AllTokens, false)
}

const microsPerSecond = 1_000_000

// due is the lowest horizon at which a cell goes.
func (p *Purge) due(c *Cell) int64 {
	_, dropped := slices.BinarySearch(p.Dropped, c.Column)
	switch {
	case dropped, c.WrittenKind() == Tombstone, c.Kind == ComplexTombstone, p.Hidden.hides(c):
		return c.Timestamp
	case c.Expiry == NoExpiry || c.Expiry > Never/microsPerSecond:
		return Never
	}
	return max(c.Timestamp, c.Expiry*microsPerSecond)
}

// Due gives the lowest horizon at which anything of a row goes, and the lowest at which that is worth an agreement: the tombstone that is written with each whole collection isn't. Never: none.
func (p *Purge) Due(v View) (first, worthwhile int64) {
	if len(v) < 2 || v[1]&(flagDeletion|flagAttributes) == 0 && len(p.Dropped)+len(p.Hidden) == 0 {
		return Never, Never
	}
	x := v.Index()
	if x.deletion != NoDeletion {
		return x.deletion, x.deletion
	}
	first, worthwhile = Never, Never
	var c Cell
	for i := range x.n {
		x.decode(i, &c)
		due := p.dueIn(&x, &c)
		if first = min(first, due); c.Kind != ComplexTombstone || i+1 == x.n || x.Column(i+1) != c.Column {
			worthwhile = min(worthwhile, due)
		}
	}
	return first, worthwhile
}

// Newest returns the lowest horizon that takes from a row all that p takes; NoDeletion: p takes nothing.
func (p *Purge) Newest(v View) int64 {
	newest := NoDeletion
	if len(v) == 0 {
		return newest
	}
	x := v.Index()
	if x.deletion <= p.Horizon {
		newest = x.deletion
	}
	var c Cell
	for i := range x.n {
		x.decode(i, &c)
		if due := p.dueIn(&x, &c); due <= p.Horizon {
			newest = max(newest, due)
		}
	}
	return newest
}

// HeaderNewest is Newest of a header.
func (p *Purge) HeaderNewest(h *Header) int64 {
	newest := p.Newest(h.Static)
	if h.Deletion <= p.Horizon {
		newest = max(newest, h.Deletion)
	}
	for i := range h.Ranges {
		if timestamp := h.Ranges[i].Timestamp; timestamp <= p.Horizon {
			newest = max(newest, timestamp)
		}
	}
	return newest
}

// Touches reports whether Row would do more than copy.
func (p *Purge) Touches(v View) bool {
	first, _ := p.Due(v)
	return first <= p.Horizon
}

// Row appends what stays of a canonical row.
func (p *Purge) Row(dst []byte, v View) []byte {
	x := v.Index()
	m := mergers.Get().(*merger)
	defer m.release()
	m.add(&x, NoDeletion)
	m.from = slices.DeleteFunc(p.withoutOutdated(&x, m.from), func(c Cell) bool { return p.dueIn(&x, &c) <= p.Horizon })
	if x.deletion <= p.Horizon {
		x.deletion = NoDeletion
	}
	return appendRow(dst, x.deletion, m.from)
}

// HeaderDue is Due of a header.
func (p *Purge) HeaderDue(h *Header) (first, worthwhile int64) {
	first, worthwhile = p.Due(h.Static)
	oldest := h.oldestDeletion()
	return min(first, oldest), min(worthwhile, oldest)
}

// Header gives what stays of a header. The rows that it covers have to lose what it covers first.
func (p *Purge) Header(h *Header) Header {
	kept := h.deletionsAbove(p.Horizon)
	kept.Static = p.Row(nil, h.Static)
	return kept
}

package row

import (
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes"
)

// DebtKind says what a member has yet to do for a move that ended without it. Only append to this list: it is stored.
type DebtKind uint8

const (
	// Lacks means that the member has not streamed the ranges. It serves no reads of them.
	Lacks DebtKind = iota
	// Owes means that the member was a replica of the ranges, and may have rows that their replicas don't.
	Owes
)

// Debt is some ranges of some tables.
type Debt struct {
	Kind   DebtKind
	Tables []StorageID    // ascending
	Ranges []vnodes.Range // ascending and disjoint; none wraps
}

func (d *Debt) hasTable(table StorageID) bool {
	_, found := slices.BinarySearch(d.Tables, table)
	return found
}

// meets reports whether the debt overlaps a range, which may wrap.
func (d *Debt) meets(r vnodes.Range) bool {
	i := sort.Search(len(d.Ranges), func(i int) bool { return r.Lower().Less(d.Ranges[i].Upper()) })
	if r.Start >= r.End {
		return i < len(d.Ranges) || len(d.Ranges) > 0 && d.Ranges[0].Lower().Less(r.Upper())
	}
	return i < len(d.Ranges) && d.Ranges[i].Lower().Less(r.Upper())
}

// Absence is a member that ring changes go on without (../ABSENCE.md). A nil *Absence has no debts.
type Absence struct {
	Host  vnodes.HostID
	Epoch uint64 // of the metadata entry that last changed this record
	Debts []Debt
}

// Has reports whether the member has any debt of a kind.
func (a *Absence) Has(kind DebtKind) bool {
	return a != nil && slices.ContainsFunc(a.Debts, func(d Debt) bool { return d.Kind == kind })
}

// Meets reports whether the member has a debt of a kind in some part of a table's range.
func (a *Absence) Meets(kind DebtKind, table StorageID, r vnodes.Range) bool {
	return a != nil && slices.ContainsFunc(a.Debts, func(d Debt) bool {
		return d.Kind == kind && d.hasTable(table) && d.meets(r)
	})
}

// AddDebt returns a new list with a further debt. It joins debts that have the same tables or the same ranges.
func AddDebt(debts []Debt, d Debt) []Debt {
	if len(d.Tables) == 0 || len(d.Ranges) == 0 {
		return debts
	}
	for i, old := range debts {
		switch {
		case old.Kind != d.Kind:
			continue
		case slices.Equal(old.Tables, d.Tables):
			d.Ranges = joinRanges(slices.Concat(old.Ranges, d.Ranges))
		case slices.Equal(old.Ranges, d.Ranges):
			d.Tables = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Tables, d.Tables))))
		default:
			continue
		}
		return slices.Replace(slices.Clone(debts), i, i+1, d)
	}
	return append(slices.Clip(debts), d)
}

// joinRanges sorts ranges in place, and returns their union.
func joinRanges(ranges []vnodes.Range) (joined []vnodes.Range) {
	slices.SortFunc(ranges, func(a, b vnodes.Range) int { return a.Lower().Compare(b.Lower()) })
	for _, r := range ranges {
		if last := len(joined) - 1; last >= 0 && !joined[last].Upper().Less(r.Lower()) {
			joined[last] = vnodes.RangeBetween(joined[last].Lower(), vnodes.Later(joined[last].Upper(), r.Upper()))
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// Absences lists the absent members. It is immutable, and usually empty.
type Absences []Absence

// Of returns the record of a member, or nil if the member is not absent.
func (as Absences) Of(id vnodes.HostID) *Absence {
	for i := range as {
		if as[i].Host == id {
			return &as[i]
		}
	}
	return nil
}

// Has reports whether a member is absent.
func (as Absences) Has(id vnodes.HostID) bool { return as.Of(id) != nil }

// Owed reports whether any member owes rows in some part of a table's range.
func (as Absences) Owed(table StorageID, r vnodes.Range) bool {
	return slices.ContainsFunc(as, func(a Absence) bool { return a.Meets(Owes, table, r) })
}

// Ranges returns the ranges of a table in which any member has a debt, ascending.
func (as Absences) Ranges(table StorageID) (ranges []vnodes.Range) {
	for _, a := range as {
		for _, d := range a.Debts {
			if d.hasTable(table) {
				ranges = append(ranges, d.Ranges...)
			}
		}
	}
	return joinRanges(ranges)
}

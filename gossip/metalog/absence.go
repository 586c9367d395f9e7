package metalog

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// markAbsent applies an EntryAbsent. The new ring epoch makes all targets plan again.
func markAbsent(s *State, e *Entry) (*State, error) {
	if e.Ring != s.RingEpoch {
		return nil, invalid("the ring is at epoch %d, not %d", s.RingEpoch, e.Ring)
	}
	next := s.topology()
	for _, a := range e.Absences {
		if _, member := s.Member(a.Host); !member {
			return nil, invalid("%s is not a member of the cluster", a.Host)
		}
		if !next.Absences.Has(a.Host) {
			next.Absences = append(slices.Clip(next.Absences), row.Absence{Host: a.Host, Epoch: s.Epoch + 1})
		}
	}
	return next, nil
}

// caughtUp applies an EntryCaughtUp. A member without debts takes part in the moves that are under way again.
func caughtUp(s *State, e *Entry) (*State, error) {
	if len(e.Absences) != 1 {
		return nil, invalid("%d members have caught up in one entry", len(e.Absences))
	}
	rest := e.Absences[0]
	i := slices.IndexFunc(s.Absences, func(a row.Absence) bool { return a.Host == rest.Host && a.Epoch == rest.Epoch })
	if i < 0 {
		return nil, invalid("%s has missed another topology change since epoch %d, or is not absent", rest.Host, rest.Epoch)
	}
	next := new(*s)
	if len(rest.Debts) == 0 && s.Moving() {
		next = s.topology()
	}
	rest.Epoch = s.Epoch + 1
	next.Absences = slices.Concat(s.Absences[:i], s.Absences[i+1:])
	if len(rest.Debts) > 0 {
		next.Absences = append(next.Absences, rest)
	}
	return next, nil
}

// updateAbsences adds debts to a state that is under construction, and forgets those who are no longer members.
func (s *State) updateAbsences(added row.Absences) {
	before := s.Absences
	s.Absences = nil
	for _, a := range before {
		if more := added.Of(a.Host); more != nil {
			a.Epoch = s.Epoch + 1
			for _, d := range more.Debts {
				a.Debts = row.AddDebt(a.Debts, d)
			}
		}
		if _, member := s.Member(a.Host); member {
			s.Absences = append(s.Absences, a)
		}
	}
}

// Absences are stored with their count in front. Numbers are uvarints, and tokens are in two's complement.
//
//	absence  | host id (16) | epoch | count of debts | each debt |
//	debt     | kind | count of tables | each storage id | count of ranges | each range |
//	range    | start | end | length and bytes of the key after which it starts | the same for its last key |
func appendAbsences(dst []byte, absences row.Absences) []byte {
	dst = appendNumber(dst, uint64(len(absences)))
	for _, a := range absences {
		dst = appendNumber(appendNumber(append(dst, a.Host[:]...), a.Epoch), uint64(len(a.Debts)))
		for _, d := range a.Debts {
			dst = appendNumber(appendNumber(dst, uint64(d.Kind)), uint64(len(d.Tables)))
			for _, id := range d.Tables {
				dst = appendNumber(dst, uint64(id))
			}
			dst = appendNumber(dst, uint64(len(d.Ranges)))
			for _, r := range d.Ranges {
				dst = appendNumber(appendNumber(dst, uint64(r.Start)), uint64(r.End))
				dst = appendText(appendText(dst, r.After), r.Through)
			}
		}
	}
	return dst
}

func (r *reader) absences() (absences row.Absences) {
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		a := row.Absence{Host: r.id(), Epoch: r.number(math.MaxUint64)}
		for debts := r.count(); debts > 0 && r.Err == nil; debts-- {
			a.Debts = append(a.Debts, r.debt())
		}
		absences = append(absences, a)
	}
	return absences
}

func (r *reader) debt() row.Debt {
	d := row.Debt{Kind: row.DebtKind(r.number(uint64(row.Owes)))}
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		d.Tables = append(d.Tables, r.storage())
	}
	if !slices.IsSorted(d.Tables) {
		r.fail("order of tables")
	}
	last := vnodes.FirstBoundary
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		start, end := vnodes.Token(r.number(math.MaxUint64)), vnodes.Token(r.number(math.MaxUint64))
		span := vnodes.Range{Start: start, End: end, After: r.text(), Through: r.text()}
		if span.Lower().Less(last) || !span.Lower().Less(span.Upper()) {
			r.fail("order of ranges")
		}
		d.Ranges, last = append(d.Ranges, span), span.Upper()
	}
	return d
}

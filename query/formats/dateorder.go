package formats

import (
	"fmt"
	"slices"
)

// orderEvidence is what a column's dates say about the order of day, month and year.
type orderEvidence struct {
	n       int      // dates that don't show their order by a month's name or a leading year
	misfits [3]votes // those of them that each of the orders cannot read
	open    votes    // those that are different days in different orders
	dotted  votes    // the open ones that have dots
	other   votes    // the open ones that have none
}

// fits returns the orders in which a date is a day of the calendar, and whether it is the same day in all of them.
func (m *moment) fits() (fits []Order, same bool) {
	same = true
	for _, o := range orders {
		if day, ok := m.in(o); ok {
			fits = append(fits, o)
			first, _ := m.in(fits[0])
			same = same && first.Equal(day)
		}
	}
	return fits, same
}

func (o *orderEvidence) add(m *moment, e Example) {
	fits, same := m.fits()
	if m.order != "" || len(fits) == 0 {
		return
	}
	o.n++
	for i, order := range orders {
		if !slices.Contains(fits, order) {
			o.misfits[i].add(e)
		}
	}
	if same {
		return
	}
	if o.open.add(e); m.dots {
		o.dotted.add(e)
	} else {
		o.other.add(e)
	}
}

func (o *orderEvidence) against(order Order) *votes { return &o.misfits[slices.Index(orders, order)] }

// decide returns the order that fails on far fewer dates than any other. Dates with dots have the day first, unless
// strong evidence overrules that. The order is "" without a doubt if the dates need none.
func (o *orderEvidence) decide() (order Order, doubt string) {
	ranked := slices.Clone(orders)
	slices.SortStableFunc(ranked, func(a, b Order) int { return o.against(a).n - o.against(b).n })
	best, next := ranked[0], ranked[1]
	dotted, notDayFirst := !o.dotted.isRare(o.open.n), o.against(DMY).among(o.n)
	switch {
	case dotted && notDayFirst == negligible && o.other.isRare(o.open.n):
		return DMY, ""
	case isBulk(o.against(next).n, o.against(best).n) && (!dotted || best == DMY || notDayFirst == strong):
		return best, ""
	case o.against(best).n > 0:
		return "", fmt.Sprintf("%s is no date in the order %s, and %s is none in the order %s: pass --dates %s or "+
			"--dates %s to choose", o.against(best).first[0], best, o.against(next).first[0], next, best, next)
	case o.open.n > 0:
		return "", fmt.Sprintf("%s may have the day or the month first: pass --dates dmy or --dates mdy to choose",
			o.open.examples())
	}
	return "", ""
}

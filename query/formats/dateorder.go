package formats

import (
	"cmp"
	"fmt"
	"slices"
)

// orderEvidence is what a column's dates say about the order of day, month and year, and about their century.
type orderEvidence struct {
	n       int         // dates that don't show their order by a month's name or a leading year
	misfits [3]examples // those of them that each of the orders cannot read
	open    examples    // those that are different days in different orders
	dotted  int         // the open ones that have dots
	short   examples    // dates with a year of two digits
}

// fits returns the orders in which a date is a day of the calendar, and whether it is the same day in all of them.
func (m *moment) fits() (fits []Order, same bool) {
	same = true
	for _, o := range orders {
		if day, ok := m.in(o, 0); ok {
			fits = append(fits, o)
			first, _ := m.in(fits[0], 0)
			same = same && first.Equal(day)
		}
	}
	return fits, same
}

func (o *orderEvidence) add(m *moment, e Example) {
	fits, same := m.fits()
	if len(fits) == 0 {
		return
	}
	if m.short {
		o.short.add(e)
	}
	for i, order := range orders {
		if !slices.Contains(fits, order) {
			o.misfits[i].add(e)
		}
	}
	if m.order == "" {
		o.n++
	}
	if !same {
		o.open.add(e)
	}
	if !same && m.dots {
		o.dotted++
	}
}

// fitting returns the orders that read all dates.
func (o *orderEvidence) fitting() []Order {
	return slices.DeleteFunc(slices.Clone(orders), func(order Order) bool { return o.misfits[slices.Index(orders, order)].n > 0 })
}

// decide returns the only order that reads all dates. Dates with dots have the day first, or else they are a question.
// The order is "" without a doubt if the dates need none.
func (o *orderEvidence) decide() (order Order, assumed bool, doubt string) {
	switch fitting := o.fitting(); {
	case len(fitting) == 0:
		return "", false, fmt.Sprintf("%s is no date in the order dmy, and %s is none in the order mdy: pass --dates "+
			"dmy or --dates mdy to choose", o.misfits[0].first[0], o.misfits[1].first[0])
	case len(fitting) == 1 && (fitting[0] == DMY || o.dotted == 0):
		return fitting[0], false, ""
	case o.open.n == 0:
		return "", false, ""
	case fitting[0] == DMY && o.dotted == o.open.n:
		return DMY, true, ""
	}
	return "", false, fmt.Sprintf("%s may have the day, the month or the year first: pass --dates dmy, --dates mdy or "+
		"--dates ymd to choose", &o.open)
}

func centuryAdvice(order Order) string {
	return fmt.Sprintf("pass --dates %s-1930 for the years 1930 to 2029, or --dates %[1]s-2000 for 2000 to 2099", cmp.Or(order, DMY))
}

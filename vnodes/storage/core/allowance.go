package core

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// clockSteps is the number of steps between two looks at the clock. A step is a unit of work, or StepBytes read.
var clockSteps = sizes.Vary("core.clockSteps", 16, 1)

// Allowance bounds what a page may cost, whatever it returns. The zero value is ready for a page.
type Allowance struct {
	bytes  int       // of the rows that were read; the page's reader adds to it
	Passed int       // partitions that were sought, but count as no work
	looked int       // the steps at the last look at the clock
	began  time.Time // the first look, so that a short read never calls the clock
	late   bool
}

// Spent reports whether a page that has done so much work must end, by WorkLimit, ReadLimit or TimeLimit. Once it is
// true, it stays true.
func (a *Allowance) Spent(s *storeapi.ReadSpec, work int) bool {
	if a.late || work >= mostWork(s) || s.ReadLimit > 0 && a.bytes >= s.ReadLimit {
		return true
	}
	steps := work + a.Passed + a.bytes/StepBytes
	if s.TimeLimit <= 0 || steps-a.looked < clockSteps {
		return false
	}
	if a.looked == 0 {
		a.began = time.Now()
	} else {
		a.late = time.Since(a.began) >= s.TimeLimit
	}
	a.looked = steps
	return a.late
}

func mostWork(s *storeapi.ReadSpec) int {
	if s.WorkLimit <= 0 {
		return storeapi.DefaultWorkLimit
	}
	return s.WorkLimit
}

// isFull reports whether the page has as many rows or bytes as it may return.
func (r *reader) isFull() bool {
	return r.spec.RowLimit > 0 && r.rows >= r.spec.RowLimit || r.w.Len()-r.extraBytes >= r.byteLimit
}

// limitReached reports whether the page ends behind the current partition.
func (r *reader) limitReached() bool { return r.isFull() || r.allowance.Spent(r.spec, r.work) }

// limitReachedInside reports whether the page ends behind the current row. ReadLimit and TimeLimit don't split a
// partition that would fit into a page, or a slow disk would show half of a batch. An index seeks each row, so its
// pages may end anywhere.
func (r *reader) limitReachedInside() bool {
	if r.allowance.bytes-r.bytesBefore >= r.byteLimit || r.match != nil && r.match.walks {
		return r.limitReached()
	}
	return r.isFull() || r.work >= mostWork(r.spec)
}

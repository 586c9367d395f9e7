package storage

import (
	"cmp"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// clockSteps is the number of steps between two looks at the clock. A step is a unit of work, or stepBytes read.
var clockSteps = sizes.Vary("storage.clockSteps", 16, 1)

// allowance bounds what a page may cost, whatever it returns. The zero value is ready for a page.
type allowance struct {
	bytes  int       // of the rows that were read; the page's reader adds to it
	looked int       // the steps at the last look at the clock
	began  time.Time // the first look, so that a short read never calls the clock
	late   bool
}

// spent reports whether a page that has done so much work must end, by WorkLimit, ReadLimit or TimeLimit. Once it is
// true, it stays true.
func (a *allowance) spent(s *ReadSpec, work int) bool {
	if a.late || work >= cmp.Or(max(s.WorkLimit, 0), defaultWorkLimit) || s.ReadLimit > 0 && a.bytes >= s.ReadLimit {
		return true
	}
	steps := work + a.bytes/stepBytes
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

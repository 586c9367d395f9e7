package coordinator

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// pageReadBytes bounds the rows that a replica reads for a page, however little of them it returns.
var pageReadBytes = sizes.Vary("coordinator.pageReadBytes", 32<<20, 1024)

// PageTime returns how long a replica may read, given the time that the request has left. The remainder is for queues,
// and for the further rounds that replicas need if they stop at different places.
func PageTime(left time.Duration) time.Duration { return max(left/8, time.Millisecond) }

// bound lets the replicas end the page by time and by bytes read (DESIGN.md, "Short pages").
func (op *readOp) bound() {
	s := &op.spec
	switch {
	case s.OneRow() || s.Nearest != nil:
	case s.Key == nil || s.Among != nil: // it may be one of many reads with the same deadline
		s.ReadLimit, s.TimeLimit = pageReadBytes, PageTime(time.Until(op.until))
	case op.r.LiveOnly && !op.r.Level.IsSerial():
		s.ReadLimit, s.TimeLimit = pageReadBytes, PageTime(op.c.Timeouts().For(op.ctx).Read)
	}
}

package coordinator

import (
	"github.com/nodedb/nodedb/coordinator/consistency"
)

// level is the consistency level that the write has to meet. A leaving node may be gone before it delivers a new hint,
// so there ANY requires a replica, as ONE does.
func (op *writeOp) level() consistency.Level {
	if op.r.Level == consistency.Any && op.view.IsLeaving(op.c.Self) {
		return consistency.One
	}
	return op.r.Level
}

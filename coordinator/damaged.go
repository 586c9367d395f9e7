package coordinator

import (
	"errors"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
)

const (
	// healingPause is the wait before a read is repeated that needs a replica with damaged rows. It grows with each attempt.
	healingPause = 50 * time.Millisecond
	// healingAttempts bounds the attempts of such a read, to under three seconds together. Most damage is healed sooner.
	healingAttempts = 11
)

// isDamaged reports whether a replica refused a request because its rows are damaged.
func isDamaged(err error) bool {
	re, ok := errors.AsType[*rpc.RemoteError](err)
	return ok && re.Code == rpc.CodeDamaged
}

// awaitHealing repeats a read that has failed, and reports false if it is too late for that.
func (op *readOp) awaitHealing(failure error, done func([]byte, error)) bool {
	pause := time.Duration(op.attempt) * healingPause
	if _, refused := errors.AsType[*Failure](failure); !refused || op.attempt >= healingAttempts || time.Until(op.until) < 2*pause {
		return false
	}
	op.span.Add("A replica is rebuilding damaged rows: retrying")
	time.AfterFunc(pause, func() { op.c.startRead(op.ctx, op.r, op.until, op.attempt+1, done) })
	return true
}

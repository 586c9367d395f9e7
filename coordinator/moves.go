package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
)

// maxAttempts bounds how often a request starts anew because the ring moved under it.
const maxAttempts = 5

// errTooManyMoves says that the ring went on faster than a request could follow.
var errTooManyMoves = errors.New("the token ring changed too many times during the request")

// afterMove waits until a newer epoch is applied here.
func (c *Coordinator) afterMove(until time.Time, attempt int, from rpc.Peer, epoch uint64, done func(error)) {
	if attempt >= maxAttempts {
		done(errTooManyMoves)
		return
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	c.Cluster.Await(ctx, from, epoch, func(err error) {
		cancel()
		done(err)
	})
}

// hintAll keeps hints for all nodes of an attempt that ended with its ring, where no other follows: some may have taken the write, and the others would lack it.
func (op *writeOp) hintAll() {
	for i := range op.nodes {
		op.hint(&op.nodes[i], false)
	}
}

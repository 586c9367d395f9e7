package exec

import (
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
)

// WritePoints writes batches of points, and waits for their consistency level. Errors are *wire.Error.
func (x *Executor) WritePoints(ctx context.Context, level consistency.Level, points []coordinator.Points) error {
	r := request{x: x, params: &Params{Level: level}}
	if err := r.guardWriteLevel(); err != nil {
		return err
	}
	w := x.newWaiter()
	x.cluster.Write(ctx, &coordinator.WriteRequest{Level: level, Kind: coordinator.WriteUnloggedBatch, Points: points}, w.onWrite)
	if _, err := w.wait(); err != nil {
		return wireError(err)
	}
	return nil
}

package exec

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
)

// WritePoints writes batches of points with this node's timestamps, and waits for their consistency level. Errors are
// *wire.Error.
func (x *Executor) WritePoints(ctx context.Context, level consistency.Level, points []coordinator.Points) error {
	r := request{x: x, ctx: ctx, params: &Params{Level: level}}
	if err := r.guardWriteLevel(); err != nil {
		return err
	}
	switch err := r.send(&coordinator.WriteRequest{Level: level, Kind: coordinator.WriteUnloggedBatch, Points: points}); {
	case err == nil:
		return nil
	case errors.Is(err, schema.ErrInvalid): // the points are not at fault, so their sender should retry
		return wire.Errorf(wire.CodeOverloaded, "This node's clock is behind: %v", err)
	default:
		return ClientError(err)
	}
}

// maxPointsBytes bounds a CQL batch that travels as points. Up to here a partition's rows stay in one section, and so
// in one hint, which keeps them atomic.
var maxPointsBytes = sizes.Vary("exec.maxPointsBytes", 1<<20, 256)

// asPoints turns the writes of an unlogged batch into points, if they are rows of one series table. That saves merging
// them by partition, and counting acknowledgements for each. It returns nil for other writes.
func (r *request) asPoints(writes []coordinator.Write) []coordinator.Points {
	if len(writes) < 2 || writes[0].Table.Series == nil || r.params.Trace {
		return nil
	}
	table, size, oldest := writes[0].Table, 0, row.Never
	for i := range writes {
		m := &writes[i].Mutation
		if size += m.Size(); writes[i].Table != table || m.Header != nil || size > maxPointsBytes {
			return nil
		}
		oldest = min(oldest, m.MinTimestamp())
	}
	if size > int(r.x.guards.Load().BatchSizeFail) || !fault.PointBatches.Take() {
		return nil
	}
	var w series.BatchWriter
	w.Sections = make([]byte, 0, size)
	w.Reset(table.Storage)
	for _, i := range byPartition(writes) {
		w.Mutation(&writes[i].Mutation)
	}
	return []coordinator.Points{{Table: table, Batch: w.Batch, Timestamp: oldest}}
}

// byPartition returns the indexes of one table's writes, with those of each partition together.
func byPartition(writes []coordinator.Write) []int32 {
	order, seen, together := make([]int32, len(writes)), map[vnodes.Token]bool{}, true
	for i := range writes {
		order[i] = int32(i)
		if m := &writes[i].Mutation; together && (i == 0 || !bytes.Equal(m.Key, writes[i-1].Mutation.Key)) {
			together, seen[m.Token] = !seen[m.Token], true
		}
	}
	if !together {
		slices.SortStableFunc(order, func(a, b int32) int { return bytes.Compare(writes[a].Mutation.Key, writes[b].Mutation.Key) })
	}
	return order
}

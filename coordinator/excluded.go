package coordinator

import (
	"context"

	"github.com/nodedb/nodedb/vnodes"
)

type excludedKey struct{}

// WithoutReplicas returns a context whose reads treat some replicas as down. That includes the reads that an index makes
// for them.
func WithoutReplicas(ctx context.Context, ids []vnodes.HostID) context.Context {
	return context.WithValue(ctx, excludedKey{}, ids)
}

func excludedReplicas(ctx context.Context) []vnodes.HostID {
	ids, _ := ctx.Value(excludedKey{}).([]vnodes.HostID)
	return ids
}

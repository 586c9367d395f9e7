package exec

import (
	"context"

	"github.com/nodedb/nodedb/vnodes/schema"
)

type decisionKey struct{}

// OnDecision has a schema change under the returned context report the catalog that it leads to. By the time that the
// change returns, the node's catalog may have later changes too.
func OnDecision(ctx context.Context, report func(after *schema.Catalog)) context.Context {
	return context.WithValue(ctx, decisionKey{}, report)
}

// ReportDecision is called by Cluster.ChangeSchema when its change has been applied.
func ReportDecision(ctx context.Context, after *schema.Catalog) {
	if report, ok := ctx.Value(decisionKey{}).(func(*schema.Catalog)); ok {
		report(after)
	}
}

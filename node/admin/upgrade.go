package admin

import (
	"context"
	"net/http"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

// upgradeRoutes are those of nodedb upgrade.
func upgradeRoutes(log *metalog.Log) []httpapi.Extra {
	route := func(change func(context.Context) error) func(*http.Request) (api.Upgrade, error) {
		return changeRoute(func(ctx context.Context, _ *http.Request) (*api.Upgrade, error) {
			if err := change(ctx); err != nil {
				return nil, err
			}
			return &api.Upgrade{Held: log.Gate.UpgradeHeld(), ClusterVersion: int(log.ClusterVersion())}, nil
		})
	}
	return []httpapi.Extra{
		jsonRoute(http.MethodPost, "/v1/upgrade/hold", "holdUpgrade",
			"Hold a rolling upgrade, so that the nodes can go back to the previous release",
			"The request fails if the upgrade has finished.", route(log.HoldUpgrade)),
		jsonRoute(http.MethodPost, "/v1/upgrade/finish", "finishUpgrade", "Finish a held upgrade",
			"All nodes must be up and run the new release. This cannot be undone.", route(log.FinishUpgrade)),
	}
}

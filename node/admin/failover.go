package admin

import (
	"context"
	"errors"
	"net/http"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/maintenance/failover"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

// failoverRoutes are those of nodedb failover and nodedb failback.
func failoverRoutes(m *failover.Manager) []httpapi.Extra {
	from := httpapi.Repeated("from", "the datacenters (default: the unreachable ones)")
	plan := jsonRoute(http.MethodGet, "/v1/failover", "planFailover", "Show what a failover would do, and what it can guarantee",
		"", changeRoute(func(ctx context.Context, r *http.Request) (*api.Failover, error) {
			return m.Plan(ctx, r.URL.Query()["from"])
		}), from)
	run := jsonRoute(http.MethodPost, "/v1/failover", "failover", "Put datacenters on standby, so that the others go on without them",
		"GET /v1/ring shows the progress.",
		changeRoute(func(ctx context.Context, r *http.Request) (*api.Failover, error) {
			query, accept := r.URL.Query(), httpapi.IsOn(r, "accept_data_loss")
			return m.Run(ctx, failover.Request{From: query["from"], Expect: query["expect"], AcceptLoss: accept})
		}), from,
		httpapi.Repeated("expect", "the request fails if it would withdraw other datacenters than these"),
		httpapi.Switch("accept_data_loss", "fail over although acknowledged writes may be lost"))
	back := jsonRoute(http.MethodPost, "/v1/failback", "failback", "Let datacenters return after a planned failover or an accepted loss",
		"", changeRoute(func(ctx context.Context, r *http.Request) (*api.Failback, error) {
			out, err := m.Failback(ctx, r.URL.Query().Get("datacenter"))
			if err != nil {
				return nil, err
			}
			for _, dc := range out.Datacenters {
				if keyspaces := topology.BlockingKeyspaces(m.Log.State(), dc, m.Cluster.Alive); len(keyspaces) > 0 {
					out.Warnings = append(out.Warnings, api.BlockedReturnWarning(dc, keyspaces))
				}
			}
			return out, nil
		}), httpapi.Text("datacenter", "selects a datacenter (default: all)"))
	return []httpapi.Extra{forEverybody(plan), run, back}
}

// changeRoute bounds a change of the metadata, and words its refusal. A client that disconnects does not interrupt it.
func changeRoute[T any](change func(context.Context, *http.Request) (*T, error)) func(*http.Request) (T, error) {
	return func(r *http.Request) (none T, _ error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), removeTimeout)
		defer cancel()
		answer, err := change(ctx, r)
		if errors.Is(err, metalog.ErrInvalid) {
			return none, changeRefusal(err)
		} else if err != nil {
			return none, err
		}
		return *answer, nil
	}
}

package admin

import (
	"context"
	"errors"
	"maps"
	"net/http"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// replicationRoutes serves nodedb replication.
type replicationRoutes struct{ manager *topology.Manager }

func (h replicationRoutes) plan(r *http.Request) (*api.ReplicationPlan, error) {
	return h.manager.PlanReplication(r.URL.Query()["keyspace"])
}

func (h replicationRoutes) apply(r *http.Request) (*api.ReplicationPlan, error) {
	ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
	defer cancel()
	plan, err := h.manager.ApplyReplication(ctx, r.URL.Query()["keyspace"])
	if errors.Is(err, metalog.ErrInvalid) || errors.Is(err, schema.ErrInvalid) {
		err = changeRefusal(err)
	}
	return plan, err
}

// knownTolerance is a tolerance with all that it follows from.
type knownTolerance struct {
	state     *metalog.State
	down      map[vnodes.HostID]bool
	tolerance *ringstatus.Tolerance
}

// Tolerance says what the cluster can lose now. It queries no other node, and looks at the ranges only after a change.
func (a *API) Tolerance() ringstatus.Tolerance {
	st, down := a.Log.State(), map[vnodes.HostID]bool{}
	if st == nil {
		return ringstatus.Tolerance{}
	}
	for _, n := range st.Ring.Nodes() {
		if n.State == vnodes.StateRemoving || n.ID != a.Self && !a.Cluster.Alive(n.ID) || a.Cluster.Unhealthy(n.ID) {
			down[n.ID] = true
		}
	}
	known := a.tolerance.Load()
	if known == nil || known.state != st || !maps.Equal(known.down, down) {
		known = &knownTolerance{st, down, doctor.ToleranceOf(st, down)}
		a.tolerance.Store(known)
	}
	return *known.tolerance
}

package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
)

// removeTimeout bounds a removal, which waits for other nodes. The command waits a little longer.
const removeTimeout = 20 * time.Second

// removeMember answers DELETE /v1/ring/HOST_ID[?accept_data_loss=true].
func (a *API) removeMember(w http.ResponseWriter, r *http.Request) {
	a.changeMember(w, r, func(ctx context.Context, id vnodes.HostID) ([]api.LostKeyspace, error) {
		return a.Topology.Remove(ctx, id, httpapi.IsOn(r, "accept_data_loss"))
	})
}

// decommission answers POST /v1/ring/HOST_ID/decommission[?cancel=true].
func (a *API) decommission(w http.ResponseWriter, r *http.Request) {
	a.changeMember(w, r, func(ctx context.Context, id vnodes.HostID) ([]api.LostKeyspace, error) {
		return nil, a.Topology.Decommission(ctx, id, httpapi.IsOn(r, "cancel"))
	})
}

// changeMember does something with the member that a path names by its host id or address, and answers with the ring.
func (a *API) changeMember(w http.ResponseWriter, r *http.Request, change func(context.Context, vnodes.HostID) ([]api.LostKeyspace, error)) {
	var losses []api.LostKeyspace
	id, err := a.memberNamed(r.PathValue("host_id"))
	if err == nil {
		ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
		defer cancel()
		losses, err = change(ctx, id)
	}
	switch {
	case errors.Is(err, metalog.ErrInvalid), errors.Is(err, vnodes.ErrHostID):
		refuseChange(w, err)
	case err != nil:
		httpapi.Refuse(w, err)
	default:
		s := a.Status()
		if losses != nil { // the move may have ended already
			s.Losses = losses
		}
		httpapi.Reply(w, s)
	}
}

// refuseChange answers with the reason why a topology change is refused.
func refuseChange(w http.ResponseWriter, err error) { httpapi.Refuse(w, changeRefusal(err)) }

// changeRefusal leaves out the text of metalog.ErrInvalid, which says nothing to an operator.
func changeRefusal(err error) error {
	reason := strings.TrimPrefix(err.Error(), metalog.ErrInvalid.Error()+": ")
	return wire.Errorf(wire.CodeInvalid, "%s", reason)
}

// memberNamed finds a member by its host id or its address. An id that nobody has is the caller's to refuse.
func (a *API) memberNamed(name string) (vnodes.HostID, error) {
	if m, ok := a.Log.Addresses.MemberNamed(name); ok {
		return m.ID, nil
	}
	if vnodes.ParseAddress(name).Addr().IsValid() {
		return vnodes.HostID{}, fmt.Errorf("%w: no node in the cluster has the address %s", metalog.ErrInvalid, name)
	}
	return vnodes.ParseHostID(name)
}

// ringPlan answers /v1/ring-plan, and after POST /v1/ring-plan/apply and /cancel with what follows.
func (a *API) ringPlan(do func(context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
		defer cancel()
		var err error
		if do != nil {
			err = do(ctx)
		}
		switch {
		case errors.Is(err, metalog.ErrInvalid):
			refuseChange(w, err)
		case err != nil:
			httpapi.Refuse(w, err)
		default:
			httpapi.Reply(w, a.withoutKeys(a.Topology.Plan(), httpapi.RoleOf(r)))
		}
	}
}

// recovery answers /v1/recovery: GET plans, POST carries out.
func (a *API) recovery(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
	defer cancel()
	plan, err := a.Log.PlanRecovery(ctx)
	if err == nil && r.Method == http.MethodPost {
		if lost := strconv.Itoa(len(plan.Lost)); r.URL.Query().Get("lost") != lost {
			err = fmt.Errorf("%w: the number of unreachable nodes is now %s: review the recovery plan again",
				metalog.ErrInvalid, lost)
		} else if !httpapi.IsOn(r, "accept_data_loss") {
			err = fmt.Errorf("%w: a recovery gives up all that only the unreachable nodes have: review the recovery plan, "+
				"and pass accept_data_loss=true", metalog.ErrInvalid)
		} else {
			err = a.Topology.Recover(ctx, plan)
		}
	}
	switch {
	case errors.Is(err, metalog.ErrInvalid), errors.Is(err, metalog.ErrQuorate):
		refuseChange(w, err)
	case err != nil:
		httpapi.Refuse(w, err)
	default:
		out := topology.DescribeRecovery(plan)
		out.Done = r.Method == http.MethodPost
		httpapi.Reply(w, out)
	}
}

package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/console"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
)

// errStarting is what /readyz says until the node answers requests, and again while it drains.
var errStarting = errors.New("the node is starting or draining")

// errRefilling is what /readyz says while memory tables get their rows back: who restarts nodes one by one has to wait for it. Where they wait for
// nodes that are down, the node is ready all the same.
var errRefilling = errors.New("memory tables are being refilled from the other replicas")

// newWeb makes the HTTP door.
func (n *Node) newWeb(engine *query.Engine, authenticate authenticator, passwords *auth.Checker) *httpapi.Server {
	return httpapi.New(httpapi.Options{
		Authenticate: authenticate,
		Bearer:       n.bearer(passwords), Certified: n.certified,
		Administered: n.administered(),
		Superuser: func(role string) bool {
			a := n.cluster.Catalog().Roles.Access(role)
			return a != nil && (a.Superuser || n.Config.Authorizer == "AllowAllAuthorizer")
		},
		Engine: engine, Catalog: n.cluster.Catalog, Metrics: n.metrics.Handler(), Logger: n.logger,
		Ring: func(context.Context) (httpapi.Ring, error) { return n.Status(), nil },
		Ready: func() error {
			switch {
			case !n.ready.Load():
				return errStarting
			case n.Refilling() && !n.pending.blocked.Load():
				return errRefilling
			}
			return nil
		},
		Copies: n.nodesOf, Stamp: n.cluster.Timestamp,
		Names: n.webNames(), Console: console.Serve,
		Extra: append(append(n.adminRoutes(), n.operatorRoutes()...), httpapi.TokenRoute(passwords.Token)),
	})
}

// administered tells the audit log of administrators' requests; nil: there is none.
func (n *Node) administered() func(client, role, request string) {
	if n.audit == nil {
		return nil
	}
	return n.audit.Administered
}

// nodesOf is how many nodes each datacenter has that own ranges.
func (n *Node) nodesOf() map[string]int {
	count := map[string]int{}
	for _, m := range n.cluster.View().Ring.Nodes() {
		if m.State == vnodes.StateNormal && len(m.Tokens) > 0 {
			count[m.DC]++
		}
	}
	return count
}

// webNames are the names that the HTTP door answers to; nil: any. On a loopback address only this machine's programs ask, its browsers among them, and none of them needs
// another name. Elsewhere names are the usual way to a node, and only its operator knows them.
func (n *Node) webNames() []string {
	if addr, err := netip.ParseAddr(n.Config.Listen); len(n.Config.HTTPNames) == 0 && (err != nil || !addr.Unmap().IsLoopback()) {
		return nil
	}
	return append([]string{}, n.Config.HTTPNames...)
}

// adminRoutes are what people and `nodedb` commands ask a node besides queries.
func (n *Node) adminRoutes() []httpapi.Extra {
	const lines = "Answers a line of JSON for each look at the progress. The last has ended, and with verify=true the first 1,000 differences. Who goes away ends the repair."
	return []httpapi.Extra{
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/replica/{keyspace}/{table}", ID: "replica", Summary: "What this node itself holds of a table",
			Answer: Checksum{}, Errors: []int{400, 500, 503}}, Handler: n.replicaChecksum},
		{Route: httpapi.Route{Method: http.MethodDelete, Path: "/v1/ring/{host_id}", ID: "remove", Summary: "Remove a dead node from the ring",
			Answer: httpapi.Ring{}, Errors: []int{400, 403, 500, 503}}, Handler: n.removeMember},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring/{host_id}/decommission", ID: "decommission", Summary: "Have a node hand its data over and leave the ring",
			Answer: httpapi.Ring{}, Errors: []int{400, 403, 500, 503}}, Handler: n.decommission, Switches: map[string]string{"cancel": "Call it off instead"}},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/ring-plan", ID: "ringPlan", Summary: "What moves, and what would if the nodes that wait joined", Answer: RingPlan{}}, Handler: n.ringPlan(nil), Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/apply", ID: "applyPlan", Summary: "Have the nodes that wait join", Answer: RingPlan{}, Errors: []int{400, 403, 500, 503}},
			Handler: n.ringPlan(n.Apply)},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/cancel", ID: "cancelPlan", Summary: "Have nodes that join wait again, and those that leave stay", Answer: RingPlan{},
			Errors: []int{400, 403, 500, 503}}, Handler: n.ringPlan(n.Cancel)},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/recovery", ID: "planRecovery", Summary: "What is given up if the cluster goes on without the nodes that don't answer",
			Answer: Recovery{}, Errors: []int{400, 500, 503}}, Handler: n.recovery, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/recovery/run", ID: "recover", Summary: "Go on without the nodes that don't answer, when most voters are gone for good",
			Description: "lost, in the query, is how many nodes the plan named.", Answer: Recovery{}, Errors: []int{400, 403, 500, 503}}, Handler: n.recovery},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/tables", ID: "tables", Summary: "What tables take on each node, what of it is deleted or expired, and what that waits for",
			Answer: Space{}}, Handler: n.tables, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/hot", ID: "hot", Summary: "The partitions that are read and written most, now",
			Description: "In the query: for, how long to count (1s; at most 20s), and top, how many to name (10; at most 100).", Answer: Hot{}, Errors: []int{400}}, Handler: n.hot},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/scrub", ID: "scrub", Summary: "Check all checksums of this node's files",
			Description: "Answers a line of JSON for each file. The last has ended, and the damage. Who goes away ends it.", Line: Scrub{}, Errors: []int{403}}, Handler: n.scrub},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/repair", ID: "repairStatus", Summary: "Since when the replicas of each range agree",
			Answer: RepairStatus{}}, Handler: n.repairStatus, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/repair/{keyspace}/{table}", ID: "repair", Summary: "Compare all replicas of a table now, and repair them",
			Description: lines, Line: RepairProgress{}, Errors: []int{400, 403}}, Handler: n.repairTable,
			Switches: map[string]string{"verify": "Repair nothing, only say what differs"}},
	}
}

// replicaChecksum answers /v1/replica/KEYSPACE/TABLE: what this node itself holds, to hold replicas against each other.
func (n *Node) replicaChecksum(w http.ResponseWriter, r *http.Request) {
	sum, err := n.Checksum(r.Context(), r.PathValue("keyspace"), r.PathValue("table"))
	switch {
	case errors.Is(err, ErrNoTable):
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%v", err))
	case err != nil:
		httpapi.Refuse(w, err)
	default:
		httpapi.Reply(w, sum)
	}
}

// removeTimeout bounds a removal, which waits for other nodes. The command waits a little longer.
const removeTimeout = 20 * time.Second

// removeMember answers DELETE /v1/ring/HOST_ID.
func (n *Node) removeMember(w http.ResponseWriter, r *http.Request) {
	n.changeMember(w, r, n.remove)
}

// decommission answers POST /v1/ring/HOST_ID/decommission[?cancel=true].
func (n *Node) decommission(w http.ResponseWriter, r *http.Request) {
	cancel, err := strconv.ParseBool(orElse(r.URL.Query().Get("cancel"), "false"))
	if err != nil {
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "cancel: want true or false, got %q", r.URL.Query().Get("cancel")))
		return
	}
	n.changeMember(w, r, func(ctx context.Context, id vnodes.HostID) ([]LostKeyspace, error) {
		return nil, n.Decommission(ctx, id, cancel)
	})
}

// changeMember does something with the member that a path names by its host id or address, and answers with the ring.
func (n *Node) changeMember(w http.ResponseWriter, r *http.Request, change func(context.Context, vnodes.HostID) ([]LostKeyspace, error)) {
	var losses []LostKeyspace
	id, err := n.memberNamed(r.PathValue("host_id"))
	if err == nil {
		ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
		defer cancel()
		losses, err = change(ctx, id)
	}
	switch {
	case errors.Is(err, metalog.ErrInvalid), errors.Is(err, vnodes.ErrHostID):
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%v", err))
	case err != nil:
		httpapi.Refuse(w, err)
	default:
		s := n.Status()
		if losses != nil { // the move may have ended already
			s.Losses = losses
		}
		httpapi.Reply(w, s)
	}
}

// memberNamed finds a member by its host id or its address. An id that nobody has is the caller's to refuse.
func (n *Node) memberNamed(name string) (vnodes.HostID, error) {
	st := n.log.State()
	for i := range st.Members {
		if m := &st.Members[i]; m.Address == name && m.State != vnodes.StateRemoving {
			return m.ID, nil
		}
	}
	if _, err := netip.ParseAddr(name); err == nil {
		return vnodes.HostID{}, fmt.Errorf("%w: no member has the address %s", metalog.ErrInvalid, name)
	}
	return vnodes.ParseHostID(name)
}

package admin

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

// defaultStatements is how many statements /v1/statements returns without the parameter top.
const defaultStatements = 100

// activityRequest is the body of VerbActivity, and activityReport its answer, both in msgpack.
type activityRequest struct {
	Running bool   // list the running queries
	Counts  bool   // report the statistics
	Role    string // of this role only; "": of all
	Cancel  uint64 // the ID of a query; 0: none
	Reset   bool
}

type activityReport struct {
	Running   []activity.RunningQuery
	Counts    []activity.Counts
	Cancelled bool
}

// act does on this node what a request asks for.
func (a *API) act(r activityRequest) (report activityReport) {
	if r.Running {
		report.Running = a.Activity.Running()
	}
	if r.Counts {
		report.Counts = a.Activity.Counts(r.Role)
	}
	if r.Reset {
		a.Activity.Reset()
	}
	report.Cancelled = a.Activity.Cancel(r.Cancel)
	return report
}

func (a *API) handleActivity(in *rpc.Inbound) {
	var r activityRequest
	if err := msgpack.Unmarshal(in.Body, &r); err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()})
		return
	}
	a.Go(func() { in.Reply(msgpack.Marshal(a.act(r))) })
}

// actEverywhere sends a request to all members at once, and passes their reports to take, until one has cancelled the
// query. It returns the members that have not answered, each with the reason. It takes at most peers.Timeout.
func (a *API) actEverywhere(r activityRequest, take func(node string, report *activityReport)) (unheard []string) {
	type answer struct {
		node string
		body []byte
		err  error
		own  bool
	}
	members := a.Log.State().Members
	answers := make(chan answer, len(members))
	body, _ := msgpack.Marshal(r) // it has only numbers and texts
	for i := range members {
		switch m := &members[i].Node; {
		case m.ID == a.Self:
			answers <- answer{node: m.Address, own: true}
		case !a.Cluster.Alive(m.ID):
			answers <- answer{node: m.Address, err: errNodeDown}
		default:
			done := func(body []byte, err error) { answers <- answer{node: m.Address, body: bytes.Clone(body), err: err} }
			a.Transport.Send(&rpc.Call{To: a.Cluster.Peer(m), Verb: rpc.VerbActivity, Body: body, Timeout: peers.Timeout, Done: done})
		}
	}
	unheard = []string{}
	for range members {
		var report activityReport
		got := <-answers
		if got.own {
			report = a.act(r)
		} else if got.err == nil {
			got.err = msgpack.Unmarshal(got.body, &report)
		}
		if got.err != nil {
			unheard = append(unheard, got.node+": "+whyUnheard(got.err, peers.Timeout))
			continue
		}
		if take(got.node, &report); report.Cancelled {
			break
		}
	}
	slices.Sort(unheard)
	return unheard
}

var errNodeDown = errors.New("the node is down")

// whyUnheard says for people why a member has not answered within a timeout.
func whyUnheard(err error, timeout time.Duration) string {
	switch {
	case errors.Is(err, rpc.ErrUpgrading):
		return "the cluster's upgrade is not finished; until then, query that node itself"
	case errors.Is(err, rpc.ErrTimeout):
		return fmt.Sprintf("no answer within %v", timeout)
	case errors.Is(err, rpc.ErrUnreachable):
		return "the node cannot be reached"
	}
	return err.Error()
}

func (a *API) sumCounts(role string) (sum activity.Sum, unheard []string) {
	unheard = a.actEverywhere(activityRequest{Counts: true, Role: role}, func(_ string, r *activityReport) { sum.Add(r.Counts) })
	return sum, unheard
}

// Statements returns the statistics of a role's statements in the cluster, or for "" those of all roles, with the most
// total time first. It also returns the members that are not counted.
func (a *API) Statements(role string) (all []activity.Statement, unheard []string) {
	sum, unheard := a.sumCounts(role)
	return sum.Statements(activity.Orders["time"]), unheard
}

// statementRoutes show, reset and cancel the statements of the cluster.
type statementRoutes struct{ api *API }

func (s statementRoutes) statements(r *http.Request) (api.Statements, error) {
	role := httpapi.RoleOf(r)
	if access := s.api.Cluster.Catalog().Roles.Access(role); access != nil && access.Superuser {
		role = ""
	}
	order := cmp.Or(r.URL.Query().Get("sort"), "time")
	by, known := activity.Orders[order]
	if !known {
		return api.Statements{}, wire.Errorf(wire.CodeInvalid, "cannot sort by %.30q; use time, calls, errors, p99 or rows", order)
	}
	sum, unheard := s.api.sumCounts(role)
	all := sum.Statements(by)
	return api.Statements{Statements: all[:min(len(all), httpapi.IntegerOf(r, "top", defaultStatements))], Unheard: unheard}, nil
}

func (s statementRoutes) resetStatements(*http.Request) (api.StatementsReset, error) {
	return api.StatementsReset{Unheard: s.api.actEverywhere(activityRequest{Reset: true}, func(string, *activityReport) {})}, nil
}

func (s statementRoutes) slowStatements(*http.Request) (api.SlowStatements, error) {
	sum, unheard := s.api.sumCounts("")
	after := time.Duration(s.api.Cluster.Config().SlowQueryTimeout)
	return api.SlowStatements{After: after.String(), Statements: sum.Slow(), Unheard: unheard}, nil
}

func (s statementRoutes) runningQueries(*http.Request) (api.RunningQueries, error) {
	all := []activity.RunningQuery{}
	unheard := s.api.actEverywhere(activityRequest{Running: true}, func(node string, r *activityReport) {
		for _, q := range r.Running {
			q.Node = node
			all = append(all, q)
		}
	})
	slices.SortStableFunc(all, func(a, b activity.RunningQuery) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return api.RunningQueries{Queries: all, Unheard: unheard}, nil
}

func (s statementRoutes) cancelQuery(r *http.Request) (httpapi.Health, error) {
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64) // no query has the ID 0
	cancelled := false
	unheard := s.api.actEverywhere(activityRequest{Cancel: id}, func(_ string, r *activityReport) { cancelled = r.Cancelled })
	switch {
	case cancelled:
		return wellDone, nil
	case len(unheard) > 0:
		return wellDone, wire.Errorf(wire.CodeInvalid, "query %.30q is not running on the nodes that answered; it may have finished, "+
			"or run on %s", r.PathValue("id"), strings.Join(unheard, "; or on "))
	}
	return wellDone, wire.Errorf(wire.CodeInvalid, "query %.30q is not running; it may have finished", r.PathValue("id"))
}

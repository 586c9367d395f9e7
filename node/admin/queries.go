package admin

import (
	"net/http"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

func (a *API) runningQueries(*http.Request) (api.RunningQueries, error) {
	return api.RunningQueries{Queries: a.Activity.Running()}, nil
}

func (a *API) slowStatements(*http.Request) (api.SlowStatements, error) {
	return api.SlowStatements{After: time.Duration(a.Cluster.Config().SlowQueryTimeout).String(), Statements: a.Activity.Slow()}, nil
}

func (a *API) cancelQuery(r *http.Request) (httpapi.Health, error) {
	if id, err := strconv.ParseUint(r.PathValue("id"), 10, 64); err != nil || !a.Activity.Cancel(id) {
		return wellDone, wire.Errorf(wire.CodeInvalid, "query %.30q is not running on this node; it may have finished",
			r.PathValue("id"))
	}
	return wellDone, nil
}

func (a *API) jobs(*http.Request) (api.Jobs, error) { return api.Jobs{Jobs: a.Jobs.Jobs()}, nil }

func (a *API) lockWaits(*http.Request) (api.LockWaits, error) {
	answer := api.LockWaits{Waits: []api.LockWait{}}
	for _, w := range a.LockWaits() {
		answer.Waits = append(answer.Waits, api.LockWait{
			Node: w.Node, PID: w.PID, BlockingNode: w.BlockingNode, BlockingPID: w.BlockingPID, BlockerWaits: w.Queued,
			Lock: w.Lock, Mode: w.Mode, Seconds: max(0, time.Since(time.UnixMicro(w.Since)).Seconds()),
		})
	}
	return answer, nil
}

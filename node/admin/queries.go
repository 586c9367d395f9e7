package node

import (
	"net/http"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

// RunningQueries are those that one node coordinates now.
type RunningQueries struct {
	Queries []activity.RunningQuery `json:"queries"`
}

// SlowStatements are those of one node's last 1,000 slow runs.
type SlowStatements struct {
	After      string                   `json:"slow_query_log_timeout"`
	Statements []activity.SlowStatement `json:"statements"`
}

func (n *Node) runningQueries(*http.Request) (RunningQueries, error) {
	return RunningQueries{n.activity.Running()}, nil
}

func (n *Node) slowStatements(*http.Request) (SlowStatements, error) {
	return SlowStatements{time.Duration(n.live().SlowQueryTimeout).String(), n.activity.Slow()}, nil
}

func (n *Node) cancelQuery(r *http.Request) (httpapi.Health, error) {
	if id, err := strconv.ParseUint(r.PathValue("id"), 10, 64); err != nil || !n.activity.Cancel(id) {
		return wellDone, wire.Errorf(wire.CodeInvalid, "no query %.30q runs on this node; it may have ended", r.PathValue("id"))
	}
	return wellDone, nil
}

package admin

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// historyFanOut is how many members one request queries at a time.
var historyFanOut = sizes.Vary("admin.historyFanOut", 16, 1)

// historyRoute is for all logins: /metrics, /v1/ring and /v1/schema show them the same figures and names.
func (a *API) historyRoute() httpapi.Extra {
	return forEverybody(jsonRoute(http.MethodGet, "/v1/history", "history", "Key metrics and events of the last day", "", a.history,
		httpapi.Text("last", "the length of the period (default 15m, at most 24h)"),
		httpapi.Text("to", "the end of the period, in RFC 3339 (default: now)"),
		httpapi.Text("node", "an address or host ID (default: the sum of all nodes)"),
		httpapi.Text("table", "a KEYSPACE.TABLE or DATABASE.SCHEMA.TABLE, for its reads and writes")))
}

func (a *API) history(r *http.Request) (timeline.History, error) {
	q, err := a.historyQuery(r.URL.Query())
	if err != nil {
		return timeline.History{}, err
	}
	members := a.Cluster.View().Ring.Nodes()
	counted, only := len(members), ""
	if name := r.URL.Query().Get("node"); name != "" {
		i := slices.IndexFunc(members, func(m *vnodes.Node) bool { return m.Address == name || m.ID.String() == name })
		if i < 0 {
			return timeline.History{}, wire.Errorf(wire.CodeInvalid, "node %q is not a member; /v1/ring lists the members", name)
		}
		counted, only = 1, members[i].Address
	}

	merger := timeline.NewMerger(q, counted)
	var merging sync.Mutex
	var asked sync.WaitGroup
	slots := make(chan struct{}, historyFanOut)
	for _, m := range members {
		if r.Context().Err() != nil {
			break
		}
		slots <- struct{}{}
		asked.Go(func() {
			defer func() { <-slots }()
			part, eventsOnly := q, only != "" && m.Address != only // only the others know when a node was down
			if eventsOnly {
				part.Step = 0
			}
			excerpt, err := a.Peers.History(m, part)
			merging.Lock()
			defer merging.Unlock()
			if !eventsOnly {
				merger.Add(historyNode(m, err), excerpt)
			} else if err == nil {
				merger.AddEvents(excerpt.Events)
			}
		})
	}
	asked.Wait()
	return merger.History(only), r.Context().Err()
}

func historyNode(m *vnodes.Node, err error) timeline.HistoryNode {
	node := timeline.HistoryNode{HostID: m.ID.String(), Address: m.Address, Status: timeline.Answered}
	if err != nil {
		node.Status, node.Error = timeline.NoAnswer, err.Error()
	}
	return node
}

func (a *API) historyQuery(parameters url.Values) (q timeline.Query, _ error) {
	last, err := time.ParseDuration(cmp.Or(parameters.Get("last"), "15m"))
	if err != nil || last < time.Second || last > timeline.KeptSeconds*time.Second {
		return q, wire.Errorf(wire.CodeInvalid, "last must be a duration from 1s to 24h, such as 15m; got %q", parameters.Get("last"))
	}
	now := a.Wall()
	to := now
	if text := parameters.Get("to"); text != "" {
		if to, err = time.Parse(time.RFC3339, text); err != nil {
			return q, wire.Errorf(wire.CodeInvalid, "to must be a time such as 2026-01-31T12:00:00Z; got %q", text)
		}
	}
	q = timeline.Plan(now.Unix(), to.Add(-last).Unix(), to.Unix())
	if q.Table = parameters.Get("table"); q.Table != "" {
		keyspace, table, _ := strings.Cut(q.Table, ".")
		if _, ok := a.Cluster.Catalog().Table(keyspace, table); !ok {
			return q, wire.Errorf(wire.CodeInvalid, "table %q does not exist; name it as KEYSPACE.TABLE or "+
				"DATABASE.SCHEMA.TABLE", a.Cluster.Catalog().FullName(q.Table))
		}
	}
	return q, nil
}

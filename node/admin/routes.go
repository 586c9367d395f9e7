package node

import (
	"errors"
	"net/http"

	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

// operatorRoutes are those of snapshots, restores and the operators' verbs. All but those for everybody are for superusers.
func (n *Node) operatorRoutes() []httpapi.Extra {
	const tables = "table, in the query and any number of times, is a KEYSPACE or KEYSPACE.TABLE; without it: all."
	return []httpapi.Extra{
		jsonRoute(http.MethodGet, "/v1/snapshots", "snapshots", "This node's snapshots", "", n.listSnapshots),
		jsonRoute(http.MethodPost, "/v1/snapshots/{name}/take", "takeSnapshot", "Take a snapshot on this node", tables+" ttl is how long it is kept.", n.takeSnapshot),
		jsonRoute(http.MethodDelete, "/v1/snapshots/{name}", "clearSnapshot", "Delete a snapshot of this node", "", n.clearSnapshot),
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/snapshots/{name}/files/{file}", ID: "snapshotFile", Summary: "The bytes of a snapshot's file", Errors: []int{400, 403}},
			Handler: n.snapshotFile},
		jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}", "restore", "Write rows of a backup to all replicas", "For nodedb restore.", n.restore),
		jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}/hidden", "hiddenRows", "Count restored rows that newer writes or deletes hide",
			"For nodedb restore. It writes nothing.", n.hiddenRows),
		jsonRoute(http.MethodGet, "/v1/restore/catalog", "restoreCatalog", "The schema in its stored form", "For nodedb restore.", n.storedCatalog),
		jsonRoute(http.MethodPost, "/v1/flush", "flush", "Write this node's memtables to sorted files", "", n.flush),
		jsonRoute(http.MethodPost, "/v1/compact", "compact", "Merge this node's sorted files", tables, n.compact),
		jsonRoute(http.MethodPost, "/v1/drain", "drain", "Have this node finish its requests and stop", "", n.drain),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node", "node", "This node, and the members as it knows them", "Shares are of keyspace, in the query; without it of one copy.", n.info)),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node/tables", "nodeTables", "What this node holds of tables", tables, n.tableStats)),
		forEverybody(jsonRoute(http.MethodGet, "/v1/endpoints/{keyspace}/{table}", "endpoints", "The replicas of a partition", "key, in the query, has colons between its columns.", n.endpoints)),
		jsonRoute(http.MethodGet, "/v1/doctor", "doctor", "What is wrong with the cluster and its machines, and what to do", "", n.diagnose),
		jsonRoute(http.MethodGet, "/v1/queries", "queries", "The queries that run on this node", "Without plain reads of one partition.", n.runningQueries),
		jsonRoute(http.MethodPost, "/v1/queries/{id}/cancel", "cancelQuery", "End a query that runs on this node", "", n.cancelQuery),
		jsonRoute(http.MethodGet, "/v1/slow", "slow", "The statements that were slow on this node", "", n.slowStatements),
		jsonRoute(http.MethodGet, "/v1/node/histograms", "histograms", "Latencies and sizes of partitions on this node, by table", tables, n.histograms),
		jsonRoute(http.MethodGet, "/v1/settings", "settings", "This node's settings, and which can be changed while it runs", "", n.listSettings),
		jsonRoute(http.MethodPost, "/v1/settings/{name}", "changeSetting", "Change a setting of this node until it starts again", "value, in the query, is the new one.", n.changeSetting),
	}
}

// wellDone is the answer where there is nothing to tell.
var wellDone = httpapi.Health{Status: "ok"}

func jsonRoute[T any](method, path, id, summary, description string, answer func(*http.Request) (T, error)) httpapi.Extra {
	var example T
	return httpapi.Extra{
		Route: httpapi.Route{Method: method, Path: path, ID: id, Summary: summary, Description: description, Answer: example, Errors: []int{400, 403, 500, 503}},
		Handler: func(w http.ResponseWriter, r *http.Request) {
			if v, err := answer(r); err != nil {
				refuseOperator(w, err)
			} else {
				httpapi.Reply(w, v)
			}
		},
	}
}

func forEverybody(x httpapi.Extra) httpapi.Extra {
	x.Everybody = true
	return x
}

func refuseOperator(w http.ResponseWriter, err error) {
	if errors.Is(err, ErrNoTable) || errors.Is(err, snapshot.ErrInvalid) {
		err = wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	httpapi.Refuse(w, err)
}

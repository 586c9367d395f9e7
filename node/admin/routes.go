package admin

import (
	"errors"
	"net/http"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// adminRoutes are what people and `nodedb` commands ask a node besides queries.
func (a *API) adminRoutes() []httpapi.Extra {
	const lines = "Answers a line of JSON for each look at the progress. The last has ended, and with verify=true the first 1,000 differences. Who goes away ends the repair."
	return []httpapi.Extra{
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/replica/{keyspace}/{table}", ID: "replica", Summary: "What this node itself holds of a table",
			Answer: api.Checksum{}, Errors: []int{400, 500, 503}}, Handler: a.replicaChecksum},
		{Route: httpapi.Route{Method: http.MethodDelete, Path: "/v1/ring/{host_id}", ID: "remove", Summary: "Remove a dead node from the ring",
			Answer: httpapi.Ring{}, Errors: []int{400, 403, 500, 503}}, Handler: a.removeMember},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring/{host_id}/decommission", ID: "decommission", Summary: "Have a node hand its data over and leave the ring",
			Answer: httpapi.Ring{}, Errors: []int{400, 403, 500, 503}}, Handler: a.decommission, Switches: map[string]string{"cancel": "Call it off instead"}},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/ring-plan", ID: "ringPlan", Summary: "What moves, and what would if the nodes that wait joined", Answer: api.RingPlan{}}, Handler: a.ringPlan(nil), Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/apply", ID: "applyPlan", Summary: "Have the nodes that wait join", Answer: api.RingPlan{}, Errors: []int{400, 403, 500, 503}},
			Handler: a.ringPlan(a.Topology.Apply)},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/cancel", ID: "cancelPlan", Summary: "Have nodes that join wait again, and those that leave stay", Answer: api.RingPlan{},
			Errors: []int{400, 403, 500, 503}}, Handler: a.ringPlan(a.Topology.Cancel)},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/recovery", ID: "planRecovery", Summary: "What is given up if the cluster goes on without the nodes that don't answer",
			Answer: api.Recovery{}, Errors: []int{400, 500, 503}}, Handler: a.recovery, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/recovery/run", ID: "recover", Summary: "Go on without the nodes that don't answer, when most voters are gone for good",
			Description: "lost, in the query, is how many nodes the plan named.", Answer: api.Recovery{}, Errors: []int{400, 403, 500, 503}}, Handler: a.recovery},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/tables", ID: "tables", Summary: "What tables take on each node, what of it is deleted or expired, and what that waits for",
			Answer: api.Space{}}, Handler: a.tables, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/hot", ID: "hot", Summary: "The partitions that are read and written most, now",
			Description: "In the query: for, how long to count (1s; at most 20s), and top, how many to name (10; at most 100).", Answer: api.Hot{}, Errors: []int{400}}, Handler: a.hot},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/scrub", ID: "scrub", Summary: "Check all checksums of this node's files",
			Description: "Answers a line of JSON for each file. The last has ended, and the damage. Who goes away ends it.", Line: api.Scrub{}, Errors: []int{403}}, Handler: a.scrub},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/repair", ID: "repairStatus", Summary: "Since when the replicas of each range agree",
			Answer: api.RepairStatus{}}, Handler: a.repairStatus, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/repair/{keyspace}/{table}", ID: "repair", Summary: "Compare all replicas of a table now, and repair them",
			Description: lines, Line: api.RepairProgress{}, Errors: []int{400, 403}}, Handler: a.repairTable,
			Switches: map[string]string{"verify": "Repair nothing, only say what differs"}},
	}
}

// operatorRoutes are those of snapshots, restores and the operators' verbs. All but those for everybody are for superusers.
func (a *API) operatorRoutes() []httpapi.Extra {
	const tables = "table, in the query and any number of times, is a KEYSPACE or KEYSPACE.TABLE; without it: all."
	return []httpapi.Extra{
		jsonRoute(http.MethodGet, "/v1/snapshots", "snapshots", "This node's snapshots", "", a.listSnapshots),
		jsonRoute(http.MethodPost, "/v1/snapshots/{name}/take", "takeSnapshot", "Take a snapshot on this node", tables+" ttl is how long it is kept.", a.takeSnapshot),
		jsonRoute(http.MethodDelete, "/v1/snapshots/{name}", "clearSnapshot", "Delete a snapshot of this node", "", a.clearSnapshot),
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/snapshots/{name}/files/{file}", ID: "snapshotFile", Summary: "The bytes of a snapshot's file", Errors: []int{400, 403}},
			Handler: a.snapshotFile},
		jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}", "restore", "Write rows of a backup to all replicas", "For nodedb restore.", a.restore),
		jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}/hidden", "hiddenRows", "Count restored rows that newer writes or deletes hide",
			"For nodedb restore. It writes nothing.", a.hiddenRows),
		jsonRoute(http.MethodGet, "/v1/restore/catalog", "restoreCatalog", "The schema in its stored form", "For nodedb restore.", a.storedCatalog),
		jsonRoute(http.MethodPost, "/v1/flush", "flush", "Write this node's memtables to sorted files", "", a.flush),
		jsonRoute(http.MethodPost, "/v1/compact", "compact", "Merge this node's sorted files", tables, a.compact),
		jsonRoute(http.MethodPost, "/v1/drain", "drain", "Have this node finish its requests and stop", "", a.drain),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node", "node", "This node, and the members as it knows them", "Shares are of keyspace, in the query; without it of one copy.", a.info)),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node/tables", "nodeTables", "What this node holds of tables", tables, a.tableStats)),
		forEverybody(jsonRoute(http.MethodGet, "/v1/endpoints/{keyspace}/{table}", "endpoints", "The replicas of a partition", "key, in the query, has colons between its columns.", a.endpoints)),
		jsonRoute(http.MethodGet, "/v1/doctor", "doctor", "What is wrong with the cluster and its machines, and what to do", "", a.diagnose),
		jsonRoute(http.MethodGet, "/v1/queries", "queries", "The queries that run on this node", "Without plain reads of one partition.", a.runningQueries),
		jsonRoute(http.MethodPost, "/v1/queries/{id}/cancel", "cancelQuery", "End a query that runs on this node", "", a.cancelQuery),
		jsonRoute(http.MethodGet, "/v1/slow", "slow", "The statements that were slow on this node", "", a.slowStatements),
		jsonRoute(http.MethodGet, "/v1/node/histograms", "histograms", "Latencies and sizes of partitions on this node, by table", tables, a.histograms),
		jsonRoute(http.MethodGet, "/v1/settings", "settings", "This node's settings, and which can be changed while it runs", "", a.listSettings),
		jsonRoute(http.MethodPost, "/v1/settings/{name}", "changeSetting", "Change a setting of this node until it starts again", "value, in the query, is the new one.", a.changeSetting),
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
	if errors.Is(err, schema.ErrNoTable) || errors.Is(err, snapshot.ErrInvalid) {
		err = wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	httpapi.Refuse(w, err)
}

package admin

import (
	"errors"
	"net/http"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// adminRoutes are what people and `nodedb` commands ask a node besides queries.
func (a *API) adminRoutes() []httpapi.Extra {
	const lines = "Streams the progress as lines of JSON; the last line has ended=true. With verify=true, nothing " +
		"is repaired and the last line lists up to 1,000 differences. Disconnecting cancels the repair."
	return []httpapi.Extra{
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/replica/{keyspace}/{table}", ID: "replica", Summary: "Get a checksum of this node's replica of a table",
			Answer: api.Checksum{}, Errors: []int{400, 500, 503}}, Handler: a.replicaChecksum},
		{Route: httpapi.Route{Method: http.MethodDelete, Path: "/v1/ring/{host_id}", ID: "remove", Summary: "Remove a permanently lost node from the cluster",
			Answer: ringstatus.Ring{}, Errors: []int{400, 403, 500, 503}}, Handler: a.removeMember},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring/{host_id}/decommission", ID: "decommission", Summary: "Decommission a node: stream its data to the others and remove it",
			Answer: ringstatus.Ring{}, Errors: []int{400, 403, 500, 503}}, Handler: a.decommission, Switches: map[string]string{"cancel": "Cancel the decommission"}},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/ring-plan", ID: "ringPlan", Summary: "Show ownership and streaming, now and after the waiting nodes have joined", Answer: api.RingPlan{}}, Handler: a.ringPlan(nil), Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/apply", ID: "applyPlan", Summary: "Start streaming to the nodes that wait because of --rebalance manual", Answer: api.RingPlan{}, Errors: []int{400, 403, 500, 503}},
			Handler: a.ringPlan(a.Topology.Apply)},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/cancel", ID: "cancelPlan", Summary: "Cancel joins and decommissions", Answer: api.RingPlan{},
			Errors: []int{400, 403, 500, 503}}, Handler: a.ringPlan(a.Topology.Cancel)},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/recovery", ID: "planRecovery", Summary: "Show what a recovery without the unreachable nodes would lose",
			Answer: api.Recovery{}, Errors: []int{400, 500, 503}}, Handler: a.recovery, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/recovery/run", ID: "recover", Summary: "Recover a cluster that has permanently lost most of its metadata voters",
			Description: "The query parameter lost=N must be the number of nodes that GET /v1/recovery listed.", Answer: api.Recovery{}, Errors: []int{400, 403, 500, 503}}, Handler: a.recovery},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/tables", ID: "tables", Summary: "Show table sizes, tombstones and expired rows on each node, and what delays their purging",
			Answer: api.Space{}}, Handler: a.tables, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/hot", ID: "hot", Summary: "Show the most read and written partitions",
			Description: "The query parameter for=DURATION sets the sampling time (default 1s, at most 20s), and top=N the " +
				"number of partitions (default 10, at most 100).", Answer: api.Hot{}, Errors: []int{400}}, Handler: a.hot},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/scrub", ID: "scrub", Summary: "Verify the checksums of this node's files",
			Description: "Streams a line of JSON for each file; the last line has ended=true and lists the damage. " +
				"Disconnecting cancels the scrub.", Line: api.Scrub{}, Errors: []int{403}}, Handler: a.scrub},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/repair", ID: "repairStatus", Summary: "Show when each token range was last repaired",
			Answer: api.RepairStatus{}}, Handler: a.repairStatus, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/repair/{keyspace}/{table}", ID: "repair", Summary: "Repair all replicas of a table now",
			Description: lines, Line: api.RepairProgress{}, Errors: []int{400, 403}}, Handler: a.repairTable,
			Switches: map[string]string{"verify": "Only report the differences"}},
	}
}

// operatorRoutes are those of snapshots, restores and the operators' verbs. All but those for everybody are for superusers.
func (a *API) operatorRoutes() []httpapi.Extra {
	const tables = "The repeatable query parameter table=KEYSPACE[.TABLE] selects tables (default: all)."
	const keyspaces = "The repeatable query parameter keyspace=NAME selects keyspaces or databases " +
		"(default: those whose factor an earlier release has chosen)."
	replication := replicationRoutes{a.Topology}
	return []httpapi.Extra{
		jsonRoute(http.MethodGet, "/v1/snapshots", "snapshots", "List this node's snapshots", "", a.listSnapshots),
		jsonRoute(http.MethodPost, "/v1/snapshots/{name}/take", "takeSnapshot", "Take a snapshot on this node",
			tables+" With ttl=DURATION, the snapshot expires. With bucket_records=true, it has only the main tables of S3 buckets. "+
				"With allow_lost=true, a node that is healing damage takes it too, and lists the tokens that it lacks.",
			a.takeSnapshot),
		jsonRoute(http.MethodPost, "/v1/snapshots/{name}/cut", "cutSnapshot", "Complete the transactions in the nodes' snapshots",
			"nodedb backup sends step=begin to one node before it takes the snapshots, and step=end after. It then sends step=add to "+
				"each node, with the node and number of that answer. "+tables, a.cutSnapshot),
		jsonRoute(http.MethodDelete, "/v1/snapshots/{name}", "clearSnapshot", "Delete a snapshot on this node",
			"nodedb backup adds backed_up=true after a backup of all tables, which resets the backup age. "+
				"With damaged=FILE, the node verifies that file of its store, and heals it.", a.clearSnapshot),
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/snapshots/{name}/files/{file}", ID: "snapshotFile", Summary: "Download a file of a snapshot", Errors: []int{400, 403}},
			Handler: a.snapshotFile},
		jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}", "restore", "Write rows of a backup to all replicas", "Used by nodedb restore.", a.restore),
		jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}/hidden", "hiddenRows", "Count restored rows that newer writes or deletes hide",
			"Used by nodedb restore. It writes nothing.", a.hiddenRows),
		jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}/state", "restoreState",
			"Set a restored table's retention cut-off, or advance its sequences", "Used by nodedb restore.", a.restoreState),
		jsonRoute(http.MethodGet, "/v1/restore/catalog", "restoreCatalog", "Get the schema in its stored form", "Used by nodedb restore.", a.storedCatalog),
		jsonRoute(http.MethodPost, "/v1/flush", "flush", "Flush this node's memtables to SSTables", "", a.flush),
		jsonRoute(http.MethodPost, "/v1/compact", "compact", "Compact this node's SSTables", tables, a.compact),
		jsonRoute(http.MethodPost, "/v1/drain", "drain", "Finish running requests and stop this node", "", a.drain),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node", "node", "Describe this node and its view of the cluster",
			"Ownership is computed for the query parameter keyspace=NAME, or else for a replication factor of 1. "+
				"With local=true, the node queries no other node, so their sizes are unknown.", a.info)),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node/tables", "nodeTables", "Show table statistics of this node", tables, a.tableStats)),
		jsonRoute(http.MethodPost, "/v1/spans/{keyspace}/{table}/move", "moveSpan", "Move a range of an ordered table's keys",
			"The keys from after=END to through=END go to the node to=ADDRESS and to the nodes after it on the ring. "+
				"END is a token, or TOKEN:KEY as /v1/ring-plan lists it.", a.moveSpan),
		jsonRoute(http.MethodPost, "/v1/spans/{keyspace}/{table}/split", "splitSpans", "Split an ordered table, and spread its spans over the ring",
			"The query parameter at=END,END, or the array at in a JSON body, lists where further spans end. "+
				"ALTER TABLE … SPLIT AT VALUES does the same by keys.", a.splitSpans),
		forEverybody(jsonRoute(http.MethodGet, "/v1/endpoints/{keyspace}/{table}", "endpoints", "List the replicas of a partition", "The query parameter key=VALUE is the partition key, with colons between its columns.", a.endpoints)),
		jsonRoute(http.MethodGet, "/v1/replication", "planReplication",
			"Show the replication factors, and which keyspaces would become automatic", keyspaces, replication.plan),
		jsonRoute(http.MethodPost, "/v1/replication/apply", "applyReplication",
			"Give keyspaces automatic replication", keyspaces, replication.apply),
		jsonRoute(http.MethodGet, "/v1/tablespaces", "tablespaces", "Show the tablespaces of all nodes", "", a.tablespaces),
		jsonRoute(http.MethodGet, "/v1/doctor", "doctor", "Check the cluster and its machines for problems, and suggest fixes", "", a.diagnose),
		jsonRoute(http.MethodGet, "/v1/queries", "queries", "List the queries running on this node", "Simple single-partition reads are not listed.", a.runningQueries),
		jsonRoute(http.MethodPost, "/v1/queries/{id}/cancel", "cancelQuery", "Cancel a query running on this node", "", a.cancelQuery),
		jsonRoute(http.MethodGet, "/v1/jobs", "jobs", "List this node's background jobs, their progress and their last errors", "", a.jobs),
		jsonRoute(http.MethodGet, "/v1/usage", "usage", "Show this node's CPU use and waiting by class, role and job",
			"It measures for one second.", a.usage),
		jsonRoute(http.MethodGet, "/v1/locks", "lockWaits", "List the SQL sessions of all nodes that wait for a lock", "", a.lockWaits),
		jsonRoute(http.MethodGet, "/v1/slow", "slow", "List this node's slow statements", "", a.slowStatements),
		jsonRoute(http.MethodGet, "/v1/node/histograms", "histograms", "Show latencies and partition sizes on this node, by table", tables, a.histograms),
		jsonRoute(http.MethodGet, "/v1/settings", "settings", "List this node's settings, and which of them can be changed while it runs", "", a.listSettings),
		jsonRoute(http.MethodPost, "/v1/settings/{name}", "changeSetting", "Change a setting of this node until it restarts", "The query parameter value=TEXT is the new value.", a.changeSetting),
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

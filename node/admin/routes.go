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

var (
	tableIDParameter   = httpapi.Text("table_id", "the request fails if the table has another ID")
	tablesParameter    = httpapi.Repeated("table", "selects tables, as KEYSPACE[.TABLE] or DATABASE[.SCHEMA.TABLE] (default: all)")
	sequencesParameter = httpapi.Switch("sequences", "add the positions of the tables' sequences")
)

// adminRoutes are what people and `nodedb` commands ask a node besides queries.
func (a *API) adminRoutes() []httpapi.Extra {
	const lines = "Streams the progress as lines of JSON; the last line has ended=true. With verify=true, nothing " +
		"is repaired and the last line lists up to 1,000 differences. Disconnecting cancels the repair."
	return []httpapi.Extra{
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/replica/{keyspace}/{table}", ID: "replica", Summary: "Get a checksum of this node's replica of a table",
			Answer: api.Checksum{}}, Handler: a.replicaChecksum},
		{Route: httpapi.Route{Method: http.MethodDelete, Path: "/v1/ring/{host_id}", ID: "remove", Summary: "Remove a permanently lost node from the cluster",
			Parameters: []httpapi.Parameter{
				httpapi.Switch("accept_data_loss", "remove the node although it may have the only copy of some rows"),
			},
			Answer: ringstatus.Ring{}}, Handler: a.removeMember},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring/{host_id}/decommission", ID: "decommission", Summary: "Decommission a node: stream its data to the others and remove it",
			Parameters: []httpapi.Parameter{
				httpapi.Switch("cancel", "cancel the decommission"),
			},
			Answer: ringstatus.Ring{}}, Handler: a.decommission},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/ring-plan", ID: "ringPlan", Summary: "Show ownership and streaming, now and after the waiting nodes have joined", Answer: api.RingPlan{}}, Handler: a.ringPlan(nil), Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/apply", ID: "applyPlan", Summary: "Start streaming to the nodes that wait because of --rebalance manual", Answer: api.RingPlan{}},
			Handler: a.ringPlan(a.Topology.Apply)},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/ring-plan/cancel", ID: "cancelPlan", Summary: "Cancel joins and decommissions", Answer: api.RingPlan{}}, Handler: a.ringPlan(a.Topology.Cancel)},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/recovery", ID: "planRecovery", Summary: "Show what a recovery without the unreachable nodes would lose",
			Answer: api.Recovery{}}, Handler: a.recovery, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/recovery/run", ID: "recover", Summary: "Recover a cluster that has permanently lost most of its metadata voters",
			Parameters: []httpapi.Parameter{
				httpapi.Text("lost", "must be the number of nodes that GET /v1/recovery listed").
					Integers(0, httpapi.NoMaximum).Required(),
				httpapi.Switch("accept_data_loss", "must be true: all that only those nodes have is lost"),
			},
			Answer: api.Recovery{}}, Handler: a.recovery},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/tables", ID: "tables", Summary: "Show table sizes, tombstones and expired rows on each node, and what delays their purging",
			Answer: api.Space{}}, Handler: a.tables, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/hot", ID: "hot", Summary: "Show the most read and written partitions",
			Parameters: []httpapi.Parameter{
				httpapi.Text("for", "the sampling time (default 1s, at most 20s)"),
				httpapi.Text("top", "the number of partitions (default 10, at most 100)").Integers(1, maxHot),
				httpapi.Switch("internal", "also list the partitions of internal tables, such as change logs"),
			},
			Answer: api.Hot{}}, Handler: a.hot},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/scrub", ID: "scrub", Summary: "Verify the checksums of this node's files",
			Description: "Streams a line of JSON for each file; the last line has ended=true and lists the damage. " +
				"Disconnecting cancels the scrub.", Line: api.Scrub{}}, Handler: a.scrub},
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/repair", ID: "repairStatus", Summary: "Show when each token range was last repaired",
			Answer: api.RepairStatus{}}, Handler: a.repairStatus, Everybody: true},
		{Route: httpapi.Route{Method: http.MethodPost, Path: "/v1/repair/{keyspace}/{table}", ID: "repair", Summary: "Repair all replicas of a table now",
			Parameters: []httpapi.Parameter{
				httpapi.Switch("verify", "only report the differences"),
			},
			Description: lines, Line: api.RepairProgress{}}, Handler: a.repairTable},
	}
}

// operatorRoutes are those of snapshots, restores and the operators' verbs. All but those for everybody are for superusers.
func (a *API) operatorRoutes() []httpapi.Extra {
	keyspaces := httpapi.Repeated("keyspace",
		"selects keyspaces or databases (default: those whose factor an earlier release has chosen)")
	replication := replicationRoutes{a.Topology}
	split := jsonRoute(http.MethodPost, "/v1/spans/{keyspace}/{table}/split", "splitSpans",
		"Split an ordered table, and spread its spans over the ring",
		"ALTER TABLE … SPLIT AT VALUES does the same by keys.", a.splitSpans,
		httpapi.List("at", "where further spans end, separated by commas; or an array in a JSON body"))
	split.RawBody, split.OptionalBody = httpapi.JSON(api.SplitRequest{}), true
	return append(a.backupRoutes(),
		jsonRoute(http.MethodPost, "/v1/flush", "flush", "Flush this node's memtables to SSTables", "", a.flush,
			tablesParameter),
		jsonRoute(http.MethodPost, "/v1/compact", "compact", "Compact this node's SSTables", "", a.compact,
			tablesParameter),
		a.drainRoute(),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node", "node", "Describe this node and its view of the cluster", "", a.info,
			httpapi.Text("keyspace", "compute ownership for this keyspace (default: for a replication factor of 1)"),
			httpapi.Switch("local", "query no other node, so that their sizes are unknown"),
			httpapi.Switch("ranges", "add the token ranges"))),
		forEverybody(jsonRoute(http.MethodGet, "/v1/node/tables", "nodeTables", "Show table statistics of this node", "", a.tableStats,
			tablesParameter)),
		jsonRoute(http.MethodPost, "/v1/spans/{keyspace}/{table}/move", "moveSpan", "Move a range of an ordered table's keys", "", a.moveSpan,
			httpapi.Text("after", "where the range starts: a token, or TOKEN:KEY as /v1/ring-plan lists it").Required(),
			httpapi.Text("through", "where the range ends").Required(),
			httpapi.Text("to", "the address of the node that gets the keys, with the nodes after it on the ring").Required()),
		split,
		forEverybody(jsonRoute(http.MethodGet, "/v1/endpoints/{keyspace}/{table}", "endpoints", "List the replicas of a partition", "", a.endpoints,
			httpapi.Text("key", "the partition key, with colons between its columns"))),
		jsonRoute(http.MethodGet, "/v1/replication", "planReplication",
			"Show the replication factors, and which keyspaces would become automatic", "", replication.plan,
			keyspaces),
		jsonRoute(http.MethodPost, "/v1/replication/apply", "applyReplication",
			"Give keyspaces automatic replication", "", replication.apply,
			keyspaces),
		jsonRoute(http.MethodGet, "/v1/tablespaces", "tablespaces", "Show the tablespaces of all nodes", "", a.tablespaces),
		jsonRoute(http.MethodGet, "/v1/doctor", "doctor", "Check the cluster and its machines for problems, and suggest fixes", "", a.diagnose),
		jsonRoute(http.MethodGet, "/v1/queries", "queries", "List the statements that are running on all nodes",
			"CQL's writes and single-partition reads are not listed.", statementRoutes{a}.runningQueries),
		withNumbersInPath(jsonRoute(http.MethodPost, "/v1/queries/{id}/cancel", "cancelQuery",
			"Cancel a statement, on whichever node it runs", "", statementRoutes{a}.cancelQuery), "id"),
		jsonRoute(http.MethodGet, "/v1/jobs", "jobs", "List this node's background jobs, their progress and their last errors", "", a.jobs),
		jsonRoute(http.MethodGet, "/v1/usage", "usage", "Show this node's CPU use and waiting by class, role and job",
			"It measures for one second.", a.usage),
		jsonRoute(http.MethodGet, "/v1/locks", "lockWaits", "List the SQL sessions of all nodes that wait for a lock", "", a.lockWaits),
		jsonRoute(http.MethodGet, "/v1/slow", "slow", "List the slow statements of all nodes", "", statementRoutes{a}.slowStatements),
		forEverybody(jsonRoute(http.MethodGet, "/v1/statements", "statements", "Show statement statistics, summed over all nodes",
			"Only superusers see the statements of other roles.", statementRoutes{a}.statements,
			httpapi.Text("sort", "time (the default), calls, errors, p99 or rows"),
			httpapi.Text("top", "the number of statements (default 100)").Integers(1, httpapi.NoMaximum))),
		jsonRoute(http.MethodPost, "/v1/statements/reset", "resetStatements", "Reset the statement statistics of all nodes", "",
			statementRoutes{a}.resetStatements),
		jsonRoute(http.MethodGet, "/v1/node/histograms", "histograms", "Show latencies and partition sizes on this node, by table", "", a.histograms,
			tablesParameter),
	)
}

// backupRoutes are those of snapshots and restores.
func (a *API) backupRoutes() []httpapi.Extra {
	rows := httpapi.Binary("rows in their stored form")
	return []httpapi.Extra{
		jsonRoute(http.MethodGet, "/v1/snapshots", "snapshots", "List this node's snapshots", "", a.listSnapshots),
		jsonRoute(http.MethodPost, "/v1/snapshots/{name}/take", "takeSnapshot", "Take a snapshot on this node", "", a.takeSnapshot,
			tablesParameter,
			httpapi.Text("ttl", "the duration after which the snapshot expires"),
			httpapi.Text("lease", "the duration without a renewal after which it expires early"),
			httpapi.Switch("bucket_records", "include only the main tables of S3 buckets"),
			httpapi.Switch("allow_lost", "take it also while healing damage, and list the tokens that it lacks")),
		jsonRoute(http.MethodPost, "/v1/snapshots/{name}/renew", "renewSnapshot", "Renew the lease of a snapshot on this node",
			"Used by nodedb backup. It does nothing if there is no such snapshot.", a.renewSnapshot),
		jsonRoute(http.MethodPost, "/v1/snapshots/{name}/cut", "cutSnapshot", "Complete the transactions in the nodes' snapshots",
			"Used by nodedb backup.", a.cutSnapshot,
			tablesParameter,
			httpapi.Text("step", "begin on one node before the snapshots, end after them, and then add on each node").
				OneOf("begin", "end", "add").Required(),
			httpapi.Text("node", "for add, from the response to end"),
			httpapi.Text("number", "likewise")),
		jsonRoute(http.MethodDelete, "/v1/snapshots/{name}", "clearSnapshot", "Delete a snapshot on this node", "", a.clearSnapshot,
			httpapi.Switch("backed_up", "reset the backup age, after a backup of all tables"),
			httpapi.Repeated("damaged", "a file of the store to verify and heal")),
		{Route: httpapi.Route{Method: http.MethodGet, Path: "/v1/snapshots/{name}/files/{file}", ID: "snapshotFile", Summary: "Download a file of a snapshot",
			Answers: httpapi.Binary("the file")},
			Handler: a.snapshotFile},
		withRawBody(jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}", "restore", "Write rows of a backup to all replicas", "Used by nodedb restore.", a.restore,
			tableIDParameter), rows),
		withRawBody(jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}/hidden", "hiddenRows", "Count restored rows that newer writes or deletes hide",
			"Used by nodedb restore. It writes nothing.", a.hiddenRows, tableIDParameter), rows),
		withRawBody(jsonRoute(http.MethodPost, "/v1/restore/{keyspace}/{table}/state", "restoreState",
			"Set a restored table's retention cut-off, or advance its sequences", "Used by nodedb restore.", a.restoreState,
			tableIDParameter), httpapi.JSON(api.TableState{})),
		jsonRoute(http.MethodGet, "/v1/restore/catalog", "restoreCatalog", "Get the schema in its stored form", "Used by nodedb restore.", a.storedCatalog,
			tablesParameter,
			sequencesParameter,
			httpapi.Switch("grants", "add the roles' permissions")),
	}
}

// wellDone is the answer where there is nothing to tell.
var wellDone = httpapi.Health{Status: "ok"}

func jsonRoute[T any](method, path, id, summary, description string, answer func(*http.Request) (T, error),
	parameters ...httpapi.Parameter,
) httpapi.Extra {
	var example T
	return httpapi.Extra{
		Route: httpapi.Route{Method: method, Path: path, ID: id, Summary: summary, Description: description,
			Parameters: parameters, Answer: example},
		Handler: func(w http.ResponseWriter, r *http.Request) {
			if v, err := answer(r); err != nil {
				refuseOperator(w, err)
			} else {
				httpapi.Reply(w, v)
			}
		},
	}
}

func withNumbersInPath(x httpapi.Extra, names ...string) httpapi.Extra {
	for _, name := range names {
		x.PathParameters = append(x.PathParameters, httpapi.Text(name, "").Integers(0, httpapi.NoMaximum))
	}
	return x
}

func withRawBody(x httpapi.Extra, body httpapi.Media) httpapi.Extra {
	x.RawBody = body
	return x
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

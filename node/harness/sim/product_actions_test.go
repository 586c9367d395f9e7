package sim

// productAction is one thing that a script can do. A new feature joins the test with one entry in productActions.
type productAction struct {
	name   string
	group  string // a seed draws from a few groups
	weight int    // how often it is drawn, compared with the others of a seed
	args   string // the generator: each argument with the values to draw from, the default first
	then   string // actions that are drawn more often right after this one
	// run executes a step, judges the answer, and applies the effect to the model.
	run func(*productRun, productStep) stepOutcome
}

// stepOutcome is what became of a step that did not fail.
type stepOutcome string

const (
	stepRan     stepOutcome = "ran"
	stepRefused stepOutcome = "refused" // by the database, where the model allows or requires that
	stepSkipped stepOutcome = "skipped" // it had nothing to work on
)

const (
	groupAlways   = "always"
	groupWrites   = "writes" // in every seed, but not all of its actions
	groupRequests = "requests"
	groupSchema   = "schema"
	groupTypes    = "types"
	groupTopology = "topology"
	groupFaults   = "faults"
	groupPurge    = "purge"
	groupBackup   = "backup"
	groupImport   = "import"
	groupUpkeep   = "upkeep"
	groupSeries   = "series"
	groupChanges  = "changes"
	groupClients  = "clients"
	groupRestarts = "restarts"
	groupFailover = "failover" // its seeds have two datacenters at a distance
)

// swarmGroups are what a seed draws its groups from.
var swarmGroups = []string{
	groupRequests, groupSchema, groupTypes, groupTopology, groupTopology, groupTopology, groupFaults, groupFaults,
	groupPurge, groupPurge, groupBackup, groupBackup, groupImport, groupUpkeep, groupSeries, groupSeries,
	groupChanges, groupChanges, groupClients, groupClients, groupClients, groupClients, groupRestarts, groupRestarts,
	groupFailover, groupFailover,
}

// Arguments that several actions have. Equal arguments are pinned together.
const (
	argKeyspace    = " keyspace=k1|k1|k2"
	argTable       = " table=k1.a|k1.a|k1.b|k2.a|src.o|src.f"
	argNode        = " node=1|2|3|4|5"
	argRow         = argTable + argNode + " p=0|1|2|3|4|5 c=0|0|1|2"
	argTimestamp   = " time=now|now|now|server|1|2|3" // a number is a version that the application uses as a timestamp
	argWrite       = argRow + argTimestamp + " level=quorum|quorum|quorum|any"
	argTTL         = " ttl=0|0|0|4|3600"
	argReplication = " simple=0|0|0|0|1|2|3 east=1|0|1|2|3 west=0|0|1|2"
	argGrace       = " grace=864000|0|0|0|5"
	argRush        = " rush=no|no|no|yes" // begin while earlier topology changes are still running
	argStatic      = " static=no|no|yes"
	argLog         = " history=1h|1h|off|2m streams=2|1|3"
	// argSeries are used by the step that finds no series tables, and creates them.
	argSeries     = argKeyspace + argNode + " clock=timestamp|timestamp|bigint|timeuuid order=ASC|DESC purges=yes|no"
	argDatacenter = " dc=east|west"
	argSecond     = " second=no|yes" // keep an earlier fault
	// argClients say how long clients pause between requests: up to 100 ms, for one step or three, or for seconds.
	argClients = argNode + " pause=short|step|steps|long"
	argEvents  = " events=keyless|keyed|plain_keyless|plain_keyed" // a table; a plain one is not transactional
)

// meetClients are the actions that are drawn more often while new clients work.
const meetClients = " down down outage power-loss restart join decommission"

// clusterAction is the first step of every script. With hints=none and repair=never, what a replica has missed stays
// missing, so neither can hide a lost copy. distance is the round trip between east and west, in milliseconds.
// sizes is a sizes.Choice. slow is the factor by which CPUs and disks are slowed, or 0 if they take no time.
var clusterAction = productAction{
	name: "cluster", run: (*productRun).startCluster,
	args: "seed=0 east=1|1|2|2|3|3 west=0|0|0|1|2|2 hints=long|long|short|none|none repair=never|never|never|soon " +
		"page=0|3 prepare=no|yes encrypt=no|no|no|no|yes cold=no|yes distance=0|0|20|80|150 sizes= slow=0",
}

var productActions = []*productAction{
	{"check", groupAlways, 2, argNode, "", (*productRun).checkStep},
	{"wait", groupAlways, 1, "seconds=1|6|15", "", (*productRun).waitStep},

	{"fill", groupAlways, 2, argTable + argNode + argTimestamp + " level=quorum|quorum|quorum|any", "", (*productRun).fill},
	{"insert", groupWrites, 2, argWrite + argTTL + " value=number|number|null|none|negative", "", (*productRun).insert},
	{"update", groupWrites, 1, argWrite + argTTL + " column=v|v|u|x|z|z value=number|number|null", "", (*productRun).update},
	{"collection", groupWrites, 1, argWrite + argTTL + " column=s|m|l op=add|add|replace|remove element=1|2|3", "",
		(*productRun).collection},
	{"delete", groupWrites, 2, argWrite + " what=row|range|partition|column", "", (*productRun).delete},
	{"batch", groupWrites, 1, argRow + argTimestamp + " logged=yes|no", "", (*productRun).batch},
	{"increment", groupWrites, 2, argRow + " by=1|5|-2 batch=no|no|yes", "", (*productRun).increment},
	{"burst", groupWrites, 1, argRow, "", (*productRun).burst},

	{"lwt", groupRequests, 4, argRow + " if=not-exists|not-exists|equal|different|exists", "", (*productRun).lwt},
	{"sql-write", groupRequests, 4, argRow + " how=values|add|upsert|do-nothing|null|delete", "", (*productRun).sqlWrite},
	{"insert-select", groupRequests, 2, argTable + argNode + " into=k1.b|k1.a|k2.a key=no|yes|yes how=up|crash|isolate", "insert-select",
		(*productRun).insertSelect},
	{"http-write", groupRequests, 3, argRow + " route=query|batch|load", "down", (*productRun).httpWrite},

	{"create-keyspace", groupSchema, 1, argKeyspace + argReplication, "create-table", (*productRun).createKeyspace},
	{"drop-keyspace", groupSchema, 1, argKeyspace, "create-keyspace restore", (*productRun).dropKeyspace},
	{"create-table", groupSchema, 2, argKeyspace + argGrace + " kind=plain|plain|plain|keys|counter|counter like=no|no|yes" +
		argStatic + argLog + " cdc=no|no|no|yes lookup=no|no|no|no|yes decimal=no|no|yes ordered=no|no|no|yes|yes|shards",
		"fill", (*productRun).createTable},
	{"drop-table", groupSchema, 1, argTable, "create-table restore", (*productRun).dropTable},
	{"truncate", groupSchema, 1, argTable, "fill fill restore", (*productRun).truncate},
	{"column", groupSchema, 2, argTable + argStatic, "update", (*productRun).toggleColumn},
	{"readd-column", groupSchema, 2, argRow + argStatic + " seconds=0|15", "backup", (*productRun).readdColumn},
	{"rename-column", groupSchema, 1, argTable, "", (*productRun).renameColumn},
	{"options", groupSchema, 1, argTable + argGrace + " compression=LZ4|Zstd|Snappy", "", (*productRun).tableOptions},
	{"index", groupSchema, 2, argTable, "fill", (*productRun).toggleIndex},
	{"global-index", groupSchema, 3, argTable, "fill update", (*productRun).toggleGlobalIndex},
	{"materialized-view", groupSchema, 2, argTable, "fill", (*productRun).toggleMaterializedView},
	{"sql-view", groupSchema, 1, argTable, "", (*productRun).toggleSQLView},
	{"constraint", groupSchema, 1, argTable, "insert", (*productRun).toggleCheck},
	{"sql-schema", groupSchema, 1, argNode + " restart=no|yes", "", (*productRun).sqlSchema},
	{"transactions", groupSchema, 1, argNode + " mode=mixed_reads|full then=nothing|restart|restore", "", (*productRun).transactions},
	{"prometheus", groupSchema, 1, argNode + " then=nothing|restart|restore", "", (*productRun).prometheus},
	{"line-protocol", groupSchema, 1, argNode + " then=nothing|restart", "", (*productRun).lineProtocol},
	{"objects", groupSchema, 1, argNode + " then=nothing|restart|restore|rename|alter", "", (*productRun).objects},
	{"dynamodb", groupSchema, 1, argNode + " then=nothing|restart|restore|truncate", "", (*productRun).dynamoDB},
	{"role", groupSchema, 1, "", "", (*productRun).toggleRole},

	{"type-column", groupTypes, 3, argTable, "fill mask", (*productRun).toggleTypeColumn},
	{"json-column", groupTypes, 2, argTable, "fill backup", (*productRun).toggleJSONColumn},
	{"vector-index", groupSchema, 3, argTable, "fill fill", (*productRun).toggleVectorIndex},
	{"alter-type", groupTypes, 4, argKeyspace + " op=rename|rename|add|drop", "backup restore", (*productRun).alterType},
	{"mask", groupTypes, 3, argTable, "alter-type", (*productRun).toggleMask},
	{"aggregate", groupTypes, 1, argKeyspace, "alter-type", (*productRun).toggleAggregate},

	{"join", groupTopology, 3, argDatacenter + argRush + " tokens=2|2|2|0 manual=no|no|yes cancel=no|no|no|yes",
		"replication replication fill", (*productRun).join},
	{"move-span", groupTopology, 5, argKeyspace + argGrace + argStatic + argTable + argNode + argRush +
		" cdc=no|no|yes kind=plain|plain|plain|keys|counter to=1|2|3|4|5 first=0|1|2|3|4|5 last=5|0|1|2|3|4" +
		" how=move|move|move|move|split|alter ends=keys|keys|tokens",
		"move-span fill delete lwt down join backup", (*productRun).moveSpan},
	{"ring-apply", groupTopology, 1, "", "", (*productRun).ringApply},
	{"destroy", groupTopology, 2, argNode + " then=remove|replace|replace-at-address join-without=no|no|yes", "restore",
		(*productRun).destroy},
	{"decommission", groupTopology, 3, argNode + argRush + " two=no|no|yes cancel=no|no|no|yes", "wait",
		(*productRun).decommission},
	{"weight", groupTopology, 2, argNode + " tokens=0|0|1|3", "join replication", (*productRun).weight},
	{"rack", groupTopology, 1, argNode + " rack=r2|r1|r3", "", (*productRun).rack},
	{"replication", groupTopology, 4, argKeyspace + argReplication + argRush, "", (*productRun).replication},
	{"join-without", groupTopology, 1, argNode + " without=1|2|3|4|5", "decommission replication", (*productRun).joinWithout},
	{"miss-writes", groupTopology, 3, argTable + argNode + " how=deaf|isolate|crash level=quorum|any",
		"replication replication decommission decommission destroy join weight", (*productRun).missWrites},

	{"down", groupFaults, 5, argNode + argSecond + " how=crash|stop|isolate|isolate-unnoticed|deaf|clock|hang",
		"fill delete lwt insert-select down down lossy", (*productRun).down},
	{"cached-quorum", groupFaults, 3, argRow + " what=fill|row|range|partition|column|static count=no|yes", "cached-quorum", (*productRun).cachedQuorum},
	{"lossy", groupFaults, 1, argSecond, "fill down", (*productRun).lossy},
	{"heal", groupFaults, 2, "", "", (*productRun).healStep},
	{"power-loss", groupFaults, 1, "", "", (*productRun).powerLoss},
	{"scan-crash-scan", groupFaults, 2, argTable + argNode + " keep=100|100|60|0|all write=after-seal|before-seal|none", "",
		(*productRun).scanCrashScan},
	{"readdress", groupFaults, 1, "", "", (*productRun).readdress},

	{"failover", groupFailover, 8, argDatacenter + argNode + argRush + " how=crash|isolate loss=refuse|refuse|refuse|accept",
		"fill fill lwt delete create-table transfers check backup return return", (*productRun).failover},
	{"return", groupFailover, 3, argTable + argNode + " rush=no|yes", "failover check", (*productRun).returnStep},

	{"outage", groupRestarts, 3, argTable + argNode + " how=crash|stop order=0|1|2 seconds=4|0 disk=own|old behind=no|yes",
		"", (*productRun).outage},
	{"boot-with-clock", groupRestarts, 3, argNode + " hours=8|-8 alone=yes|no restart=yes|no", "", (*productRun).bootWithClock},
	{"logins", groupRestarts, 1, argNode + " all=no|yes", "", (*productRun).logins},

	{"transfers", groupClients, 2, argClients + " how=string|block|serializable|for-update scan=yes|no", meetClients,
		(*productRun).transfers},
	{"lock-row", groupClients, 2, argClients + " room=0|1 clients=1|2|3", "lock-row lock-row" + meetClients, (*productRun).lockRow},
	{"prune", groupClients, 2, argClients + " scan=yes|no", meetClients, (*productRun).prune},
	{"shop", groupClients, 2, argClients + " what=partition|row", meetClients, (*productRun).shop},
	{"claim", groupClients, 1, argClients + " clients=1|3", "outage outage" + meetClients, (*productRun).claimKey},
	{"load", groupClients, 4, argClients + argEvents + " how=copy|update|insert|transaction flaw=none|null|null|duplicate " +
		"size=small|small|small|small|small|large", "alter-rows alter-rows alter-rows down", (*productRun).loadRows},
	{"alter-rows", groupClients, 1, argNode + argEvents + " what=not-null|not-null|primary-key|primary-key|unique|default|transactional",
		"load load" + meetClients, (*productRun).alterRows},
	{"migrate", groupClients, 3, argClients + " plain=no|yes how=archive|rebuild|move-column|reload|replace " +
		"end=commit|commit|commit|rollback|error|disconnect early=0|0|1", meetClients, (*productRun).migrate},
	{"backfill", groupClients, 3, argClients + " beside=unique|validate flaw=no|yes", meetClients, (*productRun).startBackfill},
	{"bulk", groupClients, 4, argClients + " how=select|copy key=id|p,id indexes=first|later", "bulk restore-database" + meetClients,
		(*productRun).startBulk},
	{"publish", groupClients, 2, argClients + " delete=yes|no block=no|yes", "publish restore-database" + meetClients,
		(*productRun).publish},
	{"restore-database", groupClients, 1, argNode, "publish", (*productRun).restoreDatabase},
	{"check-app", groupClients, 1, argNode, "", (*productRun).checkAppStep},

	{"purge", groupPurge, 5, argTable, "insert fill restore import old-disk", (*productRun).purgeStep},
	{"copy-disk", groupPurge, 1, argNode, "purge", (*productRun).copyDisk},
	{"old-disk", groupPurge, 1, "", "", (*productRun).oldDisk},
	{"clocks-ahead", groupPurge, 1, "", "insert fill", (*productRun).clocksAhead},

	{"backup", groupBackup, 5, argNode + " keep=0|0|1|2 snapshot=no|no|yes", "truncate truncate drop-table purge alter-type destroy restore two-backups",
		(*productRun).backup},
	{"two-backups", groupBackup, 2, argTable + argNode + " time=now level=quorum", "restore", (*productRun).twoBackups},
	{"restore", groupBackup, 5, argTable + argNode + " how=merge|merge|new|as|as-merge as=k1.c|k2.c|k1.b age=0|0|1", "",
		(*productRun).restore},
	{"point-in-time", groupBackup, 1, argNode + " mistake=delete|truncate|migration then=nothing|restart", "", (*productRun).pointInTime},
	{"snapshot", groupBackup, 1, "", "backup", (*productRun).snapshot},

	{"source-write", groupImport, 4, "to=src.o|src.f p=0|1|2|3|4|5 c=0|0|1|2 what=insert|insert|keys|delete", "import purge",
		(*productRun).sourceWrite},
	{"import", groupImport, 4, argNode + argGrace, "source-write app-write", (*productRun).importStep},
	{"dual-import", groupImport, 2, argNode + argGrace, "source-write app-write", (*productRun).dualImportStep},
	{"app-write", groupImport, 3, "to=src.o|src.f p=0|1|2|3|4|5 c=0|0|1|2 what=insert|insert|keys|delete", "import app-write",
		(*productRun).appWrite},

	{"series-write", groupSeries, 10, argSeries + " p=0|1|2|3|4|5 late=no|no|yes " +
		"do=scatter|scatter|scatter|run|update|static|delete-row|delete-range|delete-series",
		"series-write series-upkeep down join decommission power-loss", (*productRun).seriesWrite},
	{"log-write", groupSeries, 2, argSeries, "series-write", (*productRun).logWrite},
	{"series-expire", groupSeries, 2, argSeries, "series-write check", (*productRun).seriesExpire},
	{"series-rollup", groupSeries, 2, argSeries + " expires=yes|yes|no", "series-rollup check down join power-loss", (*productRun).seriesRollup},
	{"series-restore", groupSeries, 1, argSeries, "series-write", (*productRun).seriesRestore},
	{"series-upkeep", groupSeries, 5, argSeries + " upkeep=compact|compact|flush|purge|purge|repair|truncate|drop", "series-write check",
		(*productRun).seriesUpkeep},

	{"change-log", groupChanges, 3, argTable + argNode + argLog, "fill remember", (*productRun).enableChangeLog},
	{"consume", groupChanges, 4, argTable + argNode, "fill down", (*productRun).consumeStep},
	{"remember", groupChanges, 6, argTable + argNode, "fill delete truncate", (*productRun).remember},
	{"undo", groupChanges, 3, argTable + argNode, "check consume", (*productRun).undoStep},
	{"whole-rows", groupChanges, 1, argNode + " then=alter|restart|truncate", "", (*productRun).wholeRowsStep},
	{"change-log-off", groupChanges, 1, argTable + argNode, "change-log", (*productRun).disableChangeLog},

	{"restart", groupUpkeep, 3, argNode + " set=nothing|auto_snapshot|purge|accept_outdated_data drain=no|no|yes", "", (*productRun).restart},
	{"tablespace", groupUpkeep, 3, argTable + argNode + " to=cold|cold|default wait=yes|no", "fill tablespace backup restart power-loss",
		(*productRun).tablespace},
	{"repair", groupUpkeep, 1, argTable + argNode, "", (*productRun).repairStep},
	{"flip-bit", groupUpkeep, 3, argNode + " file=newest|newest|older|log", "", (*productRun).flipBit},
	{"maintain", groupUpkeep, 4, argNode + " what=flush|compact|scrub|setting|inspect|statistics", "", (*productRun).maintain},
}

// comesAfter names actions that would only be skipped before another has run. The generator draws that one instead.
var comesAfter = map[string]string{
	"restore": "backup", "two-backups": "backup", "old-disk": "copy-disk", "ring-apply": "join", "return": "failover",
	"change-log-off": "change-log", "consume": "change-log", "remember": "change-log", "undo": "change-log",
}

// countedNames returns the names in productResult.Counts.
func countedNames() (names []string) {
	for _, a := range productActions {
		names = append(names, a.name)
	}
	return append(append(names, writeAloneAction.name), clientRequests...)
}

func actionNamed(name string) *productAction {
	switch name {
	case clusterAction.name:
		return &clusterAction
	case writeAloneAction.name:
		return &writeAloneAction
	}
	for _, a := range productActions {
		if a.name == name {
			return a
		}
	}
	return nil
}

package systables

// Describe returns what a system table contains, for docs/reference/system-tables.md. The tables' own comments are
// Cassandra's, and too short for that.
func Describe(keyspace, table string) string {
	name := keyspace + "." + table
	if contents[name] == nil {
		return descriptions[name] + " It exists for compatibility, and is always empty."
	}
	return descriptions[name]
}

var descriptions = map[string]string{
	"system.local":               "This node: cluster name, addresses, datacenter, rack, tokens and schema version.",
	"system.peers":               "The other nodes, for older drivers. It has no ports.",
	"system.peers_v2":            "The other nodes, with their addresses, ports and tokens. Drivers discover the cluster from it.",
	"system.size_estimates":      "Estimated partition count and mean partition size of each table, by primary token range of this node.",
	"system.table_estimates":     "The same estimates as size_estimates, by type of range.",
	"system.available_ranges":    "Ranges that Cassandra has streamed during a bootstrap.",
	"system.available_ranges_v2": "Ranges that Cassandra has streamed during a bootstrap.",
	"system.built_views":         "Materialized views that have been built.",
	"system.IndexInfo":           "Secondary indexes that have been built.",

	"system.top_partitions": "The ten largest partitions of each table on this node (SIZES), and the ten with the most " +
		"tombstones (TOMBSTONES). A role sees only the tables that it may read without masks.",
	"system_views.disk_usage":         "The size of each table's SSTables on this node, and estimates of its live and dead data.",
	"system_views.max_partition_size": "The uncompressed size of each table's largest partition on this node.",
	"system_views.tombstones_per_read": "Tombstones and expired rows that reads of this replica examined in the last " +
		"five to ten minutes. count is the number of reads since the node started.",

	"system_schema.keyspaces":       "Keyspaces and their replication.",
	"system_schema.tables":          "Tables and their options.",
	"system_schema.views":           "Materialized views, their base tables and their options.",
	"system_schema.columns":         "Columns of tables and views, with their types and positions in the primary key.",
	"system_schema.column_masks":    "Masks that are attached to columns.",
	"system_schema.dropped_columns": "Columns that were dropped, and when.",
	"system_schema.triggers":        "Triggers, which nodedb does not support.",
	"system_schema.indexes":         "Secondary indexes and their options.",
	"system_schema.types":           "User-defined types and their fields.",
	"system_schema.functions":       "User-defined functions and their source.",
	"system_schema.aggregates":      "User-defined aggregates.",

	"system_virtual_schema.keyspaces": "Virtual keyspaces, which system_schema does not list.",
	"system_virtual_schema.tables":    "Tables of the virtual keyspaces.",
	"system_virtual_schema.columns":   "Columns of the virtual tables.",

	"system_views.clients":      "Clients that are connected to this node.",
	"system_views.settings":     "Current settings of this node. Secrets are redacted.",
	"system_views.lock_waits":   "SQL sessions of all nodes that wait for a lock, and whom they wait for.",
	"system_views.sql_queries":  "SQL queries that this node coordinates, and their progress.",
	"system_views.statements":   "Statistics of all nodes' statements, by total time. Only superusers see those of other roles.",
	"system_views.index_builds": "Progress of building each index and materialized view on this node.",
	"system_views.jobs":         "Background jobs of this node. Only superusers see the text of last_error.",
	"system_views.anti_entropy": "When each token range of this node was last repaired, and what differed.",

	"system_views.table_kinds":          "The kind of each table, and its options that differ from their defaults.",
	"system_views.transactional_tables": "Tables that have a transactional_mode, and their unique indexes.",

	"system_views.declared_columns": "Columns of each table in their declared order, with their defaults, comments and SQL types.",

	"system_traces.sessions": "One row for each traced request.",
	"system_traces.events":   "The steps of each traced request.",

	"system_auth.roles":            "Roles, and whether each may log in or is a superuser.",
	"system_auth.role_members":     "The members of each role.",
	"system_auth.role_permissions": "Permissions that are granted to each role, by resource.",

	"system_distributed.view_build_status": "Build status of each materialized view on each node.",

	"system_distributed.cdc_generation_timestamps":   "The only generation of CDC streams, for ScyllaDB's consumer libraries.",
	"system_distributed.cdc_streams_descriptions_v2": "The ids of the streams of all CDC tables, by their last token.",
	"system_schema.scylla_keyspaces":                 "Keyspaces that use ScyllaDB's tablets.",
}

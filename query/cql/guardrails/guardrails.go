// Package guardrails holds the settings by which an operator bounds what clients may ask for: query/cql/exec holds requests to them, and node/config reads them with
// a node's other settings. It imports nothing. Start reading at Settings.
package guardrails

// Settings are what an operator doesn't want clients to do: Cassandra's, by its names, warned of beyond one threshold and refused beyond another. A threshold
// that is not positive is none, and there are none unless they are asked for but those of batches and tombstones, as in a Cassandra that asks nobody for a
// password. Sizes are in bytes.
type Settings struct {
	KeyspacesWarn int `key:"keyspaces_warn_threshold" default:"-1" help:"warn if the number of keyspaces exceeds this; -1 disables the check"`
	KeyspacesFail int `key:"keyspaces_fail_threshold" default:"-1" help:"fail if the number of keyspaces exceeds this; -1 disables the check"`
	TablesWarn    int `key:"tables_warn_threshold" default:"-1" help:"warn if the number of tables in all keyspaces exceeds this; -1 disables the check"`
	TablesFail    int `key:"tables_fail_threshold" default:"-1" help:"fail if the number of tables in all keyspaces exceeds this; -1 disables the check"`
	ColumnsWarn   int `key:"columns_per_table_warn_threshold" default:"-1" help:"warn if a table has more columns than this; -1 disables the check"`
	ColumnsFail   int `key:"columns_per_table_fail_threshold" default:"-1" help:"fail if a table has more columns than this; -1 disables the check"`
	FieldsWarn    int `key:"fields_per_udt_warn_threshold" default:"-1" help:"warn if a user-defined type has more fields than this; -1 disables the check"`
	FieldsFail    int `key:"fields_per_udt_fail_threshold" default:"-1" help:"fail if a user-defined type has more fields than this; -1 disables the check"`
	VectorWarn    int `key:"vector_dimensions_warn_threshold" default:"-1" help:"warn if a vector has more dimensions than this; -1 disables the check"`
	VectorFail    int `key:"vector_dimensions_fail_threshold" default:"-1" help:"fail if a vector has more dimensions than this; -1 disables the check"`

	ReplicasMostWarn  int `key:"maximum_replication_factor_warn_threshold" default:"-1" help:"warn if a replication factor is above this; -1 disables the check"`
	ReplicasMostFail  int `key:"maximum_replication_factor_fail_threshold" default:"-1" help:"fail if a replication factor is above this; -1 disables the check"`
	ReplicasLeastWarn int `key:"minimum_replication_factor_warn_threshold" default:"-1" help:"warn if a replication factor is below this; -1 disables the check"`
	ReplicasLeastFail int `key:"minimum_replication_factor_fail_threshold" default:"-1" help:"fail if a replication factor is below this; -1 disables the check"`

	PropertiesWarned     []string `key:"table_properties_warned" default:"" help:"table options that cause a warning"`
	PropertiesIgnored    []string `key:"table_properties_ignored" default:"" help:"table options that are ignored, with a warning"`
	PropertiesDisallowed []string `key:"table_properties_disallowed" default:"" help:"table options that are rejected"`

	ItemsWarn          int   `key:"items_per_collection_warn_threshold" default:"-1" help:"warn if one statement writes more elements than this to a collection; -1 disables the check"`
	ItemsFail          int   `key:"items_per_collection_fail_threshold" default:"-1" help:"fail if one statement writes more elements than this to a collection; -1 disables the check"`
	CollectionSizeWarn int64 `key:"collection_size_warn_threshold" default:"0" help:"warn if one statement writes more bytes than this to a collection; 0 disables the check"`
	CollectionSizeFail int64 `key:"collection_size_fail_threshold" default:"0" help:"fail if one statement writes more bytes than this to a collection; 0 disables the check"`
	ValueSizeWarn      int64 `key:"column_value_size_warn_threshold" default:"0" help:"warn if a value outside the primary key is larger than this; 0 disables the check"`
	ValueSizeFail      int64 `key:"column_value_size_fail_threshold" default:"0" help:"fail if a value outside the primary key is larger than this; 0 disables the check"`

	PageSizeWarn   int `key:"page_size_warn_threshold" default:"-1" help:"warn if the page size exceeds this many rows; -1 disables the check"`
	PageSizeFail   int `key:"page_size_fail_threshold" default:"-1" help:"fail if the page size exceeds this many rows; -1 disables the check"`
	PartitionsWarn int `key:"partition_keys_in_select_warn_threshold" default:"-1" help:"warn if a SELECT names more partitions than this; -1 disables the check"`
	PartitionsFail int `key:"partition_keys_in_select_fail_threshold" default:"-1" help:"fail if a SELECT names more partitions than this; -1 disables the check"`
	ProductWarn    int `key:"in_select_cartesian_product_warn_threshold" default:"-1" help:"warn if the cartesian product of a statement's IN lists exceeds this; -1 disables the check"`
	ProductFail    int `key:"in_select_cartesian_product_fail_threshold" default:"-1" help:"fail if the cartesian product of a statement's IN lists exceeds this; -1 disables the check"`

	// A batch may lack nothing for being large; but its coordinator holds it, and sends it to the batch log, whole.
	BatchSizeWarn  int64 `key:"batch_size_warn_threshold" default:"64KiB" help:"warn if a multi-partition batch is larger than this; 0 disables the check"`
	BatchSizeFail  int64 `key:"batch_size_fail_threshold" default:"16MiB" help:"fail if a multi-partition batch is larger than this; at most 16MiB"`
	UnloggedAcross int   `key:"unlogged_batch_across_partitions_warn_threshold" default:"10" help:"warn if an unlogged batch spans more partitions than this; -1 disables the check"`
	// Tombstones that a page of a SELECT meets: each is read and skipped, as expensive as a row.
	TombstonesWarn int `key:"tombstone_warn_threshold" default:"1000" help:"warn if one page of a SELECT scans more tombstones and expired rows than this; -1 disables the check"`
	TombstonesFail int `key:"tombstone_failure_threshold" default:"100000" help:"accepted for compatibility, and without effect: no read fails because of tombstones"`

	ReadLevelsWarned      []string `key:"read_consistency_levels_warned" default:"" help:"consistency levels that cause a warning for reads"`
	ReadLevelsDisallowed  []string `key:"read_consistency_levels_disallowed" default:"" help:"consistency levels that are rejected for reads"`
	WriteLevelsWarned     []string `key:"write_consistency_levels_warned" default:"" help:"consistency levels that cause a warning for writes"`
	WriteLevelsDisallowed []string `key:"write_consistency_levels_disallowed" default:"" help:"consistency levels that are rejected for writes"`

	AllowFiltering     bool `key:"allow_filtering_enabled" default:"true" help:"allow queries with ALLOW FILTERING"`
	GroupBy            bool `key:"group_by_enabled" default:"true" help:"allow GROUP BY"`
	DropTruncateTable  bool `key:"drop_truncate_table_enabled" default:"true" help:"allow DROP TABLE and TRUNCATE"`
	DropKeyspace       bool `key:"drop_keyspace_enabled" default:"true" help:"allow DROP KEYSPACE"`
	AlterTable         bool `key:"alter_table_enabled" default:"true" help:"allow ALTER TABLE to change columns"`
	UserTimestamps     bool `key:"user_timestamps_enabled" default:"true" help:"allow USING TIMESTAMP"`
	ListReads          bool `key:"read_before_write_list_operations_enabled" default:"true" help:"allow list updates by index or by value, which read before they write"`
	UncompressedTables bool `key:"uncompressed_tables_enabled" default:"true" help:"allow tables without compression"`
	SimpleStrategy     bool `key:"simplestrategy_enabled" default:"true" help:"allow keyspaces with SimpleStrategy"`
	VectorType         bool `key:"vector_type_enabled" default:"true" help:"allow vector columns"`
	ZeroTTLOnTWCS      bool `key:"zero_ttl_on_twcs_enabled" default:"true" help:"allow TimeWindowCompactionStrategy on a table without a default TTL"`
	ZeroTTLOnTWCSWarn  bool `key:"zero_ttl_on_twcs_warned" default:"false" help:"warn about TimeWindowCompactionStrategy on a table without a default TTL"`
}

// Package feature lists what a node may do only once the cluster version says that all members understand it.
// Start reading at Feature.
package feature

// Feature is a format or a behaviour that older releases lack. The version of a released one never changes.
type Feature struct {
	since       byte
	Description string // for docs/operating/upgrades.md
}

// Since returns the first protocol version that has the feature.
func (f Feature) Since() byte { return f.since }

// In reports whether a cluster of this version has the feature.
func (f Feature) In(version byte) bool { return version >= f.since }

// All has the features below, in their order.
var All []Feature

func add(since byte, description string) Feature {
	All = append(All, Feature{since, description})
	return All[len(All)-1]
}

// RPC verbs, kinds of metadata entry and schema changes wait by themselves, and need a line only if code asks first.
var (
	RemoteStreaming      = add(10, "streaming from other datacenters")
	ReplacingAllReplicas = add(10, "replacing all replicas")
	Endpoints            = add(11, "host names and differing ports")
	DroppedColumns       = add(11, "records of dropped columns")
	KeySpellings         = add(11, "clustering keys kept as written")
	ShortKeys            = add(11, "rows with a prefix of the clustering key")
	DeclaredOrder        = add(12, "declared order of columns")
	SCRAM                = add(12, "SCRAM logins")
	SeriesTables         = add(13, "series tables")
	Transactions         = add(13, "transactional tables and `serial`")
	Barriers             = add(13, "schema changes that wait for writes under way")
	ChangeLogs           = add(15, "change logs and history")
	VoterSpread          = add(16, "metadata voters spread over racks and datacenters")
	Failover             = add(16, "failover")
	ManyTables           = add(16, "a higher limit on tables")
	Seals                = add(16, "sealing a table against writes during a schema change")
	CheckNames           = add(16, "names of `CHECK` constraints")
	SeriesSamples        = add(16, "sampled reads of series")
	FormerNames          = add(16, "former names of tables in change logs")
	Companions           = add(16, "companion tables that follow their table")
	PackedPoints         = add(16, "packed points")
	OfflineRecheck       = add(16, "offline rechecks")
	SortedIndexes        = add(16, "sorted indexes")
	MovableKeys          = add(16, "changes of primary keys")
	Constraints          = add(16, "SQL's constraints, enums, sequences and databases")
	SchemaDigest         = add(16, "incremental schema versions")
	Drafts               = add(16, "schema changes that wait for `COMMIT`")
	RowBlobs             = add(17, "blob files for large rows")
	ServiceLevels        = add(17, "service levels")
	AutoReplication      = add(17, "automatic replication")
	EmptyKeys            = add(17, "empty partition keys")
	KeysByValue          = add(17, "unique keys that compare by value")
	NullElements         = add(17, "null elements in stored arrays")
	NewFormulas          = add(17, "new SQL functions in a table's expressions")
	Collations           = add(17, "collations of columns")
	ExactTypes           = add(17, "types that keep values as written")
	DeclaredNames        = add(17, "quoted names of indexes and constraints")
	Meanings07           = add(17, "the [meanings of 0.7](#databases-from-060)")
	Privileges           = add(17, "owners and privileges in databases")
	Expectations         = add(17, "checks for concurrent schema changes on all nodes")
	RowLockModes         = add(17, "four modes of row locks")
	DeadlockChase        = add(17, "tracing deadlocks across nodes")
	YieldingLocks        = add(17, "lock requests that yield")
	VoterLocks           = add(17, "advisory locks on the metadata voters")
	MovedRows            = add(17, "locks that notice a changed primary key")
	StagedSequences      = add(17, "sequence positions that wait for `COMMIT`")
	ArchivedSequences    = add(17, "sequences in log archives")
	Absences             = add(17, "topology changes with nodes down")
	AbsentFences         = add(17, "changes of transactional tables with nodes down")
	MajorityRestore      = add(17, "restores with nodes down")
	ReturningLosses      = add(17, "reports that lost changes may return")
	HorizonSpans         = add(17, "purging by range")
	OmitDead             = add(17, "the cache of range tombstones")
	FreedCells           = add(17, "freeing expired values")
	BundledScans         = add(17, "scans of several ranges in one request")
	EntryCopy            = add(18, "the [second copy of the schema](disk-failures.md#giving-up-damaged-writes) in each store")
	MovingLocks          = add(18, "locks that survive topology changes, restarts and a broken link")
	SchemaMarks          = add(18, "prepared statement ids and paging states that notice schema changes")
	ElementReads         = add(18, "reads of single elements of large collections")
	Compatibility        = add(18, "the setting `compatibility`")
	BundledKeys          = add(18, "reads of several partitions in one request")
	MissingValues        = add(18, "`ADD COLUMN … DEFAULT` without writing rows")
	OnlineBuilds         = add(18, "builds of unique indexes and foreign keys that hold up no writer")
	BoundedPages         = add(18, "pages that replicas end by time")
	ReservedRows         = add(18, "large transactions that lock only their rows")
	ClusterSecret        = add(19, "[certificates of your own CA](security.md#use-your-own-ca) between nodes")
	LayerFiles           = add(19, "large transactions whose replicas ingest the rows as files")
	PastColumnMarks      = add(20, "paging states of `AS OF` that notice other columns for gocql 1.x")
)

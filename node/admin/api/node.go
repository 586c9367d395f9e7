package api

import (
	"fmt"
	"time"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Info describes a node, and the members that it knows.
type Info struct {
	Cluster        string       `json:"cluster"`
	HostID         string       `json:"host_id"`
	Release        string       `json:"release"`
	Compatible     string       `json:"compatible" doc:"the Cassandra version that is reported to drivers"`
	Started        time.Time    `json:"started"`
	Uptime         int64        `json:"uptime_seconds"`
	Heap           uint64       `json:"heap_bytes"`
	Memory         int64        `json:"memory_bytes" doc:"memory that the node may use"`
	Compactions    int64        `json:"compactions" doc:"running compactions"`
	CompactionDebt uint64       `json:"compaction_debt_bytes"`
	Members        []MemberInfo `json:"members"`
	Reads          Percentiles  `json:"read_micros" doc:"latency of single-partition reads that this node coordinated, in all tables"`
	Writes         Percentiles  `json:"write_micros" doc:"latency of writes, without lightweight transactions"`
	Moving         bool         `json:"replication_changing" doc:"a change of replication is streaming data"`
	Ranges         []TokenRange `json:"ranges,omitempty" doc:"token ranges; present with ranges=true in the query string"`

	ringstatus.Network

	Tolerance *ringstatus.Tolerance `json:"fault_tolerance,omitempty"`
}

// TokenRange is the tokens after Start up to End, and the nodes that hold them.
type TokenRange struct {
	Start    string   `json:"start"`
	End      string   `json:"end"`
	Replicas []string `json:"replicas" doc:"host ids"`
}

// MemberInfo describes a member and its position on the ring.
type MemberInfo struct {
	RingNode
	Positions []string `json:"positions" doc:"the node's tokens"`
	Owns      float64  `json:"owns" doc:"fraction of the ring for which the node is a replica"`
	Schema    string   `json:"schema_version" doc:"empty if the node did not report it"`
}

// Endpoints are the replicas of a partition.
type Endpoints struct {
	Token     string   `json:"token"`
	Addresses []string `json:"addresses"`
}

// Settings lists the settings that one node runs with.
type Settings struct {
	Settings []Setting `json:"settings"`
	Data     string    `json:"data" doc:"the absolute path of the data directory"`
}

// Setting is one setting. Its values are in the syntax of the configuration file.
type Setting struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	AtStart string `json:"at_start"`
	Live    bool   `json:"live" doc:"the setting can be changed without a restart"`
	Help    string `json:"help"`
}

// RunningQueries lists the queries that the nodes are coordinating, the longest first.
type RunningQueries struct {
	Queries []activity.RunningQuery `json:"queries"`
	Unheard []string                `json:"unheard" doc:"nodes that have not answered, with the reason"`
}

// Statements has the statistics of statements, summed over the nodes.
type Statements struct {
	Statements []activity.Statement `json:"statements"`
	Unheard    []string             `json:"unheard" doc:"nodes that have not answered, with the reason"`
}

// StatementsReset is the answer to a reset of the statistics.
type StatementsReset struct {
	Unheard []string `json:"unheard" doc:"nodes that have not answered, with the reason"`
}

// LockWaits lists who waits for whom in the cluster.
type LockWaits struct {
	Waits []LockWait `json:"waits"`
}

// LockWait says that one SQL session waits for another.
type LockWait struct {
	Node         string  `json:"node"`
	PID          int32   `json:"pid" doc:"pg_backend_pid() of the session; 0 outside the PostgreSQL port"`
	BlockingNode string  `json:"blocking_node"`
	BlockingPID  int32   `json:"blocking_pid"`
	BlockerWaits bool    `json:"blocker_waits" doc:"the other session does not have the lock, but is ahead in its queue"`
	Lock         string  `json:"lock"`
	Mode         string  `json:"mode"`
	Seconds      float64 `json:"seconds"`
}

// Cut is the answer to a step of the cut of transactions for a backup.
type Cut struct {
	Begun  bool              `json:"begun" doc:"false: no table needs a cut; after step=add, this node has no part in it"`
	Epochs map[string]uint64 `json:"epochs,omitempty" doc:"after step=begin: the version of each pinned table"`
	Node   string            `json:"node,omitempty" doc:"after step=end: with number, what names the cut"`
	Number string            `json:"number,omitempty"`
	Nodes  []string          `json:"nodes,omitempty" doc:"after step=end: the host IDs of the nodes that have taken part"`
	Files  []File            `json:"files,omitempty" doc:"after step=add: all files of the snapshot"`

	Migrated bool `json:"migrated,omitempty" doc:"after step=end: a schema change has committed meanwhile, or is committing"`
}

// Jobs lists the background jobs of one node.
type Jobs struct {
	Jobs []background.Status `json:"jobs"`
}

// SlowStatements lists the statements that have had slow runs on any node.
type SlowStatements struct {
	After      string                   `json:"slow_query_log_timeout"`
	Statements []activity.SlowStatement `json:"statements"`
	Unheard    []string                 `json:"unheard" doc:"nodes that have not answered, with the reason"`
}

// Hot lists the most requested partitions of the whole cluster.
type Hot struct {
	Seconds    float64        `json:"seconds"`
	Reads      int64          `json:"reads" doc:"reads of all partitions; scans are not counted"`
	Writes     int64          `json:"writes"`
	Partitions []HotPartition `json:"partitions" doc:"the hottest first"`
	Unheard    []string       `json:"unheard" doc:"nodes whose requests are not counted, with the reason"`
	Ascending  []string       `json:"ascending" doc:"ordered tables whose writes of the last two minutes went to one end of their keys"`

	Transactions Transactions `json:"transactions"`

	FullNames schema.FullNames `json:"full_names,omitempty" doc:"the tables' names for people, where they differ from KEYSPACE.TABLE"`
}

// Transactions counts the transactions over several partitions in Hot.
type Transactions struct {
	Committed int64                `json:"committed"`
	Failed    int64                `json:"failed" doc:"including those that timed out"`
	Retries   int64                `json:"retries" doc:"times that a coordinator ran a transaction again"`
	Conflicts []PartitionConflicts `json:"conflicts" doc:"the partitions with the most conflicts first"`
}

// PartitionConflicts says how often transactions lost a round, or waited for their turn, at one partition.
type PartitionConflicts struct {
	Table     string `json:"table"`
	Partition string `json:"partition" doc:"the partition key, as CQL"`
	Conflicts int64  `json:"conflicts"`
}

// HotPartition is one partition in Hot. Its counts include refused requests.
type HotPartition struct {
	Table     string   `json:"table"`
	Partition string   `json:"partition" doc:"the partition key, as CQL"`
	Reads     int64    `json:"reads" doc:"a lower bound"`
	Writes    int64    `json:"writes" doc:"a lower bound"`
	Replicas  []string `json:"replicas"`

	SharedReads    int64 `json:"shared_reads" doc:"reads that shared another read's trip to the replicas"`
	CombinedWrites int64 `json:"combined_writes" doc:"writes that were sent in another write's message"`
	Grows          bool  `json:"grows" doc:"most writes add a row without a TTL at one end of the partition"`
}

// Upgrade is the state of an upgrade that was held or finished.
type Upgrade struct {
	Held           bool `json:"upgrade_held" doc:"the upgrade waits for nodedb upgrade finish"`
	ClusterVersion int  `json:"cluster_version" doc:"the protocol version that the cluster uses"`
}

// String describes the state to an operator.
func (u Upgrade) String() string {
	if u.Held {
		return fmt.Sprintf("The upgrade is held at protocol version %d, so nodes can go back to the previous release.\n"+
			"To make the upgrade final, run: nodedb upgrade finish", u.ClusterVersion)
	}
	return fmt.Sprintf("The upgrade is finished: the cluster is at protocol version %d.", u.ClusterVersion)
}

package api

import (
	"time"

	"github.com/nodedb/nodedb/query/activity"
)

// Info is a node, and the members as it knows them.
type Info struct {
	Cluster        string       `json:"cluster"`
	HostID         string       `json:"host_id"`
	Release        string       `json:"release"`
	Compatible     string       `json:"compatible" doc:"the release of Cassandra that drivers are told"`
	Started        time.Time    `json:"started"`
	Uptime         int64        `json:"uptime_seconds"`
	Heap           uint64       `json:"heap_bytes"`
	Memory         int64        `json:"memory_bytes" doc:"that it may use"`
	Compactions    int64        `json:"compactions" doc:"that run"`
	CompactionDebt uint64       `json:"compaction_debt_bytes"`
	Members        []MemberInfo `json:"members"`
}

// MemberInfo is a member with its place on the ring.
type MemberInfo struct {
	RingNode
	Positions []string `json:"positions" doc:"its tokens"`
	Owns      float64  `json:"owns" doc:"the share of the ring of which it has a copy"`
	Schema    string   `json:"schema_version" doc:"empty: it didn't tell"`
}

// Endpoints are the replicas of a partition.
type Endpoints struct {
	Token     string   `json:"token"`
	Addresses []string `json:"addresses"`
}

// Settings are those that one node runs with.
type Settings struct {
	Settings []Setting `json:"settings"`
	Data     string    `json:"data" doc:"the absolute path of the data directory"`
}

// Setting has its values as the file of settings takes them.
type Setting struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	AtStart string `json:"at_start"`
	Live    bool   `json:"live" doc:"it can be changed without a restart"`
	Help    string `json:"help"`
}

// RunningQueries are those that one node coordinates now.
type RunningQueries struct {
	Queries []activity.RunningQuery `json:"queries"`
}

// SlowStatements are those of one node's last 1,000 slow runs.
type SlowStatements struct {
	After      string                   `json:"slow_query_log_timeout"`
	Statements []activity.SlowStatement `json:"statements"`
}

// Hot is the partitions that were asked for most, in all of the cluster.
type Hot struct {
	Seconds    float64        `json:"seconds"`
	Reads      int64          `json:"reads" doc:"of all partitions; scans are not counted"`
	Writes     int64          `json:"writes"`
	Partitions []HotPartition `json:"partitions" doc:"the hottest first"`
	Unheard    []string       `json:"unheard" doc:"nodes whose clients are not counted, and why"`
}

// HotPartition is one of them. Refused requests count, too.
type HotPartition struct {
	Table     string   `json:"table"`
	Partition string   `json:"partition" doc:"its key, as CQL"`
	Reads     int64    `json:"reads" doc:"at least"`
	Writes    int64    `json:"writes" doc:"at least"`
	Replicas  []string `json:"replicas"`
}

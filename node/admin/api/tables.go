package api

import (
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// TableStats holds the statistics of the tables on one node.
type TableStats struct {
	Tables []TableStat `json:"tables"`

	FullNames schema.FullNames `json:"full_names,omitempty" doc:"the tables' names for people, where they differ from KEYSPACE.TABLE"`
}

// TableStat holds the statistics of one table, estimated from samples.
type TableStat struct {
	Keyspace   string `json:"keyspace"`
	Table      string `json:"table"`
	Bytes      uint64 `json:"bytes" doc:"size of the SSTables, plus memtable_bytes"`
	Partitions int64  `json:"partitions"`
	MeanBytes  int64  `json:"mean_partition_bytes"`

	MemtableBytes uint64 `json:"memtable_bytes" doc:"uncompressed size of the writes that are not flushed yet"`

	Counted   *time.Time `json:"counted" doc:"when any part of the table was last counted; null if not yet"`
	LiveBytes int64      `json:"live_bytes" doc:"uncompressed size"`
	DeadBytes int64      `json:"dead_bytes" doc:"uncompressed size of tombstones, and of deleted or expired values"`
	MaxBytes  int64      `json:"max_partition_bytes"`

	Tombstones TombstonesPerRead `json:"tombstones_per_read" doc:"in the last five to ten minutes"`
	Top        *TopPartitions    `json:"top_partitions,omitempty" doc:"missing if the role may not read the table's keys"`
}

// TombstonesPerRead summarizes the tombstones and expired rows that a replica's reads have examined.
type TombstonesPerRead struct {
	Reads int64   `json:"reads"`
	Mean  float64 `json:"mean"`
	P50   int64   `json:"p50"`
	P99   int64   `json:"p99"`
	Max   int64   `json:"max"`
}

// TopPartitions lists the ten largest partitions of a table, and the ten with the most tombstones.
type TopPartitions struct {
	Bytes      []TopPartition `json:"by_bytes"`
	Tombstones []TopPartition `json:"by_tombstones"`
}

// TopPartition is a partition with its size or its number of tombstones.
type TopPartition struct {
	Key   string `json:"key" doc:"with colons between its columns"`
	Value int64  `json:"value"`
}

// Histograms holds the histograms of the tables on one node.
type Histograms struct {
	Tables []TableHistograms `json:"tables"`
}

// TableHistograms holds the latencies of a table's requests that the node has coordinated since it started, and the
// sizes of a sample of its partitions.
type TableHistograms struct {
	Keyspace string      `json:"keyspace"`
	Table    string      `json:"table"`
	Reads    Percentiles `json:"read_micros" doc:"latency of single-partition reads; a hit in the node's row cache counts as 0"`
	Writes   Percentiles `json:"write_micros" doc:"latency of writes, without lightweight transactions; a batch counts for its first table"`
	Bytes    Percentiles `json:"partition_bytes" doc:"partition sizes before compression"`
	Cells    Percentiles `json:"partition_cells"`
}

// Percentiles summarizes a histogram. All values are 0 if nothing was counted.
type Percentiles struct {
	Count int64 `json:"count"`
	P50   int64 `json:"p50"`
	P75   int64 `json:"p75"`
	P95   int64 `json:"p95"`
	P98   int64 `json:"p98"`
	P99   int64 `json:"p99"`
	Min   int64 `json:"min"`
	Max   int64 `json:"max"`
}

// Checksum is what this node itself holds of a table: equal on replicas that hold the same.
type Checksum struct {
	Partitions int    `json:"partitions"`
	Rows       int    `json:"rows"` // with tombstones
	Digest     string `json:"digest"`
}

// RangeChecksum is what this node itself holds of one range of a table.
type RangeChecksum struct {
	Range vnodes.Range
	Checksum
}

// Scrub is the progress and result of a check of a node's files.
type Scrub struct {
	Recheck *Recheck `json:"recheck,omitempty" doc:"of a stopped node: its indexes and constraints after an accepted loss"`

	Files    int           `json:"files"`
	Done     int           `json:"done"`
	Bytes    uint64        `json:"bytes" doc:"size of the files checked so far"`
	Ended    bool          `json:"ended"`
	Damaged  []DamagedFile `json:"damaged" doc:"damaged files; reported when the scrub ends"`
	Repaired bool          `json:"mended" doc:"the damaged ranges were removed; the node streams them when it starts"`
	Error    string        `json:"error,omitempty" doc:"why the scrub stopped before its end"`

	Rebuilding []DamagedRange `json:"rebuilding,omitempty" doc:"of a stopped node: ranges of earlier damage that are not rebuilt yet"`
	Advice     string         `json:"advice,omitempty" doc:"of a stopped node: what to do about the damage"`
	KeptIn     string         `json:"kept_in,omitempty" doc:"of a stopped node: the folder with the files that the repair has replaced"`
}

// DamagedFile is a file whose content differs from what was written.
type DamagedFile struct {
	File   string         `json:"file"`
	Why    string         `json:"why"`
	System bool           `json:"system" doc:"the file held the node's metadata or Paxos state"`
	Ranges []DamagedRange `json:"ranges" doc:"token ranges that cannot be read"`
	Losses []string       `json:"losses,omitempty" doc:"of a stopped node: what a repair may lose besides rows"`
}

// DamagedRange is a damaged token range of a table. Both ends are included.
type DamagedRange struct {
	Table    string  `json:"table"`
	First    string  `json:"first"`
	Last     string  `json:"last"`
	Share    float64 `json:"share" doc:"fraction of all tokens, 0 to 1"`
	OnlyCopy bool    `json:"only_copy" doc:"the table has one replica"`
}

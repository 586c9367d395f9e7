package api

import (
	"github.com/nodedb/nodedb/vnodes"
)

// TableStats holds the statistics of the tables on one node.
type TableStats struct {
	Tables []TableStat `json:"tables"`
}

// TableStat holds the statistics of one table, estimated from samples.
type TableStat struct {
	Keyspace   string `json:"keyspace"`
	Table      string `json:"table"`
	Bytes      uint64 `json:"bytes" doc:"in sorted files"`
	Partitions int64  `json:"partitions"`
	MeanBytes  int64  `json:"mean_partition_bytes"`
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
	Reads    Percentiles `json:"read_micros" doc:"of one partition; 0 of a row from the node's own cache"`
	Writes   Percentiles `json:"write_micros" doc:"without conditions; a batch counts for its first table"`
	Bytes    Percentiles `json:"partition_bytes" doc:"before compression"`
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
	Files   int           `json:"files"`
	Done    int           `json:"done"`
	Bytes   uint64        `json:"bytes" doc:"of those that are done"`
	Ended   bool          `json:"ended"`
	Damaged []DamagedFile `json:"damaged" doc:"told at the end"`
	Mended  bool          `json:"mended" doc:"the damage was cut out; the node fetches it when it starts"`
}

// DamagedFile is a file whose content differs from what was written.
type DamagedFile struct {
	File   string         `json:"file"`
	Why    string         `json:"why"`
	System bool           `json:"system" doc:"it held the node's identity or votes: the node has to be replaced"`
	Ranges []DamagedRange `json:"ranges" doc:"that can't be read"`
}

// DamagedRange is a damaged token range of a table. Both ends are included.
type DamagedRange struct {
	Table    string  `json:"table"`
	First    string  `json:"first"`
	Last     string  `json:"last"`
	Share    float64 `json:"share" doc:"of all tokens, 0 to 1"`
	OnlyCopy bool    `json:"only_copy" doc:"the table has one replica"`
}

package storeapi

import (
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Census is what a sweep left of a table, and what it took. Bytes are those of keys and rows, not compressed.
type Census struct {
	Rows, Bytes        int64 // rows and headers that stay
	Waiting, DeadBytes int64 // those of them with something deleted or expired, and what that takes
	Due                int64 // the lowest horizon at which more is worth purging; row.Never: none
	Newest             int64 // the highest horizon that anything deleted or expired waits for; row.NoDeletion: none
	NewestDue          int64 // the highest of those horizons that is within the sweep's limit; row.NoDeletion: none
	Freed              int64 // bytes
}

// EmptyCensus is that of a table without rows.
var EmptyCensus = Census{Due: row.Never, Newest: row.NoDeletion, NewestDue: row.NoDeletion}

// Add counts another part of the table too.
func (c *Census) Add(o Census) {
	c.Rows, c.Bytes = c.Rows+o.Rows, c.Bytes+o.Bytes
	c.Waiting, c.DeadBytes = c.Waiting+o.Waiting, c.DeadBytes+o.DeadBytes
	c.Due, c.Newest, c.NewestDue = min(c.Due, o.Due), max(c.Newest, o.Newest), max(c.NewestDue, o.NewestDue)
}

// Audited is what one step of an audit found.
type Audited struct {
	Entries int            // that rows should have
	Missing []row.Position // the row of each that isn't there, or leads elsewhere: queries miss it
	Stale   int            // entries that lead nowhere: they change no answer
}

// TableStatistics describes a table on this node. Sizes are estimates, before compression.
type TableStatistics struct {
	LiveBytes int64
	DeadBytes int64     // of tombstones, and of deleted or expired values that no sweep has freed yet
	Counted   time.Time // the last sweep of any part of the table; zero: there was none

	// Largest and MostTombstones descend. Each partition is as the last sweep of its zone left it.
	Largest, MostTombstones []RankedPartition
	Tombstones              TombstonesPerRead
}

// MaxPartitionBytes returns the size of the largest partition.
func (s *TableStatistics) MaxPartitionBytes() int64 {
	if len(s.Largest) == 0 {
		return 0
	}
	return s.Largest[0].Value
}

// RankedPartition is a partition with its size in bytes, or with its number of tombstones.
type RankedPartition struct {
	Token vnodes.Token
	Key   []byte // nil: it is too long to keep
	Value int64
}

// TombstonesPerRead summarizes the tombstones and expired rows that reads of this replica have examined, by page.
type TombstonesPerRead struct {
	Reads, Total int64 // since the engine opened

	// The other fields describe the last five to ten minutes. A percentile is too high by less than a factor of 2.
	RecentReads   int64
	P50, P99, Max int64
	Mean          float64
}

// TablespaceUsage describes one tablespace of a node. Its fields travel by their names: only add.
type TablespaceUsage struct {
	Name, Dir   string
	Bytes       uint64 // of the store's SSTables that are in it
	Waiting     uint64 // bytes of those that have yet to move to it, or to be split for it
	Free, Total uint64 // of its disk; 0: unknown
	Spare       uint64 // bytes until it is full
	Full        bool
	Error       string // why files can't move to it
}

// DiskState is the result of a sample.
type DiskState struct {
	// Stalled says that the disk hangs or is very slow, or has not been fast again for long enough.
	Stalled bool
	// File is the file of the oldest slow call, if there is one, and Waited is that call's age.
	File   string
	Waited time.Duration
}

// DiskSamplePause is the pause between two samples of the disk.
const DiskSamplePause = 500 * time.Millisecond

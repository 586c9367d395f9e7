package fault

import "sync/atomic"

// Shortcut is a fast path that must give the answer of the slow path beside it. Tests switch it off to compare the two:
//
//	if applies && fault.RowCache.Take() { … }
//
// In production nothing writes to a Shortcut, so asking costs one load and a predictable branch. A switch holds for
// the whole process. Safe for concurrent use.
type Shortcut struct {
	name  string
	local bool
	mode  atomic.Uint32
	taken atomic.Int64
}

// The modes of a Shortcut.
const (
	unwatched = iota // on, as in production
	counted          // on, and each use is counted
	off
)

// Shortcuts lists all shortcuts. TestShortcutsChangeNoAnswer (query/cql/conformance) fails unless it takes each of them
// that is not local. BenchmarkShortcuts (node/integration) measures what each gains.
var Shortcuts []*Shortcut

// The shortcuts of reads, in CQL and below SQL.
var (
	SingleKey         = newShortcut("single-key")         // a key with one value for each column is encoded without a product of lists
	CountInPlace      = newShortcut("count-in-place")     // a replica counts rows instead of sending them
	ColumnPicking     = newShortcut("column-picking")     // a replica sends the selected values instead of rows
	RowLayouts        = newShortcut("row-layouts")        // columns are found by the layout of an earlier row
	RowCache          = newShortcut("row-cache")          // a row is read from memory
	PointGet          = newShortcut("point-get")          // a row is read without an iterator
	AsyncRead         = newShortcut("async-read")         // a row or a small slice is read without a goroutine that waits
	OwnRead           = newShortcut("own-read")           // the only replica is this node, and a read is a function call
	ReplicaLimits     = newShortcut("replica-limits")     // replicas apply LIMIT and the page size
	FirstRowOnly      = newShortcut("first-row-only")     // for DISTINCT, replicas read one live row of a partition
	OmitDead          = newShortcut("omit-dead")          // replicas send a hash instead of tombstones and expired rows
	DeadRuns          = newShortcut("dead-runs")          // a read seeks past the dead entries that earlier reads have found
	ClippedHeaders    = newShortcut("clipped-headers")    // replicas send only the range tombstones that a page overlaps
	HeaderCache       = newShortcut("header-cache")       // a read seeks in a partition's range tombstones, in memory
	ReadAhead         = newShortcut("read-ahead")         // several token ranges are read at the same time
	ScanRounds        = newShortcut("scan-rounds")        // a page has many token ranges, read with one request for each node
	ReplicaColumns    = newShortcut("replica-columns")    // other nodes send only the columns that a statement uses
	ReplicaFilters    = newShortcut("replica-filters")    // they also leave out the rows that fail its filters
	ReplicaAggregates = newShortcut("replica-aggregates") // they also send partial aggregates instead of rows
	EqualRows         = newShortcut("equal-rows")         // all replicas send a hash instead of a partition's rows that fail an =
	Index             = newShortcut("index")              // a secondary index finds the rows
	IndexIntersection = newShortcut("index-intersection") // a second index rules rows out
	OnlyTerm          = newShortcut("only-term")          // the one term of a row in a sorted index is built in reused memory
	TagFilter         = newShortcut("tag-filter")         // replicas skip series by their tags
	VectorSketches    = newShortcut("vector-sketches")    // rounded vectors rule rows out
	VectorIndex       = newShortcut("vector-index")       // an approximate index finds the nearest rows; exact for tiny tables
)

// The shortcuts of SQL. The first three act when a statement is planned.
var (
	FilterPushdown    = newShortcut("filter-pushdown")    // conditions move towards the scans
	AggregatePushdown = newShortcut("aggregate-pushdown") // replicas compute partial aggregates
	TopPushdown       = newShortcut("top-pushdown")       // replicas apply ORDER BY … LIMIT to each page
	JoinPushdown      = newShortcut("join-pushdown")      // a join runs on the replicas of its largest table
	Shuffle           = newShortcut("shuffle")            // a join, group or window runs on partitions, on all nodes
	KeyLookup         = newShortcut("key-lookup")         // a scan reads by primary key or index
	IndexOrder        = newShortcut("index-order")        // the first rows of an order are found by a sorted index
	OneRow            = newShortcut("one-row")            // a query of one row by its key runs without operators
	OneWrite          = newShortcut("one-write")          // so does a write of one row, which then reads the row only once
	QuietTables       = newShortcut("quiet-tables")       // a sole node reads without a snapshot while nobody writes
	HashJoin          = newShortcut("hash-join")          // a join hashes its keys instead of comparing all pairs
	IntegerKeys       = newShortcut("integer-keys")       // a join finds integer keys in an array or a bitmap
	SemiJoin          = newShortcut("semi-join")          // [NOT] EXISTS is planned as a semi or anti join
	BloomFilter       = newShortcut("bloom-filter")       // a scan leaves out rows without a partner in a join
	ColumnCache       = newShortcut("column-cache")       // a scan reads the columnar cache
	QuorumColumns     = newShortcut("quorum-columns")     // replicas compare sums of hashes instead of reading rows
	ChunkScan         = newShortcut("chunk-scan")         // a scan reads the columns of a series table's chunks
	Rollups           = newShortcut("rollups")            // a chunk's stored rollups stand for its points
	LastPoint         = newShortcut("last-point")         // only the points at one end of each series are read
	ZoneMaps          = newShortcut("zone-maps")          // a cached block's bounds or first columns stand for all of it
	Dictionary        = newShortcut("dictionary")         // a condition is evaluated once for each distinct text
	SmallCodes        = newShortcut("small-codes")        // a key is hashed once for each distinct code
	PackedGroups      = newShortcut("packed-groups")      // a group reads a cached block without making vectors of it
	FixedPoint        = newShortcut("fixed-point")        // decimals are computed as 64-bit integers
	CompareInPlace    = newShortcut("compare-in-place")   // numbers are compared with a constant without a copy
	FewKeys           = newShortcut("few-keys")           // a sole node reads a few keys in one task, or without goroutines
	FewRows           = newShortcut("few-rows")           // a few rows that were read by key are filtered without operators
	PlainLimit        = newShortcut("plain-limit")        // a constant LIMIT counts rows without groups
	SortTop           = newShortcut("sort-top")           // a sort keeps only the rows that its LIMIT can reach
	GroupArrays       = newShortcut("group-arrays")       // the common aggregates have arrays instead of a state for each group
)

// The shortcuts of materialized views.
var (
	UnchangedRows = newShortcut("unchanged-rows") // a row whose partition is as in the page's snapshot is read like any single row
	OnePart       = newShortcut("one-part")       // a page whose rows all have the same owners is not merged
)

// PointBatches is the shortcut of writes: an unlogged batch for a series table travels as one batch of points.
var PointBatches = newShortcut("point-batches")

// RepeatedInserts is the shortcut of batches: the rows of one prepared INSERT share the checks of its first row.
var RepeatedInserts = newShortcut("repeated-inserts")

// NewRows is the shortcut of large INSERTs: rows that are certainly new are sorted, and go past the transaction's buffer.
var NewRows = newShortcut("new-rows")

// LayerFiles is the shortcut of large commits: each replica turns its own copy of the rows into SSTables.
var LayerFiles = newShortcut("layer-files")

// SoleReplica is the shortcut of Paxos rounds: the only replica accepts and commits in one step.
var SoleReplica = newShortcut("sole-replica")

// WholeTerms is the shortcut of sorted indexes: a write that has all columns of an index does not read its row.
var WholeTerms = newShortcut("whole-terms")

// BatchedChanges is the shortcut of UPDATE and DELETE: many rows are locked, read and written together.
var BatchedChanges = newShortcut("batched-changes")

// FilledTables is the shortcut of schema changes: the rows of a new or rewritten table are stored without locks or reads.
var FilledTables = newShortcut("filled-tables")

// The local shortcuts. A test of their own package compares each with its slow path, by shortcuttest.Compare.
// TestEachShortcutIsCompared (node/harness/structure) fails for one that has no such test.
var (
	PlainParameters = newLocal("plain-parameters") // a PostgreSQL value that has its column's type is not cast
	CopyLines       = newLocal("copy-lines")       // COPY finds lines and fields without quotes or escapes by searching
	ISOTimestamps   = newLocal("iso-timestamps")   // a timestamp in ISO form is read without tokens
	UsualGetItem    = newLocal("usual-get-item")   // a GetItem is decoded without reflection
	PlainStrings    = newLocal("plain-strings")    // an item's JSON strings without escapes are copied
	PlainLines      = newLocal("plain-lines")      // the end of a CSV row without quotes is found by searching
	PlainFields     = newLocal("plain-fields")     // common values of a file are converted into shared memory
	PlainNumbers    = newLocal("plain-numbers")    // digits with at most a sign and a point are not searched for separators
	WholeRows       = newLocal("whole-rows")       // an import writes a row with one timestamp without grouping its cells
	KeptColumns     = newLocal("kept-columns")     // a restore does not rebuild a row whose columns keep their ids
	SoleTimestamp   = newLocal("sole-timestamp")   // a row with one timestamp gets another without being rebuilt
	WholeFragments  = newLocal("whole-fragments")  // a fragment that replaces or updates a row is merged without decoding
	PlainCells      = newLocal("plain-cells")      // cells that have only a value are validated without decoding
	LongCase        = newLocal("long-case")        // a CASE with many constants finds its branch in a hash table
	WindowFrames    = newLocal("window-frames")    // a window's aggregate goes on from the last frame, or merges parts of a tree
	OneCall         = newLocal("one-call")         // a single set-returning function runs without a coroutine
	CQLWrites       = newLocal("cql-writes")       // a write that means the same in both languages gets CQL's plan
	OnlyRows        = newLocal("only-rows")        // a descending scan reads a partition of one row without a seek
	KeptPlans       = newLocal("kept-plans")       // a text that was planned under the newest schema is not planned again
	Shapes          = newLocal("shapes")           // statements of one row that differ only in constants share a plan
	PastRows        = newLocal("past-rows")        // a row is read as of a time without a goroutine that waits
)

func newLocal(name string) *Shortcut {
	s := newShortcut(name)
	s.local = true
	return s
}

func newShortcut(name string) *Shortcut {
	s := &Shortcut{name: name}
	Shortcuts = append(Shortcuts, s)
	return s
}

// String is the shortcut's name.
func (s *Shortcut) String() string { return s.name }

// IsLocal reports whether the shortcut is compared in its own package, and not by random statements.
func (s *Shortcut) IsLocal() bool { return s.local }

// Take reports whether the shortcut is on, and counts a use for a test that watches. Call it last in a condition.
func (s *Shortcut) Take() bool {
	mode := s.mode.Load()
	if mode == counted {
		s.taken.Add(1)
	}
	return mode != off
}

// Allowed is Take without counting, for code that prepares a shortcut which may still turn out not to apply.
func (s *Shortcut) Allowed() bool { return s.mode.Load() != off }

// Switch turns the shortcut on or off, and has its uses counted until Reset. For tests only.
func (s *Shortcut) Switch(on bool) {
	if on {
		s.mode.Store(counted)
	} else {
		s.mode.Store(off)
	}
}

// Taken is the number of uses that were counted.
func (s *Shortcut) Taken() int64 { return s.taken.Load() }

// Reset returns the shortcut to its state in production.
func (s *Shortcut) Reset() {
	s.mode.Store(unwatched)
	s.taken.Store(0)
}

// These shortcuts have no switch of their own, because most run for each value of a loop and cost as little as asking a
// switch. The named test compares each with a slow path or a model. TestEachShortcutIsCompared looks for the tests.
//
//	coordinator/acceptor     TestNoStoredRoundIsFilteredOut                  a Bloom filter of Paxos state
//	coordinator/readrepair   TestMergeAgainstTwin                            a row on which all replicas agree
//	coordinator/replica      TestTheOwnReplicaStoresWhatOthersDo             a write that is not encoded
//	node/backup              TestUndropBringsBackSmallAndLargeTables         the copy of a small dropped table, without a flush
//	node/harness/sim         TestHotRequestsTravelInGroups                   shared reads and combined writes
//	query/formats/lineproto  TestShortNumbersAreReadAsByStrconv              numbers of few digits
//	query/integration        TestPagesContinueWithoutTheirCursor             a cursor that has the page after a position
//	query/integration        TestThinningChangesNoAnswer                     samples that PromQL does not need
//	query/sql/eval           TestDecimalsAreExact                            arithmetic on decimals of 64 bits
//	query/sql/eval           TestDecimalsBecomeTheNearestFloat               their conversion to floats
//	query/sql/eval           TestSplicedColumnsAnswerAsPackedOnes            packed values that are not decoded
//	query/sql/operators      TestIndexNumbersKeysInTheirOrder                a key of one text
//	query/sql/syntax         TestLongNamesAreFoundAsByTheLexer               a statement without long names
//	query/sql/syntax         TestTheLastPieceIsCutAsOthersAre                a script without semicolons
//	vnodes/row               TestShortLengthsAreReadAsLongOnes               lengths of one byte
//	vnodes/series            TestHeadFindsSeriesInAnyOrder                   the series that came next before
//	vnodes/storage/core      TestDirectReadsEqualPebbles                     PointGet without Pebble's Get
//	vnodes/storage/seriesread TestSeriesTableEqualsOrdinaryTable             pages of samples, for PromQL
//	vnodes/storage           TestEngineAgainstTwin                           a merge of one fragment
//	vnodes/storage/seriesread TestSeriesTableEqualsOrdinaryTable             rows that are packed without a sort
//	vnodes/types             TestSmallNumbersAgreeWithBigOnes                varints and decimals of 64 bits
//	vnodes/types             TestTextsInKeysAreReadInPlaceAsByCopy           texts without escapes in keys
//	vnodes/types/jsontree    TestStringsWithoutEscapesAreReadAsOthersAre     JSON strings without escapes
//	vnodes/vector/vecmath    TestDotEqualsThePortableCode                    SIMD
//	vnodes/vector/vecmath    TestSumsEqualThePortableCode                    SIMD
//	vnodes/vector/vecmath    TestAboveEqualsThePortableCode                  SIMD

package storeapi

import (
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
)

var (
	// DefaultByteLimit is the ByteLimit of a read that sets none.
	DefaultByteLimit = sizes.Vary("storeapi.DefaultByteLimit", 1<<20, 256)
	// DefaultWorkLimit is the WorkLimit of a read that sets none.
	DefaultWorkLimit = sizes.Vary("storeapi.DefaultWorkLimit", 100_000, 3)
	// MaxCachedRow bounds an entry of the row cache, in bytes: larger rows are read at the speed of their bytes anyway.
	// A page that reaches DefaultByteLimit has a stop, and must not be cached.
	MaxCachedRow = min(16<<10, DefaultByteLimit)

	// shortRows is the largest limit of a range read that doesn't count as a scan.
	shortRows = sizes.Vary("storeapi.shortRows", 128, 1)
)

// ReadSpec asks for one page of one partition (Key is set), or of the partitions of a token range (Key is nil), in the
// order of tokens and keys. A coordinator sends every field to the replicas, except Local.
//
// Some fields only permit the store to return less, and the reader must accept a page without that saving. The pages of
// several replicas can be merged, unless a field's comment says otherwise.
type ReadSpec struct {
	// Which rows to read.

	Storage row.StorageID
	Token   vnodes.Token // of Key
	Key     []byte
	// Range applies if Key is nil. It is (Start, End], and doesn't wrap. From MinToken to MaxToken is the whole table.
	Range vnodes.Range
	// Within bounds the partition keys of Range, and may reverse their order. Nil reads all, in ascending order.
	Within *Within
	// Slices are the rows of each partition. They ascend and don't overlap. Without slices, all rows are read.
	Slices []Slice
	// Reverse returns the rows of each partition in descending clustering order. Slices still ascend.
	Reverse bool
	// After is the stop of the previous page.
	After *row.Position
	// Now decides which cells are live, and so which rows count towards the limits. It is in Unix seconds.
	Now int64

	// Searches.

	// Match permits skipping the rows that an index doesn't find.
	Match *Match
	// Between replaces the value of Match by a range of values.
	Between *Between
	// Nearest is a vector search. It is not combined with Match.
	Nearest *Nearest
	// Keys permits a read of a range to skip the series whose tags fail the filter. It is not combined with Match,
	// Nearest or Among.
	Keys *keyfilter.Filter
	// Among makes this a read of a materialized view, which the other fields then describe. Only those rows are read
	// whose tokens in the table Base are in these ranges. The ranges ascend, and don't wrap.
	Among []vnodes.Range
	Base  row.StorageID

	// What the page contains.

	// NoRows returns only partition headers, and the first live row of a partition without a live static cell (DISTINCT).
	NoRows bool
	// Count returns the number of live rows of each partition instead of the rows. Counts can't be merged, so it is for
	// a read of one replica.
	Count bool
	// Samples, unless it is 0, permits returning only the live data of a series table. A row that has only this column,
	// of eight bytes, may then come as a sample (storage/seriesread/samples.go). Such pages can be compared, but not merged.
	Samples row.ColumnID
	// Elements permits large rows to lack the other elements of the collections that it names (row.Narrow). Such pages
	// can be compared, but not merged.
	Elements []row.Elements
	// Equal permits replacing the rows that have another value in a column by their hash (row.Omitted), in a read of
	// one partition. Such pages can be compared, but not merged.
	Equal *Equal
	// OmitDead is how many dead rows and headers, from the first on, the page replaces by their hash (row.Omitted).
	OmitDead int
	// Clip leaves out the range tombstones that overlap none of the keys that the page covers. OmitDead implies it.
	Clip bool
	// Remains accepts a range that lacks damaged rows, once all of its readable rows are salvaged. It is sent as the
	// request's verb.
	Remains bool

	// Where the page stops. A limit of 0 means none, unless a default is named.

	// RowLimit counts live rows. A partition with a live static cell and no live rows counts as one.
	RowLimit int
	// PartitionRows is PER PARTITION LIMIT.
	PartitionRows int
	// ByteLimit is the size of the page, which has at least one row. 0 means DefaultByteLimit.
	ByteLimit int
	// WorkLimit counts the entries examined, dead ones included, so a page may be empty and have a stop. 0 means
	// DefaultWorkLimit.
	WorkLimit int
	// ReadLimit counts the bytes of the rows examined, whether they are returned or not.
	ReadLimit int
	// TimeLimit is approximate. Equal replicas may stop at different positions under it.
	TimeLimit time.Duration

	Local LocalOptions
}

// LocalOptions are the parts of a ReadSpec that are never sent. They take effect only in this node's own store.
type LocalOptions struct {
	// Columns permits returning these columns of plain rows instead of the whole rows (row.Picker). Other rows come
	// whole. So does the row that reaches RowLimit, from which a reader that doesn't need it learns the position of the
	// row before. Picked values can't be merged, so Columns is for a read of one replica.
	Columns []row.ColumnID
	// Also permits skipping the rows that lack a second term. It is for a read of one replica: of two replicas, each may
	// have only one of the terms.
	Also *Match
	// Until ends a read of a range early: after a row, whose header comes before it, or after a partition (Done).
	Until *row.Position
	// Once says that the rows of a range won't be read again soon, so the block cache need not keep them.
	Once bool
	// Unsynced, if set, takes over the wait for a sync from a read of a range.
	Unsynced *Unsynced
}

// Scans reports whether a read is expected to be long: it walks many partitions, and no index leads it.
func (s *ReadSpec) Scans() bool {
	return s.Key == nil && s.Match == nil && s.Nearest == nil && s.Among == nil && (s.RowLimit == 0 || s.RowLimit > shortRows)
}

// OneRow reports whether a read gives one row whole, or nothing: the same bytes whatever its limits and its time are.
func (s *ReadSpec) OneRow() bool {
	return s.Key != nil && len(s.Slices) == 1 && s.Slices[0].IsPoint() && !s.NoRows && !s.Count && !s.Reverse && s.After == nil && s.Local.Until == nil &&
		s.Equal == nil && (s.RowLimit != 1 || len(s.Slices[0].Start) == 0) && s.WorkLimit != 1 && s.WorkLimit != 2 && (s.ByteLimit <= 0 || s.ByteLimit > MaxCachedRow)
}

// Descending reports whether partitions are read in descending order.
func (s *ReadSpec) Descending() bool { return s.Within != nil && s.Within.Descending }

// CanClip reports whether Clip applies to a read. Replicas compare the whole headers of a search.
func (s *ReadSpec) CanClip() bool {
	return s.Match == nil && s.Nearest == nil && s.Among == nil && s.Keys == nil && s.Local.Until == nil
}

// Clips reports whether a read's pages have only the range tombstones over the rows that they cover.
func (s *ReadSpec) Clips() bool { return (s.Clip || s.OmitDead > 0) && s.CanClip() }

// CanOmit reports whether OmitDead applies to a read. Searches return no dead rows anyway.
func (s *ReadSpec) CanOmit() bool {
	return s.CanClip() && !s.OneRow()
}

// MeetsDebt reports whether a read touches tokens in which an absent member has a debt of a kind.
func (s *ReadSpec) MeetsDebt(a *row.Absence, kind row.DebtKind) bool {
	switch {
	case a == nil:
		return false
	case s.Among != nil:
		return slices.ContainsFunc(s.Among, func(r vnodes.Range) bool { return a.Meets(kind, s.Base, r) })
	case s.Key != nil:
		return a.Meets(kind, s.Storage, row.OnlyToken(s.Token))
	}
	return a.Meets(kind, s.Storage, s.Range)
}

// AllDead is the ReadSpec.OmitDead that omits all dead entries.
const AllDead = math.MaxInt

// EvenIfSuspended is the ReadSpec.Now of a read by key that does not rely on its table being complete. Such a read has
// no use for the time, and that field reaches the replicas of every release, also inside a Paxos round.
const EvenIfSuspended = 1

// OriginColumn is that of a cell which each row of a view has in a page: a row.Position, the row's in its table. No table has such a column.
const OriginColumn row.ColumnID = math.MaxUint16

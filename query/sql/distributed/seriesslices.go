package distributed

import (
	"math"
	"math/bits"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// A task costs as much as many thousand points of a chunk. So a scan of a series table has as many slices as the last
// scan of its kind was worth. The kind says whether it reads the ends of series, some of the series, and some times.
var (
	pointsASlice = groupedPageRows
	endsASlice   = sizes.Vary("distributed.endsASlice", 256, 2)
)

const seriesKinds = 8

// sliceBitsOf says into how many slices a scan cuts the ring: 2 to the power of the result.
func (q *query) sliceBitsOf(x *eval.Run, node *sql.Scan) int {
	id := node.Table.Storage
	if q.private || node.Table.Series == nil && q.small[id%smallTables].Load() == uint32(id) {
		return 0
	}
	if noted, _ := q.seriesBitsOf(x, node); noted != nil && noted.Load() > 0 {
		return int(noted.Load() - 1)
	}
	return sliceBits
}

func (q *query) noteSeriesScan(x *eval.Run, node *sql.Scan, rows int) {
	if noted, aSlice := q.seriesBitsOf(x, node); noted != nil {
		noted.Store(uint32(1 + min(sliceBits, bits.Len(uint(rows/aSlice)))))
	}
}

// seriesBitsOf returns nil unless a scan can read chunks. Tables may share a place, which only costs time.
func (q *query) seriesBitsOf(x *eval.Run, node *sql.Scan) (noted *atomic.Uint32, rowsASlice int) {
	r := node.SeriesRead(x, nil)
	if r == nil {
		return nil, 0
	}
	kind, rowsASlice := 0, pointsASlice
	if r.End != nil {
		kind, rowsASlice = 1, endsASlice
	}
	if len(r.OfKey) > 0 {
		kind |= 2
	}
	if r.First != math.MinInt64 || r.Last != math.MaxInt64 {
		kind |= 4
	}
	return &q.seriesBits[node.Table.Storage%smallTables][kind], rowsASlice
}

package distributed

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file copies a task's page of a series table from this node's replica. Chunks stay encoded.

// The size of a page. It ends behind the series with which it reaches one of these, or within a series at twice as much.
var (
	seriesPageRows  = 2 * pageRows
	groupedPageRows = 16 * pageRows // if few rows are left of it
	// seriesPageBytes counts the bytes that are copied, or a sixteenth of those of the rows in the chunks.
	seriesPageBytes = sizes.Vary("distributed.seriesPageBytes", 4<<20, 1024)

	// endSlack is how many points that don't count are passed at the end of a series. Then all of it is read.
	endSlack = sizes.Vary("distributed.endSlack", 64, 1)
)

const seriesBytes = 256 // that a series counts as, besides its key and header

// pointsRead is the reading of one page.
type pointsRead struct {
	*scan
	*sql.SeriesRead
	ctx    context.Context
	x      *eval.Run
	memory budget.Meter
	chunk  series.Chunk
	slabs  slabs

	tokens vnodes.Range
	key    []byte        // of the only series; or nil
	after  *row.Position // where the page begins; or nil
	end    *row.Position // where it ends; nil: with the tokens
	given  bool          // the end is another replica's, and not found by size

	fields []row.ColumnID // ascending; if not nil, copies of chunks may lack all other columns
	copied []byte         // memory for such a copy

	list        []*oneSeries
	rows, bytes int
	overflow    bool // there is too much before a given end
}

// oneSeries is a series' part of a page.
type oneSeries struct {
	token       vnodes.Token
	key, header []byte
	pieces      []piece
	floor       int64
	onlyEnd     bool // its pieces are only the points that SeriesRead.End asks for

	// Set if replicas differ:
	reread   *eval.Batch // the points from some tick on, in place of the pieces'
	replaced bool        // reread is all of the series
}

// piece is rows, or else the rows [from, to) of a chunk whose rows are all plain and live.
type piece struct {
	rows     []row.Entry
	chunk    []byte
	from, to int
}

func (p *piece) len() int { return len(p.rows) + p.to - p.from }

// within reports whether a position is in the middle of a series.
func within(p *row.Position, o *oneSeries) bool {
	return p != nil && !p.Done && p.Token == o.token && bytes.Equal(p.Key, o.key)
}

func (r *pointsRead) tickOf(clustering []byte) int64 {
	tick, _ := r.node.Table.PointTime(clustering)
	return tick
}

func (r *pointsRead) descending() bool { return r.node.Table.Clustering[0].Desc }

// fullness is 1 from the size of a page on, and 2 from twice that.
func (r *pointsRead) fullness() int {
	most := seriesPageRows
	if r.node.Group != nil || r.node.Best != nil {
		most = groupedPageRows
	}
	if r.SeriesPageRows > 0 {
		most = r.SeriesPageRows
	}
	return max(r.rows/most, r.bytes/seriesPageBytes)
}

func (r *pointsRead) charge(bytes int) {
	r.bytes += bytes
	eval.Check(r.memory.Charge(bytes))
}

// open calls f with a scan of the replica.
func (r *pointsRead) open(spec storeapi.SeriesSpec, f func(storeapi.SeriesReader)) {
	spec.Storage = r.node.Table.Storage
	scan := eval.Must(r.OpenSeries(r.ctx, &spec))
	var err error
	func() {
		defer func() { err = scan.Close() }()
		f(scan)
	}()
	eval.Check(err)
}

// gather reads the page.
func (r *pointsRead) gather() {
	if r.First > r.Last {
		return
	}
	spec := storeapi.SeriesSpec{Range: r.tokens, Keys: r.keys, MinTime: r.First, MaxTime: r.Last}
	if r.key != nil {
		spec.Token, spec.Key = r.tokens.End, r.key
	}
	if a := r.after; a != nil {
		spec.After = &row.Position{Token: a.Token, Key: a.Key, Done: true}
		if !a.Done && r.wants(a.Key) {
			r.gatherSeries(a.Token, a.Key)
		}
		if r.key != nil || r.stops() {
			return
		}
	}
	if r.keys != nil {
		fault.TagFilter.Take()
	}
	spec.Reverse = r.End != nil && r.End.Oldest == r.descending()
	r.open(spec, func(scan storeapi.SeriesReader) {
		for scan.NextSeries() {
			at := scan.Current()
			if r.given && r.end != nil && compareSeries(at.Token, at.Key, r.end.Token, r.end.Key) > 0 {
				return
			}
			if !r.wants(at.Key) {
				continue
			}
			if !r.given && r.fullness() > 0 && len(r.list) > 0 {
				last := r.list[len(r.list)-1]
				r.end = &row.Position{Token: last.token, Key: last.key, Done: true}
				return
			}
			if o := r.begin(scan); r.End == nil {
				r.takeAll(scan, o)
			} else if within(r.end, o) || !r.takeEnd(scan, o) {
				r.gatherSeries(o.token, o.key)
			}
			if r.stops() {
				return
			}
		}
	})
}

// stops reports whether the page has ended within a series.
func (r *pointsRead) stops() bool { return r.overflow || !r.given && r.end != nil }

func compareSeries(a vnodes.Token, aKey []byte, b vnodes.Token, bKey []byte) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return bytes.Compare(aKey, bKey)
}

// wants reports whether a series may have rows that meet the conditions.
func (r *pointsRead) wants(key []byte) bool {
	r.x.Pace.Rest()
	eval.Check(context.Cause(r.ctx))
	return len(r.OfKey) == 0 || r.x.MayHold(r.OfKey, r.constantsOf([]*oneSeries{{key: key}}))
}

func (r *pointsRead) begin(scan storeapi.SeriesReader) *oneSeries {
	at := scan.Current()
	return &oneSeries{token: at.Token, key: bytes.Clone(at.Key), header: bytes.Clone(at.Header), floor: at.Floor}
}

func (r *pointsRead) keep(o *oneSeries) {
	if len(o.pieces) > 0 || len(o.header) > 0 {
		r.list = append(r.list, o)
		r.charge(seriesBytes + len(o.key) + len(o.header))
	}
	r.overflow = r.overflow || r.given && r.fullness() > 4
}

// ticksOf narrows the ticks to the page's part of a series.
func (r *pointsRead) ticksOf(o *oneSeries) (first, last int64) {
	first, last = r.First, r.Last
	low, high := r.after, r.end
	if r.descending() {
		low, high = high, low
	}
	if within(low, o) && low.Clustering != nil {
		first = max(first, r.tickOf(low.Clustering))
	}
	if within(high, o) && high.Clustering != nil {
		last = min(last, r.tickOf(high.Clustering))
	}
	return first, last
}

// gatherSeries reads all of one series that belongs to the page.
func (r *pointsRead) gatherSeries(token vnodes.Token, key []byte) {
	first, last := r.ticksOf(&oneSeries{token: token, key: key})
	r.open(storeapi.SeriesSpec{Token: token, Key: key, MinTime: first, MaxTime: last}, func(scan storeapi.SeriesReader) {
		if scan.NextSeries() {
			r.takeAll(scan, r.begin(scan))
		}
	})
}

// takeAll copies the pieces of a series, in their stored order, until the page ends.
func (r *pointsRead) takeAll(scan storeapi.SeriesReader, o *oneSeries) {
	defer r.keep(o)
	first, last := r.ticksOf(o)
	for at := scan.Current(); scan.NextPiece(); {
		r.x.Pace.Rest()
		if n := len(o.pieces); r.given && r.fullness() > 4 {
			return
		} else if !r.given && r.fullness() > 1 && n > 0 {
			rows := r.rowsOf(o, o.pieces[n-1])
			r.end = &row.Position{Token: o.token, Key: o.key, Clustering: rows[len(rows)-1].Clustering}
			return
		}
		p := piece{rows: at.Piece.Rows, chunk: at.Piece.Chunk}
		if p.chunk != nil {
			eval.Check(r.chunk.Open(p.chunk))
			from, to, err := r.chunk.Between(first, last)
			if eval.Check(err); from == to {
				continue
			}
			p.from, p.to = from, to
			if !r.atEdge(o, r.after) && !r.atEdge(o, r.end) && r.isPlain() {
				p.chunk = r.slabs.copy(r.needed(p.chunk))
				o.pieces, r.rows = append(o.pieces, p), r.rows+p.len()
				r.charge(max(len(p.chunk), r.chunk.RowBytes/16))
				continue
			}
		}
		var rows []row.Entry
		for _, e := range r.rowsOf(o, p) {
			if tick := r.tickOf(e.Clustering); first <= tick && tick <= last && r.inPage(o, e.Clustering) {
				rows = append(rows, e)
			}
		}
		r.addRows(o, rows)
	}
}

// readOnlyFields lets the page do without the columns that the scan doesn't read. It can't be compared then.
func (r *pointsRead) readOnlyFields() {
	if t := r.node.Table; len(r.Fields) == len(t.Regulars) {
		return
	}
	r.fields = make([]row.ColumnID, len(r.Fields))
	for i, f := range r.Fields {
		r.fields[i] = f.ID
	}
	slices.Sort(r.fields)
}

// needed returns as much of the open chunk as the page needs. That is valid until the next call.
func (r *pointsRead) needed(whole []byte) []byte {
	if r.fields == nil {
		return whole
	}
	part, ok, err := r.chunk.AppendOnly(r.copied[:0], r.fields)
	if eval.Check(err); !ok {
		return whole
	}
	r.copied = part
	return part
}

// atEdge reports whether the open chunk may have rows on both sides of a position.
func (r *pointsRead) atEdge(o *oneSeries, p *row.Position) bool {
	if !within(p, o) || p.Clustering == nil {
		return false
	}
	tick := r.tickOf(p.Clustering)
	return r.chunk.MinTime <= tick && tick <= r.chunk.MaxTime
}

func (r *pointsRead) inPage(o *oneSeries, clustering []byte) bool {
	if a := r.after; within(a, o) && a.Clustering != nil {
		if order := bytes.Compare(clustering, a.Clustering); order < 0 || order == 0 && !a.Inclusive {
			return false
		}
	}
	return !within(r.end, o) || bytes.Compare(clustering, r.end.Clustering) <= 0
}

// isPlain reports whether the rows of the open chunk are all live, and can be read column by column.
func (r *pointsRead) isPlain() bool {
	t := r.node.Table
	if r.chunk.Irregular > 0 {
		return false
	}
	if int(t.NextColumn)-1 == len(t.Statics)+len(t.Regulars) {
		return true
	}
	marker := eval.Must(r.chunk.Column(row.Marker)) // a row may have only dropped columns
	return marker != nil && marker.Nulls == nil
}

// rowsOf returns a piece as rows.
func (r *pointsRead) rowsOf(o *oneSeries, p piece) []row.Entry {
	if p.chunk == nil {
		return p.rows
	}
	eval.Check(r.chunk.Open(p.chunk))
	rows, _, err := r.chunk.AppendRows(nil, nil, p.from, p.to, o.floor)
	eval.Check(err)
	return rows
}

// addRows adds a piece of some rows, and replaces their bytes by copies.
func (r *pointsRead) addRows(o *oneSeries, rows []row.Entry) {
	if len(rows) == 0 {
		return
	}
	size := 0
	for _, e := range rows {
		size += len(e.Clustering) + len(e.Fragment)
	}
	r.charge(size)
	arena := make([]byte, 0, size)
	for i, e := range rows {
		arena = append(append(arena, e.Clustering...), e.Fragment...)
		own := arena[len(arena)-len(e.Clustering)-len(e.Fragment):]
		rows[i] = row.Entry{Clustering: own[:len(e.Clustering)], Fragment: own[len(e.Clustering):]}
	}
	o.pieces, r.rows = append(o.pieces, piece{rows: rows}), r.rows+len(rows)
}

// takeEnd copies the points at one end of a series that SeriesRead.End asks for. It reports false if they are not
// near the end. What it takes depends on the rows alone, and not on how they are divided into pieces.
func (r *pointsRead) takeEnd(scan storeapi.SeriesReader, o *oneSeries) bool {
	reverse := r.End.Oldest == r.descending()
	var taken []row.Entry
	counted, edge := 0, int64(0)
pieces:
	for at := scan.Current(); scan.NextPiece(); {
		p, distinct := piece{rows: at.Piece.Rows, chunk: at.Piece.Chunk}, len(r.node.Table.Clustering) == 1
		if p.chunk != nil {
			eval.Check(r.chunk.Open(p.chunk))
			from, to, err := r.chunk.Between(r.First, r.Last)
			eval.Check(err)
			p.from, p.to = from, to
		}
		for n := range p.len() {
			if n > 0 && counted >= r.End.Rows && r.hasDistinctTicks(&p) {
				break pieces
			}
			if reverse {
				n = p.len() - 1 - n
			}
			e := r.rowAt(o, &p, n)
			tick := r.tickOf(e.Clustering)
			if counted >= r.End.Rows && tick != edge {
				break pieces
			}
			if len(taken) == r.End.Rows+endSlack {
				return false
			}
			if taken = append(taken, e); r.counts(e.Fragment) {
				counted, edge = counted+1, tick
			}
			if counted >= r.End.Rows && distinct && r.Time != nil {
				break pieces
			}
		}
	}
	if reverse {
		slices.Reverse(taken)
	}
	o.onlyEnd = counted >= r.End.Rows
	r.addRows(o, taken)
	r.keep(o)
	return fault.LastPoint.Take()
}

// hasDistinctTicks reports whether a piece is a chunk, the open one, in which no two rows have the same tick.
func (r *pointsRead) hasDistinctTicks(p *piece) bool {
	_, same := r.chunk.Suffix()
	return p.chunk != nil && same && r.node.Table.Clustering[0].Type.Kind != types.Timeuuid
}

// rowAt returns a copy of row n of a piece, whose chunk is the open one.
func (r *pointsRead) rowAt(o *oneSeries, p *piece, n int) row.Entry {
	if p.chunk == nil {
		return row.Entry{Clustering: bytes.Clone(p.rows[n].Clustering), Fragment: bytes.Clone(p.rows[n].Fragment)}
	}
	rows, _, err := r.chunk.AppendRow(nil, make([]byte, 0, 2*r.chunk.RowBytes/r.chunk.Rows), p.from+n, o.floor)
	eval.Check(err)
	return rows[0]
}

// counts reports whether a row is live, and has the fields that SeriesRead.End asks for.
func (r *pointsRead) counts(fragment row.View) bool {
	x := fragment.Index()
	lacks := func(id row.ColumnID) bool { return len(r.valueIn(&x, id)) == 0 }
	isMark := func(id row.ColumnID) bool { return !lacks(id) && plan.IsStaleMark(types.Float64(r.valueIn(&x, id))) }
	return r.isLive(&x) && !slices.ContainsFunc(r.End.Fields, lacks) && !slices.ContainsFunc(r.End.Marked, isMark)
}

// slabs hold the copies of a page's chunks. Most are used for a millisecond, and would keep the garbage collector busy.
type slabs struct {
	all  []*slab
	free []byte
}

type slab [128 << 10]byte

var spareSlabs = sync.Pool{New: func() any { return new(slab) }}

func (s *slabs) copy(b []byte) []byte {
	if len(b) > len(slab{})/4 {
		return bytes.Clone(b)
	}
	if len(b) > len(s.free) {
		fresh := spareSlabs.Get().(*slab)
		s.all, s.free = append(s.all, fresh), fresh[:]
	}
	own := s.free[:copy(s.free, b):len(b)]
	s.free = s.free[len(b):]
	return own
}

// release is optional. REQUIRES: no copy is used any more.
func (s *slabs) release() {
	for _, old := range s.all {
		buffers.Spoil(old[:])
		spareSlabs.Put(old)
	}
	*s = slabs{}
}

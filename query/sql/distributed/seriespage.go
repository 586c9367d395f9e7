package distributed

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxConstantBytes bounds the values that are read of a series' key and static columns. Each row repeats them, so a
// page with more is left to the coordinator, which counts its bytes.
const maxConstantBytes = 4 << 10

// maxGuessedBytes bounds the room that an encoder makes for rows which it has not seen yet.
const maxGuessedBytes = 256 << 10

// newPointsRead returns nil if a task can't read chunks. The caller closes the result.
func (s *scan) newPointsRead(ctx context.Context, t *task, key []byte) *pointsRead {
	if s.node.Table.Series == nil || s.OpenSeries == nil {
		return nil
	}
	r := &pointsRead{scan: s, ctx: ctx, x: s.newRun(ctx), tokens: t.Range, key: key}
	if r.SeriesRead = s.node.SeriesRead(r.x, t.Need); r.SeriesRead == nil {
		r.x.Close()
		return nil
	}
	r.memory.Open(ctx, nil)
	r.after, _ = exec.PositionOf(t.After)
	return r
}

func (r *pointsRead) close() {
	r.memory.Reset()
	r.x.Close()
}

// seriesPage returns a task's page from this node's chunks, at the query's consistency level. If it returns false,
// the coordinator has to read the page. The two kinds of pages may follow each other in any order.
func (s *scan) seriesPage(ctx context.Context, t *task) (p page, ok bool) {
	table := s.node.Table
	if s.private {
		return page{}, false
	}
	var unread error // by this replica: another may have them
	defer eval.Catch(&unread)
	own, values := &task{Scan: s.node.Number, Need: t.Need, Range: t.Range, After: t.After}, t.key
	var key []byte
	if t.key == nil {
		values = bounds(t.Range)
	} else {
		key = eval.Must(table.PartitionKeyOf(t.key[:len(table.PartitionKey)]))
		token := vnodes.PartitionToken(key)
		own.Range = vnodes.Range{Start: token - 1, End: token}
	}
	q := s.quorumOf(own)
	if q == nil {
		return page{}, false
	}
	r := s.newPointsRead(ctx, own, key)
	if r == nil {
		return page{}, false
	}
	defer r.close()
	if q.tracker.Met() {
		r.readOnlyFields()
	}
	if r.read(q.view.Ring.Epoch()); !q.tracker.Met() && !r.reconcile(q, own) {
		return page{}, false
	}
	_, sawRow := exec.PositionOf(t.After)
	points, sawRow := r.points(sawRow)
	if p.read = r.rows; r.end != nil {
		p.next = exec.PageStateAt(s.cql, table, values, r.end, sawRow)
	}
	p.release = r.slabs.release
	p.rows = func(sieves []eval.Sieve) operators.Node {
		sifted := *points
		sifted.Sieves = sieves
		return &sifted
	}
	return p, fault.ChunkScan.Take()
}

// read gathers the page. It fails where the replica would refuse a read under a ring.
func (r *pointsRead) read(ring uint64) {
	spec := &storeapi.ReadSpec{Storage: r.node.Table.Storage, Range: r.tokens}
	eval.Check(r.Readable(ring, spec))
	if r.End == nil || r.after != nil || r.end != nil || r.key != nil || len(r.OfKey) > 0 ||
		r.First != math.MinInt64 || r.Last != math.MaxInt64 || r.BlockBytes == 0 || !fault.ColumnCache.Allowed() {
		r.gather()
	} else {
		r.gatherEnds()
	}
	eval.Check(r.Readable(ring, spec))
}

// gatherEnds is gather for the ends of all series of a range. It keeps them in the columnar cache's memory until the
// range is written to, because the last point of a quiet series is at the end of a chunk.
//
//	| for each series: onlyEnd u8 | a section of a series.Batch |
func (r *pointsRead) gatherEnds() {
	table := r.node.Table
	key := colcache.Key{
		Table: table.Storage, Epoch: table.Epoch, Tokens: r.tokens, After: fmt.Sprint("ends", *r.End, r.Time != nil),
	}
	version := eval.Must(r.Version(table.Storage, r.tokens))
	if b := r.blocks.Get(key); b != nil && b.Version == version {
		kept := series.Batch{Sections: b.Next[b.Rows:]}
		all, pieces, rows := make([]oneSeries, b.Rows), make([]piece, b.Rows), make([]row.Entry, 0, b.Rows)
		r.list = make([]*oneSeries, 0, b.Rows)
		for i, sections := 0, kept.Read(); sections.Next(); i++ {
			o := &all[i]
			*o = oneSeries{token: sections.Token, key: sections.Key, header: sections.Header, onlyEnd: b.Next[i] != 0}
			rows = rows[len(rows):]
			for rest := series.Rows(sections.Rows); len(rest) > 0; {
				var e row.Entry
				e, rest = rest.Next()
				rows = append(rows, e)
			}
			if len(rows) > 0 {
				pieces[i].rows, o.pieces = slices.Clip(rows), pieces[i:i+1:i+1]
			}
			r.list, r.rows = append(r.list, o), r.rows+len(rows)
		}
		return
	}
	if r.gather(); r.end != nil || r.overflow {
		return
	}
	var w series.BatchWriter
	flags := make([]byte, len(r.list))
	for i, o := range r.list {
		if w.Series(o.token, o.key, o.header); o.onlyEnd {
			flags[i] = 1
		}
		for _, p := range o.pieces {
			if p.chunk != nil {
				return
			}
			for _, e := range p.rows {
				w.Row(e.Clustering, e.Fragment)
			}
		}
	}
	r.keepBlock(key, &block{State: colcache.State{Rows: len(flags), Next: append(flags, w.Sections...), Version: version}})
}

// isLive reports whether a row or a static row exists: it has a live marker, or a live cell of a column that the table has.
func (r *pointsRead) isLive(x *row.Index) bool {
	for i := range x.Len() {
		if c := x.At(i); c.LiveAt(r.terms.Seconds) {
			if _, exists := r.node.Table.ColumnByID(c.Column); exists || c.Column == row.Marker {
				return true
			}
		}
	}
	return false
}

// valueIn returns nil if a row has no live cell in a column.
func (r *pointsRead) valueIn(x *row.Index, id row.ColumnID) []byte {
	if c, ok := x.Find(id); ok && c.LiveAt(r.terms.Seconds) {
		return c.Value
	}
	return nil
}

// encoder collects rows in CQL's form, with some of the columns that a scan reads.
type encoder struct {
	*pointsRead
	columns eval.Set

	keyValues, clustering [][]byte
	static                row.Index
	of                    *oneSeries

	encoded  []byte
	n        int
	expected int // about how many rows will be added in all
}

// enter begins a series, and reports whether its static row is live.
func (e *encoder) enter(o *oneSeries) bool {
	e.of, e.keyValues = o, eval.Must(e.node.Table.SplitPartitionKey(e.keyValues[:0], o.key))
	e.static = eval.Must(row.DecodeHeader(o.header)).Static.Index()
	return e.isLive(&e.static)
}

// add appends a row of the series. Without a clustering key, the row has only the series' constants.
func (e *encoder) add(clustering []byte, cells *row.Index) {
	e.clustering = e.clustering[:0]
	if e.n == 1 && e.expected > 1 { // the others are about as long as the first
		e.encoded = slices.Grow(e.encoded, min(e.expected*len(e.encoded)*9/8, maxGuessedBytes))
	}
	constants := 0
	for i, c := range e.Columns {
		if !e.columns.Has(e.reads[i].Index) {
			continue
		}
		var value []byte
		switch {
		case c == nil:
			value, _ = keyfilter.Find(e.of.key, e.reads[i].Tag)
			constants += len(value)
		case c.Kind == schema.PartitionKey:
			value = e.keyValues[c.Position]
			constants += len(value)
		case c.Kind == schema.Static:
			value = e.valueIn(&e.static, c.ID)
			constants += len(value)
		case clustering == nil:
		case c.Kind == schema.Regular:
			value = e.valueIn(cells, c.ID)
		default:
			if len(e.clustering) == 0 {
				e.clustering = eval.Must(e.node.Table.SplitClustering(e.clustering, clustering))
			}
			value = e.clustering[c.Position]
		}
		e.encoded = types.AppendElement(e.encoded, value)
	}
	if e.n++; constants > maxConstantBytes {
		eval.Failf("the key and the static columns of a series have more than %d bytes", maxConstantBytes)
	}
}

// take returns the rows that were added since the last call.
func (e *encoder) take() *eval.Batch {
	of, indexes := make([]*types.Type, 0, len(e.reads)), make([]int, 0, len(e.reads))
	for _, c := range e.reads {
		if e.columns.Has(c.Index) {
			of, indexes = append(of, c.Type), append(indexes, c.Index)
		}
	}
	b := &eval.Batch{N: e.n}
	for i, v := range slices.Backward(eval.Decode(e.encoded, e.n, of)) {
		b.Put(indexes[i], v)
	}
	e.encoded, e.n = e.encoded[:0], 0
	return b
}

// constantsOf returns a row for each of some series.
func (r *pointsRead) constantsOf(list []*oneSeries) *eval.Batch {
	e := encoder{pointsRead: r, columns: r.Constants, expected: len(list)}
	for _, o := range list {
		e.enter(o)
		e.add(nil, nil)
	}
	return e.take()
}

// assembler turns a page's series into parts.
type assembler struct {
	encoder
	parts      []operators.Part
	cells      row.Index
	withChunks []*oneSeries
	suffix     string // of the last chunk, and its columns:
	further    *eval.Batch
}

// points returns the operator of the page's rows. sawRow says whether the series in which the page begins has had a
// live row before, and the result says the same of the series in which it ends.
func (r *pointsRead) points(sawRow bool) (_ *operators.Points, seen bool) {
	a := assembler{encoder: encoder{pointsRead: r, columns: r.Shape().Makes}}
	chunks := 0
	for _, o := range r.list {
		for _, p := range o.pieces {
			if a.expected += len(p.rows); p.chunk != nil {
				chunks++
			}
		}
	}
	a.parts = make([]operators.Part, 0, chunks+1)
	for _, o := range r.list {
		r.x.Pace.Rest()
		statics := a.enter(o)
		seen = sawRow && within(r.after, o) || o.replaced || o.reread != nil && o.reread.N > 0
		if r.descending() {
			a.addBatch(o.reread)
		}
		for _, p := range o.pieces {
			seen = a.addPiece(p) || seen
		}
		if !r.descending() {
			a.addBatch(o.reread)
		}
		if !seen && statics && !within(r.end, o) {
			a.add(nil, nil)
		}
	}
	a.flush()
	points := r.Points
	points.Parts, points.Series, points.Rolled = a.parts, r.constantsOf(a.withChunks), &r.rolled
	return &points, seen
}

func (a *assembler) flush() {
	if a.n > 0 {
		a.parts = append(a.parts, operators.Part{Rows: a.take()})
	}
}

func (a *assembler) addBatch(b *eval.Batch) {
	if b != nil && b.N > 0 {
		a.flush()
		a.parts = append(a.parts, operators.Part{Rows: b})
	}
}

// addPiece reports whether the piece has a live row.
func (a *assembler) addPiece(p piece) (live bool) {
	if p.chunk != nil && a.furtherOf(p) {
		if n := len(a.withChunks); n == 0 || a.withChunks[n-1] != a.of {
			a.withChunks = append(a.withChunks, a.of)
		}
		a.flush()
		a.parts = append(a.parts, operators.Part{
			Chunk: p.chunk, From: p.from, To: p.to, Series: int32(len(a.withChunks) - 1), Further: a.further,
		})
		return true
	}
	cells := &a.cells
	for _, e := range a.rowsOf(a.of, p) {
		if cells.Reset(e.Fragment); a.isLive(cells) {
			a.add(e.Clustering, cells)
			live = true
		}
	}
	return live
}

// furtherOf sets the clustering columns after the time for a chunk. It reports false if they differ among its rows.
func (a *assembler) furtherOf(p piece) bool {
	if a.Further.Empty() {
		return true
	}
	eval.Check(a.chunk.Open(p.chunk))
	suffix, same := a.chunk.Suffix()
	if !same || a.node.Table.Clustering[0].Type.Kind == types.Timeuuid {
		return false
	}
	if a.further == nil || a.suffix != string(suffix) {
		e := encoder{pointsRead: a.pointsRead, columns: a.Further}
		e.add(a.rowsOf(a.of, piece{chunk: p.chunk, to: 1})[0].Clustering, nil)
		a.suffix, a.further = string(suffix), e.take()
	}
	return true
}

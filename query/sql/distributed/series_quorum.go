package distributed

import (
	"context"
	"math"
	"slices"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file lets one replica compute a page of a series table at consistency levels that need several. The others
// gather the same page and add up its rows' hashes. Whatever differs is read again by the coordinator, which merges and
// repairs it. That is usually the newest points of some series, whose writes were under way.

var (
	// tailRows is about how many of a series' newest points have a sum of their own.
	tailRows      = sizes.Vary("distributed.tailRows", 128, 1)
	maxRereadRows = 4 * pageRows // of one page; with more, the coordinator reads all of it
)

// pointsRequest asks a replica whether it has the same rows as the sender in a page of the request's task.
type pointsRequest struct {
	Key         []byte // of the only series, or nil
	End         *row.Position
	Ring, Needs uint64 // as in message.Fence
	Total       uint64 // the sender's sum
}

// seriesSums are a replica's sums of one series in a page.
type seriesSums struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // it selects the encoding

	Token     vnodes.Token
	Key       []byte
	Cut       int64
	Old, Tail uint64 // of the header and the points before the tick Cut; of the other points
	OnlyEnd   bool   // nothing is known of the points before Cut
}

// sum adds the hashes of a series' points from a tick on, and counts them too.
func (r *pointsRead) sum(o *oneSeries, since int64) (sum uint64) {
	h := series.NewHasher(o.token, o.key)
	for _, p := range o.pieces {
		r.x.Pace.Rest()
		switch p = r.clipped(p, since, math.MaxInt64); {
		case p.chunk == nil:
			for _, e := range p.rows {
				sum += h.Row(e.Clustering, e.Fragment)
			}
		case p.len() == r.chunk.Rows:
			sum += eval.Must(r.chunk.Sum(h, o.floor))
		default:
			sum += eval.Must(r.chunk.SumOf(h, p.from, p.to, o.floor))
		}
		sum += uint64(p.len())
	}
	return sum
}

// clipped returns the points of a piece from one tick to another. A chunk is left open.
func (r *pointsRead) clipped(p piece, first, last int64) piece {
	if p.chunk != nil {
		eval.Check(r.chunk.Open(p.chunk))
		from, to, err := r.chunk.Between(first, last)
		eval.Check(err)
		p.from = max(p.from, from)
		p.to = max(p.from, min(p.to, to))
	} else if first != math.MinInt64 || last != math.MaxInt64 {
		p.rows = slices.DeleteFunc(slices.Clone(p.rows), func(e row.Entry) bool {
			tick := r.tickOf(e.Clustering)
			return tick < first || tick > last
		})
	}
	return p
}

// totals returns the sum of each series with its header, and of all.
func (r *pointsRead) totals() (each []uint64, all uint64) {
	for _, o := range r.list {
		sum := r.sum(o, math.MinInt64)
		if len(o.header) > 0 {
			var h merkle.Hasher
			h.Partition(o.token, o.key)
			sum += h.Header(o.header)
		}
		each, all = append(each, sum), all+sum
	}
	return each, all
}

// cutOf returns the tick at which the newest points of a series begin.
func (r *pointsRead) cutOf(o *oneSeries) int64 {
	pieces, cut, left := slices.Clone(o.pieces), int64(math.MaxInt64), tailRows
	if o.onlyEnd {
		left = math.MaxInt
	}
	if !r.descending() {
		slices.Reverse(pieces)
	}
	for _, p := range pieces {
		n := min(left, p.len())
		at := p.len() - n
		if r.descending() {
			at = n - 1
		}
		if p.chunk == nil {
			cut = r.tickOf(p.rows[at].Clustering)
		} else {
			eval.Check(r.chunk.Open(p.chunk))
			cut = eval.Must(r.chunk.Times())[p.from+at]
		}
		if left -= n; left == 0 {
			break
		}
	}
	return cut
}

// answerPoints answers a pointsRequest.
func (q *query) answerPoints(ctx context.Context, t *task, req *pointsRequest) *answer {
	eval.Check(q.check(t))
	node := q.Scans[t.Scan]
	r := q.newScan(node, t.Need, sql.ByToken).newPointsRead(ctx, t, req.Key)
	if r == nil {
		eval.Fail(errTask)
	}
	defer r.close()
	defer r.slabs.release()
	if q.Cluster.View().Epoch < req.Needs {
		eval.Failf("this node has a different schema or nodedb version")
	}
	r.end, r.given = req.End, true
	if r.read(req.Ring); r.overflow {
		eval.Failf("this node has many more points in the page")
	}
	each, all := r.totals()
	a := &answer{Same: all == req.Total}
	for i := 0; i < len(r.list) && !a.Same; i++ {
		o := r.list[i]
		cut := r.cutOf(o)
		tail := r.sum(o, cut)
		a.Series = append(a.Series, seriesSums{Token: o.token, Key: o.key, Cut: cut, Old: each[i] - tail, Tail: tail, OnlyEnd: o.onlyEnd})
	}
	return a
}

// wholly is in place of a tick from which on a series differs: its header may differ too.
const wholly = math.MinInt64

// reconcile makes the page what a read at the query's consistency level gives, or reports false.
func (r *pointsRead) reconcile(q *quorum, t *task) bool {
	table, ring := r.node.Table, q.view.Ring.Epoch()
	each, all := r.totals()
	req := r.newRequest()
	req.Task, req.Points = t, &pointsRequest{
		Key: r.key, End: r.end, Total: all, Ring: ring, Needs: max(ring, table.Epoch, q.view.Horizons.Of(table.Storage).Needs()),
	}
	var others [][]seriesSums
	confirmed := false
	idle(r.ctx, func() {
		confirmed = r.poll(r.ctx, q, eval.Must(msgpack.Marshal(req)), false, func(reply *sumsReply) {
			if !reply.answer.Same {
				others = append(others, reply.answer.Series)
			}
		})
	})
	switch {
	case !confirmed:
		r.compared.Unconfirmed.Add(1)
		r.stats.Unconfirmed.Add(1)
		return false
	case len(others) == 0:
		r.compared.Agreed.Add(1)
		r.stats.Agreed.Add(1)
		return fault.QuorumColumns.Take()
	}
	r.compared.Differed.Add(1)
	r.stats.Differed.Add(1)
	differing, rows := r.differences(each, others), 0
	for _, o := range r.list {
		if since, differs := differing[o]; differs {
			if !r.reread(o, since) {
				return false
			}
			if rows += o.reread.N; rows > maxRereadRows {
				return false
			}
		}
	}
	return true
}

// differences returns the tick from which on each series differs from that of some other replica. It adds the series
// that only others have to the page.
func (r *pointsRead) differences(each []uint64, others [][]seriesSums) map[*oneSeries]int64 {
	differing, places := map[*oneSeries]int64{}, map[string]int{}
	note := func(o *oneSeries, since int64) {
		if earlier, ok := differing[o]; !ok || since < earlier {
			differing[o] = since
		}
	}
	for i, o := range r.list {
		places[string(o.key)] = i
	}
	for _, list := range others {
		theirs := map[*oneSeries]bool{}
		for _, s := range list {
			i, known := places[string(s.Key)]
			if !known {
				i, places[string(s.Key)] = len(r.list), len(r.list)
				r.list, each = append(r.list, &oneSeries{token: s.Token, key: s.Key}), append(each, 0)
			}
			o := r.list[i]
			if theirs[o] = true; each[i] == s.Old+s.Tail {
				continue
			}
			cut := s.Cut
			if o.onlyEnd {
				cut = min(cut, r.cutOf(o))
			}
			if s.OnlyEnd != o.onlyEnd || o.onlyEnd && r.End.Oldest || each[i]-r.sum(o, cut) != s.Old {
				cut = wholly
			}
			note(o, cut)
		}
		for _, o := range r.list {
			if !theirs[o] {
				note(o, wholly)
			}
		}
	}
	slices.SortFunc(r.list, func(a, b *oneSeries) int { return compareSeries(a.token, a.key, b.token, b.key) })
	return differing
}

// reread replaces a series' points from a tick on by what the coordinator reads. It reports false if those would reach
// beyond the page, or are too many.
func (r *pointsRead) reread(o *oneSeries, since int64) bool {
	table := r.node.Table
	if table.Clustering[0].Type.Kind == types.Timeuuid {
		since = wholly
	}
	older, newer := r.after, r.end
	if r.descending() {
		older, newer = newer, older
	}
	if within(newer, o) || within(older, o) && (since == wholly || since <= r.tickOf(older.Clustering)) {
		return false
	}
	values := eval.Must(table.SplitPartitionKey(nil, o.key))
	first := max(since, r.First)
	bounded := first != math.MinInt64 || r.Last != math.MaxInt64
	if bounded {
		values = append(values, types.AppendInt64(nil, first), types.AppendInt64(nil, r.Last))
	}
	read, more := r.scan.read(r.ctx, r.scans, r.planOf(r.selectors(), r.node.BySeries(bounded)), values, nil)
	o.reread, o.replaced = r.numbered(read), since == wholly
	pieces := o.pieces
	o.pieces = nil
	for i := 0; i < len(pieces) && !o.replaced; i++ {
		if p := r.clipped(pieces[i], math.MinInt64, since-1); p.len() > 0 {
			o.pieces = append(o.pieces, p)
		}
	}
	return more == nil && (o.replaced || !o.onlyEnd || r.counted(o.reread) >= r.End.Rows)
}

// counted returns how many rows have the fields that SeriesRead.End asks for.
func (r *pointsRead) counted(b *eval.Batch) (n int) {
	for i := range b.N {
		if !slices.ContainsFunc(r.Fields, func(f operators.PointField) bool {
			v := b.Cols[f.Index]
			return slices.Contains(r.End.Fields, f.ID) && v.Null[i] ||
				slices.Contains(r.End.Marked, f.ID) && !v.Null[i] && plan.IsStaleMark(v.F[i])
		}) {
			n++
		}
	}
	return n
}

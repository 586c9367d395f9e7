package distributed

import (
	"bytes"
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A span of a sorted index is read in bands, because a replica sorts a band's entries into the table's order. This node's
// own entries say where to cut. They are a sample of the ring's, and any cut gives the right rows.

const (
	// bandGrowth is how much larger each band is than the one before.
	bandGrowth = 4
	// walkShare is the part of a scan's cost after which InOrder gives up.
	walkShare = 4
)

// bandEntries is the size of the largest band.
var bandEntries = sizes.Vary("distributed.bandEntries", 4096, 2)

// cut takes a band of about so many entries from one end of a span. ok is false unless the index is ready.
func (q *query) cut(t plan.Terms, reverse bool, entries int) (band, rest plan.Span, ok bool) {
	node, ok := q.Runner.exec.Cluster().(indexed)
	if !ok || q.buffer != nil && q.buffer.Unindexed(t.Index.Table) {
		return t.Span, plan.Span{}, false
	}
	first, edge, ok := node.Stride(t.Lead(), reverse, entries)
	if ok && q.buffer != nil {
		ownFirst, ownEdge := q.buffer.Stride(t.Index.Table, t.Lead(), reverse, entries)
		first, edge = earlierTerm(first, ownFirst, reverse), earlierTerm(edge, ownEdge, reverse)
	}
	if edge == nil || bytes.Compare(edge, t.From) < 0 || bytes.Compare(edge, t.To) >= 0 {
		return t.Span, plan.Span{}, ok
	}
	// A term with many entries gets a band of its own.
	if alone := bytes.Equal(first, edge); reverse {
		if !alone || !bytes.Equal(t.To, plan.After(edge)) {
			edge = plan.After(edge)
		}
		return plan.Span{From: edge, To: t.To}, plan.Span{From: t.From, To: edge}, ok
	} else if alone && bytes.Equal(t.From, edge) {
		return plan.Span{From: edge, To: plan.After(edge)}, t.Beyond(edge), ok
	}
	return plan.Span{From: t.From, To: edge}, plan.Span{From: edge, To: t.To}, ok
}

// earlierTerm returns the term that a walk meets first. It never meets nil.
func earlierTerm(a, b []byte, reverse bool) []byte {
	if a == nil || b != nil && bytes.Compare(b, a) < 0 != reverse {
		return b
	}
	return a
}

// termTasks returns the first tasks of reads by a sorted index.
func (q *query) termTasks(keys *sql.Keys) (list []task) {
	for _, rest := range keys.Together(bandEntries / 2) {
		for !rest.IsEmpty() {
			band := rest
			if keys.Few == 0 && rest.Parts == nil && keys.MayBeLarge(bandEntries) {
				band.Span, rest.Span, _ = q.cut(rest, false, bandEntries)
			} else {
				rest.Span = plan.Span{}
			}
			list = append(list, task{key: [][]byte{}, terms: &band, few: keys.Few})
		}
	}
	return list
}

// Band implements sql.Cluster.
func (q *query) Band(s *sql.Scan) *sql.Keys { return q.bands[s.Number] }

// InOrder implements sql.Cluster.
func (q *query) InOrder(x *eval.Run, n *sql.InOrder, need eval.Set, yield func(*eval.Batch) bool) {
	var walks []sql.Walk
	if q.locked[n.Scan.Number] == nil {
		walks = n.Walks(x)
	}
	w := &walking{query: q, x: x, n: n, need: need, memory: eval.Account{Run: x}, before: q.rows.Load()}
	defer w.memory.Free()
	if walks == nil || !fault.IndexOrder.Take() || slices.ContainsFunc(walks, w.fails) {
		w.memory.Free()
		w.found = nil
		operators.RowsOf(x, n.Input, need)(yield)
		return
	}
	for _, b := range w.found {
		if !yield(b) {
			return
		}
	}
}

// walking is a run of an InOrder. It keeps its rows, because it may yet give up.
type walking struct {
	*query
	x      *eval.Run
	n      *sql.InOrder
	need   eval.Set
	found  []*eval.Batch
	memory eval.Account
	before int64   // the rows that the query had read
	most   float64 // see affords; 0: not known yet
}

// fails collects the rows of a walk, and reports whether it has given up.
func (w *walking) fails(walk sql.Walk) bool {
	if w.quiet != nil && walk.Wanted > quietRows/2 {
		w.pinNextToo()
	}
	for _, span := range walk.Spans {
		rest, lacking := plan.Terms{Index: walk.Index, Span: span}, walk.Wanted
		for entries := walk.Wanted + walk.Wanted/8 + 1; lacking > 0 && !rest.IsEmpty(); entries *= bandGrowth {
			band, ready := rest, false
			entries = min(entries, bandEntries)
			if band.Span, rest.Span, ready = w.cut(rest, walk.Reverse, entries); !ready || !w.affords(&walk, max(entries, lacking)) {
				return true
			}
			found, ok := w.read(&walk, band, lacking, entries)
			if lacking -= found; !ok {
				return true
			}
		}
		if lacking > 0 && walk.Filters && math.IsInf(walk.Rival, 1) { // it has read every row
			ringScan{w.query, w.n.Scan}.report()
		}
	}
	return false
}

// affords reports whether reading some more rows leaves the walk cheaper than the whole input.
func (w *walking) affords(walk *sql.Walk, more int) bool {
	rows := float64(w.rows.Load() - w.before + int64(more))
	if rows > float64(fewEntries) && w.most == 0 {
		scan := w.ScanCost(walk.Index.Table)
		w.most = 1 + scan/walkShare
		if wanted := float64(walk.Wanted); wanted <= scan { // The wanted rows are no waste, nor is the rest of their last band.
			w.most += wanted + min(wanted, float64(bandEntries))
		}
	}
	return rows <= walk.Rival && rows <= max(float64(fewEntries), w.most) && !w.memory.Tight()
}

// read runs the input for a band, and counts its rows. ok is false if that has become too expensive.
func (w *walking) read(walk *sql.Walk, band plan.Terms, lacking, entries int) (found int, ok bool) {
	keys := &sql.Keys{Index: band.Index.Name, Terms: []plan.Terms{band}, Few: pageRows}
	anyRows := walk.Order == nil || walk.AnyTied && band.IsOneTerm() && len(band.From) < storeapi.MaxTermBytes
	if anyRows {
		keys.Few = entries
	}
	put(&w.bands, w.n.Scan.Number, keys)
	defer delete(w.bands, w.n.Scan.Number)
	for b := range operators.RowsOf(w.x, w.n.Input, w.need) {
		w.memory.Grow(b.Bytes())
		if w.found = append(w.found, b); walk.Extreme == nil {
			found += b.N
		} else if slices.Contains(b.Cols[walk.Extreme.Index].Null, false) {
			found++
		}
		if anyRows && found >= lacking {
			break
		}
		if w.memory.Tight() || found < lacking && !w.affords(walk, 0) {
			return found, false
		}
	}
	return found, true
}

package distributed

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	rowsPerEntry = 16  // are scanned in the time that a row takes by an index
	assumedRow   = 128 // bytes of a row, in a table whose partitions have several

	fewWalks        = 2 // around the ring are made whatever the size of the table
	entriesPerRange = 8 // take as long as a read of a range of the ring that finds nothing
)

var (
	fewEntries  = sizes.Vary("distributed.fewEntries", 4096, 4) // are read by an index whatever the size of their table
	probedLeads = sizes.Vary("distributed.probedLeads", 8, 1)   // stand for all of a list
)

// IndexCost implements sql.Cluster. This node's entries are a sample of the ring's.
func (q *query) IndexCost(t *schema.Table, leads []storeapi.Lead) float64 {
	probed := leads[:min(len(leads), probedLeads)]
	key := types.AppendCount(make([]byte, 0, 512), len(leads))
	for _, l := range probed {
		if key = types.AppendElement(types.AppendInt64(key, int64(l.Match.Index)), l.Match.Value); l.Between != nil {
			key = types.AppendElement(types.AppendElement(key, l.Between.Low), l.Between.High)
		}
	}
	return remember(q, &q.shared.costs, string(key), func() float64 {
		if len(leads) != 1 || q.quiet == nil || !isSorted(t, leads[0]) {
			return q.probe(t, probed, len(leads))
		}
		// A query with a watch starts again, and probes, once it has read quietRows. So a wrong guess costs little.
		index := fewEntriesKey(leads[0].Match.Index)
		if guess, ok := q.Reads.Load(index); ok {
			return guess.(float64)
		}
		entries := q.probe(t, probed, 1)
		if entries <= float64(quietRows/2) {
			q.Reads.Store(index, entries)
		}
		return entries
	})
}

// fewEntriesKey is the key, among a statement's Reads, of the few entries that an earlier run has found in an index.
type fewEntriesKey row.StorageID

// KeysOf implements sql.Cluster.
func (q *query) KeysOf(x *eval.Run, s *sql.Scan) *sql.Keys {
	if x.Unbounded { // Keys.First depends on it
		return s.ChooseKeys(x)
	}
	return remember(q, &q.shared.keys, s, func() *sql.Keys { return s.ChooseKeys(x) })
}

// mayScan reports whether ringScan.report lets the query go on. If not, an index is used however many rows it finds.
func (t *terms) mayScan(x *exec.Executor) bool {
	return x.Guardrails().AllowFiltering && t.ScansForbiddenBy == ""
}

// ScanCost implements sql.Cluster.
func (q *query) ScanCost(t *schema.Table) float64 {
	node, ok := q.Runner.exec.Cluster().(indexed)
	if !ok || !q.terms.mayScan(q.exec) {
		return math.Inf(1)
	}
	return remember(q, &q.shared.sizes, t, func() float64 { return rowsOf(node, t) }) / rowsPerEntry
}

// LateConditions implements sql.Cluster.
func (q *query) LateConditions(x *eval.Run, s *sql.Scan) []*eval.Expr {
	return remember(q, &q.shared.late, s.Number, func() []*eval.Expr {
		if q.explaining {
			return nil
		}
		return s.RunSubqueries(x)
	})
}

// remember returns the first value that was computed for a key of one of the maps in q.shared.
func remember[K comparable, V any](q *query, m *map[K]V, key K, compute func() V) V {
	q.shared.Lock()
	value, known := (*m)[key]
	q.shared.Unlock()
	if known {
		return value
	}
	value = compute() // which may read the disk
	q.shared.Lock()
	defer q.shared.Unlock()
	if first, known := (*m)[key]; known {
		return first
	}
	put(m, key, value)
	return value
}

// indexed is a Cluster with local indexes.
type indexed interface {
	systables.Estimator
	Entries(lead storeapi.Lead, most float64) float64
	Stride(lead storeapi.Lead, reverse bool, skip int) (first, next []byte, ok bool)
}

func (q *query) probe(t *schema.Table, sample []storeapi.Lead, all int) float64 {
	node, ok := q.Runner.exec.Cluster().(indexed)
	if !ok {
		return 0
	}
	count := func(most float64) (entries float64) {
		for _, l := range sample {
			entries += min(node.Entries(l, most), math.MaxInt64) * float64(all) / float64(len(sample))
		}
		return entries
	}
	few := float64(fewEntries)
	entries := count(few)
	if all > fewWalks && q.terms.mayScan(q.exec) && !isSorted(t, sample[0]) {
		// Each value is looked for in each range of the ring that has other owners, which a scan reads once.
		if ranges := q.rangesOf(t); ranges > 1 && float64((all-fewWalks)*ranges*entriesPerRange) > q.ScanCost(t) {
			return math.Inf(1)
		}
	}
	if entries <= few || !q.terms.mayScan(q.exec) {
		return entries
	}
	most := q.ScanCost(t)
	if entries >= math.MaxInt64 && most > few {
		entries = count(most)
	}
	if entries > most {
		return math.Inf(1)
	}
	return entries
}

func isSorted(t *schema.Table, l storeapi.Lead) bool {
	return slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Sorted && x.Storage == l.Match.Index })
}

// rangesOf counts the reads that it takes to go around the ring.
func (q *query) rangesOf(t *schema.Table) (n int) {
	node := q.Runner.exec.Cluster()
	for at := vnodes.MinToken; at < vnodes.MaxToken; n++ {
		at = node.SameOwners(t, at)
	}
	return n
}

// rowsOf estimates the rows of a table on this node.
func rowsOf(node indexed, t *schema.Table) float64 {
	rows, mean, err := node.Estimate(t.Storage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken})
	if err != nil {
		return 0
	}
	if len(t.Clustering) > 0 {
		rows *= max(1, mean/assumedRow)
	}
	return float64(rows)
}

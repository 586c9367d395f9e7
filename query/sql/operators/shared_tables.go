package operators

import (
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// Tables are small inputs of a join that many runs probe at once. Each is hashed once, by the first run that needs it.
// Safe for concurrent use.
type Tables struct {
	mu sync.Mutex
	x  *eval.Run // whose memory they take
}

// NewTables makes none yet. Together they may take what one query may.
func NewTables(p *eval.Pool) *Tables { return &Tables{x: &eval.Run{Pool: p}} }

// Add gives an operator with some rows, which have those of its columns that are needed.
func (t *Tables) Add(rows *eval.Batch, columns eval.Set) Node {
	t.mu.Lock()
	defer t.mu.Unlock()
	(&eval.Account{Run: t.x}).Grow(rows.Bytes())
	return &table{of: t, rows: rows, columns: columns}
}

// Read is Add of an operator's rows.
func (t *Tables) Read(x *eval.Run, n Node, need eval.Set) Node {
	rows, a := &eval.Batch{}, eval.Account{Run: x}
	defer a.Free()
	for b := range RowsOf(x, n, need) {
		rows.Append(b, &a)
	}
	return t.Add(rows, Outputs(n))
}

// Close gives the memory back. REQUIRES: no run probes them any more.
func (t *Tables) Close() { t.x.Close() }

// table is one of Tables.
type table struct {
	of      *Tables
	rows    *eval.Batch
	columns eval.Set
	hashed  []*hashTable // guarded by of.mu; which keys it is probed by depends on the order of joins
}

// Shape implements Node.
func (t *table) Shape() Shape { return Shape{Name: "Table", Makes: t.columns} }

// Rows implements Node.
func (t *table) Rows(_ *eval.Run, _ eval.Set, yield func(*eval.Batch) bool) { t.rows.EachPiece(yield) }

func (t *table) hashedFor(x *eval.Run, m matching) *hashTable {
	t.of.mu.Lock()
	defer t.of.mu.Unlock()
	for _, h := range t.hashed {
		if slices.EqualFunc(h.by, m.build, (*eval.Expr).Equal) {
			return h
		}
	}
	a := &eval.Account{Run: t.of.x}
	a.Run.Pace = x.Pace
	defer a.Free() // of one that has failed
	t.hashed = append(t.hashed, hashRows(x, t.rows, m, a))
	a.Held = 0
	return t.hashed[len(t.hashed)-1]
}

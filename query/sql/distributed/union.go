package distributed

import (
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// seenKeyBytes is the memory of an entry in a set of keys, beside the key.
const seenKeyBytes = 48

// union returns the rows of a scan that several kinds of reads find together. They are reduced as one page, after the
// duplicates are gone.
func (q *query) union(node *sql.Scan, members []*sql.Keys) operators.Node {
	plain, key := node.Unreduced()
	give := func(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
		need = need.Or(eval.ColumnsOf(key...))
		todo, where := make([][]task, len(members)), make([]sql.Restriction, len(members))
		for i, keys := range members { // If a member requires a snapshot, the query starts again before it has read.
			todo[i], where[i] = q.lookupTasks(x, plain, keys)
		}
		seen := seenRows{key: key, keys: map[string]bool{}, memory: eval.Account{Run: x}}
		defer seen.memory.Free()
		describe := func(t *task) { t.Scan, t.Need = node.Number, need }
		for i := range members {
			fresh := func(b *eval.Batch) bool {
				b = seen.without(b, i+1 < len(members))
				return b.N == 0 || yield(b)
			}
			take := func(_ *task, o *outcome) bool { return o.give(fresh) }
			if !q.newScan(plain, need, where[i]).each(x, todo[i], describe, take) {
				return
			}
		}
	}
	reduction := sql.Reduction{Group: node.Group, Best: node.Best} // Having requires the table's order.
	return reduction.Reduce(&operators.Feed{Columns: operators.Outputs(plain), Give: give})
}

// seenRows is a set of primary keys.
type seenRows struct {
	key    []*eval.Expr
	keys   map[string]bool
	memory eval.Account
}

// without returns the rows of a batch that are not in the set. With add, they join it.
func (s *seenRows) without(b *eval.Batch, add bool) *eval.Batch {
	var rows []int32
	var key []byte
	for i := range b.N {
		key = key[:0]
		for _, c := range s.key {
			key = types.AppendElement(key, b.Cols[c.Index].Value(i))
		}
		if s.keys[string(key)] {
			continue
		}
		if rows = append(rows, int32(i)); add {
			s.memory.Grow(seenKeyBytes + len(key))
			s.keys[string(key)] = true
		}
	}
	return b.Pick(rows)
}

package constraints

import (
	"sync"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxFormulas bounds the compiled expressions that a node keeps.
const maxFormulas = 4096

// formulas are the compiled expressions of tables. Safe for concurrent use.
type formulas struct {
	mu       sync.Mutex
	compiled map[formulaID]*plan.Formula
}

type formulaID struct {
	catalog    *schema.Catalog
	table      *schema.Table
	expression *schema.Expression
}

// formula compiles an expression of a table as the value of a column, or for nil of its own type.
func (c Checker) formula(t *schema.Table, e *schema.Expression, as *schema.Column) (*plan.Formula, error) {
	all, names := &c.Node.formulas, c.Schema()
	id := formulaID{names.Catalog, t, e}
	all.mu.Lock()
	defer all.mu.Unlock()
	if f := all.compiled[id]; f != nil {
		return f, nil
	}
	f, err := names.Formula(t, e.SQL(t), as)
	if err != nil {
		return nil, err
	}
	if all.compiled == nil || len(all.compiled) >= maxFormulas {
		all.compiled = map[formulaID]*plan.Formula{}
	}
	all.compiled[id] = f
	return f, nil
}

// evaluate returns the value of an expression for a row, and its type.
func (c Checker) evaluate(r *plan.Row, e *schema.Expression, as *schema.Column) ([]byte, *types.Type, error) {
	f, err := c.formula(r.Table, e, as)
	if err != nil {
		return nil, nil, err
	}
	value, err := f.Eval(r, c.Sources)
	return value, f.Type, err
}

// decode returns the row that has some cells, or nil if it does not exist at a time.
func (ref rowRef) decode(v row.View, now int64) (r *plan.Row, err error) {
	if len(v) == 0 || !v.LiveAt(now) {
		return nil, nil
	}
	r = &plan.Row{Table: ref.table, Token: ref.partition.Token, Key: ref.partition.Key, Cells: v.Index(), Now: now}
	if r.KeyValues, err = ref.table.SplitPartitionKey(nil, ref.partition.Key); err == nil {
		r.Clustering, err = ref.table.SplitClustering(nil, ref.clustering)
	}
	return r, err
}

// claimIn returns the claim that a row with some cells has in a unique index at a time. Its key is nil if it has none.
func (c Checker) claimIn(index *schema.Index, ref rowRef, v row.View, now int64) (claim, error) {
	t, k := ref.table, claim{row: ref, index: index}
	if !index.IsComputed() {
		k.values = index.UniqueValues(t, ref.partition.Key, ref.clustering, v, now)
		k.key = index.ClaimKey(t, k.values)
		return k, nil
	}
	r, err := ref.decode(t.Unreadable().Visible(v), now)
	if r == nil || err != nil {
		return k, err
	}
	shape := index.Shape
	if shape.Where != nil {
		if holds, _, err := c.evaluate(r, shape.Where, plan.Truth); err != nil || len(holds) == 0 || holds[0] == 0 {
			return k, err
		}
	}
	k.values, k.types = make([][]byte, len(shape.Terms)), make([]*types.Type, len(shape.Terms))
	for i := range shape.Terms {
		if k.values[i], k.types[i], err = c.evaluate(r, &shape.Terms[i].Value, nil); err != nil || k.values[i] == nil && !shape.NullsEqual {
			return k, err
		}
	}
	k.key = schema.HashValues(k.values, func(i int) *types.Type { return k.types[i] })
	return k, nil
}

// ClaimKey returns what two rows have in common if they are duplicates in a unique index, or nil if a row claims nothing.
func (c Checker) ClaimKey(t *schema.Table, index *schema.Index, key, clustering []byte, v row.View, now int64) ([]byte, error) {
	k, err := c.claimIn(index, rowRef{t, plan.Partition{Key: key}, clustering}, v, now)
	return k.key, err
}

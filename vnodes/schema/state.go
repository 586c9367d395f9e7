package schema

import (
	"math"

	"github.com/nodedb/nodedb/vnodes"
)

// State is what a table has beside its rows and its CREATE TABLE, and what a copy of it therefore has to be given.
// Sequences are not in the catalog: they are rows under the table's ID, and follow from the largest values in its columns.
type State struct {
	// OldestWindow is the cut-off of a table whose older points are left only as rollups, and otherwise nil. Queries read
	// rollups only before it.
	OldestWindow *int64
	// Splits are the ends of the spans of an ordered table that has been split.
	Splits []vnodes.Boundary
}

// State returns the table's state.
func (t *Table) State() (s State) {
	if t.Has(TraitRollups) && t.Series.Oldest != math.MinInt64 {
		s.OldestWindow = new(t.Series.Oldest)
	}
	if t.Ordered != nil && len(t.Ordered.Spans) > t.Ordered.Shards {
		for _, span := range t.Ordered.Spans.Settled() {
			s.Splits = append(s.Splits, span.Upper())
		}
	}
	return s
}

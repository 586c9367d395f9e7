package exec

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// checkVector refuses a vector with NaN or infinity in an indexed column: no search could find its row.
func (m *mutator) checkVector(col *schema.Column, value []byte) {
	t := m.w.Table
	if plan.Searchable(t, col) && !plan.Finite(value) {
		m.refuse(invalid("The vector for the indexed column %s of %s.%s contains NaN or infinity; write finite numbers, or null",
			col.Name, t.Keyspace, t.Name))
	}
}

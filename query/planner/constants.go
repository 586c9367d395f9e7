package planner

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql"
)

// decide is plan.Schema.Decide. In a table of a schema or database, a constant has SQL's value. In a keyspace it has
// CQL's, and SQL refuses it if the two differ.
func (st *Statement) decide(term plan.Term) []byte {
	if dialect.SQLConstants.On(term.Table) {
		return sql.ValueOf(term, &st.Schema)
	}
	return nil
}

package distributed

import (
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Rewritten reports whether another transaction may have renamed an enum's label in the rows of a table since it was
// planned, or is committing the table's replacement. That transaction commits its rows before its schema, so the changes
// of a prepared draft count.
func Rewritten(shared *schema.Catalog, planned *schema.Table) bool {
	now, exists := shared.TableByStorage(planned.Storage)
	holder := shared.LockOf(planned.Storage)
	if !exists || planned.Holder != "" || holder == "" && now.Epoch == planned.Epoch ||
		!planned.Transactional() || shared.Keyspaces[now.Keyspace].Draft != nil {
		return false
	}
	if d := shared.Draft(holder); d != nil && d.Stage() == schema.DraftPrepared {
		changes, err := schema.DecodeChanges(d.Prepared)
		if err == nil {
			shared, err = shared.Preview(holder, changes)
		}
		if err != nil {
			return true
		}
		now, exists = shared.TableByStorage(planned.Storage)
	}
	return !exists || !schema.KeepsLabels(planned, now)
}

// checkRewritten fails if the query's snapshot, or else its reads so far, may not fit the schema of its plan.
func (q *query) checkRewritten() error {
	for _, s := range q.Scans {
		if t := s.Table; s.Past == nil && Rewritten(q.Runner.exec.Cluster().Catalog(), t) {
			return wire.Errorf(wire.CodeInvalid, "could not serialize access: table %s was dropped, truncated or rewritten "+
				"while it was read. Run the transaction again", t.FullName()).WithState("40001")
		}
	}
	return nil
}

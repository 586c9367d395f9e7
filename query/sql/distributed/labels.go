package distributed

import (
	"slices"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Relabeled reports whether another transaction may have renamed an enum's label in the rows of a table since it was
// planned. That transaction commits its rows before its schema, so the changes of a prepared draft count.
func Relabeled(shared *schema.Catalog, planned *schema.Table) bool {
	now, exists := shared.TableByStorage(planned.Storage)
	holder := shared.LockOf(planned.Storage)
	if !exists || planned.Holder != "" || holder == "" && now.Epoch == planned.Epoch ||
		!slices.ContainsFunc(planned.Columns, (*schema.Column).IsEnum) || shared.Keyspaces[now.Keyspace].Draft != nil {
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
	return exists && !schema.KeepsLabels(planned, now)
}

// checkLabels fails if the query's snapshot, or else its reads so far, may have labels that its plan does not know.
func (q *query) checkLabels() error {
	for _, s := range q.Scans {
		if t := s.Table; s.Past == nil && t.Transactional() && Relabeled(q.whole.Catalog(), t) {
			return wire.Errorf(wire.CodeInvalid, "could not serialize access: a label of an enum of table %s.%s was renamed "+
				"while the table was read. Run the transaction again", t.Keyspace, t.Name).WithState("40001")
		}
	}
	return nil
}

package ddl

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// withPinnedViews returns the catalog after a change, with the views that the engine will rewrite for a new column.
// The script locks those views, so that the rewritten text replaces no other transaction's.
func (s *script) withPinnedViews(ch *schema.Change, next *schema.Catalog) (*schema.Catalog, error) {
	if ch.Op != schema.AlterTable || len(ch.Columns) == 0 || !dialect.FixedViews.In(s.schema.Catalog.Keyspaces[ch.Keyspace]) {
		return next, nil
	}
	after := *s.schema
	after.Catalog = next
	pins, err := sql.PinViews(s.schema, &after)
	if err != nil {
		return nil, err
	}
	for i := range pins.Changes {
		s.addLocks(&pins.Changes[i], next)
	}
	return pins.Schema.Catalog, nil
}

// addRenaming adds the step that renames a column, and those with which views follow it.
func (ch columnChange) addRenaming(step *plan.Plan, to string) (err error) {
	s, after := ch.script, *ch.script.schema
	if after.Catalog, err = applied(s.schema.Catalog, step.Body.(*plan.Change)); err != nil {
		return s.add(step) // it reports the error
	}
	first, last := sql.ColumnRename{Table: ch.table, From: ch.column.Name, To: to}.InViews(s.schema, &after)
	if err := s.replaceViews(first); err != nil {
		return err
	}
	if err := s.add(step); err != nil {
		return err
	}
	return s.replaceViews(last)
}

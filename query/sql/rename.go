package sql

import (
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// CheckFieldRename refuses an ALTER TYPE … RENAME of a field that a view names. A view is stored as text, so it would
// fail afterwards, or read another field once one has the old name.
func CheckFieldRename(ch *schema.Change, s *plan.Schema) error {
	if ch.Op != schema.AlterType || len(ch.Renamed) == 0 {
		return nil
	}
	// A view names a field if it stops working once the field has a name that no query contains.
	trial := *ch
	trial.Renamed = nil
	for _, pair := range ch.Renamed {
		if pair[0] != pair[1] {
			trial.Renamed = append(trial.Renamed, [2]string{pair[0], "\x00" + pair[0]})
		}
	}
	catalog, _, err := s.Catalog.Apply(&trial, s.Catalog.Epoch+1)
	if err != nil {
		return nil //nolint:nilerr // the metadata log reports what is wrong with the change
	}
	renamed := &plan.Schema{Catalog: catalog, System: s.System, CompileFormula: s.CompileFormula}
	for _, keyspace := range slices.Sorted(maps.Keys(catalog.Keyspaces)) {
		for _, view := range slices.Sorted(maps.Keys(catalog.Keyspaces[keyspace].SQLViews)) {
			if !viewWorks(renamed, keyspace, view) && viewWorks(s, keyspace, view) {
				return wire.Errorf(wire.CodeInvalid, "Cannot rename a field of type %s, because view %s reads it by its "+
					"name: drop the view first, and create it again afterwards", catalog.NameOf(ch.Keyspace, ch.Name),
					catalog.NameOf(keyspace, view)).WithState(sqlstate.DependentObjects)
			}
		}
	}
	return nil
}

func viewWorks(s *plan.Schema, keyspace, view string) bool {
	_, err := newBinder("", s, keyspace).stored(s.Catalog.Keyspaces[keyspace], view)
	return err == nil
}

package sql

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// FieldRenameWarnings returns a warning for each view that names a field which an ALTER TYPE … RENAME is about to rename.
// A view is stored as text, so it fails afterwards, or reads another field once one has the old name.
func FieldRenameWarnings(ch *schema.Change, s *plan.Schema) (warnings []string) {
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
		return nil // the metadata log reports what is wrong with the change
	}
	renamed := &plan.Schema{Catalog: catalog, System: s.System, CompileFormula: s.CompileFormula}
	for _, keyspace := range slices.Sorted(maps.Keys(catalog.Keyspaces)) {
		for _, view := range slices.Sorted(maps.Keys(catalog.Keyspaces[keyspace].SQLViews)) {
			if !viewWorks(renamed, keyspace, view) && viewWorks(s, keyspace, view) {
				warnings = append(warnings, fmt.Sprintf("View %s.%s still reads a renamed field of type %s.%s by its old name: "+
					"update its query with CREATE OR REPLACE VIEW", keyspace, view, ch.Keyspace, ch.Name))
			}
		}
	}
	return warnings
}

func viewWorks(s *plan.Schema, keyspace, view string) bool {
	_, err := newBinder("", s, keyspace).stored(s.Catalog.Keyspaces[keyspace], view)
	return err == nil
}

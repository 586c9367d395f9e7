package httpapi

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// HiddenTable is a part of a Table that no statement can name.
type HiddenTable struct {
	Name  string `json:"name" doc:"as the routes for sizes, repair and hot partitions report it"`
	Holds string `json:"holds" doc:"such as: change log"`
}

// purposeOf says what an internal table holds, and for which table if it serves only one. Both results are empty for
// a table that has a user's own rows.
func purposeOf(ks *schema.Keyspace, t *schema.Table) (holds, partOf string) {
	owner, sequence := ks.Owner(t), t.Options.Sequence()
	switch {
	case owner != nil && owner.Has(schema.TraitRollups):
		return "rollups", owner.Name
	case owner != nil:
		return "chunks of large objects", owner.Name
	case sequence != nil && ks.Tables.Get(sequence.Table) != nil:
		return "sequence " + t.Name, sequence.Table
	case sequence == nil && t.HoldsSequences():
		return "numbers of serial and identity columns", ""
	}
	return "", ""
}

func hiddenTablesOf(c *schema.Catalog, t *schema.Table) (list []HiddenTable) {
	add := func(id row.StorageID, holds string) {
		if hidden, ok := c.TableByStorage(id); ok {
			list = append(list, HiddenTable{Name: hidden.Name, Holds: holds})
		}
	}
	for _, x := range t.Indexes.Unique() {
		add(x.Unique.Claims, "unique index "+x.Name)
	}
	for _, x := range t.Indexes.Global() {
		add(x.Storage, "global index "+x.Name)
	}
	for _, f := range t.Constraints.ForeignKeys {
		add(f.References, "foreign key "+f.Name)
	}
	if t.Log != nil {
		add(t.Log.Storage, "change log")
		for _, h := range t.Log.History {
			add(h.Changes, "history")
			add(h.Copy, "history")
		}
	}
	return list
}

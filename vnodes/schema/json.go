package schema

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// The rules of the json type:
//  1. It is the whole type of a regular or static column. It is in no key, index, collection or user type.
//  2. A change that adds such a column has an SQLChange, which holds it back until all members understand it. Without
//     one the type is unknown, as it is to the older releases that apply the same change.
//  3. Types are stored by name, and a user type called json takes that name. So a keyspace cannot have both.

// MarkJSON gives a change that adds a json column its SQLChange.
func (c *Change) MarkJSON(catalog *Catalog) {
	k := catalog.Keyspaces[c.Keyspace]
	if k != nil && slices.ContainsFunc(c.Columns, func(d ColumnDef) bool {
		if d.Type != "json" && d.Type != "jsonb" {
			return false
		}
		t, err := k.Type(d.Type)
		return err == nil && t.Kind == types.JSON
	}) {
		c.SQL()
	}
}

// checkJSON applies the rules to the type of a new column.
func (e *edit) checkJSON(k *Keyspace, column string, t *types.Type) error {
	switch {
	case !t.HasJSON():
		return nil
	case t.Kind != types.JSON:
		return errNestedJSON(column)
	case k.Types["json"] != nil:
		return invalid("Keyspace '%s' has a user type called json, so its tables cannot have columns of the built-in type", k.FullName())
	case e.ch.More.SQL == nil:
		return k.unknownType("json")
	}
	return nil
}

func errNestedJSON(name string) error {
	return invalid("json is not allowed inside collections, tuples and user types: make %s one json column", name)
}

func (k *Keyspace) hasJSON() bool {
	for t := range k.Tables.All() {
		if slices.ContainsFunc(t.Columns, func(c *Column) bool { return c.Type.Kind == types.JSON }) {
			return true
		}
	}
	return false
}

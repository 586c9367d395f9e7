package snapshot

import (
	"maps"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// ForCommands returns a catalog without the marks of work in progress that the commands of release 0.7 cannot decode.
// No backup needs them: it has neither reservations nor the references of foreign keys. The result is only for encoding.
func ForCommands(c *schema.Catalog) *schema.Catalog {
	plain := &schema.Catalog{Epoch: c.Epoch, Highest: c.Highest, Roles: c.Roles, Keyspaces: maps.Clone(c.Keyspaces)}
	for name, stored := range c.Keyspaces {
		k := *stored
		if k.Draft != nil {
			k.Draft = new(*k.Draft)
			k.Draft.Reserved = nil
		}
		for t := range stored.Tables.Having(schema.InTransition) {
			built := *t
			built.Constraints.ForeignKeys = nil
			for _, f := range t.Constraints.ForeignKeys {
				key := *f
				key.Building = false
				built.Constraints.ForeignKeys = append(built.Constraints.ForeignKeys, &key)
			}
			k.Tables = k.Tables.With(&built)
		}
		plain.Keyspaces[name] = &k
	}
	return plain
}

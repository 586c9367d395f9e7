package ddl

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// CheckDropKeyspace refuses CQL's DROP KEYSPACE while a table of another keyspace uses one of its enums or sequences.
// The statement has no CASCADE, with which a user would agree to change that table.
func CheckDropKeyspace(ch *schema.Change, names *plan.Schema) error {
	remaining, _, refusal := names.Catalog.Apply(ch, 0)
	if refusal == nil { // otherwise the change itself reports it
		without := *names
		without.Catalog = remaining
		if t := firstDependent(ch.Keyspace, names, &without); t != nil {
			return wire.Errorf(wire.CodeInvalid, "Cannot drop keyspace %s, because table %s uses one of its "+
				"enums or sequences: change or drop that table first, or use DROP SCHEMA … CASCADE or DROP DATABASE",
				ch.Keyspace, t.FullName()).WithState(dependentObjects)
		}
	}
	return nil
}

// firstDependent returns a table that needs a keyspace, given the schema before and after its drop, or nil.
func firstDependent(keyspace string, before, after *plan.Schema) *schema.Table {
	with, without := &script{Statement: &Statement{}, schema: before}, &script{Statement: &Statement{}, schema: after}
	for _, t := range without.allTables() {
		depends := func(c *schema.Column) bool {
			ofSequence, _ := plan.NamedSequenceOf(t, c)
			enum := c.Enum()
			return ofSequence == keyspace || enum != nil && enum.Keyspace == keyspace
		}
		if slices.ContainsFunc(t.Columns, depends) || without.checkFormulas(t) != nil && with.checkFormulas(t) == nil {
			return t
		}
	}
	return nil
}

package schema

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
)

// Options that are for SQL.
const (
	optionReplicated = "replicated"
	optionBlocks     = "column_blocks"
)

func hasSQLOption(options map[string]string) bool {
	_, replicated := options[optionReplicated]
	_, blocks := options[optionBlocks]
	return replicated || blocks
}

func readReplicated(_, value string) (string, error) {
	if value = strings.ToLower(value); value != "everywhere" && value != "keyspace" {
		return "", badOption("The replicated option must be 'everywhere' or 'keyspace', got '%s'", value)
	}
	return value, nil
}

// Everywhere reports a lookup table: all nodes that hold data hold all of it.
func (o *TableOptions) Everywhere() bool { return o.Extra[optionReplicated] != "" }

// ColumnBlocks reports whether SQL may keep copies of the table's columns. The copies are kept up to date token by
// token, and one token of an ordered table may have any number of partitions.
func (o *TableOptions) ColumnBlocks() bool {
	return o.Extra[optionBlocks] == "" && o.Extra[OptionOrdered] == ""
}

// ReplicationOf gives that of one of the catalog's tables.
func (c *Catalog) ReplicationOf(t *Table, ring *vnodes.Ring) vnodes.Replication {
	if t.Options.Everywhere() {
		return ring.Everywhere()
	}
	rep := c.Keyspaces[t.Keyspace].Replication
	if now := c.byStorage[t.Storage]; now != nil && now.Ordered != nil { // the spans of t itself may be older
		rep.Spans = now.Ordered.Spans
	}
	return rep
}

// Placed gives the keyspaces by name, so that the Replication of each holds for all its Tables: lookup tables come as a keyspace of their own, behind the one that they are of.
// Each ordered table comes as one, too, after all others.
func (c *Catalog) Placed(ring *vnodes.Ring) (all []*Keyspace) {
	for _, name := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		usual, lookups := *c.Keyspaces[name], Keyspace{Name: name, Tables: map[string]*Table{}}
		usual.Tables = withoutOrdered(c.withHidden(usual.Tables))
		for _, t := range usual.Tables {
			if t.Options.Everywhere() {
				lookups.Tables[t.Name] = t
			}
		}
		if all = append(all, &usual); len(lookups.Tables) > 0 {
			usual.Tables, lookups.Replication = maps.Clone(usual.Tables), ring.Everywhere()
			maps.DeleteFunc(usual.Tables, func(_ string, t *Table) bool { return t.Options.Everywhere() })
			all = append(all, &lookups)
		}
	}
	for _, t := range c.OrderedTables() {
		all = append(all, &Keyspace{Name: t.Keyspace, Tables: map[string]*Table{t.Name: t}, Replication: c.ReplicationOf(t, ring)})
	}
	return all
}

func withoutOrdered(tables map[string]*Table) map[string]*Table {
	rest := tables
	for name, t := range tables {
		if t.Ordered == nil {
			continue
		}
		if len(rest) == len(tables) {
			rest = maps.Clone(tables)
		}
		delete(rest, name)
	}
	return rest
}

package schema

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/trie"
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

// ColumnBlocks reports whether SQL may keep copies of the table's columns. Where replicas differ, whole tokens may be
// read again, and one token of an ordered table may have any number of partitions.
func (o *TableOptions) ColumnBlocks() bool {
	return o.Extra[optionBlocks] == "" && o.Extra[OptionOrdered] == ""
}

// ReplicationOf gives that of one of the catalog's tables.
func (c *Catalog) ReplicationOf(t *Table, ring *vnodes.Ring) vnodes.Replication {
	if t.Options.Everywhere() {
		return ring.Everywhere()
	}
	rep := c.Keyspaces[t.Keyspace].Replication
	if now := trie.Get(c.byStorage, t.Storage); now != nil && now.Ordered != nil { // the spans of t itself may be older
		rep.Spans = now.Ordered.Spans
	}
	return rep
}

// Placed gives the keyspaces by name, so that the Replication of each holds for all its Tables: lookup tables come as a keyspace of their own, behind the one that they are of.
// Each ordered table comes as one, too, after all others.
func (c *Catalog) Placed(ring *vnodes.Ring) (all []*Keyspace) {
	for _, name := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		usual, lookups := *c.Keyspaces[name], Keyspace{Name: name}
		for t := range usual.Tables.Having(WithLog | WithIndexes) {
			for _, hidden := range c.hiddenTables(t) {
				usual.put(hidden)
			}
		}
		for t := range usual.Tables.Having(WithSpans | onAllNodes) {
			if usual.remove(t.Name); t.Ordered == nil {
				lookups.put(t)
			}
		}
		if all = append(all, &usual); lookups.Tables.Len() > 0 {
			lookups.Replication = ring.Everywhere()
			all = append(all, &lookups)
		}
	}
	for _, t := range c.OrderedTables() {
		all = append(all, &Keyspace{Name: t.Keyspace, Tables: NewTableSet(t), Replication: c.ReplicationOf(t, ring)})
	}
	return all
}

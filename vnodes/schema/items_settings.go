package schema

import (
	"encoding/json"
	"fmt"
	"slices"
)

// This file applies the settings of DynamoDB's API to statements.

// ItemKeyspace holds the item tables that DynamoDB's API serves.
const ItemKeyspace = "dynamo"

// itemSettings are the members of the option dynamodb that statements depend on.
type itemSettings struct {
	Protected bool `json:"deletion_protection"`
	Streams   []struct {
		Ended int64 `json:"ended"`
	} `json:"streams"`
}

// ServesItems reports whether DynamoDB's API serves the table. It does not serve a copy in another keyspace.
func (t *Table) ServesItems() bool { return t.Keyspace == ItemKeyspace && t.Has(TraitItems) }

func (t *Table) itemSettings() (s itemSettings) {
	if t.ServesItems() {
		_ = json.Unmarshal([]byte(t.Options.Option(OptionDynamoDB)), &s) // a member of a wrong type stays zero
	}
	return s
}

// HasItemStream reports whether the table has an enabled DynamoDB stream.
func (t *Table) HasItemStream() bool {
	streams := t.itemSettings().Streams
	return t.Log != nil && len(streams) > 0 && streams[len(streams)-1].Ended == 0
}

// CheckProtection refuses to drop or truncate an item table with deletion protection, and to truncate one that has a
// stream. The proposer checks this, so the state machine stays that of earlier releases.
func (c *Catalog) CheckProtection(ch *Change) error {
	k := c.Keyspaces[ch.Keyspace]
	if k == nil || k.Name != ItemKeyspace || !slices.Contains([]Op{DropKeyspace, DropTable, TruncateTable}, ch.Op) {
		return nil
	}
	names := []string{ch.Name}
	if ch.Op == DropKeyspace {
		names = k.Tables.Names()
	}
	for _, name := range names {
		if t := k.Tables.Get(name); t != nil && t.itemSettings().Protected {
			return invalid("Table %s.%s is protected against deletion: disable DeletionProtectionEnabled with "+
				"DynamoDB's UpdateTable first", k.Name, name)
		}
	}
	if t := k.Tables.Get(ch.Name); ch.Op == TruncateTable && t != nil && t.HasItemStream() {
		return invalid("%s", t.UnrecordedDeletion())
	}
	return nil
}

// UnrecordedDeletion is the refusal of a statement that would delete items without records in their stream.
func (t *Table) UnrecordedDeletion() string {
	return fmt.Sprintf("The DynamoDB stream of %s would get no records of this deletion, so its consumers would keep the "+
		"items. Use DELETE … RETURNING %s, which records each item, or disable the stream first", t.FullName(), t.PartitionKey[0].Name)
}

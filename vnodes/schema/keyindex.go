package schema

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// A partition key is stored as it was written, so the decimals 1.0 and 1.00 name two partitions. For SQL they are one
// key. SQL's DDL gives such a table a key index: a UNIQUE constraint over the primary key, whose claims go by value.

// KeyIndexSuffix ends the name of a key index.
const KeyIndexSuffix = "_pkey"

// NeedsKeyIndex reports whether a partition key has a decimal without a declared scale.
func NeedsKeyIndex(partitionKey []*Column) bool {
	return slices.ContainsFunc(partitionKey, func(c *Column) bool { return containsKind(c.Type, types.Decimal) && !c.HasLimit() })
}

// IsOverKey reports whether the index is unique, and has exactly the columns of the primary key.
func (x *Index) IsOverKey(t *Table) bool {
	return x.Unique != nil && !x.IsComputed() && len(x.Unique.Columns) == len(t.PartitionKey)+len(t.Clustering) &&
		!slices.ContainsFunc(x.Unique.Columns, func(name string) bool { return t.byName[name].Kind >= Static })
}

// IsKeyIndex reports whether an index is a part of the primary key for SQL, and no object of its own.
func (t *Table) IsKeyIndex(x *Index) bool {
	return x.IsConstraint() && strings.HasSuffix(x.Name, KeyIndexSuffix) && x.IsOverKey(t)
}

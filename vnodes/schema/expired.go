package schema

import "slices"

// freeingTraits are the traits that never read an expired value, or the table at a past time.
var freeingTraits = []Feature{TraitMemory, TraitEverywhere, TraitOrdered, TraitCompact}

// MayFreeExpired reports whether nothing depends on a stored table's expired values. Indexes and views do, because their
// entries are derived from values at any time. Hidden tables and companions follow the rules of their owners.
func (c *Catalog) MayFreeExpired(t *Table) bool {
	for trait := range firstOperation {
		if t.Has(trait) && !slices.Contains(freeingTraits, trait) {
			return false
		}
	}
	if len(t.Indexes) > 0 || len(t.Views) > 0 || t.KeyOrder != 0 || len(t.Constraints.ForeignKeys) > 0 {
		return false
	}
	named, ok := c.Table(t.Keyspace, t.Name)
	return ok && named.Storage == t.Storage && t.Base == nil && t.PartOf == [16]byte{} && !BucketChunks.Fits(t)
}

package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A table owns two sorts of further tables. Claims, index entries, logs and histories are hidden: they are part of its
// definition, and no statement can name them (hiddenTables). A companion has a name and a definition of its own: the
// rollups of a series table, or the chunks of an S3 bucket.
//
// Invariants:
//  1. Table.PartOf of a companion is its owner's ID. A table that is part of one table never becomes part of another,
//     unless it is renamed by itself.
//  2. A companion has the name CompanionName, and the columns that its owner needs. A table with both and without a
//     PartOf counts as the companion, and the next change in its keyspace records that (linkCompanions). So DESCRIBE's
//     output and backups need only CREATE TABLE, and catalogs from before cluster version 16 migrate.
//  3. RENAME, TRUNCATE and DROP of an owner include its companion, in one entry of the metadata log.
//  4. The summaries of a masked column are masked (inheritMasks), and ALTER TABLE of a companion leaves what its owner
//     needs (CheckCompanionChange).

// WithCompanions returns the change with More.Companions set, if it is a change of a table.
func (c *Change) WithCompanions() *Change {
	if !slices.Contains([]Op{CreateTable, AlterTable, DropTable, TruncateTable}, c.Op) {
		return c
	}
	own := *c
	own.More.Companions = true
	return &own
}

// CompanionName returns the name that the table's companion has or will have, or "" if its kind has none.
func (t *Table) CompanionName() string {
	switch {
	case t.Has(TraitRollups):
		return t.Name + "_" + formatSpan(t.Series.Rollup)
	case t.Has(TraitBucket):
		return t.Name + ChunksSuffix
	}
	return ""
}

// CompanionNameAs returns CompanionName as it would be if the table had another name.
func (t *Table) CompanionNameAs(name string) string {
	return name + strings.TrimPrefix(t.CompanionName(), t.Name)
}

// Companion returns the companion of one of the keyspace's tables. It returns nil if there is none yet.
func (k *Keyspace) Companion(t *Table) *Table {
	if c := k.Tables.Get(t.CompanionName()); c != nil && t.Owns(c) {
		return c
	}
	return nil
}

// Owns reports whether another table is the table's companion.
func (t *Table) Owns(c *Table) bool {
	switch {
	case c.PartOf != t.ID && c.PartOf != [16]byte{}, c.Keyspace != t.Keyspace, c.Name != t.CompanionName():
		return false
	case t.Series != nil:
		return RollupPair{t, c}.fits()
	}
	return BucketChunks.Fits(c)
}

// Owner returns the table whose companion c is, or nil.
func (k *Keyspace) Owner(c *Table) *Table {
	if t := k.ownerOfName(c.Name); t != nil && t.Owns(c) {
		return t
	}
	return nil
}

// ownerOfName returns the table whose CompanionName is name, or nil.
func (k *Keyspace) ownerOfName(name string) *Table {
	for _, owner := range []string{strings.TrimSuffix(name, ChunksSuffix), name[:max(0, strings.LastIndexByte(name, '_'))]} {
		if t := k.Tables.Get(owner); t != nil && t.CompanionName() == name {
			return t
		}
	}
	return nil
}

// ReservedBy returns the table whose companion has a name, or will have it. It returns nil if another table has the name.
func (k *Keyspace) ReservedBy(name string) *Table {
	if c := k.Tables.Get(name); c != nil {
		return k.Owner(c)
	}
	return k.ownerOfName(name)
}

// companions returns a table's companion, and that one's in turn. Each has a longer name, so the list ends.
func (k *Keyspace) companions(t *Table) (list []*Table) {
	for c := k.Companion(t); c != nil; c = k.Companion(c) {
		list = append(list, c)
	}
	return list
}

// WithCompanions adds their companions to some of the catalog's tables. The result is sorted by name.
func (c *Catalog) WithCompanions(tables []*Table) []*Table {
	all := slices.Clone(tables)
	for _, t := range tables {
		all = append(all, c.Keyspaces[t.Keyspace].companions(t)...)
	}
	slices.SortFunc(all, func(a, b *Table) int {
		return cmp.Or(strings.Compare(a.Keyspace, b.Keyspace), strings.Compare(a.Name, b.Name))
	})
	return slices.Compact(all)
}

// WentWithBucket reports whether a name is that of the chunks of a bucket that is no longer there. Earlier releases
// required a second statement to drop or rename the chunks, and that statement still succeeds.
func (k *Keyspace) WentWithBucket(name string) bool {
	bucket, isChunks := strings.CutSuffix(name, ChunksSuffix)
	return isChunks && k.Tables.Get(name) == nil && k.Tables.Get(bucket) == nil
}

// MovedWithBucket is WentWithBucket for chunks that now have another name.
func (k *Keyspace) MovedWithBucket(name, to string) bool {
	return k.WentWithBucket(name) && k.Tables.Get(to) != nil && k.Owner(k.Tables.Get(to)) != nil
}

// holds says what a table's companion holds.
func (t *Table) holds() string {
	if t.Series != nil {
		return "the rollups of " + t.FullName()
	}
	return "the chunks of the S3 bucket " + t.FullName()
}

// CompanionWarning says how a change that led from c to next has come between an owner and its companion, or returns "".
func (c *Catalog) CompanionWarning(ch *Change, next *Catalog) string {
	before, after := c.Keyspaces[ch.Keyspace], next.Keyspaces[ch.Keyspace]
	if before == nil || after == nil || !ch.WithCompanions().More.Companions {
		return ""
	}
	if was := before.Tables.Get(ch.Name); was != nil && before.Owner(was) != nil {
		owner := before.Owner(was)
		if ch.Op == DropTable && before.outlivesDrop(was) {
			return fmt.Sprintf("Table %s was not dropped: it came with the RENAME of %s, and is dropped together with that bucket.",
				ch.Name, owner.Name)
		}
		if now := after.Tables.Get(ch.Name); now == nil || now.Storage != was.Storage {
			return fmt.Sprintf("Table %s held %s, which now lacks them. DROP, TRUNCATE and RENAME of %s include both tables.",
				ch.Name, owner.holds(), owner.Name)
		}
		if text := owner.restrictedBy(was, after.Tables.Get(ch.Name)); text != "" {
			return text
		}
	}
	name := cmp.Or(ch.sql().RenameTo, ch.Name)
	for _, owner := range []*Table{after.Tables.Get(name), after.ownerOfName(name)} {
		if owner == nil || after.Tables.Get(owner.CompanionName()) == nil || after.Companion(owner) != nil {
			continue
		}
		effect := "the bucket can store only small objects"
		if owner.Series != nil {
			effect = "no points of " + owner.Name + " expire"
		}
		return fmt.Sprintf("The name %s is needed for %s, but another table has it. Until that table is renamed or dropped, %s.",
			owner.CompanionName(), owner.holds(), effect)
	}
	return ""
}

package schema

import (
	"crypto/sha256"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/trie"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// ClassGlobal is the class of an index whose entries are partitioned by the indexed value. It requires protocol
// version 14. coordinator/index/DESIGN.md describes how such an index is written and read.
const ClassGlobal = "global"

const (
	// entryKeyBytes is the length of an EntryKey. Two values with one key only cost each other's lookups some reads.
	entryKeyBytes = 16
	// entryGCGrace bounds the gc_grace_seconds of entries. A stale entry that comes back does no harm.
	entryGCGrace = 3600
)

// IsGlobal reports whether the index is of ClassGlobal.
func (x *Index) IsGlobal() bool { return x.Using == ClassGlobal }

// Global returns the global indexes, by name.
func (all Indexes) Global() (list []*Index) {
	for _, x := range all {
		if x.IsGlobal() {
			list = append(list, x)
		}
	}
	return list
}

// EntriesTable returns the hidden table of a global index. A partition has the entries of one value, in the order of t's
// rows. It is replicated, repaired and purged like t, but no statement can name it, and backups leave it out.
func (x *Index) EntriesTable(t *Table) *Table {
	entries := &Table{
		Keyspace: t.Keyspace, Name: x.Name + "$entries", Storage: x.Storage, Epoch: t.Epoch, place: t.place,
		ID:           t.hiddenID(x.Storage),
		PartitionKey: []*Column{{Name: "value", Kind: PartitionKey, Type: types.BlobType}},
		Clustering: []*Column{
			{Name: "token", Kind: Clustering, Type: types.BigintType},
			{Name: "partition", Kind: Clustering, Position: 1, Type: types.BlobType},
			{Name: "clustering", Kind: Clustering, Position: 2, Type: types.BlobType},
		},
		NextColumn: row.Marker + 1,
		Options:    TableOptions{GCGraceSeconds: min(t.Options.GCGraceSeconds, entryGCGrace)},
	}
	return entries.Index()
}

// hiddenTables returns the tables of t's change log, of the claims and entries of its indexes, and of its references.
func (c *Catalog) hiddenTables(t *Table) (list []*Table) {
	for _, id := range t.Log.storages() {
		list = append(list, trie.Get(c.byStorage, id))
	}
	for _, x := range t.Indexes {
		switch {
		case x.Unique != nil:
			list = append(list, trie.Get(c.byStorage, x.Unique.Claims))
		case x.IsGlobal():
			list = append(list, trie.Get(c.byStorage, x.Storage))
		}
	}
	for _, f := range t.Constraints.ForeignKeys {
		list = append(list, trie.Get(c.byStorage, f.References))
	}
	return list
}

// IsInternal reports whether nodedb keeps a stored table for itself: a hidden table, or one in an internal keyspace.
// Lists for people leave such tables out, unless the user asks for them.
func (c *Catalog) IsInternal(t *Table) bool {
	if t.View != nil {
		return false
	}
	named, ok := c.Table(t.Keyspace, t.Name)
	return !ok || named.Storage != t.Storage || IsInternalKeyspace(t.Keyspace)
}

// EntryKey returns the partition key of a value's entries in a global index: the start of the SHA-256 of its encoding
// as a clustering key. So values that are equal, such as 1.0 and 1.00, have one key, and values of any size fit.
func (x *Index) EntryKey(t *Table, value []byte) []byte {
	term, err := t.byName[x.Column].Type.AppendKey(nil, value, false)
	if err != nil {
		term = value
	}
	sum := sha256.Sum256(term)
	return sum[:entryKeyBytes]
}

// EntryKeyOf returns the EntryKey that a row, or a fragment of one, requires at a time (unix seconds), or nil. Cells
// that a dropped column hides count too, because they may come back without a write.
func (x *Index) EntryKeyOf(t *Table, key, clustering []byte, v row.View, now int64) []byte {
	r := storedRow{t: t, key: key, clustering: clustering, cells: v.Index(), now: now}
	value := r.value(t.byName[x.Column])
	if value == nil || !r.cells.LiveAt(now) {
		return nil
	}
	return x.EntryKey(t, value)
}

// checkGlobal refuses what a global index cannot be on.
func (x *Index) checkGlobal(t *Table) error {
	c, ok := t.Column(x.Column)
	switch err := t.Supports(FeatureGlobalIndex); {
	case err != nil:
		return about(x.Column, err)
	case !ok:
		return nil
	case c.Kind == Static:
		return about(c.Name, invalid("Global indexes are not supported on static columns such as %s: use a local index", c.Name))
	case len(c.Type.Elems) > 0:
		return about(c.Name, invalid("Global indexes are not supported on column %s of type %s: use a local index", c.Name, c.Type))
	case len(x.Options) > 0:
		return about(c.Name, invalid("A global index has no options"))
	}
	return nil
}

// alterGlobal is a step of ALTER TABLE. It takes the report of a finished build, and refuses an option that the table's
// global indexes rule out.
func (e *edit) alterGlobal(_ *Keyspace, t tableBuilder) error {
	report := e.ch.txn().Advance
	for _, x := range t.Indexes.Global() {
		if err := t.Supports(FeatureGlobalIndex); err != nil {
			return invalid("%v: drop the index %s first", err, x.Name)
		}
		if report == nil || report.Claims != x.Storage || !x.Building {
			continue
		}
		t.Indexes = slices.DeleteFunc(slices.Clone(t.Indexes), func(o *Index) bool { return o == x })
		if report.Stage == UniqueReady {
			built := *x
			built.Building = false
			t.Indexes = t.withIndexes(t.Epoch, append(t.Indexes, &built)).Indexes
		}
	}
	return nil
}

// building returns the names of the global indexes that are being built.
func (all Indexes) building() (names []string) {
	for _, x := range all {
		if x.Building {
			names = append(names, x.Name)
		}
	}
	return names
}

func (r *reader) building(t *Table, names []string) {
	for _, x := range t.Indexes.Global() {
		x.Building = slices.Contains(names, x.Name)
	}
	if !slices.Equal(t.Indexes.building(), names) {
		r.fail("global indexes of " + t.Name)
	}
}

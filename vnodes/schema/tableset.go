package schema

import (
	"cmp"
	"iter"
	"math/bits"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/trie"
)

// TableSet is the tables of a keyspace, by name. It is immutable, and its versions share what they have in common. The
// zero value is empty.
type TableSet struct{ byName trie.Map[string, *Table] }

// Mark is a property by which tables are found without a look at the others. Marks can be combined with |.
type Mark uint32

// versionMarks are the low bits of a table's marks. The one at Table.version is set.
const versionMarks = 1<<(catalogVersion+1) - 1

// The marks.
const (
	WithViews Mark = (versionMarks + 1) << iota
	WithIndexes
	WithGlobalIndex
	WithLog
	WithSpans
	WithSeries
	WithTablespace
	WithForeignKeys
	WithSerial // it may have a serial or identity column
	// InTransition marks a table that is becoming transactional, or whose change log or index is not ready yet
	// or is provisional.
	InTransition
	mayOwnCompanion
	withChunkLayout
	linkedToOwner
	onAllNodes
)

func (t *Table) marks() Mark {
	marks := Mark(1) << t.version()
	set := func(mark Mark, has bool) {
		if has {
			marks |= mark
		}
	}
	set(WithViews, len(t.Views) > 0)
	set(WithForeignKeys, len(t.Constraints.ForeignKeys) > 0)
	set(WithSerial, slices.ContainsFunc(t.Columns, hasSequence))
	set(WithLog, t.Log != nil)
	set(WithSpans, t.Ordered != nil)
	set(WithSeries, t.Series != nil)
	set(WithTablespace, hasTablespaceOption(t.Options.Extra))
	set(InTransition, t.MigratingSince != 0 || t.Provisional || t.Log != nil && t.Log.Starting)
	set(InTransition, t.Constraints.BuildingKey() != nil)
	set(mayOwnCompanion, t.CompanionName() != "")
	set(withChunkLayout, BucketChunks.Fits(t))
	set(linkedToOwner, t.PartOf != [16]byte{})
	set(onAllNodes, t.Options.Everywhere())
	for _, x := range t.Indexes {
		marks |= WithIndexes
		set(WithGlobalIndex, x.IsGlobal())
		set(InTransition, x.Building || x.Unique != nil && x.Unique.Stage != UniqueReady)
	}
	return marks
}

// NewTableSet returns the set of some tables.
func NewTableSet(tables ...*Table) (s TableSet) {
	for _, t := range tables {
		s = s.With(t)
	}
	return s
}

// Get returns the table with a name, or nil.
func (s TableSet) Get(name string) *Table { return trie.Get(s.byName, name) }

// Len returns the number of tables.
func (s TableSet) Len() int { return trie.Len(s.byName) }

// All yields the tables in no order.
func (s TableSet) All() iter.Seq[*Table] { return trie.Values(s.byName) }

// Having yields the tables with one of some marks, in no order.
func (s TableSet) Having(marks Mark) iter.Seq[*Table] { return trie.Having(s.byName, uint32(marks)) }

// Sorted returns the tables by name.
func (s TableSet) Sorted() []*Table { return sortTables(s.All()) }

// Names returns the names of the tables, sorted.
func (s TableSet) Names() []string {
	names := make([]string, 0, s.Len())
	for t := range s.All() {
		names = append(names, t.Name)
	}
	slices.Sort(names)
	return names
}

// With returns the set in which t has replaced the table with its name, if any. REQUIRES: t no longer changes.
func (s TableSet) With(t *Table) TableSet {
	return TableSet{trie.With(s.byName, t.Name, t, uint32(t.marks()))}
}

// Without returns the set without the table that has a name.
func (s TableSet) Without(name string) TableSet { return TableSet{trie.Without(s.byName, name)} }

func (s TableSet) marks() Mark { return Mark(trie.Marks(s.byName)) }

// version returns the highest Table.version in the set, and at least 1.
func (s TableSet) version() byte { return byte(bits.Len32(uint32(s.marks()&versionMarks)|2) - 1) }

// put adds or replaces a table. REQUIRES: no catalog has the keyspace yet.
func (k *Keyspace) put(t *Table) { k.Tables = k.Tables.With(t) }

// remove is the opposite of put.
func (k *Keyspace) remove(name string) { k.Tables = k.Tables.Without(name) }

// Having returns the tables with one of some marks, by keyspace and name.
func (c *Catalog) Having(marks Mark) []*Table {
	if c.lacks&marks == marks {
		return nil
	}
	return sortTables(func(yield func(*Table) bool) {
		for _, k := range c.Keyspaces {
			if k.Tables.marks()&marks == 0 {
				continue
			}
			for t := range k.Tables.Having(marks) {
				if !yield(t) {
					return
				}
			}
		}
	})
}

func sortTables(tables iter.Seq[*Table]) []*Table {
	return slices.SortedFunc(tables, func(a, b *Table) int {
		return cmp.Or(strings.Compare(a.Keyspace, b.Keyspace), strings.Compare(a.Name, b.Name))
	})
}

// TableCount returns the number of tables in all keyspaces.
func (c *Catalog) TableCount() (n int) {
	for _, k := range c.Keyspaces {
		n += k.Tables.Len()
	}
	return n
}

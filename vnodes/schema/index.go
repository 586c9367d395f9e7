package schema

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// IndexTarget says which part of a column's values an index is about. Only append to this list: it is stored.
type IndexTarget uint8

const (
	IndexValue   IndexTarget = iota // the value of a column that is no collection
	IndexValues                     // each element of a collection, of a map each value
	IndexKeys                       // each key of a map
	IndexEntries                    // each key of a map with its value
	IndexFull                       // a frozen collection as a whole
)

var targetNames = [...]string{"", "values", "keys", "entries", "full"}

// String is the function that CREATE INDEX names it by; "" of a plain value.
func (t IndexTarget) String() string { return targetNames[t] }

// Classes of CREATE CUSTOM INDEX, by their full names. "" is the index that CREATE INDEX makes.
const (
	ClassSAI  = "org.apache.cassandra.index.sai.StorageAttachedIndex"
	ClassSASI = "org.apache.cassandra.index.sasi.SASIIndex"
)

// OptionDuplicate is the only option of a plain index. SQL allows several indexes on a column, and it numbers them.
const OptionDuplicate = "duplicate"

// Index is one version of an index. Immutable. All are kept alike; its class says which queries need no ALLOW FILTERING.
// Versions of a table share an index, so the methods that need its columns take the table as an argument.
type Index struct {
	Name    string        // unique in the keyspace
	Storage row.StorageID // of its entries: from the same numbers as tables' ids, and new after TRUNCATE, too
	Column  string        // has its name as long as the index is there
	Target  IndexTarget
	Using   string            // the class as it was written; "" without
	Options map[string]string // as they were written
	Unique  *Unique           // nil: values may repeat
	Shape   *Shape            // nil: the other members say it all
	Sorted  bool              // its entries have all its terms: see sorted.go
	// Building says of a global index that older rows may lack their entries. Writes obey it; reads don't use it.
	Building bool
}

// Indexes are the indexes of one table, sorted by name.
type Indexes []*Index

// Class is what an index was made as: "", ClassSAI, ClassSASI or ClassGlobal.
func (x *Index) Class() string {
	class, _ := IndexClass(x.Using)
	return class
}

// IndexClass finds a class by what USING says; false: there is none of that name.
func IndexClass(using string) (class string, ok bool) {
	switch strings.ToLower(using) {
	case "", "legacy_local_table":
		return "", true
	case "sai", "storageattachedindex", strings.ToLower(ClassSAI):
		return ClassSAI, true
	case "sasiindex", strings.ToLower(ClassSASI):
		return ClassSASI, true
	case ClassGlobal:
		return ClassGlobal, true
	}
	return "", false
}

// Index finds an index of the keyspace by its name, and its table.
func (k *Keyspace) Index(name string) (*Table, *Index) {
	for t := range k.Tables.Having(WithIndexes) {
		for _, x := range t.Indexes {
			if x.Name == name {
				return t, x
			}
		}
	}
	return nil, nil
}

// indexesOn are the names of the indexes on a column.
func (t tableBuilder) indexesOn(column string) string {
	var list []string
	for _, x := range t.Indexes {
		if x.covers(column) {
			list = append(list, x.Name)
		}
	}
	return strings.Join(list, ", ")
}

// On is the target as CREATE INDEX has it: v, or keys(m).
func (x *Index) On() string {
	if x.Unique != nil {
		return quoted(x.Unique.Columns)
	}
	column := types.QuoteName(x.Column)
	if x.Target == IndexValue {
		return column
	}
	return x.Target.String() + "(" + column + ")"
}

// Create is the CREATE INDEX statement, as DESCRIBE prints it.
func (x *Index) Create(t *Table) string {
	if x.Shape != nil {
		return x.createShaped(t)
	}
	var b strings.Builder
	b.WriteString("CREATE ")
	if x.Using != "" && !x.IsGlobal() {
		b.WriteString("CUSTOM ")
	}
	if x.Unique != nil {
		b.WriteString("UNIQUE ")
	}
	b.WriteString("INDEX " + types.QuoteName(x.Name) + " ON " + types.QuoteName(t.Keyspace) + "." + types.QuoteName(t.Name) + " (" + x.On() + ")")
	if x.Using != "" {
		b.WriteString(" USING " + types.QuoteString(x.Using))
	}
	if len(x.Options) > 0 {
		b.WriteString(" WITH OPTIONS = " + mapLiteral(x.Options))
	}
	b.WriteString(";")
	return b.String()
}

// withIndexes gives a copy of the table at another epoch that has these indexes.
func (t *Table) withIndexes(epoch uint64, list []*Index) *Table {
	n := t.at(epoch)
	slices.SortFunc(list, func(a, b *Index) int { return strings.Compare(a.Name, b.Name) })
	n.Indexes = list
	return n
}

// IsKept reports whether replicas store entries of the index beside t's rows. For memory tables and vectors they scan
// all rows instead. The entries of a global index are a table of their own.
func (x *Index) IsKept(t *Table) bool {
	c, ok := t.Column(x.Column)
	return x.Sorted || ok && !x.IsGlobal() && c.Type.Kind != types.Vector && !t.Options.Memory && !t.isWholePartitionKey(x.Column)
}

// A partition key is stored as it was written, so the decimals 1.0 and 1.00 name two partitions. For SQL they are one
// key. SQL's DDL gives such a table a key index: a UNIQUE constraint over the primary key, whose claims go by value.

// KeyIndexSuffix ends the name of a key index.
const KeyIndexSuffix = "_pkey"

// NeedsKeyIndex reports whether a partition key has a decimal without a declared scale.
func NeedsKeyIndex(partitionKey []*Column) bool {
	return slices.ContainsFunc(partitionKey, func(c *Column) bool { return containsKind(c.Type, types.Decimal) && !c.HasLimit() })
}

// IsOverKey reports whether the index is unique at all times, and has exactly the columns of the primary key.
func (x *Index) IsOverKey(t *Table) bool {
	return x.Unique != nil && !x.IsComputed() && !x.IsDeferrable() &&
		len(x.Unique.Columns) == len(t.PartitionKey)+len(t.Clustering) &&
		!slices.ContainsFunc(x.Unique.Columns, func(name string) bool { return t.byName[name].Kind >= Static })
}

// IsKeyIndex reports whether an index is a part of the primary key for SQL, and no object of its own.
func (t *Table) IsKeyIndex(x *Index) bool {
	return x.IsConstraint() && strings.HasSuffix(x.Name, KeyIndexSuffix) && x.IsOverKey(t)
}

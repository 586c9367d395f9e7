package model

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Kinds of tables. All have the primary key (p, c).
const (
	Plain   = "plain"   // v int, s set<int>, m map<int, int>, l list<int>; u frozen<pt>, x int and z int STATIC may be added
	Keys    = "keys"    // no other column
	Counter = "counter" // n counter
)

// Table is a table's schema and contents.
type Table struct {
	Keyspace, Name, Kind string
	Storage              int    // changes when the table is created or truncated
	TypeColumn           int    // changes when column u is made, also by a restore or by LIKE
	Everywhere           bool   // it is a lookup table
	Ordered              string // the value of the option ordered, as DESCRIBE shows it; "": it is not ordered
	Clustering           string
	Decimal              bool            // the clustering column is a decimal, which is written as 1.0 and has to be read so
	Columns              []string        // those outside the key
	Has                  map[string]bool // which of Index, MaterializedView, Mask and Check it has
	Rows                 Rows
	Counters             Counters
}

// What a table may have. The mask is on u; indexes, the view and the check are on v.
const (
	Index            = "index"
	GlobalIndex      = "global index"
	VectorIndex      = "vector index"
	MaterializedView = "materialized view"
	Mask             = "mask"
	Check            = "check"
	ChangeLog        = "change log"
	History          = "history"
)

// FullName is KEYSPACE.TABLE.
func (t *Table) FullName() string { return t.Keyspace + "." + t.Name }

// Written is a value of the clustering column as statements write it.
func (t *Table) Written(c int) string {
	if t.Decimal {
		return fmt.Sprint(c, ".0")
	}
	return fmt.Sprint(c)
}

// HasColumn reports whether the table has a column outside its key.
func (t *Table) HasColumn(name string) bool { return slices.Contains(t.Columns, name) }

// Clone returns a copy of the table as it is now.
func (t *Table) Clone(now time.Time) *Table {
	c := *t
	c.Columns, c.Has = slices.Clone(t.Columns), maps.Clone(t.Has)
	c.Rows, c.Counters = t.Rows.Clone(now), t.Counters.Clone()
	return &c
}

// Truncate deletes all rows.
func (t *Table) Truncate(storage int) {
	t.Storage, t.Rows, t.Counters = storage, Rows{Grace: t.Rows.Grace}, Counters{}
}

// Merge adds the rows of a copy.
func (t *Table) Merge(now time.Time, from *Table) {
	t.Rows.Merge(now, &from.Rows)
	t.Counters.Merge(&from.Counters)
}

// MayLose says that any write may have been lost.
func (t *Table) MayLose() {
	t.Rows.MayLose()
	t.Counters.MayLose()
}

// Read returns what a read between two times may see.
func (t *Table) Read(from, to time.Time) View {
	if t.Kind == Counter {
		return t.Counters.Read()
	}
	return t.Rows.Read(from, to)
}

// Type is the user-defined type pt. Its fields are ints, and values use only the first.
type Type struct {
	Fields []string
}

// Keyspace is a keyspace with all that is in it.
type Keyspace struct {
	Name        string
	Replication Replication
	Tables      map[string]*Table
	HasSeries   bool            // it has series tables, which Tables does not list
	Type        Type            // without fields: there is none
	Aggregate   bool            // kept(int), whose INITCOND is a literal of the type, and its functions keep and either
	SQLViews    map[string]bool // by the table that each reads, which may have been dropped
}

// NewKeyspace returns an empty keyspace.
func NewKeyspace(name string, r Replication) *Keyspace {
	return &Keyspace{Name: name, Replication: r, Tables: map[string]*Table{}, SQLViews: map[string]bool{}}
}

// Clone returns a copy of the keyspace as it is now.
func (k *Keyspace) Clone(now time.Time) *Keyspace {
	c := *k
	c.Type.Fields, c.SQLViews, c.Tables = slices.Clone(k.Type.Fields), maps.Clone(k.SQLViews), map[string]*Table{}
	for name, t := range k.Tables {
		c.Tables[name] = t.Clone(now)
	}
	return &c
}

// PlacesTables reports whether the keyspace's replication applies to any table. It doesn't to lookup tables.
func (k *Keyspace) PlacesTables() bool {
	for _, t := range k.Tables {
		if !t.Everywhere {
			return true
		}
	}
	return k.HasSeries
}

// Describe lists what system_schema has to show of the keyspace, one sorted line for each object.
func (k *Keyspace) Describe() (lines []string) {
	add := func(exists bool, format string, args ...any) {
		if exists {
			lines = append(lines, fmt.Sprintf(format, args...))
		}
	}
	add(len(k.Type.Fields) > 0, "type pt %v", k.Type.Fields)
	add(k.Aggregate, "function keep")
	add(k.Aggregate, "function either")
	add(k.Aggregate, "aggregate kept")
	for name, t := range k.Tables {
		add(true, "table %s %d", name, int(t.Rows.Grace.Seconds()))
		for _, column := range append([]string{"p", t.Clustering}, t.Columns...) {
			add(true, "column %s %s", name, column)
		}
		add(t.Has[Index], "index %s_v", name)
		add(t.Has[GlobalIndex], "index %s_g", name)
		add(t.Has[VectorIndex], "index %s_e", name)
		add(t.Has[MaterializedView], "view %s_by_v", name)
		add(t.Has[Mask], "mask %s u", name)
	}
	slices.Sort(lines)
	return lines
}

// Database holds keyspaces by name. A backup is a copy of one.
type Database map[string]*Keyspace

// Clone returns a copy of the database as it is now.
func (d Database) Clone(now time.Time) Database {
	c := Database{}
	for name, k := range d {
		c[name] = k.Clone(now)
	}
	return c
}

// Keyspaces returns all keyspaces, in the order of their names.
func (d Database) Keyspaces() (all []*Keyspace) {
	for _, name := range slices.Sorted(maps.Keys(d)) {
		all = append(all, d[name])
	}
	return all
}

// Tables returns all tables, in the order of their names.
func (d Database) Tables() (all []*Table) {
	for _, k := range d.Keyspaces() {
		for _, name := range slices.Sorted(maps.Keys(k.Tables)) {
			all = append(all, k.Tables[name])
		}
	}
	return all
}

// Table returns a table, or nil.
func (d Database) Table(keyspace, name string) *Table {
	if k := d[keyspace]; k != nil {
		return k.Tables[name]
	}
	return nil
}

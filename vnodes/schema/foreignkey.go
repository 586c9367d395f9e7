package schema

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Action is what a foreign key does to the rows that refer to a value which goes. Only append to this list: it is stored.
type Action uint8

// The actions.
const (
	NoAction Action = iota
	Restrict
	Cascade
	SetNull
	SetDefault
)

// ActionNames are the actions as SQL writes them.
var ActionNames = []string{"NO ACTION", "RESTRICT", "CASCADE", "SET NULL", "SET DEFAULT"}

// ForeignKey is a constraint of the child table. Immutable. The field names are stored.
type ForeignKey struct {
	Name          string
	Columns       []ColumnRef
	Parent        [16]byte // the ID of the table that it refers to
	ParentColumns []ColumnRef
	References    row.StorageID // of its hidden table (ForeignKey.ReferencesTable); new after TRUNCATE

	OnDelete, OnUpdate   Action
	Full                 bool // MATCH FULL
	Deferrable, Deferred bool
	NotValid             bool // older rows may lack their parent

	// Building says that older rows may lack their entries in References.
	Building bool `msgpack:",omitempty"`
}

// ForeignKey returns the foreign key with a name, or nil.
func (c *Constraints) ForeignKey(name string) *ForeignKey {
	if i := slices.IndexFunc(c.ForeignKeys, func(f *ForeignKey) bool { return f.Name == name }); i >= 0 {
		return c.ForeignKeys[i]
	}
	return nil
}

// BuildingKey returns the first foreign key whose references are being built, or nil.
func (c *Constraints) BuildingKey() *ForeignKey {
	if i := slices.IndexFunc(c.ForeignKeys, func(f *ForeignKey) bool { return f.Building }); i >= 0 {
		return c.ForeignKeys[i]
	}
	return nil
}

// ReferencesTable returns the hidden table of a foreign key. A partition lists the rows that refer to one value, with the
// columns of a claim. Like ClaimsTable, it is kept like t, but no statement can name it, and backups leave it out.
func (f *ForeignKey) ReferencesTable(t *Table) *Table {
	references := t.rowPointers(f.Name+"$references", f.References)
	references.Clustering = []*Column{{Name: "row", Kind: Clustering, Type: types.BlobType}}
	return references.Index()
}

// ConstraintStorages returns the ids of the table's claims and references, which its rounds write along with it.
func (t *Table) ConstraintStorages() (ids []row.StorageID) {
	for _, x := range t.Indexes.Unique() {
		ids = append(ids, x.Unique.Claims)
	}
	for _, f := range t.Constraints.ForeignKeys {
		ids = append(ids, f.References)
	}
	return ids
}

func (e *edit) withNewReferences(f *ForeignKey) *ForeignKey {
	fresh := *f
	e.next.Highest++
	fresh.References, fresh.Building = e.next.Highest, false
	return &fresh
}

// Link is a foreign key with the tables and columns that it has in one catalog.
type Link struct {
	*ForeignKey
	Child, Parent *Table
	From, To      []*Column // of Child and of Parent
	// Index is the unique index of Parent over To, or nil if the primary key finds the parent.
	Index *Index
}

// links are the foreign keys of a catalog.
type links struct {
	byReferences map[row.StorageID]*Link
	of, to       map[[16]byte][]*Link // by the ID of the child, and of the parent
	broken       map[row.StorageID]error
}

var noLinks = sync.OnceValue(func() *links { return &links{} })

// link makes links, which follow from the keyspaces, ready to be worked out when they are first needed.
func (c *Catalog) link() {
	if c.links = noLinks; c.lacks&WithForeignKeys == 0 {
		c.links = sync.OnceValue(c.findLinks)
	}
}

func (c *Catalog) findLinks() *links {
	byID := map[[16]byte]*Table{}
	for _, k := range c.Keyspaces {
		for t := range k.Tables.All() {
			byID[t.ID] = t
		}
	}
	all := &links{byReferences: map[row.StorageID]*Link{}, of: map[[16]byte][]*Link{}, to: map[[16]byte][]*Link{},
		broken: map[row.StorageID]error{}}
	for _, t := range c.Having(WithForeignKeys) {
		for _, f := range t.Constraints.ForeignKeys {
			l := &Link{ForeignKey: f, Child: t, Parent: byID[f.Parent], From: t.ColumnsAt(f.Columns)}
			if why := l.resolve(); why != "" {
				all.broken[f.References] = dberr.With(dberr.DependentObjects,
					invalid("constraint %s of table %s requires %s", f.Name, t.FullName(), why))
				continue
			}
			all.byReferences[f.References] = l
			all.of[t.ID], all.to[f.Parent] = append(all.of[t.ID], l), append(all.to[f.Parent], l)
		}
	}
	return all
}

// resolve finds how the parent's rows are looked up, or returns what the foreign key lacks.
func (l *Link) resolve() (lacks string) {
	p := l.Parent
	switch {
	case p == nil:
		return "the table that it refers to: drop the constraint first, or use CASCADE"
	case !p.hasColumns(l.ParentColumns):
		return "a column of table " + p.Name + ": drop the constraint first, or use CASCADE"
	case p.MayGetPlainWrites():
		return "table " + p.Name + " to be transactional"
	case p.Options.DefaultTTL > 0:
		return "that the rows of table " + p.Name + " do not expire"
	}
	var found bool
	l.To = p.ColumnsAt(l.ParentColumns)
	if l.Index, found = p.KeyOver(l.To); !found {
		return fmt.Sprintf("a unique index on %s (%s): drop the constraint first, or use CASCADE", p.Name, sqlNames(l.To))
	}
	return ""
}

// KeyOver returns the unique index that has exactly some columns, in any order, or nil if they are the primary key.
func (t *Table) KeyOver(columns []*Column) (_ *Index, found bool) {
	are := func(others []*Column) bool {
		return len(others) == len(columns) && !slices.ContainsFunc(others, func(c *Column) bool { return !slices.Contains(columns, c) })
	}
	if are(t.Key()) && !NeedsKeyIndex(t.PartitionKey) {
		return nil, true
	}
	for _, x := range t.Indexes.Unique() {
		if !x.IsComputed() && !x.IsDeferrable() && x.Unique.Stage == UniqueReady && are(x.Columns(t)) {
			return x, true
		}
	}
	return nil, are(t.Key())
}

func (c *Catalog) allLinks() *links {
	if c.links == nil {
		return noLinks()
	}
	return c.links()
}

// HasForeignKeys reports whether any table has one.
func (c *Catalog) HasForeignKeys() bool { return c.lacks&WithForeignKeys == 0 }

// LinksOf returns the foreign keys of a table.
func (c *Catalog) LinksOf(t *Table) []*Link { return c.allLinks().of[t.ID] }

// LinksTo returns the foreign keys that refer to a table.
func (c *Catalog) LinksTo(t *Table) []*Link { return c.allLinks().to[t.ID] }

// Link returns the foreign key whose hidden table has an id, or nil.
func (c *Catalog) Link(references row.StorageID) *Link { return c.allLinks().byReferences[references] }

// IsLinked reports whether a table is the child or the parent of a foreign key.
func (c *Catalog) IsLinked(t *Table) bool {
	return c.HasForeignKeys() && len(c.LinksOf(t))+len(c.LinksTo(t)) > 0
}

// Reach returns a table, and those whose rows or references a change of its rows may write.
func (c *Catalog) Reach(t *Table) []*Table {
	tables, spreads := []*Table{t}, []*Table{t}
	has := func(list []*Table, t *Table) bool {
		return slices.ContainsFunc(list, func(o *Table) bool { return o.ID == t.ID })
	}
	for i := 0; i < len(spreads); i++ {
		for _, l := range c.LinksTo(spreads[i]) {
			if !has(tables, l.Child) {
				tables = append(tables, l.Child)
			}
			if max(l.OnDelete, l.OnUpdate) >= Cascade && !has(spreads, l.Child) {
				spreads = append(spreads, l.Child)
			}
		}
	}
	return tables
}

// checkForeignKeys refuses a change that leaves a foreign key without what it refers to.
func (c *Catalog) checkForeignKeys(before *Catalog, ch *Change) error {
	if ch.Op == ChangeDraft && ch.More.Draft.Step == EndDraft || !c.HasForeignKeys() { // a rollback must not fail
		return nil
	}
	if t, ok := before.Table(ch.Keyspace, ch.Name); ok && ch.Op == TruncateTable && !ch.sql().WithChildren {
		for _, l := range before.LinksTo(t) {
			if l.Child != t {
				return dberr.With(dberr.Referenced, invalid("cannot truncate table %s, because table %s refers to it by a "+
					"foreign key: truncate both in one SQL statement, or use TRUNCATE … CASCADE", t.Name, l.Child.Name))
			}
		}
	}
	var first row.StorageID
	for id := range c.allLinks().broken {
		if before.allLinks().broken[id] == nil {
			first = min(cmp.Or(first, id), id)
		}
	}
	return c.allLinks().broken[first]
}

// Definition is the constraint as SQL declares it, given the parent's name.
func (l *Link) Definition(parent string) string {
	return "FOREIGN KEY (" + sqlNames(l.From) + ") REFERENCES " + parent + "(" + sqlNames(l.To) + ")" + when(l.Full, " MATCH FULL") +
		when(l.OnUpdate != NoAction, " ON UPDATE "+ActionNames[l.OnUpdate]) +
		when(l.OnDelete != NoAction, " ON DELETE "+ActionNames[l.OnDelete]) +
		when(l.Deferrable, " DEFERRABLE") + when(l.Deferred, " INITIALLY DEFERRED") + when(l.NotValid, " NOT VALID")
}

// Add returns the SQL statement that adds the foreign key.
func (l *Link) Add() string {
	return "ALTER TABLE " + l.Child.sqlName() + " ADD CONSTRAINT " + QuoteSQL(l.Name) + " " + l.Definition(l.Parent.sqlName()) + ";"
}

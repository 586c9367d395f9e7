package schema

import (
	"slices"
	"strings"
)

// Shape is an index as SQL has declared it, if one column or a list of unique ones does not say it all. Unless the index
// is sorted, its entries are those of its first term, if that is a column. Immutable. The field names are stored.
type Shape struct {
	Terms      []Term
	Where      *Expression `msgpack:",omitempty"`
	Include    []ColumnRef `msgpack:",omitempty"`
	NullsEqual bool        `msgpack:",omitempty"` // NULLS NOT DISTINCT
	Method     string      `msgpack:",omitempty"` // after USING, if it is not btree

	// Of a unique index:
	Primary              bool `msgpack:",omitempty"` // see Table.PrimaryIndex
	Deferrable, Deferred bool `msgpack:",omitempty"`
	ByValue              bool `msgpack:",omitempty"` // the keys of its claims come from HashByValue
}

func (s *Shape) hasVersion13() bool { return s != nil && (s.Primary || s.Deferrable || s.ByValue) }

// IsDeferrable reports whether a SQL transaction may have duplicates in a unique index for a while.
func (x *Index) IsDeferrable() bool { return x.Shape != nil && x.Shape.Deferrable }

// IsByValue reports whether the index has Shape.ByValue.
func (x *Index) IsByValue() bool { return x.Shape != nil && x.Shape.ByValue }

// IsPrimary reports whether the index is its table's PrimaryIndex.
func (x *Index) IsPrimary() bool { return x.Shape != nil && x.Shape.Primary }

// PrimaryIndex returns the unique index that is SQL's primary key of a table with a hidden key, or nil.
func (t *Table) PrimaryIndex() *Index {
	if i := slices.IndexFunc(t.Indexes, (*Index).IsPrimary); i >= 0 {
		return t.Indexes[i]
	}
	return nil
}

// DeclaredKey returns the columns of SQL's primary key, or nil if the table has none.
func (t *Table) DeclaredKey() []*Column {
	if t.HiddenKey() == nil {
		return t.Key()
	}
	if x := t.PrimaryIndex(); x != nil {
		return x.Columns(t)
	}
	return nil
}

// Timing returns the clauses that end the definition of a deferrable constraint.
func (s *Shape) Timing() string {
	return when(s.Deferrable, " DEFERRABLE") + when(s.Deferred, " INITIALLY DEFERRED")
}

// Term is a column or an expression of an index.
type Term struct {
	Value            Expression
	Class            string `msgpack:",omitempty"` // PostgreSQL's operator class, which has no effect
	Desc, NullsFirst bool
}

// Columns returns all that the index depends on, each once.
func (s *Shape) Columns() (refs []ColumnRef) {
	add := func(more []ColumnRef) {
		for _, ref := range more {
			if !slices.Contains(refs, ref) {
				refs = append(refs, ref)
			}
		}
	}
	for _, term := range s.Terms {
		add(term.Value.Columns)
	}
	if s.Where != nil {
		add(s.Where.Columns)
	}
	add(s.Include)
	return refs
}

// In is Expression.In for a shape, which may be nil.
func (s *Shape) In(from, to *Table) *Shape {
	if s == nil {
		return nil
	}
	moved := *s
	moved.Terms, moved.Include = slices.Clone(s.Terms), refsIn(s.Include, from, to)
	for i := range s.Terms {
		moved.Terms[i].Value = s.Terms[i].Value.In(from, to)
	}
	if s.Where != nil {
		moved.Where = new(s.Where.In(from, to))
	}
	return &moved
}

// Fits reports whether a table has all that the shape depends on.
func (s *Shape) Fits(t *Table) bool {
	return len(s.Terms) > 0 && t.hasColumns(s.Include) && (s.Where == nil || s.Where.fits(t)) &&
		!slices.ContainsFunc(s.Terms, func(term Term) bool { return !term.Value.fits(t) })
}

// IsComputed reports whether the values of an index, or the rows that have some, take SQL to work out.
func (s *Shape) IsComputed() bool {
	return s != nil && (s.Where != nil || s.NullsEqual || slices.ContainsFunc(s.Terms, func(term Term) bool { return !term.Value.IsColumn() }))
}

// IsComputed is that of its Shape. Unique.Columns then only lists what the index depends on.
func (x *Index) IsComputed() bool { return x.Shape.IsComputed() }

// Columns returns the columns of an index that is not computed, in its order. Of any other it returns all that it reads.
func (x *Index) Columns(t *Table) (columns []*Column) {
	switch {
	case x.Unique != nil:
		for _, name := range x.Unique.Columns {
			columns = append(columns, t.byName[name])
		}
		return columns
	case x.Shape != nil:
		return t.ColumnsAt(x.Shape.Columns())
	}
	return []*Column{t.byName[x.Column]}
}

// Covers reports whether an index depends on a column.
func (x *Index) Covers(c *Column) bool {
	return x.covers(c.Name) || x.Shape != nil && slices.Contains(x.Shape.Columns(), c.Ref())
}

// takeShape gives a new index a shape, and the column of its entries. An index without one names a column of the partition
// key, which cannot be dropped: see Keeps.
func (x *Index) takeShape(t *Table, s *Shape) error {
	if !s.Fits(t) {
		return invalid("A column of index %s was dropped concurrently", x.Name)
	}
	x.Shape, x.Column, x.Target = s, t.PartitionKey[0].Name, IndexValue
	for _, term := range s.Terms {
		if !term.Value.IsColumn() || s.Method != "" {
			break
		}
		c := t.ColumnAt(term.Value.Columns[0])
		if t.isWholePartitionKey(c.Name) {
			continue
		}
		plain := Index{Column: c.Name}
		if c.Type.IsCollection() && !c.Type.IsMultiCell() {
			plain.Target = IndexFull
		}
		if plain.settle(t) == nil {
			x.Column, x.Target = plain.Column, plain.Target
		}
		break
	}
	return nil
}

// SQL returns a term as CREATE INDEX has it.
func (term *Term) SQL(t *Table) string {
	text := term.Value.SQL(t)
	if !term.Value.IsColumn() {
		text = "(" + text + ")"
	}
	return text + when(term.Class != "", " "+term.Class) + when(term.Desc, " DESC") +
		when(term.NullsFirst && !term.Desc, " NULLS FIRST") + when(!term.NullsFirst && term.Desc, " NULLS LAST")
}

// SQL returns what follows the method in CREATE INDEX.
func (s *Shape) SQL(t *Table) string {
	terms := make([]string, len(s.Terms))
	for i := range s.Terms {
		terms[i] = s.Terms[i].SQL(t)
	}
	text := "(" + strings.Join(terms, ", ") + ")" + when(s.Include != nil, " INCLUDE ("+sqlNames(t.ColumnsAt(s.Include))+")") +
		when(s.NullsEqual, " NULLS NOT DISTINCT")
	if s.Where != nil {
		text += " WHERE (" + s.Where.SQL(t) + ")"
	}
	return text
}

func (x *Index) createShaped(t *Table) string {
	if x.IsConstraint() {
		kind := "UNIQUE" + when(x.Shape.NullsEqual, " NULLS NOT DISTINCT")
		if x.IsPrimary() {
			kind = "PRIMARY KEY"
		}
		return "ALTER TABLE " + t.sqlName() + " ADD CONSTRAINT " + QuoteSQL(x.Name) + " " + kind + " (" +
			sqlNames(x.Columns(t)) + ")" + x.Shape.Timing() + ";"
	}
	return "CREATE " + when(x.Unique != nil, "UNIQUE ") + "INDEX " + QuoteSQL(x.Name) + " ON " + t.sqlName() +
		when(x.Shape.Method != "", " USING "+x.Shape.Method) + " " + x.Shape.SQL(t) + ";"
}

// storedShape is what tableMore has of a shaped index.
type storedShape struct {
	Index string
	Shape Shape
}

func (r *reader) shapes(t *Table, list []storedShape) {
	for _, stored := range list {
		i := slices.IndexFunc(t.Indexes, func(x *Index) bool { return x.Name == stored.Index })
		if i < 0 {
			r.fail("shape of index " + stored.Index)
			return
		}
		t.Indexes[i].Shape = &stored.Shape
	}
}

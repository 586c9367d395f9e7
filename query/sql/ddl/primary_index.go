package ddl

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Rows cannot be stored under a primary key that may have duplicates for a while, or that has jsonb or intervals. Such a
// table gets a hidden key, and its primary key is a unique index over NOT NULL columns: see schema.Table.PrimaryIndex.

// needsByValue reports whether those of some columns that have some names require schema.Shape.ByValue.
func needsByValue(columns []*schema.Column, names []string) bool {
	return slices.ContainsFunc(columns, func(c *schema.Column) bool {
		return slices.Contains(names, c.Name) && schema.NeedsByValue(c)
	})
}

// isShaped reports whether a unique index over some columns requires a shape for what it enforces.
func isShaped(u *syntax.IndexDefinition, k *schema.Keyspace, columns []*schema.Column) bool {
	return u.NullsEqual || u.Deferrable || u.Unique && dialect.Constraints.In(k) && needsByValue(columns, u.Columns)
}

// primaryIndex returns the constraint that has to stand for the primary key of a definition, or nil.
func primaryIndex(d *syntax.TableDefinition, k *schema.Keyspace, columns []*schema.Column) *syntax.IndexDefinition {
	u := &syntax.IndexDefinition{
		Name: d.KeyName, Columns: slices.Concat(d.Key...), Unique: true, Primary: true, Timing: d.KeyTiming,
	}
	if !isShaped(u, k, columns) {
		return nil
	}
	return u
}

// withPrimaryIndex returns a new table's definition, in which a constraint replaces the key if that is necessary.
func (n newTable) withPrimaryIndex(columns []*schema.Column) *syntax.TableDefinition {
	u := primaryIndex(n.def, n.keyspace, columns)
	if u == nil {
		return n.def
	}
	d := *n.def
	d.Key, d.KeyName, d.Columns = nil, "", nil
	d.Unique = append([]syntax.IndexDefinition{*u}, d.Unique...)
	for _, declared := range n.def.Columns {
		c := *declared
		c.NotNull = c.NotNull || slices.Contains(u.Columns, c.Name)
		d.Columns = append(d.Columns, &c)
	}
	return &d
}

// addPrimaryIndex is ADD PRIMARY KEY without a copy of the table.
func (r *rebuild) addPrimaryIndex(u *syntax.IndexDefinition) error {
	s := r.script
	for _, name := range u.Columns {
		c, err := s.column(s.current(r.table), name, false)
		if err == nil {
			err = columnChange{s, s.current(r.table), c}.setNotNull()
		}
		if err != nil {
			return err
		}
	}
	return newIndex{script: s, table: s.current(r.table), def: u, constraint: true}.create()
}

// placeKey decides anew whether the primary key is an index, since its types may have changed. It sets r.indexes.
func (r *rebuild) placeKey() {
	t, key := r.table, slices.Concat(r.key...)
	r.indexes = slices.DeleteFunc(slices.Clone(t.Indexes), t.IsKeyIndex)
	switch x := t.PrimaryIndex(); {
	case x != nil && !x.IsDeferrable() && !needsByValue(r.columns, x.Unique.Columns):
		r.key, r.keyName = slices.Collect(slices.Chunk(x.Unique.Columns, 1)), x.Name
		r.indexes = slices.DeleteFunc(r.indexes, (*schema.Index).IsPrimary)
	case t.HiddenKey() == nil && needsByValue(r.columns, key):
		x = &schema.Index{
			Name: t.KeyName(), Unique: &schema.Unique{Columns: key}, Options: map[string]string{schema.OptionConstraint: "true"},
		}
		x.Shape = &schema.Shape{Terms: x.KeyTerms(t), Primary: true}
		r.key, r.keyName, r.indexes = nil, "", append(r.indexes, x)
	}
}

// mayHaveTwoZeros reports whether a new unique index has to allow for a -0 that is stored already. Later writes store 0.
func (s *script) mayHaveTwoZeros(t *schema.Table, names []string) bool {
	hasFloats := func(c *schema.Column) bool {
		return c.Kind == schema.Regular && plan.HasFloats(c.Type) && slices.Contains(names, c.Name)
	}
	return slices.ContainsFunc(t.Columns, hasFloats) && dialect.KeyOrder.In(s.keyspaceOf(t))
}

// shapeByValue returns the shape of an index, with ByValue if the types of its columns require that.
func (s *script) shapeByValue(t *schema.Table, x *schema.Index) *schema.Shape {
	if x.Unique == nil || x.IsComputed() ||
		!schema.NeedsByValue(x.Columns(t)...) && !s.mayHaveTwoZeros(t, x.Unique.Columns) {
		return x.Shape
	}
	shape := *cmp.Or(x.Shape, &schema.Shape{Terms: x.KeyTerms(t)})
	shape.ByValue = true
	return &shape
}

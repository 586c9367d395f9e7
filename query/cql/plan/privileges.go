package plan

import (
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the permissions that statements require in a database, and because of what a table's schema computes.

// usageNeeds returns what a new table requires besides CREATE: USAGE on its schema, unless CREATE is on the keyspace.
func usageNeeds(catalog *schema.Catalog, table schema.Resource) []Need {
	if !catalog.HasPrivileges(table.Keyspace()) {
		return nil
	}
	return []Need{{May: schema.MayUse, On: schema.SchemaResource(table.Keyspace()),
		Or: &Need{May: schema.MayCreate, On: table}}}
}

// IndexNeeds returns what a new index requires besides ALTER: the table's owner must have CREATE on the schema.
func IndexNeeds(catalog *schema.Catalog, table schema.Resource) []Need {
	if !catalog.HasPrivileges(table.Keyspace()) {
		return nil
	}
	return []Need{{May: schema.MayCreate, On: schema.TablesResource(table.Keyspace()),
		Or: &Need{May: schema.HasAlter, On: table}}}
}

// SequenceResource returns the resource of a sequence. col is nil for one of CREATE SEQUENCE. Outside databases, the
// sequence of a column has the permissions of its table.
func SequenceResource(catalog *schema.Catalog, t *schema.Table, col *schema.Column) schema.Resource {
	if col != nil && catalog.HasPrivileges(t.Keyspace) {
		return t.SerialResource(col)
	}
	return schema.TableResource(t.Keyspace, t.Name)
}

// MayDraw has the permissions of which nextval requires one.
const MayDraw = schema.MayUse | schema.MayUpdate

// DefaultNeeds returns what a column's default requires: in a database, the right to draw from its sequences. An
// identity column requires nothing, and CQL's MODIFY on the table covers all its defaults.
func DefaultNeeds(s *Schema, t *schema.Table, col *schema.Column) (needs []Need) {
	if !s.Catalog.HasPrivileges(t.Keyspace) {
		return nil
	}
	if q, ok := SequenceOf(col); ok && !q.Always && !q.ByDefault {
		return []Need{{May: MayDraw, On: t.SerialResource(col)}}
	}
	text, _ := col.SQLDefault()
	if !strings.Contains(strings.ToLower(text), "nextval") {
		return nil
	}
	if f, err := s.Formula(t, text, col); err == nil { // the caller compiles the default too, and reports the error
		for _, n := range f.Needs {
			n.Or = &Need{May: schema.HasModify, On: schema.TableResource(t.Keyspace, t.Name)}
			needs = append(needs, n)
		}
	}
	return needs
}

// writeNeeds returns what a write to a table requires besides MODIFY.
func writeNeeds(s *Schema, t *schema.Table, st cql.Statement) (needs []Need) {
	var written []string
	switch st := st.(type) {
	case *cql.Insert:
		if !s.Written || st.IfNotExists { // it keeps no stored value
			return nil
		}
		return MaskNeeds(t, func(c *schema.Column) bool {
			named := slices.ContainsFunc(st.Columns, func(n cql.Ident) bool { return n.Name == c.Name })
			return named || st.JSON != nil && (!st.DefaultUnset || c.Mask == nil)
		})
	case *cql.Update:
		for i := range st.Set {
			written = append(written, st.Set[i].Column.Name)
		}
	case *cql.Delete:
		for i := range st.Targets {
			written = append(written, st.Targets[i].Column.Name)
		}
	}
	if s.Catalog.HasPrivileges(t.Keyspace) { // PostgreSQL requires SELECT for a WHERE clause
		needs = []Need{{May: schema.MaySelect | schema.HasModify, On: schema.TableResource(t.Keyspace, t.Name)}}
	}
	return append(needs, MaskNeeds(t, func(c *schema.Column) bool { return slices.Contains(written, c.Name) })...)
}

// UnsetNeeds returns what a write requires if it names a masked column, but keeps its value by an unset bind parameter.
func (w *Write) UnsetNeeds(kept *schema.Column, env *Env) []Need {
	if kept.Mask == nil {
		return nil
	}
	cells := slices.DeleteFunc(slices.Concat(w.Cells, w.Statics), func(c Cell) bool {
		isMarker := c.Value != nil && c.Value.Op == OpMarker
		return c.Column == kept || isMarker && env.Unset != nil && env.Unset[c.Value.Index]
	})
	return MaskNeeds(w.Table, func(column *schema.Column) bool {
		return slices.ContainsFunc(cells, func(c Cell) bool { return c.Column.ID == column.ID })
	})
}

// TimestampNeeds returns what a write with USING TIMESTAMP requires. Its masked values may lose to the stored ones, which
// a generated column would then show. Every load has a timestamp, so constraints ask only once a value does lose.
func (w *Write) TimestampNeeds() []Need {
	if len(w.Table.Constraints.Generated) == 0 {
		return nil
	}
	needs := MaskNeeds(w.Table, func(column *schema.Column) bool {
		return column.Mask == nil && slices.ContainsFunc(w.Cells, func(c Cell) bool { return c.Column.ID == column.ID })
	})
	return slices.DeleteFunc(needs, func(n Need) bool { return n.May != schema.MayUnmask })
}

// MaskNeeds keeps a write from probing a masked value through a stored expression that combines it with written values.
// Seeing the result requires UNMASK. Learning whether a constraint holds requires what a WHERE clause does.
func MaskNeeds(t *schema.Table, written func(*schema.Column) bool) (needs []Need) {
	if !t.Masked() {
		return nil
	}
	chosen := func(c *schema.Column) bool { return c.Kind >= schema.Static && written(c) }
	hidden := func(c *schema.Column) bool { return c.Kind >= schema.Static && !written(c) && c.Mask != nil }
	require := func(may schema.Permissions, columns []*schema.Column) {
		if slices.ContainsFunc(columns, chosen) && slices.ContainsFunc(columns, hidden) {
			needs = append(needs, Need{May: may, On: schema.TableResource(t.Keyspace, t.Name)})
		}
	}
	const mayCompare = schema.MayUnmask | schema.MaySelectMasked
	for _, g := range t.Constraints.Generated {
		if t.ColumnAt(g.Column).Own().Mask == nil {
			require(schema.MayUnmask, t.ColumnsAt(g.Value.Columns))
		}
	}
	for _, k := range t.Constraints.Checks {
		require(mayCompare, t.ColumnsAt(k.Condition.Columns))
	}
	for _, x := range t.Indexes {
		for i := 0; x.Shape != nil && i < len(x.Shape.Terms); i++ {
			require(mayCompare, t.ColumnsAt(x.Shape.Terms[i].Value.Columns))
		}
	}
	return needs
}

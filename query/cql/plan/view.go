package plan

import (
	"cmp"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func (c *compiler) createView(ch *Change, st *cql.CreateView) error {
	ch.Op, ch.IfExists, ch.AssignID, ch.More.Base = schema.CreateView, st.View.IfNotExists, true, st.Select.Table.Name
	if err := c.named(ch, st.View.Table); err != nil {
		return err
	}
	from := st.Select.Table
	switch from.Keyspace = cmp.Or(from.Keyspace, st.View.Table.Keyspace); {
	case len(c.plan.Markers) > 0:
		return at(st, "Bind variables are not allowed in CREATE MATERIALIZED VIEW statements")
	case cmp.Or(c.schema.written(from.Keyspace), c.schema.Resolve(c.keyspace, from.Name)) != ch.Keyspace:
		return at(from, "Cannot create a materialized view on a table in a different keyspace")
	case st.View.CompactStorage:
		return at(st, "Cannot use 'COMPACT STORAGE' when defining a materialized view")
	}
	if err := c.use(from); err != nil {
		return err
	}
	if c.table.View != nil {
		return at(from, "Materialized views cannot be created against other materialized views")
	}
	if t := c.table; t.Compact && !isDense(t) && (!ch.IfExists || len(t.Views) == 0) { // earlier releases made such views
		return at(from, "Cannot create a materialized view on a COMPACT STORAGE table without clustering columns; %s", dropCompact)
	}
	v := &ch.More.View
	for _, s := range st.Select.Selectors {
		ref, ok := s.Expr.(*cql.Column)
		if !ok || s.Alias != "" {
			return at(s.Expr, "Can only select columns by name, without aliases, when defining a materialized view")
		}
		if ch.note(ref.Name, ref.Pos); !slices.Contains(v.Columns, ref.Name) {
			v.Columns = append(v.Columns, ref.Name)
		}
	}
	for i := range st.Select.Where {
		one, err := c.viewCondition(&st.Select.Where[i])
		if err != nil {
			return err
		}
		v.Where = append(v.Where, one)
	}
	return cmp.Or(c.viewKey(ch, &st.View), c.tableOptions(ch, st.View.Options))
}

// viewKey takes a view's primary key. Without CLUSTERING ORDER BY, columns have the order that they have in the table.
func (c *compiler) viewKey(ch *Change, st *cql.CreateTable) error {
	v := &ch.More.View
	if st.Order != nil && !slices.EqualFunc(st.Order, st.Clustering, func(o cql.Ordering, id cql.Ident) bool { return o.Column.Name == id.Name }) {
		return at(st.Order[0].Column, "Clustering key columns must exactly match columns in CLUSTERING ORDER BY directive")
	}
	for _, id := range st.PartitionKey {
		ch.note(id.Name, id.Pos)
		v.PartitionKey = append(v.PartitionKey, id.Name)
	}
	for i, id := range st.Clustering {
		ch.note(id.Name, id.Pos)
		col, known := c.table.Column(id.Name)
		desc := known && col.Desc
		if st.Order != nil {
			desc = st.Order[i].Desc
		}
		v.Clustering, v.Desc = append(v.Clustering, id.Name), append(v.Desc, desc)
	}
	return nil
}

// viewCondition evaluates a relation of a view's WHERE, once and for all.
func (c *compiler) viewCondition(r *cql.Relation) (out schema.Condition, err error) {
	switch {
	case r.On == cql.OnToken:
		return out, at(r, "Cannot use token relation when defining a materialized view")
	case r.On > cql.OnTuple || r.Op > cql.In && r.Op != cql.IsNotNull:
		return out, at(r, "The WHERE clause of a materialized view can only restrict whole columns with =, !=, <, <=, >, "+
			">=, IN or IS NOT NULL")
	}
	var columns []*schema.Column
	for _, id := range r.Columns {
		col, err := c.column(id)
		if err != nil {
			return out, err
		}
		columns, out.Columns = append(columns, col), append(out.Columns, col.Name)
	}
	sides, texts := r.Values, []string(nil)
	if r.Value != nil {
		sides = []cql.Expr{r.Value}
	}
	for _, side := range sides {
		parts := []cql.Expr{side}
		if tuple, ok := side.(*cql.TupleLiteral); ok && r.On == cql.OnTuple {
			parts = tuple.Elems
		}
		if len(parts) != len(columns) {
			return out, at(side, "Expected %d elements in value tuple, but got %d", len(columns), len(parts))
		}
		values := make([][]byte, len(parts))
		for i, part := range parts {
			if values[i], err = c.fixed(part, columns[i].Type, columns[i].Name); values[i] == nil {
				return out, cmp.Or(err, refuse(dberr.NullValue, part,
					"Invalid null value in condition for column %s", columns[i].Name))
			}
		}
		out.Values, texts = append(out.Values, values), append(texts, side.String())
	}
	if out.Op, out.Text = r.Op.String(), strings.Join(texts, ", "); r.Op == cql.In {
		out.Text = "(" + out.Text + ")"
	}
	return out, nil
}

// fixed gives the value of a term that the schema is to keep.
func (c *compiler) fixed(e cql.Expr, t *types.Type, name string) ([]byte, error) {
	x, err := c.expr(e, t, name)
	if err != nil {
		return nil, err
	}
	if !x.Constant() {
		return nil, at(e, "%s is not allowed here: a literal is expected", e)
	}
	return x.Value, nil
}

// guarded is the resource whose permissions count for a table: of a view, its table's.
func (c *compiler) guarded(n cql.Name) schema.Resource {
	if t, err := c.lookup(n); err == nil { // the search path may find it in any keyspace
		return schema.TableResource(t.Keyspace, cmp.Or(t.Base, t).Name)
	}
	return schema.TableResource(c.in(n), n.Name)
}

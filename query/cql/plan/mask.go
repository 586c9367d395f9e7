package plan

import (
	"cmp"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Masked is what a SELECT of a table with masks comes to for a role without UNMASK.
type Masked struct {
	Select     *Select
	On         schema.Resource
	Restricted []string // masked columns by which rows are looked for: that takes SELECT_MASKED
}

// maskedSelect plans a SELECT again, with each column that has a mask seen through it.
func (c *compiler) maskedSelect(st *cql.Select) (err error) {
	scratch := *c.plan
	scratch.Columns, scratch.Tables, scratch.Warnings = nil, nil, nil
	again := &compiler{schema: c.schema, keyspace: c.keyspace, plan: &scratch, masking: true}
	m := &Masked{On: c.guarded(st.Table)}
	var named []cql.Ident
	for _, r := range st.Where {
		named = append(named, r.Columns...)
	}
	for _, o := range st.OrderBy {
		if o.ANN != nil {
			named = append(named, o.Column)
		}
	}
	for _, col := range c.table.Columns {
		if col.Mask != nil && slices.ContainsFunc(named, func(id cql.Ident) bool { return id.Name == col.Name }) {
			m.Restricted = append(m.Restricted, col.Name)
		}
	}
	m.Select, err = again.selectStatement(st)
	c.plan.Masked, c.plan.FloatKeys = m, scratch.FloatKeys
	return err
}

// hides reports whether a column of the select list is seen through its mask.
func (c *compiler) hides(col *schema.Column) bool { return c.masking && col.Mask != nil }

// seen is a column as who asks may see it.
func (c *compiler) seen(col *schema.Column) (*Expr, error) {
	x := &Expr{Op: OpColumn, Type: col.Type, Index: c.ordinal[col], Column: col, Name: col.Name}
	if !c.hides(col) {
		return c.perRow(x), nil
	}
	args := []*Expr{x}
	for _, a := range col.Mask.Args {
		t, err := c.schema.Catalog.Keyspaces[c.table.Keyspace].Type(a.Type)
		if err != nil {
			return nil, err
		}
		args = append(args, &Expr{Op: OpConst, Type: t, Value: a.Value})
	}
	x, err := c.builtIn(cql.Ident{Name: col.Mask.Function}, args...)
	if err != nil {
		return nil, err
	}
	return c.perRow(x), nil
}

// mask plans MASKED WITH of a column of a type.
func (c *compiler) mask(d *cql.ColumnDef, t *types.Type) (*schema.Mask, error) {
	call := cql.Call{Pos: d.Mask.Position(), Name: cql.Name{Name: "mask_default"}}
	if given, ok := d.Mask.(*cql.Call); ok {
		call = *given
	}
	name := call.Name.Name
	if !strings.HasPrefix(name, "mask_") || factories[name] == nil || cmp.Or(call.Name.Keyspace, "system") != "system" {
		return nil, at(call, "Unable to find masking function for %s; the masking functions are mask_default, mask_null, "+
			"mask_replace, mask_inner, mask_outer and mask_hash", d.Name.Name)
	}
	if err := c.chargeMasked(t); err != nil {
		return nil, err
	}
	call.Args = append([]cql.Expr{c.standIn(call.Pos, &Expr{Op: OpConst, Type: t, Value: maskedValue(t), Name: d.Name.Name})}, call.Args...)
	x, err := c.expr(&call, nil, d.Name.Name)
	if err != nil {
		return nil, err
	}
	if !x.Type.Equal(t) {
		return nil, at(call, "Masking function %s return type is %s. This is different to the type of the masked column %s of type %s", d.Mask, x.Type, d.Name.Name, t)
	}
	m := &schema.Mask{Function: name}
	for i, a := range x.Args[1:] {
		if !a.Constant() {
			return nil, at(call.Args[i+1], "The arguments of a masking function must be literals")
		}
		text := storedLiteral(call.Args[i+1].String(), a.Type, a.Value)
		m.Args = append(m.Args, schema.MaskArg{Type: a.Type.String(), Text: text, Value: a.Value})
	}
	_, err = x.Eval(&Env{Scratch: c.schema.Memory}) // what it would refuse at each row
	return m, err
}

package plan

import (
	"cmp"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Check is a term of a column's CHECK, ready to be asked.
type Check struct {
	Column *schema.Column
	Text   string
	Passes func(v []byte) bool
	At     cql.Pos // of the table in the statement
}

// Violated is the error for a value that does not pass.
func (k *Check) Violated(t *schema.Table, value []byte) error {
	e := wire.Errorf(wire.CodeInvalid, "%sThe value of column %s of %s does not satisfy CHECK %s",
		where(k.At), k.Column.Name, t.FullName(), k.Text).InTable(t.Keyspace, t.Name)
	if value == nil {
		return NullIn(k.Column, e.WithState(sqlstate.NotNullViolation))
	}
	return e.WithState(sqlstate.CheckViolation)
}

// NullIn makes a new error name the column that must not be null.
func NullIn(c *schema.Column, err error) error {
	return dberr.Detail{Reason: dberr.NullValue, Name: c.Name}.Attach(err)
}

// ChecksOf returns the constraints of a table's columns.
func ChecksOf(t *schema.Table) []Check { return allChecks(t, cql.Pos{}) }

// checksOf leaves out those of generated columns, whose values a plan does not know.
func checksOf(t *schema.Table, at cql.Pos) []Check {
	return slices.DeleteFunc(allChecks(t, at), func(k Check) bool { return t.Constraints.GenerationOf(k.Column) != nil })
}

func allChecks(t *schema.Table, at cql.Pos) (list []Check) {
	for _, col := range t.Columns {
		if col.Kind < schema.Static && col.HasLimit() {
			list = append(list, limitCheck(col, at))
		}
		for _, k := range col.Checks {
			passes, _ := k.Test(col.Type, dialect.EqualZeros.On(t)) // tried when it was declared
			list = append(list, Check{col, k.CQL(col.Name), passes, at})
		}
	}
	return list
}

// rules plans the mask and the checks of a column of a type.
func (c *compiler) rules(d *cql.ColumnDef, t *types.Type) (r schema.Rules, err error) {
	if d.Mask != nil {
		if r.Mask, err = c.mask(d, t); err != nil {
			return r, err
		}
	}
	for _, k := range d.Checks {
		one, err := c.check(k, d.Name.Name, t)
		if err != nil {
			return r, err
		}
		r.Checks = append(r.Checks, one)
	}
	return r, nil
}

func (c *compiler) check(k cql.Check, column string, t *types.Type) (out schema.Check, err error) {
	out = schema.Check{Of: k.Of, Op: k.Op, Name: k.Name}
	operand, fits := t, true
	switch k.Of {
	case "":
		fits = t.Kind != types.Duration && t.Kind != types.JSON && len(t.Elems) == 0
	case "LENGTH", "OCTET_LENGTH":
		operand, fits = types.IntType, t.IsText() || t.Kind == types.Blob
	case "REGEXP", "JSON":
		fits = t.IsText() && !strings.ContainsAny(k.Op, "<>")
	}
	if !fits || t.IsMultiCell() || t.Kind == types.Counter {
		return out, at(k, "Column %s of type %s cannot have the constraint %s", column, t, out.CQL(column))
	}
	if k.Value != nil {
		if out.Value, err = c.fixed(k.Value, operand, column); out.Value == nil {
			return out, cmp.Or(err, at(k.Value, "A CHECK constraint cannot compare with null: use NOT NULL"))
		}
		out.Text = storedLiteral(k.Value.String(), operand, out.Value)
	}
	if _, err := out.Test(t, false); err != nil {
		return out, at(k, "%v", err)
	}
	return out, nil
}

// newRules plans those of a column that a change makes.
func (c *compiler) newRules(ch *Change, d *cql.ColumnDef) error {
	if d.Mask == nil && d.Checks == nil {
		return nil
	}
	t, err := c.typeIn(ch.Keyspace, d.Type)
	if err != nil {
		return err
	}
	r, err := c.rules(d, t.DeclaredAs(d.SQLType))
	ch.More.Rules = append(ch.More.Rules, schema.ColumnRules{Column: d.Name.Name, Rules: r})
	return err
}

// alterRules plans ALTER TABLE … ALTER column. That there is no such table or column is the schema's to tell.
func (c *compiler) alterRules(ch *Change, st *cql.AlterTable) (err error) {
	d := st.Alter
	ch.note(d.Name.Name, d.Name.Pos)
	ch.IfColumn, ch.More.SetMask, ch.More.SetChecks = st.AlterIfExists, st.DropMask || d.Mask != nil, st.DropChecks || d.Checks != nil
	r := schema.ColumnRules{Column: d.Name.Name}
	if t, ok := c.schema.Catalog.Table(ch.Keyspace, ch.Name); ok {
		if d.Checks != nil && c.schema.Written && dialect.Constraints.On(t) {
			advice := "write ADD CHECK (…), or ALTER " + schema.QuoteSQL(r.Column) + " SET NOT NULL"
			if t.MayGetPlainWrites() {
				advice = "first make the table transactional, with ALTER TABLE … SET (transactional_mode = 'mixed_reads'), then " + advice
			}
			return at(d.Name.Pos, "ALTER … CHECK would not check the existing rows of %s: %s", t.FullName(), advice)
		}
		if col, ok := t.Column(r.Column); ok {
			r.Type = col.Type.String()
			r.Rules, err = c.rules(d, col.Type)
		}
	}
	ch.More.Rules = []schema.ColumnRules{r}
	return err
}

package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/copyformat"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Copy is what a COPY statement has beside a query. COPY TO is an ordinary query whose rows the server formats.
type Copy struct {
	Format *copyformat.Options

	// Of COPY FROM:
	Table   *schema.Table
	Columns []*schema.Column
	Types   []*types.Type // of Columns, in SQL
	Insert  *plan.Plan    // has a bind parameter for each column

	floats []int // the places in Columns for which plan.NeedsOneFloat holds
}

// PrepareRow checks the key of a row of COPY FROM, and gives its values the form that INSERT would write.
func (c *Copy) PrepareRow(values [][]byte) error {
	for _, i := range c.floats {
		values[i] = plan.KeyForm(c.Columns[i].Type, values[i])
	}
	return CheckKey(c.Table, c.Columns, values)
}

// CopyOf returns a plan's Copy, or nil.
func CopyOf(p *plan.Plan) *Copy {
	if s, ok := p.Body.(*Statement); ok {
		return s.Copy
	}
	return nil
}

// copy binds a COPY, and returns the rows of COPY TO.
func (b *binder) copy(st *syntax.Statement) relation {
	c := st.Copy
	if c.File {
		eval.Fail(sqlstate.WithHint(sqlstate.Errorf("0A000", "COPY cannot use a file or program on the server"),
			`Use psql's \copy, COPY … FROM STDIN or TO STDOUT, or the commands nodedb load and nodedb unload.`))
	}
	if len(st.Markers) > 0 {
		eval.FailAs("42P02", "bind parameters are not allowed in COPY")
	}
	b.Copy, b.plan.Kind = &Copy{}, "COPY"
	r, names := relation{node: &operators.One{}}, []string(nil)
	switch {
	case c.In:
		t := b.writtenTable(c.Table)
		b.Copy.Table, b.Copy.Columns = t, b.targetColumns(t, c.Table.Columns)
		b.Copy.Columns = storedColumns(t, b.Copy.Columns, c.Table.Columns != nil)
		b.Copy.Insert = b.planInsert(t, b.Copy.Columns)
		b.plan.ReviewServed(b.Copy.Insert.Writes())
		narrowWrite(b.plan, t, "INSERT", c.Table.Columns, false)
		for i, column := range b.Copy.Columns {
			if plan.NeedsOneFloat(t, column) {
				b.Copy.floats = append(b.Copy.floats, i)
			}
			names, b.Copy.Types = append(names, column.Name), append(b.Copy.Types, ColumnType(column))
		}
	case c.Table != nil:
		r = b.query(b.copiedQuery(c.Table), &scope{})
	default:
		r = b.query(st.Query, &scope{})
	}
	for _, f := range r.fields {
		names = append(names, f.name)
	}
	b.at = 0
	b.Copy.Format = eval.Must(copyformat.NewOptions(c.Options, names, c.In))
	return r
}

// storedColumns leaves out the generated columns, or fails if a statement has named one.
func storedColumns(t *schema.Table, columns []*schema.Column, named bool) []*schema.Column {
	return slices.DeleteFunc(slices.Clone(columns), func(c *schema.Column) bool {
		if named && t.Constraints.GenerationOf(c) != nil {
			eval.FailAs(sqlstate.InvalidColumnReference, "column %s is generated, so COPY cannot write it", c.Name)
		}
		return t.Constraints.GenerationOf(c) != nil
	})
}

// copiedQuery returns the query of COPY table TO. Its columns are in the order in which COPY FROM reads them.
func (b *binder) copiedQuery(f *syntax.From) *syntax.Query {
	names := f.Columns
	if names == nil {
		var noTable error // a view has its own order, and the query reports any other cause
		func() {
			defer eval.Catch(&noTable)
			t := b.writtenTable(f)
			for _, c := range storedColumns(t, t.Declared(), false) {
				names = append(names, c.Name)
			}
		}()
	}
	sel := &syntax.Select{From: &syntax.From{At: f.At, Database: f.Database, Keyspace: f.Keyspace, Name: f.Name}}
	for _, name := range names {
		sel.Items = append(sel.Items, syntax.Item{Expr: &syntax.Expr{Kind: syntax.Name, At: f.At, End: f.At, Path: []string{name}}})
	}
	if names == nil {
		sel.Items = []syntax.Item{{Expr: &syntax.Expr{Kind: syntax.Star, At: f.At, End: f.At}}}
	}
	return &syntax.Query{At: f.At, Select: sel}
}

// CheckKey refuses a row that has NULL in a key column.
func CheckKey(t *schema.Table, columns []*schema.Column, values [][]byte) error {
	for i, c := range columns {
		if values[i] == nil && c.Kind < schema.Static {
			return plan.NullIn(c,
				sqlstate.Errorf("23502", "null value in primary key column %s of table %s", c.Name, t.FullName()))
		}
	}
	return nil
}

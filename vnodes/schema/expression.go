package schema

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// ColumnRef names a column of a table in a way that survives RENAME. It is the column's id, or else
// -1, -3, -5 … for the partition key and -2, -4, -6 … for the clustering key.
type ColumnRef int32

// Ref returns the column's ColumnRef.
func (c *Column) Ref() ColumnRef {
	if c.Kind < Static {
		return ColumnRef(-1 - 2*c.Position - int(c.Kind))
	}
	return ColumnRef(c.ID)
}

// ColumnAt returns the column that a ColumnRef names, or nil.
func (t *Table) ColumnAt(ref ColumnRef) *Column {
	if i := slices.IndexFunc(t.Columns, func(c *Column) bool { return c.Ref() == ref }); i >= 0 {
		return t.Columns[i]
	}
	return nil
}

// ColumnsAt is ColumnAt for each of a list.
func (t *Table) ColumnsAt(refs []ColumnRef) []*Column {
	columns := make([]*Column, len(refs))
	for i, ref := range refs {
		columns[i] = t.ColumnAt(ref)
	}
	return columns
}

func (t *Table) hasColumns(refs []ColumnRef) bool { return !slices.Contains(t.ColumnsAt(refs), nil) }

// Key returns the columns of the primary key.
func (t *Table) Key() []*Column {
	return slices.Clip(t.Columns[:len(t.PartitionKey)+len(t.Clustering)])
}

// Expression is SQL over the columns of one row. Its text is Parts with the name of one of Columns between each two. The
// field names are stored.
type Expression struct {
	Parts   []string
	Columns []ColumnRef
}

// ColumnExpression returns the expression that is only a column.
func ColumnExpression(c *Column) Expression {
	return Expression{Parts: []string{"", ""}, Columns: []ColumnRef{c.Ref()}}
}

// IsColumn reports whether the expression is only a column.
func (e *Expression) IsColumn() bool { return slices.Equal(e.Parts, []string{"", ""}) }

// SQL returns an expression's text, with the present names of its columns.
func (e *Expression) SQL(t *Table) string {
	var b strings.Builder
	for i, c := range t.ColumnsAt(e.Columns) {
		b.WriteString(e.Parts[i] + QuoteSQL(c.Name))
	}
	return b.String() + e.Parts[len(e.Columns)]
}

// refsIn returns the columns of one table that have the names of some of another.
func refsIn(refs []ColumnRef, from, to *Table) (moved []ColumnRef) {
	for _, c := range from.ColumnsAt(refs) {
		moved = append(moved, to.byName[c.Name].Ref())
	}
	return moved
}

// In returns an expression of one table as that of its copy. REQUIRES: the copy has columns of the same names.
func (e *Expression) In(from, to *Table) Expression {
	return Expression{Parts: e.Parts, Columns: refsIn(e.Columns, from, to)}
}

func (e *Expression) fits(t *Table) bool {
	return len(e.Parts) == len(e.Columns)+1 && t.hasColumns(e.Columns)
}

// QuoteSQL writes a name so that nodedb's SQL and PostgreSQL read it as one.
func QuoteSQL(name string) string {
	if slices.Contains(sqlKeywords, name) {
		return `"` + name + `"`
	}
	return types.QuoteName(name)
}

// sqlKeywords are the words that cannot name a column in SQL without quotes.
var sqlKeywords = strings.Fields(`all analyse analyze any array as asymmetric authorization binary both case cast check
	collate collation column concurrently constraint cross current_catalog current_date current_role current_schema
	current_time current_timestamp current_user default deferrable distinct do else end except false fetch for foreign
	freeze full group having ilike initially inner intersect isnull join lateral leading left like localtime
	localtimestamp natural notnull offset only outer overlaps placing references returning right session_user similar
	some symmetric tablesample then trailing true union unique user variadic verbose when window`)

func sqlNames(columns []*Column) string {
	list := make([]string, len(columns))
	for i, c := range columns {
		list[i] = QuoteSQL(c.Name)
	}
	return strings.Join(list, ", ")
}

func (t *Table) sqlName() string { return QuoteSQL(t.Keyspace) + "." + QuoteSQL(t.Name) }

package schema

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// The entries of a sorted index are in SQL's order of all its terms, and rows with NULLs have one too. Those of any other
// index have the values of one column. docs/developing/indexes.md has the behaviour, and storage/indexing/DESIGN.md the design.

// IsSortable reports whether a sorted index can have terms of a type.
func IsSortable(t *types.Type) bool {
	switch t.Kind {
	case types.Tinyint, types.Smallint, types.Int, types.Bigint, types.Varint, types.Decimal, types.Float, types.Double,
		types.Boolean, types.Ascii, types.Varchar, types.Blob, types.UUID, types.Timestamp, types.Date, types.Time:
		return true
	}
	return false
}

// KeyTerms returns the columns and expressions of the index, in its order.
func (x *Index) KeyTerms(t *Table) (terms []Term) {
	if x.Shape != nil {
		return x.Shape.Terms
	}
	for _, c := range x.Columns(t) {
		terms = append(terms, Term{Value: ColumnExpression(c)})
	}
	return terms
}

// SortedBy returns the columns that decide a row's entry in a sorted index.
func (x *Index) SortedBy(t *Table) []*Column {
	if x.Shape == nil {
		return x.Columns(t)
	}
	return t.ColumnsAt((&Shape{Terms: x.Shape.Terms, Where: x.Shape.Where}).Columns())
}

// BeginsWith reports whether a sorted index has all rows, in the order of a column.
func (x *Index) BeginsWith(t *Table, c *Column) bool {
	first := x.KeyTerms(t)[0].Value
	return first.IsColumn() && first.Columns[0] == c.Ref() && (x.Shape == nil || x.Shape.Where == nil)
}

// CanSort reports whether the index can be sorted, as far as that is known without compiling it.
func (x *Index) CanSort(t *Table) bool {
	if !t.SQL || !t.Transactional() || t.Options.Memory || t.Series != nil || x.Class() != "" || x.Shape != nil && x.Shape.Method != "" {
		return false
	}
	if first := x.KeyTerms(t)[0].Value; first.IsColumn() && !IsSortable(t.ColumnAt(first.Columns[0]).Type) {
		return false
	}
	return !slices.ContainsFunc(x.SortedBy(t), func(c *Column) bool { return c.Kind == Static || c.Type.IsMultiCell() })
}

// keyOrder returns the index that has Table.KeyOrder.
func (t *Table) keyOrder() *Index {
	x := &Index{Name: t.KeyName(), Storage: t.KeyOrder, Column: t.PartitionKey[0].Name, Sorted: true, Shape: &Shape{}}
	for _, c := range t.Key() {
		x.Shape.Terms = append(x.Shape.Terms, Term{Value: ColumnExpression(c)})
	}
	return x
}

// createKeyOrder gives a new table of a database the index of its primary key.
func (e *edit) createKeyOrder(t tableBuilder) {
	if e.ch.More.KeyOrder && t.HiddenKey() == nil && t.Ordered == nil && !t.Options.IsSequence() && t.keyOrder().CanSort(t.Table) {
		e.next.Highest++
		t.KeyOrder = e.next.Highest
	}
}

// SortedIndexes returns the table's sorted indexes, with that of its primary key.
func (t *Table) SortedIndexes() (list []*Index) {
	if t.Base != nil {
		return nil
	}
	for _, x := range t.Indexes {
		if x.Sorted {
			list = append(list, x)
		}
	}
	if t.KeyOrder != 0 {
		list = append(list, t.keyOrder())
	}
	return list
}

func (r *reader) sorted(t *Table, names []string) {
	for _, name := range names {
		i := slices.IndexFunc(t.Indexes, func(x *Index) bool { return x.Name == name })
		if i < 0 {
			r.fail("sorted index " + name)
			return
		}
		t.Indexes[i].Sorted = true
	}
}

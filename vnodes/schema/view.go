package schema

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// View is a materialized view as its table keeps it: another order of the table's rows (docs/developing/views.md). Immutable.
type View struct {
	Name         string
	ID           [16]byte
	Storage      row.StorageID // of its entries, as an index has one
	Columns      []string      // those that are selected; nil: all
	PartitionKey []string
	Clustering   []string
	Desc         []bool // of each clustering column
	Where        []Condition
	Options      map[string]string // as a change has them
	Attributes   []KeyAttribute    `msgpack:",omitempty"` // the key of an item view (items.go); from catalog version 12 on
}

// Condition is one relation of a view's WHERE.
type Condition struct {
	Columns []string
	Op      string     // as CQL writes it
	Text    string     // the right side, as CQL
	Values  [][][]byte // what it stands for: a value for each column, and of IN any number of these
}

// NotNull is the Op that asks for nothing but a value.
const NotNull = "IS NOT NULL"

// satisfies reports whether an operator holds between two values of a given order.
func satisfies(op string, order int) bool {
	switch op {
	case "=", "IN":
		return order == 0
	case "!=":
		return order != 0
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case ">":
		return order > 0
	}
	return order >= 0
}

// WhereText is the WHERE of a view of base as CQL.
func (v *View) WhereText(base *Table) string {
	list := make([]string, len(v.Where))
	for i, c := range v.Where {
		left := quoted(c.Columns)
		if len(c.Columns) > 1 {
			left = "(" + left + ")"
		}
		list[i] = strings.TrimSpace(left + " " + c.Op + " " + c.rightSide(base))
	}
	return strings.Join(list, " AND ")
}

func quoted(names []string) string {
	list := make([]string, len(names))
	for i, name := range names {
		list[i] = types.QuoteName(name)
	}
	return strings.Join(list, ", ")
}

func (v *View) options() (TableOptions, error) {
	o := TableOptions{GCGraceSeconds: DefaultGCGrace}
	err := o.create(v.Options, new([16]byte))
	return o, err
}

func (v *View) key() []string { return slices.Concat(v.PartitionKey, v.Clustering) }

func (v *View) selects(column string) bool {
	return v.Columns == nil || slices.Contains(v.Columns, column)
}

// Of gives the view as a table that can be read. Its regular columns are those of base, with their ids.
func (v *View) Of(base *Table) *Table {
	t := &Table{Keyspace: base.Keyspace, Name: v.Name, ID: v.ID, Storage: v.Storage, Epoch: base.Epoch, Base: base, View: v, SQL: base.SQL}
	t.place = base.place
	t.Options, _ = v.options() // checked when they were set
	if v.OfItems() {
		t.Name = base.Name + v.Name
	}
	key := v.key()
	for i, name := range key {
		c := *v.column(base, name)
		c.ID, c.Kind, c.Position, c.Desc = row.Marker, PartitionKey, i, false
		if i -= len(v.PartitionKey); i < 0 {
			t.PartitionKey = append(t.PartitionKey, &c)
			continue
		}
		c.Kind, c.Position, c.Desc = Clustering, i, v.Desc[i]
		t.Clustering = append(t.Clustering, &c)
	}
	for _, c := range base.Regulars {
		if v.selects(c.Name) && !slices.Contains(key, c.Name) {
			t.Regulars = append(t.Regulars, c)
		}
	}
	t.NextColumn = row.ColumnID(len(t.Regulars) + 1) // none counts as dropped: cells that aren't selected keep a row live
	return t.Index()
}

// View finds a view by its name; nil: there is none.
func (k *Keyspace) View(name string) *Table {
	for t := range k.Tables.Having(WithViews) {
		for _, v := range t.Views {
			if v.Name == name && !v.OfItems() {
				return v.Of(t)
			}
		}
	}
	return nil
}

// Views gives all views that statements can name, by name.
func (k *Keyspace) Views() (list []*Table) {
	for t := range k.Tables.Having(WithViews) {
		for _, v := range t.NamedViews() {
			list = append(list, v.Of(t))
		}
	}
	slices.SortFunc(list, func(a, b *Table) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Place says where a row of the base table stands in the view t at a time (unix seconds); false: nowhere. All of the place but one cell is in the row's key, so a row
// has no place that one of the fragments written to it did not have.
func (t *Table) Place(key, clustering []byte, v row.View, now int64) (at row.Position, ok bool) {
	r := storedRow{t: t.Base, key: key, clustering: clustering, cells: t.Base.hidden.Visible(v).Index(), now: now}
	n := len(t.PartitionKey)
	values, size := make([][]byte, 0, 8), 0
	for _, c := range t.Columns[:n+len(t.Clustering)] {
		value := r.viewValue(t.View, c.Name)
		if value == nil {
			return at, false
		}
		values, size = append(values, value), size+len(value)+usualKeyOverhead
	}
	if !r.live() || slices.ContainsFunc(t.View.Where, r.fails) {
		return at, false
	}
	if len(values[0]) == 0 && t.placeholder() == emptyTextKey {
		values[0] = []byte(emptyTextKey)
	}
	var err error
	if at.Key, err = t.AppendPartitionKey(make([]byte, 0, size), values[:n]); err != nil {
		return at, false
	}
	at.Token = vnodes.PartitionToken(at.Key)
	at.Clustering, err = t.AppendClustering(at.Key[len(at.Key):], values[n:])
	at.Key = slices.Clip(at.Key)
	return at, err == nil
}

// usualKeyOverhead is how many bytes a key mostly adds to each of its values.
const usualKeyOverhead = 4

// BaseToken gives the token of all rows in a partition of the view t, where its key has all columns of the base table's.
func (t *Table) BaseToken(key []byte) (vnodes.Token, bool) {
	values, err := t.SplitPartitionKey(nil, key)
	var own [][]byte
	for _, c := range t.Base.PartitionKey {
		if c = t.byName[c.Name]; c.Kind != PartitionKey || err != nil {
			return 0, false
		}
		own = append(own, values[c.Position])
	}
	key, err = t.Base.PartitionKeyOf(own)
	return vnodes.PartitionToken(key), err == nil
}

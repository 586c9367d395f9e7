package snapshot

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Layout is what the bytes of a table's rows mean. Rows fit into any table that has their key and their columns, whatever ids those have there.
type Layout struct {
	Key     []string                `json:"key"`
	Columns map[string]row.ColumnID `json:"columns"`          // by name, kind and type
	Hidden  row.Hidden              `json:"hidden,omitempty"` // cells that are not to be restored
	// Missing has the values of the rows that have no cell of a column.
	Missing map[row.ColumnID]*schema.Missing `json:"missing,omitempty"`
}

// LayoutOf gives a table's.
func LayoutOf(t *schema.Table) Layout {
	l := Layout{Columns: map[string]row.ColumnID{}, Hidden: schema.HiddenOf(t.Columns)}
	for _, c := range t.Columns {
		text := fmt.Sprintf("%s %s (%s)", types.QuoteName(c.Name), spelled(c.Type), c.Kind)
		if c.Desc {
			text += " DESC"
		}
		if c.ID == 0 {
			l.Key = append(l.Key, text)
		} else {
			l.Columns[text] = c.ID
		}
	}
	l.Missing = missingOf(t.Columns)
	if t.Ordered != nil { // its keys have other bytes
		l.Key = append(l.Key, fmt.Sprintf("ordered (%d shards)", t.Ordered.Shards))
	}
	return l
}

// spelled is a type with the fields of the user types in it: their names say nothing of their bytes.
func spelled(t *types.Type) string {
	var b strings.Builder
	var fields func(*types.Type)
	fields = func(t *types.Type) {
		if t.Frozen { // so are its fields, which ALTER TYPE doesn't record until the catalog is decoded again
			t = t.Freeze()
		}
		for i, name := range t.Fields {
			fmt.Fprintf(&b, " {%s %s}", name, t.Elems[i])
		}
		for _, inner := range t.Elems {
			fields(inner)
		}
	}
	fields(t)
	return t.String() + b.String()
}

// DropHidden takes the hidden cells out of a sound mutation.
func (l Layout) DropHidden(m *row.Mutation) {
	if len(l.Hidden) == 0 {
		return
	}
	if len(m.Header) > 0 {
		h, _ := row.DecodeHeader(m.Header)
		h.Static = l.Hidden.Visible(h.Static)
		m.Header = h.Append(nil)
	}
	for i := range m.Rows {
		m.Rows[i].Fragment = l.Hidden.Visible(m.Rows[i].Fragment)
	}
}

// Renumbering gives the ids of one table's columns in another.
type Renumbering map[row.ColumnID]row.ColumnID

// Into says how rows get into a table, or why they don't fit.
func (l Layout) Into(t *schema.Table) (Renumbering, error) {
	to, ids := LayoutOf(t), Renumbering{row.Marker: row.Marker}
	if !slices.Equal(l.Key, to.Key) {
		return nil, fmt.Errorf("the primary key of %s is %s, but in the backup it is %s",
			t.FullName(), strings.Join(to.Key, ", "), strings.Join(l.Key, ", "))
	}
	for column, id := range l.Columns {
		if ids[id] = to.Columns[column]; ids[id] == 0 {
			return nil, fmt.Errorf("%s lacks the backup's column %s", t.FullName(), column)
		}
	}
	return ids, nil
}

// keepsAll reports whether every cell of a row keeps its column id.
func (ids Renumbering) keepsAll(x *row.Index) bool {
	for i := range x.Len() {
		if id, kept := ids[x.Column(i)]; !kept || id != x.Column(i) {
			return false
		}
	}
	return true
}

// Apply changes a sound mutation. Cells of columns that were dropped go.
func (ids Renumbering) Apply(m *row.Mutation) {
	var b row.Builder
	renumber := func(v row.View) row.View {
		var x row.Index
		if x.Reset(v); ids.keepsAll(&x) && fault.KeptColumns.Take() {
			return v
		}
		b.Reset()
		b.Delete(x.Deletion())
		for i := range x.Len() {
			c := x.At(i)
			if id, kept := ids[c.Column]; kept {
				c.Column = id
				b.Add(c)
			}
		}
		return b.Append(nil)
	}
	if len(m.Header) > 0 {
		h, _ := row.DecodeHeader(m.Header)
		h.Static = renumber(h.Static)
		m.Header = h.Append(nil)
	}
	for i := range m.Rows {
		m.Rows[i].Fragment = renumber(m.Rows[i].Fragment)
	}
	m.Rows = slices.DeleteFunc(m.Rows, func(e row.Entry) bool { return len(e.Fragment) == 0 })
}

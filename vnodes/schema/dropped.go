package schema

import (
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Drop is what ALTER TABLE … DROP says beside the names of the columns. Changes of older releases have none.
type Drop struct {
	Timestamp int64 // microseconds
	KeepNewer bool  // USING TIMESTAMP: cells above Timestamp are there again when the column is added again
}

// DroppedColumn is the record of the last time that a column of some name was dropped. Its field names are stored.
type DroppedColumn struct {
	Name      string
	Type      string // CQL, with tuples in place of user types, which may be dropped later
	MultiCell bool
	Kind      ColumnKind
	Timestamp int64
	ID        row.ColumnID // under which the cells above Timestamp are kept; 0 if none are
}

// withoutUserTypes returns the type with a tuple in place of each user type.
func withoutUserTypes(t *types.Type) *types.Type {
	plain := *t
	plain.Elems = nil
	for _, e := range t.Elems {
		plain.Elems = append(plain.Elems, withoutUserTypes(e))
	}
	if t.Kind == types.UDT {
		return types.NewTuple(plain.Elems...).Freeze()
	}
	return &plain
}

func (t tableBuilder) droppedColumn(name string) (DroppedColumn, bool) {
	i := slices.IndexFunc(t.Dropped, func(d DroppedColumn) bool { return d.Name == name })
	if i < 0 {
		return DroppedColumn{}, false
	}
	return t.Dropped[i], true
}

// recordDrop replaces the record of a column that is being dropped.
func (t tableBuilder) recordDrop(c *Column, drop *Drop) {
	t.Dropped = slices.DeleteFunc(slices.Clone(t.Dropped), func(d DroppedColumn) bool { return d.Name == c.Name })
	if drop == nil {
		return
	}
	d := DroppedColumn{
		Name: c.Name, Type: withoutUserTypes(c.Type).String(), MultiCell: c.Type.IsMultiCell(),
		Kind: c.Kind, Timestamp: drop.Timestamp,
	}
	if c.HiddenUpTo != nil {
		d.Timestamp = max(d.Timestamp, *c.HiddenUpTo)
	}
	if drop.KeepNewer && !isCounter(c) { // a counter's sum can't be split by time
		d.ID = c.ID
	}
	t.Dropped = append(t.Dropped, d)
	slices.SortFunc(t.Dropped, func(a, b DroppedColumn) int { return strings.Compare(a.Name, b.Name) })
}

// readableAs reports whether every value of the dropped column is one of a type.
func (d *DroppedColumn) readableAs(t *types.Type) bool {
	name := withoutUserTypes(t).String()
	wider := map[string]string{"ascii": "text", "timeuuid": "uuid", "bigint": "timestamp", "timestamp": "bigint"}
	return d.MultiCell == t.IsMultiCell() && (name == d.Type || name == wider[d.Type] || t.Kind == types.Blob)
}

// readd gives a new column the cells that were kept under its name, and reports whether there are such.
func (t tableBuilder) readd(c *Column) (bool, error) {
	d, _ := t.droppedColumn(c.Name)
	switch {
	case d.ID == 0:
		return false, nil
	case d.Kind != c.Kind:
		return false, invalid("Cannot re-add previously dropped column '%s' of kind %s, incompatible with previous kind %s",
			c.Name, strings.ToUpper(c.Kind.String()), strings.ToUpper(d.Kind.String()))
	case !d.readableAs(c.Type):
		return false, invalid("Cannot re-add previously dropped column '%s' of type %s, incompatible with previous type %s; "+
			"to change the type, add the column as it was and drop it without USING TIMESTAMP", c.Name, c.Type, d.Type)
	}
	c.ID, c.HiddenUpTo = d.ID, &d.Timestamp
	return true, nil
}

// setDropped takes the records of a decoded table.
func (t *Table) setDropped(list []DroppedColumn) {
	t.Dropped = list
	for _, d := range list {
		if c, ok := t.ColumnByID(d.ID); ok {
			c.HiddenUpTo = &d.Timestamp
		}
	}
	t.Index()
}

// HiddenOf says which cells of some columns date from before they were dropped and added again.
func HiddenOf(columns []*Column) (hidden row.Hidden) {
	for _, c := range columns {
		if c.HiddenUpTo == nil || c.ID == row.Marker {
			continue
		}
		if hidden == nil {
			hidden = row.Hidden{}
		}
		hidden[c.ID] = *c.HiddenUpTo
	}
	return hidden
}

// Hidden is HiddenOf the table's columns. Whoever reads cells has to leave these out.
func (t *Table) Hidden() row.Hidden { return t.hidden }

// Unreadable is Hidden with all cells of the columns that are dropped. The caller must not change the result.
func (t *Table) Unreadable() row.Hidden { return t.unreadable }

func (t *Table) findUnreadable() row.Hidden {
	if int(t.NextColumn)-1 == len(t.Statics)+len(t.Regulars) {
		return t.hidden
	}
	all := row.Hidden{}
	maps.Copy(all, t.hidden)
	for id := row.Marker + 1; id < t.NextColumn; id++ {
		if _, exists := t.ColumnByID(id); !exists {
			all[id] = row.Never
		}
	}
	return all
}

// Purgeable returns the ids of the columns that have no cell worth keeping, ascending, and the old cells of those that were
// dropped USING TIMESTAMP.
func (t *Table) Purgeable() (dropped []row.ColumnID, old row.Hidden) {
	old = row.Hidden{}
	for _, d := range t.Dropped {
		if d.ID != 0 {
			old[d.ID] = d.Timestamp
		}
	}
	for id := row.Marker + 1; id < t.NextColumn; id++ {
		_, exists := t.ColumnByID(id)
		if _, kept := old[id]; !exists && !kept {
			dropped = append(dropped, id)
		}
	}
	return dropped, old
}

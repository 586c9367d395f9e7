package constraints

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A SQL transaction locks the rows that a write reads. This file takes the row locks that those reads don't imply.

func (ref rowRef) key() RowKey { return RowKey{ref.partition.Key, ref.clustering} }

// lockParents blocks FOR UPDATE and DELETE on the parents of some values. It comes before the read of their markers,
// which the holder of a parent may still have to write.
func (e *enforcer) lockParents(values []reference) error {
	if e.Transaction == nil {
		return nil
	}
	values = slices.DeleteFunc(values, func(f reference) bool { return !e.Transaction.LocksRows(f.link.Child) })
	parents, err := e.reading(txn.Unlocked).parentsOf(values)
	var links []*schema.Link
	rows := map[*schema.Link][]RowKey{}
	for i := 0; i < len(values) && err == nil; i++ {
		if l := values[i].link; parents[i].table != nil {
			if rows[l] == nil {
				links = append(links, l)
			}
			rows[l] = append(rows[l], parents[i].key())
		}
	}
	for i := 0; i < len(links) && err == nil; i++ {
		err = e.Transaction.LockParents(links[i], rows[links[i]])
	}
	return err
}

// KeyColumns returns the columns outside the primary key that a foreign key could refer to. FOR KEY SHARE keeps their
// values.
func KeyColumns(t *schema.Table) (columns []row.ColumnID) {
	for _, x := range t.Indexes.Unique() {
		for _, c := range x.Columns(t) {
			if !x.IsComputed() && c.Kind == schema.Regular {
				columns = append(columns, c.ID)
			}
		}
	}
	return columns
}

// mayChangeKeys reports whether lockLostKeys has to see the rows of a mutation.
func (e *enforcer) mayChangeKeys(t *schema.Table, m *row.Mutation) bool {
	return e.Transaction != nil && slices.ContainsFunc(KeyColumns(t), func(column row.ColumnID) bool {
		return slices.ContainsFunc(m.Rows, func(written row.Entry) bool {
			_, has := row.View(written.Fragment).Find(column)
			return has
		})
	}) && e.Transaction.LocksRows(t)
}

// lockLostKeys waits for FOR KEY SHARE of the rows that are deleted or get another key.
func (e *enforcer) lockLostKeys(changes []change) error {
	for e.Transaction != nil && len(changes) > 0 {
		t := changes[0].from.table
		var rows []RowKey
		for ; len(changes) > 0 && changes[0].from.table == t; changes = changes[1:] {
			if e.losesKey(&changes[0]) {
				rows = append(rows, changes[0].from.key())
			}
		}
		if err := e.Transaction.LockKeys(t, rows); err != nil {
			return err
		}
	}
	return nil
}

func (e *enforcer) losesKey(c *change) bool {
	live := func(v row.View) bool { return len(v) > 0 && v.LiveAt(e.now) }
	differs := func(column row.ColumnID) bool {
		was, _ := c.before.Find(column)
		is, _ := c.after.Find(column)
		return !bytes.Equal(was.Value, is.Value)
	}
	return live(c.before) && (!live(c.after) || !c.from.is(c.to) || slices.ContainsFunc(KeyColumns(c.from.table), differs))
}

// CheckUnmoved fails if a row of a page is gone because it has got another primary key. The statement that has found
// the row would miss it.
func CheckUnmoved(t *schema.Table, page []byte, now int64) error {
	parts, _, err := row.PageMutations(t.Storage, page)
	for _, m := range parts {
		for _, entry := range m.Rows {
			v := row.View(entry.Fragment)
			if _, moved := v.Find(schema.MovedColumn); moved && !v.LiveAt(now) {
				return wire.Errorf(wire.CodeInvalid, "could not serialize access: another transaction has changed the primary "+
					"key of a row of table %s. Run the transaction again", t.FullName()).WithState("40001")
			}
		}
	}
	return err
}

// RowKey is a serialized primary key.
type RowKey struct{ Key, Clustering []byte }

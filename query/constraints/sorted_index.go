package constraints

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A replica that has missed writes to a row makes the row's entry of a mix of old and new values. So a write that changes
// one column of a sorted index writes all of them, NULLs too. Every quorum then has a replica with the right entry.

func hasSortedIndex(t *schema.Table) bool {
	return slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Sorted }) && t.Transactional()
}

// mayRestate is false if a mutation writes all columns of its table's sorted indexes, and they have no expression to
// check.
func (e *enforcer) mayRestate(t *schema.Table, m *row.Mutation) bool {
	lacks := func(c *schema.Column) bool {
		return c.Kind == schema.Regular && slices.ContainsFunc(m.Rows, func(written row.Entry) bool {
			cell, ok := row.View(written.Fragment).Find(c.ID)
			return !ok || cell.Timestamp < e.tx.Stamp
		})
	}
	return t.Transactional() && slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool {
		return x.Sorted && (x.IsComputed() || slices.ContainsFunc(x.SortedBy(t), lacks) || !fault.WholeTerms.Take())
	})
}

// restate returns the write of the columns that a change leaves as they are, and that share an index with those that it
// changes.
func (e *enforcer) restate(c *change) ([]coordinator.Write, error) {
	t := c.to.table
	if !hasSortedIndex(t) {
		return nil, nil
	}
	after, err := e.after(c.to)
	if err != nil || len(after) == 0 || !after.LiveAt(e.now) {
		return nil, err
	}
	isNew := !c.from.is(c.to) || len(c.before) == 0 || !c.before.LiveAt(e.now)
	changed := func(column *schema.Column) bool {
		was, is := e.cellIn(c.before, column), e.cellIn(after, column)
		return isNew || was.Kind != is.Kind || was.Expiry != is.Expiry || !bytes.Equal(was.Value, is.Value)
	}
	var b row.Builder
	var done []*schema.Column
	for _, x := range t.Indexes {
		if !x.Sorted {
			continue
		}
		columns := slices.DeleteFunc(x.SortedBy(t), func(column *schema.Column) bool { return column.Kind != schema.Regular })
		if !slices.ContainsFunc(columns, changed) {
			continue
		}
		if err := e.checkTerms(x, c.to, after); err != nil {
			return nil, err
		}
		for _, column := range columns {
			if cell, ok := e.restated(c, after, column); ok && !slices.Contains(done, column) {
				done = append(done, column)
				b.Add(cell)
			}
		}
	}
	if done == nil {
		return nil, nil
	}
	return []coordinator.Write{c.to.write(b.Append(nil))}, nil
}

// restated returns the cell that writes a column again, and whether the change needs it.
func (e *enforcer) restated(c *change, after row.View, column *schema.Column) (row.Cell, bool) {
	if after.MaxTimestamp() >= e.tx.Stamp {
		cell := e.cellIn(after, column)
		older := cell.Timestamp < e.tx.Stamp
		cell.Timestamp = e.stamp()
		return cell, older
	}
	// A write with USING TIMESTAMP must not shadow those that follow it, so the cell keeps its own.
	cell, stored := after.Find(column.ID)
	if !stored {
		deletion := max(after.Deletion(), e.partition(c.to.id()).header.Covering(c.to.clustering))
		cell = row.Cell{Column: column.ID, Kind: row.Tombstone, Timestamp: deletion}
	} else if was, ok := c.before.Find(column.ID); !ok || was.Timestamp != cell.Timestamp {
		return cell, false // the change writes it
	}
	// What lies below the table's purge horizon is left to the repair that comes before a purge.
	return cell, cell.Timestamp != row.NoDeletion &&
		e.Cluster.AdmitPast(c.to.table, c.to.partition.Token, cell.Timestamp, false) == nil
}

// cellIn returns a column's cell if it is live, and otherwise a tombstone.
func (e *enforcer) cellIn(v row.View, c *schema.Column) row.Cell {
	cell, ok := v.Find(c.ID)
	if ok && (cell.LiveAt(e.now) || cell.WrittenKind() == row.Tombstone) {
		return cell
	}
	return row.Cell{Column: c.ID, Kind: row.Tombstone}
}

// checkTerms evaluates an index's expressions for a row, to report their errors. A unique index does so for its claim.
func (e *enforcer) checkTerms(x *schema.Index, ref rowRef, v row.View) (err error) {
	if x.Unique == nil && x.IsComputed() {
		_, err = e.claimIn(x, ref, v, e.now)
	}
	return err
}

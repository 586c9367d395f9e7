package constraints

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// After a loss of writes, several rows may have one value of a unique index. They share its claim, so the value stays
// taken whichever of them a user corrects. Each further row has two further columns:
//
//	| 1: partition key | 2: clustering key | 3: partition key | 4: clustering key | …

// maxHolders bounds the rows that one claim names. A later check adds further rows when there is room.
const maxHolders = 32

func holderColumn(first row.ColumnID, i int) row.ColumnID { return first + row.ColumnID(2*i) }

func isShared(stored row.View) bool {
	second, ok := stored.Find(holderColumn(schema.ClaimPartition, 1))
	return ok && second.Kind == row.Live
}

// holdersIn returns all rows of t that a stored claim names.
func holdersIn(t *schema.Table, stored row.View) (holders []rowRef) {
	for {
		holder, ok := holderAt(t, stored, len(holders))
		if !ok {
			return holders
		}
		holders = append(holders, holder)
	}
}

// stillHolding reads the rows that a stored claim names, and returns those that have its values.
func (c *rowReader) stillHolding(k *claim, stored row.View) (holders []rowRef, _ error) {
	named := holdersIn(k.row.table, stored)
	if err := c.fetch(named); err != nil {
		return nil, err
	}
	for _, holder := range named {
		theirs, err := c.claimOf(holder, k.index)
		if isRowFault(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if bytes.Equal(theirs.key, k.key) {
			holders = append(holders, holder)
		}
	}
	return holders, nil
}

// replaceHolders returns the write after which a stored claim names exactly some rows.
func (c *rowReader) replaceHolders(k *claim, stored row.View, holders []rowRef) coordinator.Write {
	var b row.Builder
	for i := range max(len(holders), len(holdersIn(k.row.table, stored))) {
		partition := row.Cell{Column: holderColumn(schema.ClaimPartition, i), Timestamp: c.stamp()}
		clustering := row.Cell{Column: holderColumn(schema.ClaimClustering, i), Timestamp: c.stamp()}
		if i < len(holders) {
			partition.Value, clustering.Value = holders[i].partition.Key, holders[i].clustering
		} else {
			partition.Kind, clustering.Kind = row.Tombstone, row.Tombstone
		}
		b.Add(partition)
		b.Add(clustering)
	}
	return c.stored(k).write(b.Append(nil))
}

// takeShared is settle for one claim that is shared.
func (c *rowReader) takeShared(k *claim, stored row.View, onDuplicate func(*claim) error) ([]coordinator.Write, error) {
	holders, err := c.stillHolding(k, stored)
	if err != nil {
		return nil, err
	}
	if others := slices.DeleteFunc(holders, k.row.is); len(others) == 0 {
		return []coordinator.Write{c.replaceHolders(k, stored, []rowRef{k.row})}, nil
	}
	if kept, err := c.rewritesValues(k); kept || err != nil {
		return nil, err
	}
	return nil, onDuplicate(k)
}

// rewritesValues reports whether the transaction writes a row that already had a claim's values. That adds no duplicate.
func (c *rowReader) rewritesValues(k *claim) (bool, error) {
	before, err := txn.ContentsOf(k.row.table, c.partition(k.row.id()).pages)
	if err != nil || len(c.written[k.row.id()]) == 0 { // a build or a deferred check writes no row
		return false, err
	}
	had, err := c.claimIn(k.index, k.row, before.Rows[string(k.row.clustering)], c.now)
	return bytes.Equal(had.key, k.key), err
}

// parentIn names the parent that may have the value of a fetched claim. Its table is nil if there is none.
func (c *rowReader) parentIn(l *schema.Link, claimRow rowRef) (rowRef, error) {
	stored, err := c.after(claimRow)
	first, _ := holderIn(l.Parent, stored)
	if err != nil || !isShared(stored) {
		return first, err
	}
	holders, err := c.stillHolding(&claim{row: rowRef{table: l.Parent}, index: l.Index, key: claimRow.partition.Key}, stored)
	if len(holders) == 0 {
		return first, err
	}
	return holders[0], nil
}

// spareChildrenOfDuplicates changes the action to NO ACTION where a parent has lost a value that its duplicate still
// has. Otherwise the correction of a duplicate would cascade to the children of both.
func (e *enforcer) spareChildrenOfDuplicates(owed []Obligation) error {
	var acting []*Obligation
	var claims []rowRef
	for i := range owed {
		if f := owed[i].in(e.catalog); f.link.Index != nil && owed[i].action != schema.NoAction {
			if ref := e.firstRowFor(f); ref.table != nil {
				acting, claims = append(acting, &owed[i]), append(claims, ref)
			}
		}
	}
	pages, err := e.peek(claims)
	if err != nil {
		return err
	}
	for i, o := range acting {
		stored, err := row.FirstRow(pages[i])
		if err != nil {
			return err
		}
		if !isShared(stored) {
			continue
		}
		orphaned, err := e.reading(txn.UnlockedSerial).withoutParent([]reference{o.in(e.catalog)})
		if err != nil {
			return err
		}
		if orphaned == nil {
			o.action = schema.NoAction
		}
	}
	return nil
}

// peek reads rows without locks, and without adding to the partitions of a round, whose number is limited.
func (e *enforcer) peek(rows []rowRef) (pages [][]byte, err error) {
	reads := make([]txn.Read, len(rows))
	for i, ref := range rows {
		reads[i] = ref.read(0, txn.Unlocked)
	}
	if e.buffers() && len(reads) > 0 {
		return e.tx.Read(reads...)
	}
	pages = make([][]byte, len(reads))
	for i := 0; i < len(reads) && err == nil; i++ {
		pages[i], err = e.ReadAtQuorum(reads[i])
	}
	return pages, err
}

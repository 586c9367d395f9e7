package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file tells a transaction which rows a statement's result or writes can depend on.

// TableRead is one read of a table's present rows.
type TableRead struct {
	Table     *schema.Table
	ByKey     bool // its conditions list the partitions
	FindsRows bool // it finds the rows of an UPDATE or DELETE, which then reads each row again
}

// TableReads returns the statement's reads.
func (st *Statement) TableReads() (reads []TableRead) {
	if st.Explain && !st.Analyze {
		return nil
	}
	for _, s := range st.Scans {
		isTarget := st.Write != nil && st.Write.hasColumnsOf(s)
		if s.Past != nil || isTarget && st.Write.Kind == "INSERT" { // An INSERT only takes the columns from that scan.
			continue
		}
		unlisted := func(c *schema.Column) bool {
			return !slices.ContainsFunc(s.Where, func(e *eval.Expr) bool { return s.lists(e, c) })
		}
		reads = append(reads, TableRead{s.Table, !slices.ContainsFunc(s.Table.PartitionKey, unlisted), isTarget})
	}
	return reads
}

// hasColumnsOf reports whether Current is made of a scan's columns.
func (w *Write) hasColumnsOf(s *Scan) bool {
	return s == w.Scan || slices.ContainsFunc(s.Selectors, func(c Selector) bool { return slices.Contains(w.Current, c.Expr) })
}

// DeletesByKeysAlone reports whether the statement is a DELETE that looks at nothing but the keys of its own rows. No
// concurrent update can then change whether a row is to be deleted.
func (st *Statement) DeletesByKeysAlone() bool {
	w := st.Write
	if w == nil || w.Kind != "DELETE" || w.Returns || w.Current == nil || len(st.Scans) != 1 {
		return false
	}
	for i, c := range w.Table.Columns {
		if c.Kind >= schema.Static && w.Uses.Has(w.Current[i].Index) {
			return false
		}
	}
	return true
}

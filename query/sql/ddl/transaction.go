package ddl

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file tells a transaction what a statement will do.

// RunsQuery reports whether the statement runs a query of the client's.
func (st *Statement) RunsQuery() bool { return st.Table != nil && st.Table.Query != "" }

// ReadsRows reports whether the statement validates or rewrites the rows of its table.
func (st *Statement) ReadsRows() bool {
	if st.Kind == "CREATE INDEX" {
		return st.Index.Unique
	}
	return slices.ContainsFunc(st.Actions, func(a syntax.Action) bool {
		switch a.Verb {
		case syntax.AddColumn:
			c := a.Table.Columns[0]
			return c.NotNull || c.Default != nil || c.Identity != nil || c.Computed != nil || len(a.Table.Unique)+len(a.Table.Checks) > 0
		case syntax.SetNotNull, syntax.AddPrimaryKey, syntax.AddUnique, syntax.SetOptions, syntax.AddConstraint, syntax.ValidateConstraint,
			syntax.SetType, syntax.SetExpression, syntax.AdoptIndex:
			return true
		}
		return false
	})
}

// OnlyValidates reports whether an ALTER TABLE does nothing but validate foreign keys of a table.
func (st *Statement) OnlyValidates(t *schema.Table) bool {
	return len(st.Actions) > 0 && !slices.ContainsFunc(st.Actions, func(a syntax.Action) bool {
		return a.Verb != syntax.ValidateConstraint || t.Constraints.ForeignKey(a.To) == nil || !t.Constraints.ForeignKey(a.To).NotValid
	})
}

// Discards reports whether an ALTER TABLE drops, renames or restarts something, or may shorten a retention.
func (st *Statement) Discards() bool {
	return slices.ContainsFunc(st.Actions, func(a syntax.Action) bool {
		switch a.Verb {
		case syntax.DropColumn, syntax.DropConstraint, syntax.RenameColumn, syntax.RenameTable, syntax.SetOptions, syntax.SetType,
			syntax.RenameConstraint, syntax.RenameLabel, syntax.AdoptIndex:
			return true
		}
		return a.Sequence.Restart
	})
}

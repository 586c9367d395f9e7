package ddl

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/syntax"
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

// OnlyValidates reports whether an ALTER TABLE does nothing but validate constraints.
func (st *Statement) OnlyValidates() bool {
	other := func(a syntax.Action) bool { return a.Verb != syntax.ValidateConstraint }
	return len(st.Actions) > 0 && !slices.ContainsFunc(st.Actions, other)
}

// OnlyAddsUnique reports whether the statement does nothing but build one unique index.
func (st *Statement) OnlyAddsUnique() bool {
	return st.Kind == "CREATE INDEX" && st.Index.Unique || len(st.Actions) == 1 && st.Actions[0].Verb == syntax.AddUnique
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

// hasSeveralParts reports whether a script that is built drops or truncates several things, or has several actions, of
// which a crash could leave some undone. Actions that read rows are left out, because a draft would stop the writers of a
// plain table for all that time.
func (s *script) hasSeveralParts() bool {
	if len(s.steps) < 2 {
		return false
	}
	switch s.Kind {
	case "DROP SCHEMA", "DROP TABLE", "DROP VIEW", "DROP SEQUENCE", "DROP TYPE", "DROP INDEX", "TRUNCATE TABLE":
		return len(s.Names) > 1
	}
	return len(s.Actions) > 1 && !s.ReadsRows()
}

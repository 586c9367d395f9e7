package schema

import (
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// SQLChange is the part of a change that requires protocol version 12. A CreateTable that has one, even an empty one,
// records the order of its columns. The field names are stored.
type SQLChange struct {
	Schema  bool                // CreateKeyspace: by CREATE SCHEMA
	IfEmpty bool                // DropKeyspace: RESTRICT
	Columns []ColumnDeclaration // CreateTable, AlterTable: of new columns

	// Of AlterTable:
	Edits     []ColumnEdit
	RenameAny bool   // Change.Renamed may name columns that are not in the key
	ReadOnly  *bool  // sets Table.ReadOnly
	RenameTo  string // the table's new name
	// Replaces is the id of the read-only table that is called RenameTo now. It is dropped, and its permissions stay.
	Replaces *[16]byte

	// From version 12 on:
	Constraint   *ConstraintChange `msgpack:",omitempty"`
	Shape        *Shape            `msgpack:",omitempty"` // CreateIndex
	Enum         *EnumChange       `msgpack:",omitempty"`
	Place        *Place            `msgpack:",omitempty"` // CreateKeyspace
	WithChildren bool              `msgpack:",omitempty"` // TruncateTable: its transaction empties the tables that refer to it

	// Expects has the steps of ExpectEnum that must hold for a change outside a draft. From version 13 on.
	Expects []EncodedChange `msgpack:",omitempty"`
	// Touch gives an altered table a new epoch even if nothing else changes. From version 13 on.
	Touch bool `msgpack:",omitempty"`

	Stored *StoredValues `msgpack:",omitempty"` // from version 14 on
}

func (s *SQLChange) hasVersion12() bool {
	return s != nil && (s.Constraint != nil || s.Shape != nil || s.Enum != nil || s.Place != nil || s.WithChildren ||
		slices.ContainsFunc(s.Edits, func(e ColumnEdit) bool { return e.SQLType != nil || e.Default != nil && isNewDefault(*e.Default) }) ||
		slices.ContainsFunc(s.Columns, func(c ColumnDeclaration) bool { return c.Declaration.IsEnum() || isNewDefault(c.Declaration.Default) }))
}

// isNewDefault reports whether a default is a SQL expression or a sequence with a name, which older releases cannot evaluate.
func isNewDefault(term string) bool {
	return strings.HasPrefix(term, "sql(") || sequenceWithName.MatchString(term)
}

var sequenceWithName = regexp.MustCompile(`^(nextval|identity)\(.*'`)

// hasNewIdentity reports whether a column gets a sequence with options, or with a name that is not plain.
func (s *SQLChange) hasNewIdentity() bool {
	isNew := func(term string) bool { return sequenceWithName.MatchString(term) && !plainSequence.MatchString(term) }
	return s != nil && (slices.ContainsFunc(s.Edits, func(e ColumnEdit) bool { return e.Default != nil && isNew(*e.Default) }) ||
		slices.ContainsFunc(s.Columns, func(c ColumnDeclaration) bool { return isNew(c.Declaration.Default) }))
}

var plainSequence = regexp.MustCompile(`^\w+\(-?\d*, '\w+'(, 'by default')?\)$`)

// ColumnDeclaration is the declaration of a column by its name.
type ColumnDeclaration struct {
	Column      string
	Declaration Declaration
	Missing     *Missing `msgpack:",omitempty"` // from version 14 on
}

// ColumnEdit changes a column's declaration. What is nil stays.
type ColumnEdit struct {
	Column  string
	Type    string // the stored type that the edit was planned for
	Default *string
	Comment *string
	NotNull *bool
	SQLType *string `msgpack:",omitempty"` // from version 12 on
}

// SQL returns the change's SQLChange for writing, and adds one if there is none.
func (c *Change) SQL() *SQLChange {
	if c.More.SQL == nil {
		c.More.SQL = &SQLChange{}
	}
	return c.More.SQL
}

// sql returns the change's SQLChange for reading.
func (c *Change) sql() SQLChange {
	if c.More.SQL == nil {
		return SQLChange{}
	}
	return *c.More.SQL
}

// declare gives a new column its declaration, and its place behind the table's other columns.
func (e *edit) declare(c *Column, order int) error {
	c.Order = order
	for _, d := range e.ch.sql().Columns {
		if d.Column == c.Name {
			c.Declaration, c.Missing = d.Declaration, d.Missing
		}
	}
	return c.checkDeclaration()
}

func (c *Column) checkDeclaration() error {
	switch {
	case max(len(c.Default), len(c.Comment)) > MaxDeclarationBytes, len(c.SQLType) > MaxDeclarationBytes && !c.IsEnum(),
		len(c.SQLType) > MaxEnumBytes:
		return about(c.Name, invalid("The default and the comment of column %s may have at most %d bytes each", c.Name, MaxDeclarationBytes))
	case c.Hidden && (c.Kind != PartitionKey || c.Type.Kind != types.UUID || c.Default == ""):
		return about(c.Name, invalid("HIDDEN column %s must be the PRIMARY KEY, of type uuid, and have a DEFAULT", c.Name))
	}
	return nil
}

// checkHidden holds a table with a hidden key to what readers of Star rely on.
func (t tableBuilder) checkHidden() error {
	switch {
	case !slices.ContainsFunc(t.PartitionKey, func(c *Column) bool { return c.Hidden }):
	case len(t.PartitionKey)+len(t.Clustering) > 1 && !t.IsLog():
		return invalid("A HIDDEN column must be the whole PRIMARY KEY of table '%s'", t.Name)
	case len(t.Regulars) == 0:
		return invalid("Table '%s' must have at least one column that is not hidden", t.Name)
	}
	return nil
}

// nextOrder is the Order of a column that is added: 0 if the table has no recorded order.
func (t tableBuilder) nextOrder() int {
	last := 0
	for _, c := range t.Columns {
		last = max(last, c.Order)
	}
	if last == 0 {
		return 0
	}
	return last + 1
}

func (e *edit) alterDeclared(_ *Keyspace, t tableBuilder) error {
	change := e.ch.sql()
	if change.ReadOnly != nil {
		t.ReadOnly = *change.ReadOnly
	}
	for _, edit := range change.Edits {
		c := t.byName[edit.Column]
		switch {
		case c == nil && e.ch.IfColumn:
			continue
		case c == nil:
			return about(edit.Column, missing("Column with name '%s' doesn't exist on table '%s'", edit.Column, t.Name))
		case c.Type.String() != edit.Type:
			return about(c.Name, invalid("Column '%s' was altered concurrently: try again", c.Name))
		}
		if err := edit.apply(c); err != nil {
			return err
		}
	}
	return t.checkHidden()
}

func (edit *ColumnEdit) apply(c *Column) error {
	if edit.Default != nil {
		c.Default = *edit.Default
	}
	if edit.SQLType != nil {
		c.SQLType = *edit.SQLType
	}
	if edit.Comment != nil {
		c.Comment = *edit.Comment
	}
	switch {
	case edit.NotNull == nil || *edit.NotNull == c.NotNull():
	case c.Kind < Static:
		return about(c.Name, invalid("Column %s is in the PRIMARY KEY, which cannot be null", c.Name))
	case c.Type.IsMultiCell() || isCounter(c):
		return about(c.Name, invalid("Column %s of type %s cannot have the constraint NOT NULL", c.Name, c.Type))
	case *edit.NotNull:
		c.Checks = append([]Check{{Of: Mandatory}}, c.Checks...)
	default:
		c.Checks = slices.DeleteFunc(slices.Clone(c.Checks), isMandatory)
	}
	return c.checkDeclaration()
}

// prepareRename lets a column's indexes follow it to a new name. Cells are stored by column id, so none changes. The
// records of dropped columns are kept by name, so a name whose cells may come back cannot be given or taken.
func (t tableBuilder) prepareRename(c *Column, to string) error {
	if d, _ := t.droppedColumn(to); d.ID != 0 || c.HiddenUpTo != nil {
		return about(c.Name, invalid("Cannot rename column %s to %s: one of these names was dropped USING TIMESTAMP", c.Name, to))
	}
	t.Dropped = slices.DeleteFunc(slices.Clone(t.Dropped), func(d DroppedColumn) bool { return d.Name == to })
	t.Indexes = slices.Clone(t.Indexes)
	for i, x := range t.Indexes {
		if x.Column == c.Name {
			renamed := *x
			renamed.Column = to
			t.Indexes[i] = &renamed
		}
		if x.Unique != nil && x.covers(c.Name) {
			t.Indexes[i] = t.Indexes[i].withUnique(func(u *Unique) { u.Columns[slices.Index(u.Columns, c.Name)] = to })
		}
	}
	return nil
}

// renameTable stores the altered table under its new name. Its rows stay, because storage knows only its id.
func (e *edit) renameTable(k *Keyspace, t *Table) (Target, error) {
	change := e.ch.sql()
	name := change.RenameTo
	if err := k.checkName("Table", name); err != nil {
		return Target{}, err
	}
	switch old := k.Tables.Get(name); {
	case change.Replaces != nil:
		if old == nil || old.ID != *change.Replaces || !old.ReadOnly || len(old.Views)+len(old.Indexes) > 0 {
			return Target{}, invalid("Table '%s' was altered concurrently: try again", k.NameOf(name))
		}
	case old != nil || k.View(name) != nil || k.SQLViews[name] != "":
		return Target{}, &Error{Kind: ErrExists, Msg: "A table or view named " + k.NameOf(name).String() + " already exists", Keyspace: k.Name, Table: name}
	}
	k = e.own(k)
	k.remove(t.Name)
	t.Name, t.PartOf, t.CameWithOwner = name, [16]byte{}, false // a companion that follows its owner is linked again
	k.put(t)
	return Target{"CREATED", "TABLE", k.Name, name, ""}, nil
}

// followRename moves the permissions of a renamed table to its new name.
func (e *rolesEdit) followRename(ch *Change) {
	change := ch.sql()
	if change.RenameTo == "" {
		return
	}
	from, to := TableResource(ch.Keyspace, ch.Name)[0], TableResource(ch.Keyspace, change.RenameTo)[0]
	if change.Replaces == nil {
		e.copyGrants(from, to, ^Permissions(0))
	}
	e.forget(from)
}

// checkEmpty refuses DROP SCHEMA … RESTRICT of a keyspace that holds something.
func (e *edit) checkEmpty(k *Keyspace) error {
	if e.ch.sql().IfEmpty && k.Tables.Len()+len(k.Types)+len(k.Enums)+len(k.Functions)+len(k.SQLViews) > 0 {
		return invalid("Cannot drop schema %s because other objects depend on it: use DROP SCHEMA … CASCADE", k.FullName())
	}
	return nil
}

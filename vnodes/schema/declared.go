package schema

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has what SQL's DDL adds to the catalog: the declared order of columns, their declarations, and keyspaces
// made by CREATE SCHEMA. All of it requires protocol version 12. A catalog without any of it has the bytes, and so the
// schema version, that older releases compute.
//
// In a catalog of version 9, a keyspace ends with | SQL |, and a table with
//
//	| read only | for each column: | order | 0 |  or  | order | 1 | SQL type | default | comment | hidden |

// MaxDeclarationBytes bounds the default and the comment of a column.
const MaxDeclarationBytes = 4 << 10

// SQLSchemaOption is the option of CREATE KEYSPACE that sets Keyspace.SQL.
const SQLSchemaOption = "sql_schema"

// Declaration is what SQL declares about a column beside its stored type and its rules. Its field names are stored.
type Declaration struct {
	SQLType string // as PostgreSQL's format_type prints it, perhaps after types.ExactPrefix; "" if the stored type says it all
	Default string // a CQL term that an INSERT evaluates if it omits the column; "" if there is none
	Comment string
	Hidden  bool // the generated key of a table that was declared without one
}

// NotNull reports whether the column refuses nulls.
func (c *Column) NotNull() bool {
	return c.Kind < Static || slices.ContainsFunc(c.Checks, isMandatory)
}

func isMandatory(k Check) bool { return k.Of == Mandatory }

// TypeName splits SQLType: "character varying(20)[]" is "character varying", [20] and true. An enum is text.
func (d *Declaration) TypeName() (name string, modifiers []int, array bool) {
	if name, array = strings.CutSuffix(d.Uncollated(), "[]"); d.IsEnum() {
		return "text", nil, array
	}
	name = strings.TrimPrefix(name, types.ExactPrefix)
	before, rest, found := strings.Cut(name, "(")
	if !found {
		return name, nil, array
	}
	list, after, _ := strings.Cut(rest, ")")
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil {
			return name, nil, array
		}
		modifiers = append(modifiers, n)
	}
	return before + after, modifiers, array
}

// declaredType returns the variant of the column's type. An array in the primary key can't have null elements.
func (c *Column) declaredType() *types.Type {
	if c.Kind < Static {
		return c.Type.DeclaredAs(strings.TrimSuffix(c.SQLType, "[]"))
	}
	return c.Type.DeclaredAs(c.SQLType)
}

// Declared returns the columns in the order in which they were declared, without a hidden key. A table that was
// created before the order was recorded has the order of Columns.
func (t *Table) Declared() []*Column {
	if t.declared == nil {
		return t.Columns
	}
	return t.declared
}

// Star returns the columns of SELECT *.
func (t *Table) Star() []*Column {
	if t.SQL || t.HiddenKey() != nil || t.VersionsFrom != 0 {
		return t.Declared()
	}
	return t.Columns
}

// HiddenKey returns the generated key of a table that was declared without a primary key, or nil.
func (t *Table) HiddenKey() *Column {
	if len(t.PartitionKey) == 1 && t.PartitionKey[0].Hidden {
		return t.PartitionKey[0]
	}
	return nil
}

// inOrder returns all columns in the declared order.
func (t *Table) inOrder() []*Column {
	list := slices.Clone(t.Columns)
	slices.SortStableFunc(list, func(a, b *Column) int { return a.Order - b.Order })
	return list
}

// hasDeclared reports whether the table needs a catalog of version 9.
func (t *Table) hasDeclared() bool {
	return t.ReadOnly || slices.ContainsFunc(t.Columns, func(c *Column) bool {
		return c.Order > 0 || c.Declaration != Declaration{} || c.Type.Kind == types.JSON
	})
}

// UsesSQL reports whether the table has something that Cassandra's CREATE TABLE cannot say, apart from the order.
func (t *Table) UsesSQL() bool {
	return t.SQL || slices.ContainsFunc(t.Columns, func(c *Column) bool { return c.Declaration != Declaration{} })
}

func (t *Table) appendDeclared(dst []byte) []byte {
	dst = types.AppendBool(dst, t.ReadOnly)
	for _, c := range t.Columns {
		some := c.Declaration != Declaration{}
		if dst = types.AppendBool(appendNumber(dst, c.Order), some); some {
			dst = appendString(appendString(appendString(dst, c.SQLType), c.Default), c.Comment)
			dst = types.AppendBool(dst, c.Hidden)
		}
	}
	return dst
}

func (r *reader) declared(t *Table) {
	t.ReadOnly = r.bool("read only")
	for _, c := range t.Columns {
		c.Order = int(r.number("column order", math.MaxInt32))
		if r.bool("declaration") {
			c.Declaration = Declaration{
				SQLType: r.string("SQL type"), Default: r.string("default"), Comment: r.string("comment"), Hidden: r.bool("hidden"),
			}
		}
	}
	t.Index()
}

// createDeclaration writes the declaration as DESCRIBE prints it.
func (c *Column) createDeclaration(b *strings.Builder) {
	if c.SQLType != "" {
		b.WriteString(" SQL TYPE " + types.QuoteString(c.SQLType))
	}
	if c.Hidden {
		b.WriteString(" HIDDEN")
	}
	if c.Default != "" {
		b.WriteString(" DEFAULT " + c.Default)
	}
	if c.Comment != "" {
		b.WriteString(" COMMENT " + types.QuoteString(c.Comment))
	}
}

// InSQLSchema returns the declaration with which a copy of the column keeps its type in a keyspace made by CREATE
// SCHEMA, where the bare words float and timestamp have PostgreSQL's meanings.
func (c *Column) InSQLSchema() Declaration {
	d := c.Declaration
	switch {
	case d.SQLType != "":
	case c.Type.Kind == types.Float:
		d.SQLType = "real"
	case c.Type.Kind == types.Timestamp:
		d.SQLType = "timestamp with time zone"
	}
	return d
}

// Package build makes CQL statements as syntax trees, for the parts of a node that read, write or alter tables: SQL,
// S3, DynamoDB, ingestion, sequences and rollups. A name or a value is never quoted, and no text is parsed. The trees go
// through the planner and the executor of all statements, so permissions, masks and guardrails apply as usual.
//
// Start reading at Plan. This file has reads and writes, and schema.go has schema changes.
package build

import (
	"math"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Param is a bind parameter. It may be any value of INSERT, SET, WHERE or IF, but not a part of one.
var Param cql.Expr = &cql.Marker{}

// paramBytes is what a bind parameter and the term around it are charged.
const paramBytes = 256

// Plan plans a statement. Its bind parameters are numbered in the order in which CQL writes them. Plan does not change
// the tree, so statements may share parts. The plan has no Text, and errors are *wire.Error without a position.
func Plan(st cql.Statement, in *plan.Schema, keyspace string) (*plan.Plan, error) {
	var all params
	st = all.statement(st)
	if len(all) > math.MaxUint16 {
		return nil, wire.Errorf(wire.CodeInvalid, "a statement may have at most %d bind parameters", math.MaxUint16)
	}
	if err := in.Memory.Charge(paramBytes * len(all)); err != nil {
		return nil, plan.MemoryError(err)
	}
	return plan.Prepare(&cql.Parsed{Statement: st, Markers: all}, in, keyspace)
}

// params are the numbered bind parameters of a statement. Its methods return copies that have them in place of Param.
type params []*cql.Marker

func (p *params) statement(st cql.Statement) cql.Statement {
	switch st := st.(type) {
	case *cql.Select:
		c := *st
		c.Where = p.relations(c.Where)
		return &c
	case *cql.Insert:
		c := *st
		c.Values = p.values(c.Values)
		return &c
	case *cql.Update:
		c := *st
		c.Set = slices.Clone(c.Set)
		for i := range c.Set {
			c.Set[i].Value = p.value(c.Set[i].Value)
		}
		c.Where, c.If = p.relations(c.Where), p.relations(c.If)
		return &c
	case *cql.Delete:
		c := *st
		c.Where, c.If = p.relations(c.Where), p.relations(c.If)
		return &c
	}
	return st
}

func (p *params) relations(list []cql.Relation) []cql.Relation {
	list = slices.Clone(list)
	for i := range list {
		list[i].Value, list[i].Values = p.value(list[i].Value), p.values(list[i].Values)
	}
	return list
}

func (p *params) values(list []cql.Expr) []cql.Expr {
	list = slices.Clone(list)
	for i := range list {
		list[i] = p.value(list[i])
	}
	return list
}

func (p *params) value(e cql.Expr) cql.Expr {
	if e != Param {
		return e
	}
	m := &cql.Marker{Index: len(*p)}
	*p = append(*p, m)
	return m
}

// each applies f to all items. It returns nil if there are none.
func each[T, U any](items []T, f func(T) U) []U {
	list := slices.Grow([]U(nil), len(items))
	for _, item := range items {
		list = append(list, f(item))
	}
	return list
}

func ident(name string) cql.Ident { return cql.Ident{Name: name} }

// NameOf returns a table's name with its keyspace.
func NameOf(t *schema.Table) cql.Name { return cql.Name{Keyspace: t.Keyspace, Name: t.Name} }

// Names returns the names of columns.
func Names(columns []*schema.Column) []string {
	return each(columns, func(c *schema.Column) string { return c.Name })
}

// Idents returns names as identifiers.
func Idents(names []string) []cql.Ident { return each(names, ident) }

// Column selects a column.
func Column(name string) cql.Expr { return &cql.Column{Ident: ident(name)} }

// Call calls a built-in function.
func Call(name string, args ...cql.Expr) cql.Expr {
	return &cql.Call{Name: cql.Name{Name: name}, Args: args}
}

// Int is an integer constant.
func Int(n int64) cql.Expr { return &cql.Constant{Type: cql.Integer, Text: strconv.FormatInt(n, 10)} }

// Text is a string constant.
func Text(s string) cql.Expr { return &cql.Constant{Type: cql.String, Text: s} }

// Null is the constant null.
var Null cql.Expr = &cql.Constant{Type: cql.Null, Text: "null"}

// Is is the relation column = value.
func Is(column string, value cql.Expr) cql.Relation {
	return cql.Relation{Columns: []cql.Ident{ident(column)}, Value: value}
}

// In is the relation column IN (values).
func In(column string, values ...cql.Expr) cql.Relation {
	return cql.Relation{Columns: []cql.Ident{ident(column)}, Op: cql.In, Values: values}
}

// Compare compares a column with a bind parameter.
func Compare(column string, op cql.Operator) cql.Relation {
	return cql.Relation{Columns: []cql.Ident{ident(column)}, Op: op, Value: Param}
}

// Equal says that each column equals a bind parameter.
func Equal(columns ...string) []cql.Relation {
	return each(columns, func(c string) cql.Relation { return Is(c, Param) })
}

// TokenRange says that a row's token is above one bind parameter, and at most a second.
func TokenRange(t *schema.Table) []cql.Relation {
	key := Idents(Names(t.PartitionKey))
	return []cql.Relation{
		{On: cql.OnToken, Columns: key, Op: cql.Greater, Value: Param},
		{On: cql.OnToken, Columns: key, Op: cql.LessEq, Value: Param},
	}
}

// Select reads some columns, or all if it names none.
func Select(table cql.Name, where []cql.Relation, columns ...string) *cql.Select {
	selectors := each(columns, func(c string) cql.Selector { return cql.Selector{Expr: Column(c)} })
	return &cql.Select{Table: table, Selectors: selectors, Where: where}
}

// Insert writes a bind parameter to each column.
func Insert(table cql.Name, columns ...string) *cql.Insert {
	return &cql.Insert{Table: table, Columns: Idents(columns), Values: slices.Repeat([]cql.Expr{Param}, len(columns))}
}

// Update sets each column to a bind parameter. Those parameters precede the ones of where.
func Update(table cql.Name, where []cql.Relation, columns ...string) *cql.Update {
	set := each(columns, func(c string) cql.Assignment { return cql.Assignment{Column: ident(c), Value: Param} })
	return &cql.Update{Table: table, Set: set, Where: where}
}

// Delete deletes some columns, or whole rows if it names none.
func Delete(table cql.Name, where []cql.Relation, columns ...string) *cql.Delete {
	targets := each(columns, func(c string) cql.DeleteTarget { return cql.DeleteTarget{Column: ident(c)} })
	return &cql.Delete{Table: table, Targets: targets, Where: where}
}

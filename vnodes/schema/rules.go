package schema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Rules are what a column has beside its type.
type Rules struct {
	Mask   *Mask // nil: everybody who may read it sees it
	Checks []Check
}

func (r *Rules) none() bool { return r.Mask == nil && len(r.Checks) == 0 }

// Mask is the built-in function through which a role without UNMASK sees a column.
type Mask struct {
	Function string
	Args     []MaskArg // behind the column itself
}

// MaskArg is a constant argument of a mask.
type MaskArg struct {
	Type, Text string // CQL
	Value      []byte // nil is null
}

// Check is one term of a column's CHECK.
type Check struct {
	Of    string // LENGTH, OCTET_LENGTH, REGEXP, JSON, NOT NULL; "": the value itself
	Op    string // "" of JSON and NOT NULL
	Text  string // what it is compared with, as CQL
	Value []byte
	// Name is that of the SQL constraint that the term is a part of; "": it was given none. It requires a change of
	// version 12 and a catalog of version 13.
	Name string `msgpack:",omitempty"`
}

func (r *Rules) hasCheckName() bool {
	return slices.ContainsFunc(r.Checks, func(k Check) bool { return k.Name != "" })
}

// ConstraintName returns the name that SQL has for a term of a column's CHECK. NOT NULL has none.
func (k Check) ConstraintName(t *Table, c *Column) string {
	if k.Of == Mandatory {
		return ""
	}
	return cmp.Or(k.Name, t.Name+"_"+c.Name+"_check")
}

// Mandatory is the Of of a Check that refuses nulls.
const Mandatory = "NOT NULL"

// CQL is the term as it is written of a column.
func (k *Check) CQL(column string) string {
	left := k.Of + "()"
	switch k.Of {
	case Mandatory:
		return k.Of
	case "":
		left = types.QuoteName(column)
	}
	return strings.TrimSpace(left + " " + k.Op + " " + k.Text)
}

// Definition is the term with the name of its constraint, as CREATE TABLE declares it.
func (k *Check) Definition(column string) string {
	if k.Name == "" {
		return k.CQL(column)
	}
	return k.CQL(column) + " CONSTRAINT " + types.QuoteName(k.Name)
}

// Test gives the function that says whether a value of a type passes. Null passes all but NOT NULL, as in SQL.
// With sql, which is Table.SQL, the float -0 equals 0.
func (k Check) Test(t *types.Type, sql bool) (func(v []byte) bool, error) {
	order := func(v []byte) int { return t.Compare(v, k.Value) }
	switch k.Of {
	case "":
		if sql && (t.Kind == types.Float || t.Kind == types.Double) {
			bound := unsignedZero(k.Value)
			order = func(v []byte) int { return t.Compare(unsignedZero(v), bound) }
		}
	case Mandatory:
		return func(v []byte) bool { return v != nil }, nil
	case "JSON":
		return func(v []byte) bool { return v == nil || json.Valid(v) }, nil
	case "REGEXP":
		if _, err := regexp.Compile(string(k.Value)); err != nil {
			return nil, err
		}
		whole, err := regexp.Compile("^(?:" + string(k.Value) + ")$")
		return func(v []byte) bool { return v == nil || whole.Match(v) == (k.Op == "=") }, err
	case "LENGTH", "OCTET_LENGTH":
		order = func(v []byte) int {
			n := len(v)
			if k.Of == "LENGTH" && t.IsText() {
				n = utf8.RuneCount(v)
			}
			return cmp.Compare(n, int(types.Int32(k.Value)))
		}
	}
	return func(v []byte) bool { return v == nil || satisfies(k.Op, order(v)) }, nil
}

// unsignedZero returns 0 for the float -0, and any other float as it is.
func unsignedZero(v []byte) []byte {
	if len(v) > 0 && v[0] == 0x80 && len(bytes.TrimLeft(v[1:], "\x00")) == 0 {
		return make([]byte, len(v))
	}
	return v
}

// Masked reports whether a column of the table has a mask.
func (t *Table) Masked() bool {
	return slices.ContainsFunc(t.Columns, func(c *Column) bool { return c.Mask != nil })
}

// createMask and createChecks write a column's rules as DESCRIBE prints them.
func (c *Column) createMask(b *strings.Builder) {
	if c.Own().Mask == nil {
		return
	}
	fmt.Fprintf(b, " MASKED WITH system.%s(%s)", c.Mask.Function, strings.Join(c.MaskArguments(), ", "))
}

func (c *Column) createChecks(b *strings.Builder) {
	word := " CHECK "
	for _, k := range c.Checks {
		b.WriteString(word + k.current(c.Type).Definition(c.Name))
		word = " AND "
	}
}

// rulesOf gives the rules of a column that the change makes.
func (e *edit) rulesOf(column string) Rules {
	for _, r := range e.ch.More.Rules {
		if r.Column == column {
			return r.Rules
		}
	}
	return Rules{}
}

// alterRules gives a column another mask, or other checks.
func (e *edit) alterRules(_ *Keyspace, t tableBuilder) error {
	m := &e.ch.More
	if m.SetMask == m.SetChecks || len(m.Rules) != 1 {
		return nil
	}
	r := m.Rules[0]
	switch c := t.byName[r.Column]; {
	case c == nil && e.ch.IfColumn:
	case c == nil:
		return about(r.Column, invalid("Column with name '%s' doesn't exist on table '%s'", r.Column, t.Name))
	case c.Type.String() != r.Type:
		return about(r.Column, invalid("Column '%s' was altered concurrently: try again", r.Column))
	case m.SetMask:
		c.Mask = r.Rules.Mask
	default:
		c.Checks = r.Rules.Checks
	}
	return nil
}

// checkCompact holds a new table to what COMPACT STORAGE allows.
func (t tableBuilder) checkCompact() error {
	switch {
	case !t.Compact:
	case slices.ContainsFunc(t.Regulars, func(c *Column) bool { return c.Type.IsMultiCell() }):
		return invalid("Non-frozen collections and UDTs are not supported with COMPACT STORAGE")
	case len(t.Statics) > 0:
		return invalid("Static columns are not supported in COMPACT STORAGE tables")
	case len(t.Clustering) > 0 && len(t.Regulars) > 1:
		return invalid("COMPACT STORAGE with composite PRIMARY KEY allows no more than one column not part of the PRIMARY KEY (got: %s)", names(t.Regulars))
	case len(t.Clustering)+len(t.Regulars) == 0:
		return invalid("No definition found that is not part of the PRIMARY KEY")
	}
	return nil
}

// alterCompact drops COMPACT STORAGE, and until then refuses what it forbids.
func (e *edit) alterCompact(_ *Keyspace, t tableBuilder) error {
	switch {
	case e.ch.More.Compact && !t.Compact:
		return invalid("Cannot DROP COMPACT STORAGE on table without COMPACT STORAGE")
	case e.ch.More.Compact:
		t.Compact = false
	case t.Compact && len(e.ch.Columns) > 0:
		return t.Supports(FeatureAddColumn)
	case t.Compact && len(e.ch.Dropped) > 0:
		return t.Supports(FeatureDropColumn)
	}
	return nil
}

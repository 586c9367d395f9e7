package schema

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// MaxConstraints bounds the CHECK constraints of a table, and also its foreign keys.
const MaxConstraints = 1024

// Constraints are what SQL declares about a table's rows as a whole. All but KeyName require a transactional table,
// whose rounds enforce them (query/cql/exec). The lists are never changed in place. The field names are stored.
type Constraints struct {
	KeyName     string        `msgpack:",omitempty"` // of the primary key; "": see Table.KeyName
	Checks      []*RowCheck   `msgpack:",omitempty"`
	Generated   []*Generated  `msgpack:",omitempty"`
	ForeignKeys []*ForeignKey `msgpack:",omitempty"`
}

// RowCheck is a CHECK constraint that the rules of a column cannot express.
type RowCheck struct {
	Name      string
	Condition Expression
	NotValid  bool // older rows may violate it
}

// Generated is the value of a column that is GENERATED ALWAYS AS (…) STORED.
type Generated struct {
	Column ColumnRef
	Value  Expression
}

// ConstraintChange is the part of an AlterTable that changes the table's Constraints. A CreateTable may have KeyName.
// The field names are stored.
type ConstraintChange struct {
	KeyName string `msgpack:",omitempty"`
	// Check and ForeignKey are added. With More.Replace, they give the constraint of their name their flags.
	Check      *RowCheck   `msgpack:",omitempty"`
	ForeignKey *ForeignKey `msgpack:",omitempty"`
	Generated  *Generated  `msgpack:",omitempty"` // without Parts, the column becomes an ordinary one
	Name       string      `msgpack:",omitempty"` // of a constraint that is dropped, or renamed to To
	To         string      `msgpack:",omitempty"`
}

// Enforced reports whether a write has to be checked against them.
func (c *Constraints) Enforced() bool { return len(c.Checks)+len(c.Generated)+len(c.ForeignKeys) > 0 }

func (c *Constraints) none() bool { return c.KeyName == "" && !c.Enforced() }

// KeyName returns the name of the primary key's constraint.
func (t *Table) KeyName() string {
	if t.Constraints.KeyName != "" {
		return t.Constraints.KeyName
	}
	return t.Name + KeyIndexSuffix
}

// GenerationOf returns the value of a generated column, or nil.
func (c *Constraints) GenerationOf(column *Column) *Expression {
	for _, g := range c.Generated {
		if g.Column == column.Ref() {
			return &g.Value
		}
	}
	return nil
}

// RowCheck returns the CHECK constraint with a name, or nil.
func (c *Constraints) RowCheck(name string) *RowCheck {
	if i := slices.IndexFunc(c.Checks, func(k *RowCheck) bool { return k.Name == name }); i >= 0 {
		return c.Checks[i]
	}
	return nil
}

// HasConstraint reports whether one of the table's constraints of any kind has a name.
func (t *Table) HasConstraint(name string) bool {
	inColumn := func(c *Column) bool {
		return slices.ContainsFunc(c.Checks, func(k Check) bool { return k.ConstraintName(t, c) == name })
	}
	return t.Constraints.RowCheck(name) != nil || t.Constraints.ForeignKey(name) != nil || t.HiddenKey() == nil && t.KeyName() == name ||
		slices.ContainsFunc(t.Indexes, func(x *Index) bool { return x.Name == name && x.IsConstraint() }) ||
		slices.ContainsFunc(t.Columns, inColumn)
}

// alterConstraints is a step of CREATE TABLE and ALTER TABLE.
func (e *edit) alterConstraints(_ *Keyspace, t tableBuilder) error {
	change, own := e.ch.sql().Constraint, &t.Constraints
	switch {
	case change == nil:
	case change.KeyName != "":
		own.KeyName = change.KeyName
	case change.Generated != nil:
		own.Generated = without(own.Generated, func(g *Generated) bool { return g.Column == change.Generated.Column })
		if change.Generated.Value.Parts != nil {
			own.Generated = append(own.Generated, change.Generated)
		}
	case change.Check != nil, change.ForeignKey != nil:
		if err := e.addConstraint(t, change); err != nil {
			return err
		}
	case t.Constraints.RowCheck(change.Name) == nil && t.Constraints.ForeignKey(change.Name) == nil:
		return dberr.With(dberr.UndefinedObject, missing("constraint %s of table %s does not exist", change.Name, t.Name))
	case change.To == "":
		own.Checks = without(own.Checks, func(k *RowCheck) bool { return k.Name == change.Name })
		own.ForeignKeys = without(own.ForeignKeys, func(f *ForeignKey) bool { return f.Name == change.Name })
	case t.HasConstraint(change.To):
		return t.constraintExists(change.To)
	default:
		own.Checks = changed(own.Checks, t.Constraints.RowCheck(change.Name), func(k *RowCheck) { k.Name = change.To })
		own.ForeignKeys = changed(own.ForeignKeys, t.Constraints.ForeignKey(change.Name), func(f *ForeignKey) { f.Name = change.To })
	}
	return t.checkConstraints()
}

func (e *edit) addConstraint(t tableBuilder, change *ConstraintChange) error {
	own, check, key := &t.Constraints, change.Check, change.ForeignKey
	switch {
	case e.ch.More.Replace && check != nil:
		own.Checks = changed(own.Checks, t.Constraints.RowCheck(check.Name), func(k *RowCheck) { k.NotValid = check.NotValid })
	case e.ch.More.Replace:
		own.ForeignKeys = changed(own.ForeignKeys, t.Constraints.ForeignKey(key.Name), func(f *ForeignKey) {
			f.NotValid, f.Deferrable, f.Deferred = key.NotValid, key.Deferrable, key.Deferred
			f.Building = f.Building || key.Building
		})
	case max(len(own.Checks), len(own.ForeignKeys)) >= MaxConstraints:
		return invalid("Table '%s' has %d constraints of one kind, which is the limit", t.FullName(), MaxConstraints)
	case check != nil && t.HasConstraint(check.Name):
		return t.constraintExists(check.Name)
	case check != nil:
		own.Checks = append(slices.Clip(own.Checks), check)
	case t.HasConstraint(key.Name):
		return t.constraintExists(key.Name)
	default:
		own.ForeignKeys = append(slices.Clip(own.ForeignKeys), e.withNewReferences(key))
	}
	return nil
}

func (t tableBuilder) constraintExists(name string) error {
	return dberr.With(dberr.DuplicateObject, invalid("constraint %s of table %s already exists", name, t.Name))
}

// checkConstraints is what has to hold of a table by itself. checkForeignKeys has the rest.
func (t *Table) checkConstraints() error {
	own := &t.Constraints
	if own.Enforced() && !t.Transactional() {
		return about("WITH "+OptionTransactionalMode, invalid("Table '%s' must be transactional to have foreign keys, "+
			"generated columns or general CHECK constraints", t.FullName()))
	}
	depends := func(what string) error {
		return dberr.With(dberr.DependentObjects, invalid("Cannot drop a column of table %s, because %s depends on it", t.Name, what))
	}
	for _, k := range own.Checks {
		if !k.Condition.fits(t) {
			return depends("constraint " + k.Name)
		}
	}
	for _, g := range own.Generated {
		if !g.Value.fits(t) || g.Column < 0 || t.ColumnAt(g.Column) == nil {
			return depends("a generation expression")
		}
	}
	for _, f := range own.ForeignKeys {
		if !t.hasColumns(f.Columns) || len(f.Columns) != len(f.ParentColumns) {
			return depends("constraint " + f.Name)
		}
	}
	for _, x := range t.Indexes {
		if x.Shape != nil && !x.Shape.Fits(t) {
			return depends("index " + x.Name)
		}
	}
	return nil
}

// without returns a list without some members. It is nil if none is left.
func without[T any](list []T, goes func(T) bool) []T {
	return append([]T(nil), slices.DeleteFunc(slices.Clone(list), goes)...)
}

// changed returns a list in which a changed copy has replaced a member, if the list has it.
func changed[T any](list []*T, member *T, change func(*T)) []*T {
	i := slices.Index(list, member)
	if i < 0 {
		return list
	}
	list = slices.Clone(list)
	list[i] = new(*member)
	change(list[i])
	return list
}

// AddConstraints returns the SQL statements that give a table, as CREATE TABLE has made it, its Constraints apart from
// the foreign keys.
func (t *Table) AddConstraints() (statements []string) {
	alter := "ALTER TABLE " + t.sqlName()
	if plain := t.Name + KeyIndexSuffix; t.KeyName() != plain && t.HiddenKey() == nil {
		statements = append(statements, alter+" RENAME CONSTRAINT "+QuoteSQL(plain)+" TO "+QuoteSQL(t.KeyName())+";")
	}
	for _, g := range t.Constraints.Generated {
		statements = append(statements, alter+" ALTER COLUMN "+QuoteSQL(t.ColumnAt(g.Column).Name)+" SET EXPRESSION AS ("+g.Value.SQL(t)+");")
	}
	for _, k := range t.Constraints.Checks {
		statements = append(statements, alter+" ADD CONSTRAINT "+QuoteSQL(k.Name)+" "+k.Definition(t)+";")
	}
	return statements
}

// Definition is the constraint as SQL declares it.
func (k *RowCheck) Definition(t *Table) string {
	return "CHECK (" + k.Condition.SQL(t) + ")" + when(k.NotValid, " NOT VALID")
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// CanMoveRows reports whether a transaction can give a row of the table another primary key.
func (t *Table) CanMoveRows() bool {
	return !t.MayGetPlainWrites() && len(t.Statics) == 0 && !t.Compact
}

package ddl

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has what is common to schema.Constraints, and CHECK constraints and generated columns.

func constraintPlan(t *schema.Table, change schema.ConstraintChange) *plan.Plan {
	return sqlPlan(t, schema.SQLChange{Constraint: &change})
}

// flagsPlan gives a constraint the flags of one with its name.
func flagsPlan(t *schema.Table, change schema.ConstraintChange) *plan.Plan {
	p := constraintPlan(t, change)
	p.Body.(*plan.Change).More.Replace = true
	return p
}

// mayConstrain fails unless a table can enforce what is named, and the script has a draft.
func (s *script) mayConstrain(t *schema.Table, what string) error {
	if !dialect.Constraints.On(t) || t.MayGetPlainWrites() {
		return s.errorf(sqlstate.FeatureNotSupported, "%s requires a transactional table of a schema or a database, which %s "+
			"is not", what, t.FullName())
	}
	return s.requireDraft()
}

func (s *script) addKeyAndConstraints(t *schema.Table, d *syntax.TableDefinition) error {
	if d.Key != nil {
		if err := newRebuild(s, t).addPrimaryKey(d); err != nil {
			return err
		}
	}
	return s.addConstraints(s.current(t), d, false)
}

// addConstraints gives a table all that a definition has beside its key. empty says that the statement has created it.
func (s *script) addConstraints(t *schema.Table, d *syntax.TableDefinition, empty bool) (err error) {
	for i := 0; i < len(d.Columns) && err == nil; i++ {
		if c, _ := t.Column(d.Columns[i].Name); d.Columns[i].Computed != nil {
			err = s.setGenerated(s.current(t), c, d.Columns[i].Computed, empty)
		}
	}
	for i := 0; i < len(d.Checks) && err == nil; i++ {
		err = s.addRowCheck(s.current(t), &d.Checks[i], empty)
	}
	for i := 0; i < len(d.Unique) && err == nil; i++ {
		if empty {
			err = s.flush()
		}
		if err == nil {
			err = newIndex{script: s, table: s.current(t), def: &d.Unique[i], constraint: true}.create()
		}
	}
	for i := 0; i < len(d.Foreign) && err == nil; i++ {
		err = s.addForeignKey(s.current(t), &d.Foreign[i], empty)
	}
	return err
}

// bindFormula checks an expression that a table's schema is to store.
func (s *script) bindFormula(t *schema.Table, text string, as *schema.Column) (*sql.Formula, error) {
	f, err := sql.BindFormula(s.schema, t, text, as)
	if err != nil {
		return nil, s.placed(err)
	}
	s.locks.pending.Used = append(s.locks.pending.Used, f.Objects...)
	return f, s.engine.Allow(&plan.Plan{Kind: s.Kind, Needs: f.Needs})
}

func (s *script) addRowCheck(t *schema.Table, k *syntax.Check, empty bool) (err error) {
	s.at = k.Condition.At
	if !dialect.Constraints.On(t) || t.MayGetPlainWrites() {
		return s.errorf(sqlstate.FeatureNotSupported, "this CHECK cannot be enforced in %s, which is no transactional table of "+
			"a schema or a database. There a CHECK may only compare a new column, or its length(), with a number or a string, and "+
			"join such comparisons with AND", t.FullName())
	}
	check := &schema.RowCheck{Name: k.Name, NotValid: k.NotValid && !empty}
	if check.Condition, err = (expressions{s, t}).store(k.Condition, plan.Truth, false); err != nil {
		return err
	}
	if check.Name == "" {
		columns := slices.Compact(build.Names(t.ColumnsAt(check.Condition.Columns)))
		check.Name = s.freeName(t, map[bool][]string{true: columns}[len(columns) == 1], "check", t.HasConstraint)
	}
	if err := s.addAll(constraintPlan(t, schema.ConstraintChange{Check: check})); err != nil || empty || check.NotValid {
		return err
	}
	return (expressions{s, t}).verifyCheck(check)
}

// setGenerated makes a column a generated one, or for nil an ordinary one.
func (s *script) setGenerated(t *schema.Table, c *schema.Column, e *syntax.Expr, empty bool) (err error) {
	if err := s.mayConstrain(t, "a generated column"); err != nil {
		return err
	}
	g := &schema.Generated{Column: c.Ref()}
	if e == nil {
		return s.addAll(endGeneration(t, c)...)
	}
	if g.Value, err = (expressions{s, t}).store(e, c, true); err != nil {
		return err
	}
	isGenerated := func(o *schema.Column) bool { return o.Name == c.Name || t.Constraints.GenerationOf(o) != nil }
	switch {
	case c.Kind != schema.Regular || c.Default != "" || c.Type.IsMultiCell():
		return s.errorf(sqlstate.FeatureNotSupported,
			"column %s cannot be generated, because it is in the key, is a collection or has a default", c.Name)
	case slices.ContainsFunc(t.ColumnsAt(g.Value.Columns), isGenerated), generatedFrom(t, c) != nil:
		return s.errorf("42P17", "a generated column cannot depend on another")
	}
	if err := s.add(constraintPlan(t, schema.ConstraintChange{Generated: g})); err != nil || empty {
		return err
	}
	err = s.addWorkWithout(t, unvalidated(t), func() error {
		_, err := s.rows.count(fmt.Sprintf("UPDATE %s SET %s = DEFAULT", nameOf(t), quote(c.Name)), consistency.Quorum)
		return err
	})
	return cmp.Or(err, s.need(t, schema.MaySelect, schema.MayModify))
}

// unvalidated returns the CHECK constraints that the rows of a table may violate.
func unvalidated(t *schema.Table) []*schema.RowCheck {
	return slices.DeleteFunc(slices.Clone(t.Constraints.Checks), func(k *schema.RowCheck) bool { return !k.NotValid })
}

// addWorkWithout adds work on rows. It drops some CHECK constraints by their names before, and adds them afterwards.
func (s *script) addWorkWithout(t *schema.Table, checks []*schema.RowCheck, work func() error) (err error) {
	for _, k := range checks {
		err = cmp.Or(err, s.addImplied(constraintPlan(t, schema.ConstraintChange{Name: k.Name})))
	}
	s.addWork(work)
	for _, k := range checks {
		err = cmp.Or(err, s.addImplied(constraintPlan(t, schema.ConstraintChange{Check: k})))
	}
	return err
}

// endGeneration makes a generated column an ordinary one. An inherited mask becomes its own, because its values stay.
func endGeneration(t *schema.Table, c *schema.Column) (plans []*plan.Plan) {
	if c.InheritsMask() {
		rules := schema.ColumnRules{Column: c.Name, Type: c.Type.String(), Rules: schema.Rules{Mask: new(*c.Mask)}}
		plans = append(plans, alterPlan(t, schema.Change{More: schema.More{SetMask: true, Rules: []schema.ColumnRules{rules}}}))
	}
	return append(plans, constraintPlan(t, schema.ConstraintChange{Generated: &schema.Generated{Column: c.Ref()}}))
}

// generatedFrom returns a generated column that depends on a column, or nil.
func generatedFrom(t *schema.Table, c *schema.Column) *schema.Column {
	for _, g := range t.Constraints.Generated {
		if slices.Contains(g.Value.Columns, c.Ref()) {
			return t.ColumnAt(g.Column)
		}
	}
	return nil
}

// checkFormulas fails if one of a table's expressions cannot be bound any more.
func (s *script) checkFormulas(t *schema.Table) (err error) {
	bind := func(text string, as *schema.Column) {
		if _, failed := sql.BindFormula(s.schema, t, text, as); failed != nil && err == nil {
			err = s.errorf(dependentObjects, "the expression %s of table %s would stop working (%s): change it first", text, t.Name,
				messageOf(failed))
		}
	}
	for _, c := range t.Columns {
		if text, ok := c.SQLDefault(); ok {
			bind(text, c)
		} else if e := t.Constraints.GenerationOf(c); e != nil {
			bind(e.SQL(t), c)
		}
	}
	for _, k := range t.Constraints.Checks {
		bind(k.Condition.SQL(t), plan.Truth)
	}
	for _, x := range t.Indexes {
		for i := 0; x.IsComputed() && i < len(x.Shape.Terms); i++ {
			bind(x.Shape.Terms[i].Value.SQL(t), nil)
		}
		if x.IsComputed() && x.Shape.Where != nil {
			bind(x.Shape.Where.SQL(t), plan.Truth)
		}
	}
	return err
}

// allTables returns the tables of all keyspaces, by name.
func (s *script) allTables() (tables []*schema.Table) {
	for _, k := range s.schema.Catalog.Keyspaces {
		tables = slices.AppendSeq(tables, k.Tables.All())
	}
	slices.SortFunc(tables, func(a, b *schema.Table) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Name, b.Name))
	})
	return tables
}

// keepsFormulas refuses a rename after which an expression does not work.
func (s *script) keepsFormulas(before *plan.Schema) error {
	was := *s
	was.schema = before
	for _, t := range s.allTables() {
		old, existed := before.Catalog.Table(t.Keyspace, t.Name)
		if err := s.checkFormulas(t); err != nil && existed && was.checkFormulas(old) == nil {
			return err
		}
	}
	return nil
}

func isInteger(c *schema.Column) bool {
	return !c.Type.HasMicros() && slices.Contains([]types.Kind{types.Tinyint, types.Smallint, types.Int, types.Bigint}, c.Type.Kind)
}

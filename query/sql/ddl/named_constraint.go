package ddl

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// namedConstraint changes the constraint that a table has under a name: a key, a CHECK or a foreign key.
type namedConstraint struct {
	script *script
	table  *schema.Table
	name   string
}

// renameCheck renames a CHECK that is stored as rules of columns, or removes it if to is "".
func (n namedConstraint) renameCheck(to string) (found bool, err error) {
	s, t := n.script, n.table
	for _, c := range t.Columns {
		var rest []schema.Check
		has := false
		for _, k := range c.Checks {
			if k.ConstraintName(t, c) == n.name {
				if has, k.Name = true, to; to == "" {
					continue
				}
			}
			rest = append(rest, k)
		}
		if found = found || has; !has {
			continue
		}
		rules := schema.ColumnRules{Column: c.Name, Type: c.Type.String(), Rules: schema.Rules{Checks: rest}}
		if err := s.add(alterPlan(t, schema.Change{More: schema.More{SetChecks: true, Rules: []schema.ColumnRules{rules}}})); err != nil {
			return false, err
		}
	}
	return found, nil
}

// dropCheck is DROP CONSTRAINT for a name that is no index.
func (n namedConstraint) dropCheck(ifExists bool) error {
	if found, err := n.renameCheck(""); found || err != nil {
		return err
	}
	for _, c := range n.table.Declared() { // earlier releases did not keep the name that a CHECK was given
		for _, k := range c.Checks {
			if k.Name == "" && k.Of != schema.Mandatory {
				n.script.notice("the CHECK of column %s still applies: its name is %s", c.Name, k.ConstraintName(n.table, c))
			}
		}
	}
	return n.missing(ifExists)
}

func (n namedConstraint) drop(a *syntax.Action) error {
	s, t, name := n.script, n.table, n.name
	switch {
	case t.Constraints.RowCheck(name) != nil, t.Constraints.ForeignKey(name) != nil:
		return s.addAll(constraintPlan(t, schema.ConstraintChange{Name: name}))
	case slices.ContainsFunc(t.Indexes.Unique(), func(x *schema.Index) bool { return x.Name == name && !t.IsKeyIndex(x) }):
		return dropper{s, a.Cascade}.dropIndex(t.Keyspace, name)
	case name == t.KeyName() && t.HiddenKey() == nil:
		return dropper{s, a.Cascade}.dropPrimaryKey(t)
	}
	return n.dropCheck(a.If)
}

func (n namedConstraint) missing(ifExists bool) error {
	return n.script.missing(ifExists, sqlstate.UndefinedObject, "constraint "+n.name+" of table "+n.table.Name)
}

func (n namedConstraint) rename(to string) error {
	s, t, from := n.script, n.table, n.name
	switch {
	case !t.HasConstraint(from):
		return n.missing(false)
	case t.HasConstraint(to):
		return s.errorf(sqlstate.DuplicateObject, "constraint %s of table %s already exists", to, t.Name)
	case from == t.KeyName() && t.HiddenKey() == nil:
		return s.add(constraintPlan(t, schema.ConstraintChange{KeyName: to}))
	case t.Constraints.RowCheck(from) != nil, t.Constraints.ForeignKey(from) != nil:
		return s.add(constraintPlan(t, schema.ConstraintChange{Name: from, To: to}))
	}
	if found, err := n.renameCheck(to); found || err != nil {
		return err
	}
	return s.renameIndex(t, from, to)
}

func (n namedConstraint) validate() error {
	s, t, name := n.script, n.table, n.name
	switch check, key := t.Constraints.RowCheck(name), t.Constraints.ForeignKey(name); {
	case check != nil && check.NotValid:
		return cmp.Or(s.addAll(flagsPlan(t, schema.ConstraintChange{Check: &schema.RowCheck{Name: name}})), (expressions{s, t}).verifyCheck(check))
	case key != nil && key.NotValid:
		valid := *key
		valid.NotValid, valid.Building = false, false
		if err := s.addAll(flagsPlan(t, schema.ConstraintChange{ForeignKey: &valid})); err != nil {
			return err
		}
		return n.validateReferences()
	case !t.HasConstraint(name):
		return n.missing(false)
	}
	return nil
}

// link runs the steps so far, and returns the foreign key for work on its rows.
func (n namedConstraint) link() (*schema.Link, error) {
	s := n.script
	if err := s.need(n.table, schema.MaySelect); err != nil {
		return nil, err
	}
	if err := s.flush(); err != nil {
		return nil, err
	}
	return s.schema.Catalog.Link(s.current(n.table).Constraints.ForeignKey(n.name).References), nil
}

// validateReferences checks a foreign key beside other writers.
func (n namedConstraint) validateReferences() error {
	l, err := n.link()
	if err != nil {
		return err
	}
	return n.script.engine.Draft().CheckReferences(n.script.ctx, n.script.rows.paramsAt(consistency.Quorum), l)
}

// buildReferences enters a table's rows into a new foreign key, and checks them unless that is NOT VALID.
func (n namedConstraint) buildReferences() error {
	s := n.script
	l, err := n.link()
	if err != nil || slices.ContainsFunc(l.From, s.isUnfilled(l.Child)) && (!l.Full || len(l.From) == 1) {
		return err
	}
	if !l.NotValid {
		if err := n.validateReferences(); err != nil {
			return err
		}
	}
	key := *l.ForeignKey
	if key.Building, err = s.engine.Draft().BuildReferences(s.ctx, s.rows.paramsAt(consistency.Quorum), l); !key.Building {
		return err
	}
	return s.addImplied(flagsPlan(l.Child, schema.ConstraintChange{ForeignKey: &key}))
}

func (n namedConstraint) setTiming(timing *syntax.ForeignKey) error {
	if n.table.Constraints.ForeignKey(n.name) == nil {
		return n.script.missing(false, sqlstate.UndefinedObject, "foreign key "+n.name+" of table "+n.table.Name)
	}
	key := *n.table.Constraints.ForeignKey(n.name)
	key.Deferrable, key.Deferred, key.Building = timing.Deferrable, timing.Deferred, false
	return n.script.addAll(flagsPlan(n.table, schema.ConstraintChange{ForeignKey: &key}))
}

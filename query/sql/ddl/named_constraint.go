package ddl

import (
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the CHECK constraints that are rules of columns.

// checkName returns the name that the terms of a CHECK keep.
func (s *script) checkName(name string) string {
	if name != "" && !s.engine.HasCheckNames() {
		s.notice("the name of constraint %s is not kept, because a node of the cluster runs an older release", name)
		return ""
	}
	return name
}

// removeCheck removes a CHECK constraint, which may have terms on several columns.
func (s *script) removeCheck(t *schema.Table, name string) (found bool, err error) {
	return s.renameCheck(t, name, "")
}

// renameCheck is removeCheck, unless it has a new name for the constraint.
func (s *script) renameCheck(t *schema.Table, name, to string) (found bool, err error) {
	for _, c := range t.Columns {
		var rest []schema.Check
		has := false
		for _, k := range c.Checks {
			if k.ConstraintName(t, c) == name {
				if has, k.Name = true, to; to == "" {
					continue
				}
			}
			rest = append(rest, k)
		}
		if found = found || has; !has {
			continue
		}
		rules := schema.ColumnRules{Column: c.Name, Type: c.Type.String(),
			Rules: schema.Rules{Checks: rest}}
		if err := s.add(alterPlan(t, schema.Change{More: schema.More{SetChecks: true, Rules: []schema.ColumnRules{rules}}})); err != nil {
			return false, err
		}
	}
	return found, nil
}

// dropCheck is DROP CONSTRAINT for a name that is no index.
func (s *script) dropCheck(t *schema.Table, a *syntax.Action) error {
	if found, err := s.removeCheck(t, a.To); found || err != nil {
		return err
	}
	for _, c := range t.Declared() { // earlier releases did not keep the name that a CHECK was given
		for _, k := range c.Checks {
			if k.Name == "" && k.Of != schema.Mandatory {
				s.notice("the CHECK of column %s still applies: its name is %s", c.Name, k.ConstraintName(t, c))
			}
		}
	}
	return s.missing(a.If, sqlstate.UndefinedObject, "constraint "+a.To+" of table "+t.Name)
}

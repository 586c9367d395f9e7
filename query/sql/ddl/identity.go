package ddl

import (
	"fmt"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has serial and identity columns.

// identityTerm returns the default of a serial or identity column.
func (s *script) identityTerm(c *schema.Column, id *syntax.Identity) (string, error) {
	if !s.engine.HasTransactions() {
		return "", s.errorf(sqlstate.FeatureNotSupported, "serial and identity columns require all nodes to run this release: "+
			"finish the upgrade, or use uuid DEFAULT gen_random_uuid()")
	}
	term, err := plan.CheckDefault(c, plan.Sequence{Start: id.Start, Always: id.Always}.Term())
	if err != nil {
		return "", s.errorf(sqlstate.InvalidParameterValue, "%v", err)
	}
	return term, nil
}

func (s *script) truncate(t *schema.Table) error {
	if s.RestartIdentity {
		s.addWork(func() error { return s.engine.RestartSequences(s.ctx, t) })
	}
	return s.addCQL(&cql.Truncate{Table: build.NameOf(t)})
}

// addUpdate is addFill for what a write with an old timestamp cannot fill: a transactional table, or an identity column.
func (s *script) addUpdate(t *schema.Table, c *schema.Column) {
	fill := func(level consistency.Level) error {
		_, err := s.count(fmt.Sprintf("UPDATE %s SET %s = DEFAULT WHERE %[2]s IS NULL", nameOf(t), quote(c.Name)), level)
		return err
	}
	s.addWork(func() error { return s.scanFenced(t, fill) })
}

// dropSequences drops the table of a keyspace's sequences if it is the only one left, as it would keep DROP SCHEMA from
// succeeding.
func (s *script) dropSequences(keyspace string) error {
	k, ok := s.schema.Catalog.Keyspace(keyspace)
	if !ok || k.Tables.Len() != 1 || k.Tables.Get(plan.SequencesTable) == nil {
		return nil
	}
	return s.add(dropPlan(k.Tables.Get(plan.SequencesTable)))
}

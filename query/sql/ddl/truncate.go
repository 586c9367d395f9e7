package ddl

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has serial and identity columns, and TRUNCATE.

// identityTerm returns the default of a serial or identity column. In a database its sequence has a name of its own.
func (s *script) identityTerm(t *schema.Table, c *schema.Column, id *syntax.Identity) (string, error) {
	if !s.engine.HasTransactions() {
		return "", s.errorf(sqlstate.FeatureNotSupported, "serial and identity columns require all nodes to run this release: "+
			"finish the upgrade, or use uuid DEFAULT gen_random_uuid()")
	}
	sequence := plan.Sequence{Start: id.Start, Always: id.Always, ByDefault: !id.Always && !id.Serial}
	if k := s.keyspaceOf(t); inDatabase(k) {
		sequence.Name = freeName(t.Name, []string{c.Name}, "seq", func(name string) bool { return isTaken(k, name) })
	}
	if id.Sequence != "" && s.engine.HasConstraints() {
		sequence.Name = id.Sequence
	}
	term, err := plan.CheckDefault(c, sequence.Term())
	if err != nil {
		return "", s.errorf(sqlstate.InvalidParameterValue, "%v", err)
	}
	return term, nil
}

// truncate empties the named tables, and with CASCADE all that refer to them.
func (s *script) truncate() error {
	var tables []*schema.Table
	err := s.eachTable(func(t *schema.Table) error {
		tables = append(tables, t)
		return nil
	})
	linked, catalog := false, s.schema.Catalog
	for i := 0; i < len(tables) && err == nil; i++ {
		for _, l := range catalog.LinksTo(tables[i]) {
			if linked = true; slices.Contains(tables, l.Child) {
				continue
			}
			if !s.Cascade {
				return s.errorf(sqlstate.FeatureNotSupported, "cannot truncate table %s, because table %s refers to it by a foreign "+
					"key: truncate both in one statement, or use CASCADE", l.Parent.Name, l.Child.Name)
			}
			s.remark("truncate cascades to table %s", l.Child.Name)
			tables = append(tables, l.Child)
		}
	}
	if linked && err == nil {
		err = s.requireDraft()
	}
	s.addWork(func() (err error) {
		for i := 0; i < len(tables) && err == nil; i++ {
			if err = s.engine.Sequences().KeepSequences(s.ctx, tables[i]); err == nil && s.RestartIdentity {
				err = s.engine.Sequences().RestartSequences(s.ctx, tables[i])
			}
		}
		return err
	})
	for i := 0; i < len(tables) && err == nil; i++ {
		err = s.truncateOne(tables[i], linked)
	}
	return err
}

func (s *script) truncateOne(t *schema.Table, withChildren bool) error {
	p, err := planCQL(&cql.Truncate{Table: build.NameOf(t)}, s.schema)
	if err != nil {
		return s.placed(err)
	}
	if withChildren {
		p.Body.(*plan.Change).SQL().WithChildren = true
	}
	if !s.RestartIdentity {
		return s.add(p)
	}
	err = s.add(p)
	for _, sequence := range s.ownedSequences(t, t.Columns) { // without its row, it begins anew
		err = cmp.Or(err, s.requireDraft(), s.addCQL(&cql.Truncate{Table: build.NameOf(sequence)}))
	}
	return err
}

// addUpdate is addFill for what a write with an old timestamp cannot fill: a transactional table, or an identity column.
func (s *script) addUpdate(t *schema.Table, c *schema.Column) error {
	fill := func(level consistency.Level) error {
		_, err := s.count(fmt.Sprintf("UPDATE %s SET %s = DEFAULT WHERE %[2]s IS NULL", nameOf(t), quote(c.Name)), level)
		return err
	}
	return s.addWorkWithout(t, unvalidated(t), func() error { return s.scanFenced(t, fill) })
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

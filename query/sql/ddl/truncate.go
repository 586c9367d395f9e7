package ddl

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/schema"
)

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
			if err = s.engine.Sequences().KeepAfterTruncate(s.ctx, tables[i]); err == nil && s.RestartIdentity {
				err = s.engine.Sequences().RestartAfterTruncate(s.ctx, tables[i])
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
	const mayRestart = schema.Owns | schema.HasModify
	if len(sequence.ColumnsOf(t)) > 0 && s.schema.Catalog.HasPrivileges(t.Keyspace) {
		p.Needs = append(p.Needs, plan.Need{May: mayRestart, On: schema.TableResource(t.Keyspace, t.Name)})
	}
	err = s.add(p)
	for _, owned := range s.ownedSequences(t, t.Columns) { // without its row, it begins anew
		restart, refused := planCQL(&cql.Truncate{Table: build.NameOf(owned)}, s.schema)
		if refused != nil {
			return s.placed(refused)
		}
		restart.Needs[0].Or = &plan.Need{May: schema.Owns, On: restart.Needs[0].On}
		err = cmp.Or(err, s.addAll(restart))
	}
	return err
}

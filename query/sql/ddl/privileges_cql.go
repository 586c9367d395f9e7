package ddl

import (
	"cmp"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Release 0.6.0 stored a database's privileges as CQL's permissions. This file revokes such grants.

const rowWrites = schema.MayInsert | schema.MayUpdate | schema.MayDelete

// alsoRevoked returns CQL's permissions that the matching GRANT gave in earlier releases.
func (g privileges) alsoRevoked(
	role string, on schema.Resource, named, applicable schema.Permissions,
) schema.Permissions {
	switch held := g.script.schema.Catalog.Roles.GrantedTo(role, on[0]); {
	case g.script.Grant.MayBeCQLAll() && held&schema.Owns == 0:
		return held
	case applicable == schema.SequencePrivileges && named&plan.MayDraw != 0:
		return held & schema.MayModify
	case named&rowWrites == rowWrites:
		return held & schema.MayModify
	case held&schema.MayModify != 0 && named&rowWrites != 0 && named&schema.MayTruncate == 0:
		g.script.notice("role %s keeps TRUNCATE on %s, which was a part of MODIFY: use REVOKE TRUNCATE", role,
			on.NameIn(g.script.schema.Catalog))
	}
	return 0
}

// onSequencesAsTables applies REVOKE … ON ALL TABLES to the sequences of a schema, which release 0.6.0 counted as tables.
// It revokes only from grants with MODIFY, which PostgreSQL's GRANT never makes.
func (g privileges) onSequencesAsTables(k *schema.Keyspace) (err error) {
	s := g.script
	if !g.revoke || s.Grant.On == "all sequences" {
		return nil
	}
	var named schema.Permissions
	for _, name := range s.Grant.Privileges {
		if named |= privilegeNames[name]; name == "all" {
			named = schema.TablePrivileges
		}
	}
	p := named & schema.MaySelect
	if named&rowWrites == rowWrites {
		p |= schema.MayModify
	}
	for _, t := range k.Tables.Sorted() {
		if p == 0 || !t.Options.IsSequence() {
			continue
		}
		on := schema.TableResource(k.Name, t.Name)
		for _, role := range g.grantees() {
			held := s.schema.Catalog.Roles.GrantedTo(role, on[0])
			if role != schema.PublicRole && held&schema.Owns == 0 && held&schema.MayModify != 0 {
				err = cmp.Or(err, s.add(grantPlan(role, on, p, true, ownerOr(on, on, p|schema.MayAuthorize))))
			}
		}
	}
	return err
}

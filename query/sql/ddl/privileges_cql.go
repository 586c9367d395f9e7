package ddl

import (
	"cmp"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Release 0.6.0 stored a database's privileges as CQL's permissions. This file revokes such grants in every database, and
// makes them where dialect.Privileges does not hold. A privilege that CQL cannot express has PostgreSQL's meaning there too.

const rowWrites = schema.MayInsert | schema.MayUpdate | schema.MayDelete

// mayGrantInCQL reports whether CQL's GRANT would let the session's role give some permissions.
func (s *script) mayGrantInCQL(on schema.Resource, p schema.Permissions) bool {
	return s.engine.Allow(&plan.Plan{Kind: s.Kind, Needs: eachOf(on, p|schema.MayAuthorize)}) == nil
}

// isCQLAll reports whether the statement is also CQL's GRANT ALL, which names one table and one role.
// Release 0.6.0 refused it with a schema's name, which is how pg_dump writes PostgreSQL's ALL.
func (s *script) isCQLAll() bool {
	return s.Grant.MayBeCQLAll() && len(s.Names) == 1 && s.Names[0].Keyspace == "" && len(s.Roles) == 1
}

// grantInCQL adds the grant that release 0.6.0 made for some privileges, and returns the privileges that it covers.
func (g privileges) grantInCQL(
	role string, on schema.Resource, named, applicable schema.Permissions,
) (covered schema.Permissions, _ error) {
	s := g.script
	var p schema.Permissions
	switch _, isTable := s.schema.Catalog.Table(schema.TableOfResource(on[0])); {
	case s.follows(dialect.Privileges, on.Keyspace()), role == schema.PublicRole:
	case named&schema.MayCreate != 0:
		on, p, covered = schema.TablesResource(on.Keyspace()), schema.MayCreate, schema.MayCreate
	case !isTable:
	case s.isCQLAll():
		p, covered = on.Applicable(), named
	case named == applicable:
		p, covered = schema.MaySelect|schema.MayModify, named
	case named&rowWrites == rowWrites, applicable == schema.SequencePrivileges && named&plan.MayDraw != 0:
		p, covered = schema.MayModify|named&schema.MaySelect, named&^schema.MayReference
	}
	if p == 0 || !s.mayGrantInCQL(on, p) {
		return 0, nil
	}
	step := grantPlan(role, on, p, false, nil)
	step.Body.(*plan.Access).Grantee = "" // it runs as CQL's GRANT
	return covered, s.add(step)
}

// isImplicit reports whether release 0.6.0 let any role grant some privileges, because all roles have them.
func (g privileges) isImplicit(on schema.Resource, p, applicable schema.Permissions) bool {
	s := g.script
	return (p == schema.MayConnect || p == schema.MayUse && applicable == schema.SchemaPrivileges) &&
		!s.follows(dialect.Privileges, on.Keyspace()) && s.schema.Catalog.Roles.GrantedTo(schema.PublicRole, on[0])&p != 0
}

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
		g.script.notice("role %s keeps TRUNCATE on %s, which was a part of MODIFY: use REVOKE TRUNCATE", role, on)
	}
	return 0
}

// onSequencesAsTables applies ALL TABLES to the sequences of a schema, as release 0.6.0 did. Under dialect.Privileges
// it only revokes, and only from grants with MODIFY, which PostgreSQL's GRANT never makes.
func (g privileges) onSequencesAsTables(k *schema.Keyspace) (err error) {
	s := g.script
	if s.Grant.On == "all sequences" {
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
	like06 := !s.follows(dialect.Privileges, k.Name)
	for _, t := range k.Tables.Sorted() {
		if p == 0 || !t.Options.IsSequence() {
			continue
		}
		on := schema.TableResource(k.Name, t.Name)
		for _, role := range g.grantees() {
			held := s.schema.Catalog.Roles.GrantedTo(role, on[0])
			if role != schema.PublicRole && held&schema.Owns == 0 && (like06 || g.revoke && held&schema.MayModify != 0) {
				err = cmp.Or(err, s.add(grantPlan(role, on, p, g.revoke, ownerOr(on, on, p|schema.MayAuthorize))))
			}
		}
	}
	return err
}

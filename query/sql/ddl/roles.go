package ddl

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func (s *script) defineRole() error {
	role := cql.Ident{Name: s.Roles[0]}
	options := cql.RoleOptions{Password: s.Role.Password, Login: s.Role.Login, Superuser: s.Role.Superuser}
	var st cql.Statement = &cql.CreateRole{Role: role, Options: options}
	if s.Kind == "ALTER ROLE" {
		st = &cql.AlterRole{Role: role, Options: options}
	}
	if err := s.addCQL(st); err != nil {
		return err
	}
	if s.Role.MemberOf == nil {
		return nil
	}
	drop, err := planCQL(&cql.DropRole{Role: role}, s.schema)
	if err != nil {
		return s.placed(err)
	}
	s.undoneBy(drop)
	for _, parent := range s.Role.MemberOf {
		if err := s.addCQL(&cql.GrantRole{Role: cql.Ident{Name: parent}, Member: role}); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) dropRoles() error {
	for _, role := range s.Roles {
		if err := s.addCQL(&cql.DropRole{Role: cql.Ident{Name: role}, IfExists: s.If}); err != nil {
			return err
		}
	}
	return nil
}

// grants translates a GRANT or REVOKE to CQL's statements.
type grants struct {
	script     *script
	on         string // the kind of object; "": the privileges are roles
	privileges []string
	revoke     bool
	list       []cql.Grant // the permissions and the resource of each statement
}

func (g *grants) add() error {
	s := g.script
	if g.on == "" {
		for _, role := range build.Idents(g.privileges) {
			for _, member := range build.Idents(s.Roles) {
				if err := s.addCQL(&cql.GrantRole{Role: role, Member: member, Revoke: g.revoke}); err != nil {
					return err
				}
			}
		}
		return nil
	}
	if namesDatabaseObjects(s.DDL, s.schema, s.keyspace) {
		return privileges{s, g.revoke}.add()
	}
	if _, exists := s.schema.Catalog.Roles.Role(publicName); !exists && slices.Contains(s.Roles, publicName) {
		return s.errorf(sqlstate.FeatureNotSupported,
			"there is no role PUBLIC outside databases: name the roles")
	}
	if err := g.collect(); err != nil {
		return err
	}
	for _, grant := range g.list {
		for _, role := range build.Idents(s.Roles) {
			if err := s.addCQL(&cql.Grant{Permissions: grant.Permissions, On: grant.On, Role: role, Revoke: g.revoke}); err != nil {
				return err
			}
		}
	}
	return nil
}

// collect fills the list.
func (g *grants) collect() error {
	if g.on == "schema" || g.on == "database" {
		return g.onSchemas()
	}
	if g.on == "sequence" || g.on == "all sequences" {
		return g.onSequences()
	}
	permissions, err := g.tablePermissions()
	if err != nil {
		return err
	}
	if g.on == "table" {
		return g.script.eachTable(func(t *schema.Table) error {
			g.onTable(t, permissions)
			return nil
		})
	}
	return g.script.eachName(func(keyspace, _ string) error { // as in PostgreSQL, only the tables that exist now
		k, err := g.script.existingKeyspace(keyspace)
		if err != nil {
			return err
		}
		for _, t := range k.Tables.Sorted() {
			g.onTable(t, permissions)
		}
		return nil
	})
}

func (g *grants) onTable(t *schema.Table, permissions []string) {
	g.list = append(g.list, cql.Grant{Permissions: permissions, On: cql.Resource{Kind: cql.OneTable, Name: build.NameOf(t)}})
}

// onSequences leaves out the sequences of columns, which have the permissions of their tables.
func (g *grants) onSequences() error {
	var permissions []string
	for _, privilege := range g.privileges {
		given := map[string][]string{"all": {"SELECT", "MODIFY"}, "select": {"SELECT"}, "usage": {"MODIFY"}, "update": {"MODIFY"}}[privilege]
		if permissions = append(permissions, given...); given == nil {
			return g.script.errorf(sqlstate.FeatureNotSupported, "there is no privilege %s on a sequence", strings.ToUpper(privilege))
		}
	}
	return g.script.eachName(func(keyspace, name string) error {
		k, err := g.script.existingKeyspace(keyspace)
		if err != nil {
			return err
		}
		if t, c := plan.FindSequence(k, name); t == nil && name != "" {
			return g.script.missing(false, sqlstate.UndefinedTable, "sequence "+name)
		} else if c != nil {
			g.script.remark("sequence %s has the permissions of table %s", name, t.Name)
		}
		for _, t := range k.Tables.Sorted() {
			if t.Options.IsSequence() && (name == "" || name == t.Name) {
				g.onTable(t, permissions)
			}
		}
		return nil
	})
}

// tablePermissions returns at least one permission. To CQL, none would mean all.
func (g *grants) tablePermissions() (permissions []string, _ error) {
	s := g.script
	given := map[string]bool{}
	for _, privilege := range g.privileges {
		if !slices.Contains([]string{"all", "select", "insert", "update", "delete", "truncate"}, privilege) {
			return nil, s.errorf(sqlstate.FeatureNotSupported, "there is no privilege %s on a table", strings.ToUpper(privilege))
		}
		given[privilege] = true
	}
	if given["all"] || given["select"] {
		permissions = append(permissions, "SELECT")
	}
	switch {
	case given["all"] || given["insert"] && given["update"] && given["delete"]:
		if permissions = append(permissions, "MODIFY"); !given["all"] && !given["truncate"] {
			s.notice("INSERT, UPDATE and DELETE are the one permission MODIFY, which also allows TRUNCATE")
		}
	case given["insert"] || given["update"] || given["delete"] || given["truncate"]:
		return nil, s.errorf(sqlstate.FeatureNotSupported, "INSERT, UPDATE and DELETE are one permission: name all three, or MODIFY")
	}
	return permissions, nil
}

func grantCreate(keyspace string) cql.Grant {
	return cql.Grant{Permissions: []string{"CREATE"}, On: cql.Resource{Kind: cql.AllTables, Name: cql.Name{Keyspace: keyspace}}}
}

func (g *grants) onSchemas() error {
	if err := g.script.eachName(func(_, _ string) error { return nil }); err != nil { // it finds a missing schema
		return err
	}
	for _, privilege := range g.privileges {
		implicit := privilege == "usage" && g.on == "schema" || privilege == "connect" && g.on == "database"
		switch {
		case implicit && !g.revoke:
			g.script.notice("%s was not recorded: every role that may log in has it", strings.ToUpper(privilege))
		case g.on == "schema" && (privilege == "create" || privilege == "all" && !g.revoke):
			for _, name := range g.script.Names {
				g.list = append(g.list, grantCreate(keyspaceOf(g.script.DDL, name, g.script.schema, g.script.keyspace)))
			}
		case g.on == "database" && (privilege == "create" || privilege == "all") && len(g.script.Grant.Databases) == 1 &&
			g.script.schema.Catalog.HasDatabase(g.script.Grant.Databases[0]):
			g.list = append(g.list, grantCreate(dbname.Keyspace(g.script.Grant.Databases[0], dbname.Public)))
		default:
			return g.script.errorf(sqlstate.FeatureNotSupported, "%s %s ON %s is not supported: name tables, "+
				"or use CQL's permissions ON KEYSPACE and ON ALL KEYSPACES", g.script.Kind, strings.ToUpper(privilege),
				strings.ToUpper(g.on))
		}
	}
	return nil
}

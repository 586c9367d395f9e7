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

// grant runs GRANT and REVOKE.
func (s *script) grant() error {
	revoke := strings.HasPrefix(s.Kind, "REVOKE")
	if s.Grant.On == "" {
		for _, role := range build.Idents(s.Grant.Privileges) {
			for _, member := range build.Idents(s.Roles) {
				if err := s.addCQL(&cql.GrantRole{Role: role, Member: member, Revoke: revoke}); err != nil {
					return err
				}
			}
		}
		return nil
	}
	grants, err := s.grants(!revoke)
	if err != nil {
		return err
	}
	for _, g := range grants {
		for _, role := range build.Idents(s.Roles) {
			if err := s.addCQL(&cql.Grant{Permissions: g.Permissions, On: g.On, Role: role, Revoke: revoke}); err != nil {
				return err
			}
		}
	}
	return nil
}

// grants returns the permissions and the resource of each CQL statement.
func (s *script) grants(giving bool) (list []cql.Grant, err error) {
	if s.Grant.On == "schema" || s.Grant.On == "database" {
		return s.schemaGrants(giving)
	}
	if s.Grant.On == "sequence" || s.Grant.On == "all sequences" {
		return s.sequenceGrants()
	}
	permissions, err := s.tablePermissions()
	if err != nil {
		return nil, err
	}
	on := func(t *schema.Table) {
		list = append(list, cql.Grant{Permissions: permissions, On: cql.Resource{Kind: cql.OneTable, Name: build.NameOf(t)}})
	}
	if s.Grant.On == "table" {
		err = s.eachTable(func(t *schema.Table) error {
			on(t)
			return nil
		})
		return list, err
	}
	err = s.eachName(func(keyspace, _ string) error { // as in PostgreSQL, only the tables that exist now
		k, err := s.existingKeyspace(keyspace)
		if err != nil {
			return err
		}
		for _, t := range k.Tables.Sorted() {
			on(t)
		}
		return nil
	})
	return list, err
}

// sequenceGrants leaves out the sequences of columns, which have the permissions of their tables.
func (s *script) sequenceGrants() (list []cql.Grant, err error) {
	var permissions []string
	for _, privilege := range s.Grant.Privileges {
		given := map[string][]string{"all": {"SELECT", "MODIFY"}, "select": {"SELECT"}, "usage": {"MODIFY"}, "update": {"MODIFY"}}[privilege]
		if permissions = append(permissions, given...); given == nil {
			return nil, s.errorf(sqlstate.FeatureNotSupported, "there is no privilege %s on a sequence", strings.ToUpper(privilege))
		}
	}
	err = s.eachName(func(keyspace, name string) error {
		k, err := s.existingKeyspace(keyspace)
		if err != nil {
			return err
		}
		if t, c := plan.FindSequence(k, name); t == nil && name != "" {
			return s.missing(false, sqlstate.UndefinedTable, "sequence "+name)
		} else if c != nil {
			s.remark("sequence %s has the permissions of table %s", name, t.Name)
		}
		for _, t := range k.Tables.Sorted() {
			if t.Options.IsSequence() && (name == "" || name == t.Name) {
				list = append(list, cql.Grant{Permissions: permissions, On: cql.Resource{Kind: cql.OneTable, Name: build.NameOf(t)}})
			}
		}
		return nil
	})
	return list, err
}

// tablePermissions returns at least one permission. To CQL, none would mean all.
func (s *script) tablePermissions() (permissions []string, _ error) {
	given := map[string]bool{}
	for _, privilege := range s.Grant.Privileges {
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

func (s *script) schemaGrants(giving bool) (list []cql.Grant, err error) {
	for _, privilege := range s.Grant.Privileges {
		implicit := privilege == "usage" && s.Grant.On == "schema" || privilege == "connect" && s.Grant.On == "database"
		switch {
		case implicit && giving:
			s.notice("%s was not recorded: every role that may log in has it", strings.ToUpper(privilege))
		case s.Grant.On == "schema" && (privilege == "create" || privilege == "all" && giving):
			for _, name := range s.Names {
				list = append(list, grantCreate(keyspaceOf(s.DDL, name, s.schema, s.keyspace)))
			}
		case s.Grant.On == "database" && (privilege == "create" || privilege == "all") && len(s.Grant.Databases) == 1 &&
			s.schema.Catalog.HasDatabase(s.Grant.Databases[0]):
			list = append(list, grantCreate(dbname.Keyspace(s.Grant.Databases[0], dbname.Public)))
		default:
			return nil, s.errorf(sqlstate.FeatureNotSupported, "%s %s ON %s is not supported: name tables, "+
				"or use CQL's permissions ON KEYSPACE and ON ALL KEYSPACES", s.Kind, strings.ToUpper(privilege),
				strings.ToUpper(s.Grant.On))
		}
	}
	return list, nil
}

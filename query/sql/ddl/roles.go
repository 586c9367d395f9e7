package ddl

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func (s *script) defineRole() error {
	var options []string
	if o := s.Role.Password; o != nil {
		options = append(options, "PASSWORD = "+literal(*o))
	}
	if o := s.Role.Login; o != nil {
		options = append(options, fmt.Sprintf("LOGIN = %t", *o))
	}
	if o := s.Role.Superuser; o != nil {
		options = append(options, fmt.Sprintf("SUPERUSER = %t", *o))
	}
	role := literal(s.Roles[0])
	text := s.Kind + " " + role
	if options != nil {
		text += " WITH " + strings.Join(options, " AND ")
	}
	if err := s.addCQL(text); err != nil {
		return err
	}
	if s.Role.MemberOf == nil {
		return nil
	}
	drop, err := planCQL("DROP ROLE "+role, s.schema)
	if err != nil {
		return s.placed(err)
	}
	s.undoneBy(drop)
	for _, parent := range s.Role.MemberOf {
		if err := s.addCQL("GRANT " + literal(parent) + " TO " + role); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) dropRoles() error {
	verb := "DROP ROLE "
	if s.If {
		verb += "IF EXISTS "
	}
	for _, role := range s.Roles {
		if err := s.addCQL(verb + literal(role)); err != nil {
			return err
		}
	}
	return nil
}

// grant runs GRANT and REVOKE.
func (s *script) grant() error {
	verb, preposition := "GRANT", "TO"
	if strings.HasPrefix(s.Kind, "REVOKE") {
		verb, preposition = "REVOKE", "FROM"
	}
	grants, err := s.grants(verb == "GRANT")
	if err != nil {
		return err
	}
	for _, what := range grants {
		for _, role := range s.Roles {
			if err := s.addCQL(strings.Join([]string{verb, what, preposition, literal(role)}, " ")); err != nil {
				return err
			}
		}
	}
	return nil
}

// grants returns what stands between GRANT and TO in each CQL statement.
func (s *script) grants(giving bool) (list []string, err error) {
	switch s.Grant.On {
	case "":
		for _, role := range s.Grant.Privileges {
			list = append(list, literal(role))
		}
		return list, nil
	case "schema", "database":
		return s.schemaGrants(giving)
	}
	permissions, err := s.tablePermissions()
	if err != nil {
		return nil, err
	}
	on := func(t *schema.Table) error {
		list = append(list, permissions+" ON TABLE "+nameOf(t))
		return nil
	}
	if s.Grant.On == "table" {
		err = s.eachTable(on)
		return list, err
	}
	err = s.eachName(func(keyspace, _ string) error { // as in PostgreSQL, only the tables that exist now
		k, err := s.existingKeyspace(keyspace)
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(k.Tables)) {
			list = append(list, permissions+" ON TABLE "+nameOf(k.Tables[name]))
		}
		return nil
	})
	return list, err
}

func (s *script) tablePermissions() (string, error) {
	given := map[string]bool{}
	for _, privilege := range s.Grant.Privileges {
		if !slices.Contains([]string{"all", "select", "insert", "update", "delete", "truncate"}, privilege) {
			return "", s.errorf(sqlstate.FeatureNotSupported, "there is no privilege %s on a table", strings.ToUpper(privilege))
		}
		given[privilege] = true
	}
	var permissions []string
	if given["all"] || given["select"] {
		permissions = append(permissions, "SELECT")
	}
	switch {
	case given["all"] || given["insert"] && given["update"] && given["delete"]:
		if permissions = append(permissions, "MODIFY"); !given["all"] && !given["truncate"] {
			s.notice("INSERT, UPDATE and DELETE are the one permission MODIFY, which also allows TRUNCATE")
		}
	case given["insert"] || given["update"] || given["delete"] || given["truncate"]:
		return "", s.errorf(sqlstate.FeatureNotSupported, "INSERT, UPDATE and DELETE are one permission: name all three, or MODIFY")
	}
	return strings.Join(permissions, ", "), nil
}

func (s *script) schemaGrants(giving bool) (list []string, err error) {
	for _, privilege := range s.Grant.Privileges {
		implicit := privilege == "usage" && s.Grant.On == "schema" || privilege == "connect" && s.Grant.On == "database"
		switch {
		case implicit && giving:
			s.notice("%s was not recorded: every role that may log in has it", strings.ToUpper(privilege))
		case s.Grant.On == "schema" && (privilege == "create" || privilege == "all" && giving):
			for _, name := range s.Names {
				list = append(list, "CREATE ON ALL TABLES IN KEYSPACE "+quote(name.Keyspace))
			}
		default:
			return nil, s.errorf(sqlstate.FeatureNotSupported, "%s %s ON %s is not supported: name tables, "+
				"or use CQL's permissions ON KEYSPACE and ON ALL KEYSPACES", s.Kind, strings.ToUpper(privilege),
				strings.ToUpper(s.Grant.On))
		}
	}
	return list, nil
}

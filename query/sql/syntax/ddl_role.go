package syntax

import (
	"regexp"
	"strings"
)

// RoleOptions are those of CREATE ROLE and ALTER ROLE. What is nil was not given.
type RoleOptions struct {
	Login, Superuser *bool
	Password         *string
	MemberOf         []string
}

// Grant is what GRANT and REVOKE give or take. DDL.Roles are the grantees.
type Grant struct {
	Privileges []string // in lower case, such as select or all; without On, they are roles
	On         string   // table, sequence, schema, database, "all tables" or "all sequences" of schemas, or ""
	Databases  []string

	allPrivileges bool // ALL is followed by PRIVILEGES, which CQL lacks
}

// MayBeCQLAll reports whether the statement has ALL ON a table, which to CQL includes ALTER, DROP and AUTHORIZE.
func (g *Grant) MayBeCQLAll() bool {
	return g.On == "table" && g.Privileges[0] == "all" && !g.allPrivileges
}

// hashedPassword matches the passwords that PostgreSQL takes as hashes.
var hashedPassword = regexp.MustCompile(`^(md5[0-9a-f]{32}$|SCRAM-SHA-256\$)`)

var lackingRoleOptions = []lacking{
	{"createdb", "CREATEDB is not supported: use GRANT CREATE ON ALL KEYSPACES"},
	{"createrole", "CREATEROLE is not supported: use GRANT CREATE ON ALL ROLES"},
	{"noinherit", "NOINHERIT is not supported: a role always has the permissions of its roles"},
	{"replication", "REPLICATION is not supported"},
	{"bypassrls", "BYPASSRLS is not supported: there is no row-level security"},
	{"connection limit", "CONNECTION LIMIT is not supported"},
	{"valid until", "VALID UNTIL is not supported: passwords do not expire"},
	{"password null", "a password cannot be removed: use NOLOGIN"},
	{"rename", "a role cannot be renamed"},
	{"set", "a role cannot have settings: give them when connecting"},
}

func (p *parser) roleStatement(d *DDL, verb string, user bool) {
	d.Kind = strings.ToUpper(verb) + " ROLE"
	if verb == "drop" {
		d.If, d.Roles = p.accept("if", "exists"), list(p, p.name)
		return
	}
	o := &RoleOptions{}
	if d.Roles, d.Role = []string{p.name()}, o; user && verb == "create" {
		o.Login = new(true)
	}
	for p.accept("with"); ; {
		switch p.refuseAny(lackingRoleOptions); {
		case p.is("login"), p.is("nologin"):
			o.Login = new(p.next() == "login")
		case p.is("superuser"), p.is("nosuperuser"):
			o.Superuser = new(p.next() == "superuser")
		case p.accept("password"), p.accept("encrypted", "password"):
			if o.Password = new(p.stringConstant()); hashedPassword.MatchString(*o.Password) {
				p.refuse("PostgreSQL's password hashes are not supported: give the password itself")
			}
		case verb == "create" && p.accept("in", "role"):
			o.MemberOf = list(p, p.name)
		case p.oneOf("inherit", "nocreatedb", "nocreaterole", "noreplication", "nobypassrls") == "":
			return
		}
	}
}

func (p *parser) grant(d *DDL) {
	g := &Grant{}
	d.Grant = g
	g.Privileges = list(p, func() string {
		if p.accept("all", "privileges") {
			g.allPrivileges = true
			return "all"
		}
		name := p.label()
		if p.is("(") {
			p.refuse("privileges on columns are not supported: mask the other columns with ALTER TABLE … MASKED WITH")
		}
		return name
	})
	switch {
	case !p.accept("on"):
		d.Kind += " ROLE"
	case p.accept("all", "tables", "in", "schema"):
		g.On, d.Names = "all tables", list(p, p.schemaName)
	case p.accept("all", "sequences", "in", "schema"):
		g.On, d.Names = "all sequences", list(p, p.schemaName)
	case p.acceptBeforeName("sequence"):
		g.On, d.Names = "sequence", list(p, p.tableName)
	case p.acceptBeforeName("schema"):
		g.On, d.Names = "schema", list(p, p.schemaName)
	case p.acceptBeforeName("database"):
		g.On, g.Databases = "database", list(p, p.name)
	default:
		p.accept("table")
		g.On, d.Names = "table", list(p, p.tableName)
	}
	revoke := strings.HasPrefix(d.Kind, "REVOKE")
	if revoke {
		p.expect("from")
	} else {
		p.expect("to")
	}
	d.Roles = list(p, p.name)
	if revoke {
		p.cascade()
	}
	p.refuseAny([]lacking{{"with", "WITH GRANT OPTION and WITH ADMIN OPTION are not supported: " +
		"GRANT AUTHORIZE lets a role grant what it has"}})
}

package syntax

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// DDL is a statement that changes the schema or the roles, as PostgreSQL spells it.
type DDL struct {
	Kind  string   // the command tag: CREATE TABLE
	Names []*From  // the tables, views or indexes that it is about; of a schema, only Keyspace is set
	Roles []string // the roles that it is about
	If    bool     // [NOT] EXISTS
	// Cascade says that what depends on a dropped object is dropped too.
	Cascade bool
	// Temporary says that a new table, view or sequence ends with the session.
	Temporary bool
	// RestartIdentity says that TRUNCATE has serial and identity columns begin anew.
	RestartIdentity bool
	// Concurrently says that CREATE INDEX holds up no writer.
	Concurrently bool

	Table    *TableDefinition // CREATE TABLE
	Actions  []Action         // ALTER TABLE, INDEX, VIEW, SEQUENCE and TYPE
	Index    *IndexDefinition // CREATE INDEX
	Sequence *SequenceOptions // CREATE SEQUENCE
	Labels   []string         // CREATE TYPE
	Options  [][2]string      // CREATE DATABASE: names and values
	Object   string           // COMMENT ON: the kind of object, in lower case
	Column   string           // COMMENT ON COLUMN or CONSTRAINT: its name
	Comment  string
	Owner    string       // CREATE SCHEMA, ALTER SCHEMA
	Setting  *Command     // ALTER DATABASE: its SET or RESET
	Role     *RoleOptions // CREATE ROLE, ALTER ROLE
	Grant    *Grant       // GRANT, REVOKE

	// NoEffect is the notice of a statement that is accepted and changes nothing. Its Names must exist.
	NoEffect string

	// Of DO, the other fields describe Body. The SQLSTATE Ignored is no error.
	Body, Ignored string

	// Refusal is set if the statement is valid in PostgreSQL and has something that nodedb lacks. It was read up to there.
	Refusal *Error
}

// ddlVerbs are the first words of the statements that ParseDDL reads.
var ddlVerbs = strings.Fields("create alter drop truncate comment analyze analyse vacuum grant revoke do call " +
	"reindex cluster listen notify refresh reassign merge")

// IsDDL reports whether a text begins like a statement that ParseDDL reads. It is cheap.
func IsDDL(source string) bool {
	s := skip(source)
	return slices.ContainsFunc(ddlVerbs, func(verb string) bool {
		return len(s) >= len(verb) && strings.EqualFold(s[:len(verb)], verb)
	})
}

// refusal is what the parser panics with at a feature that nodedb lacks.
type refusal struct{ *Error }

// ParseDDL reads one statement. After an error, the DDL has what was read before it.
func ParseDDL(source string) (*DDL, *Error) { return newParser(source).wholeDDL() }

func (p *parser) wholeDDL() (d *DDL, err *Error) {
	d = &DDL{}
	if len(p.source) > limits.Statement {
		return d, &Error{Message: fmt.Sprintf("a statement may have at most %d bytes", limits.Statement)}
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case refusal:
			d.Refusal = r.Error
		case *Error:
			if err = r; d.Role != nil {
				err.Message = "syntax error in the options of a role" // the unexpected token may be a password
			}
		default:
			panic(r)
		}
	}()
	p.next()
	p.ddl(d)
	for p.is(";") {
		p.next()
	}
	if p.token.kind != end {
		p.expected("end of statement")
	}
	if len(p.markers) > 0 {
		p.refuse("bind parameters are not allowed in " + d.Kind)
	}
	return d, nil
}

func (p *parser) refuse(message string) {
	panic(refusal{&Error{Source: p.source, At: p.token.at, Message: message}})
}

// verbAndObject reads what follows CREATE, ALTER or DROP up to the name. It returns "" if it has read the whole statement.
func (p *parser) verbAndObject(d *DDL, verb string) string {
	switch {
	case verb == "drop" && p.dropsNothing(d):
		return ""
	case p.accept("statistics"):
		d.Kind, d.NoEffect = strings.ToUpper(verb)+" STATISTICS", "statistics objects are not kept: the planner does not use them"
		p.skipRest()
		return ""
	case verb == "create" && p.is("materialized", "view") && !comesLater(*p, "primary", "key"):
		p.refuse(noRefreshedViews)
	case verb == "drop" && p.is("function") && comesLater(*p, "cascade"):
		p.refuse(noProcedures)
	}
	p.refuseAny(lackingObjects)
	p.accept("unlogged") // a promise of less durability is kept by more
	if verb == "create" {
		p.refuseFunction()
		if p.createTemporary(d) {
			return ""
		}
		if p.accept("unique", "index") {
			d.Kind = "CREATE INDEX"
			p.createIndex(d)
			d.Index.Unique = true
			return ""
		}
	}
	object := p.oneOf("table", "schema", "index", "view", "role", "user", "group", "sequence", "type", "database", "extension")
	if object == "user" || object == "group" || object == "role" {
		p.roleStatement(d, verb, object == "user")
		return ""
	}
	return verb + " " + object
}

func (p *parser) ddl(d *DDL) {
	p.refuseAny(lackingStatements)
	verb := p.oneOf(ddlVerbs...)
	if verb == "create" || verb == "alter" || verb == "drop" {
		if verb = p.verbAndObject(d, verb); verb == "" {
			return
		}
	}
	switch d.Kind = strings.ToUpper(verb); verb {
	case "do":
		p.do(d)
	case "reindex", "cluster":
		p.reorganization(d)
	case "create table":
		p.createTable(d)
	case "alter table", "alter index", "alter view":
		p.alterTable(d)
	case "create sequence", "alter sequence":
		p.sequenceStatement(d)
	case "create type", "alter type":
		p.typeStatement(d)
	case "create database", "alter database", "drop database":
		p.databaseStatement(d)
	case "create extension", "drop extension":
		p.extensionStatement(d)
	case "create schema":
		p.createSchema(d)
	case "alter schema":
		d.Names = []*From{p.schemaName()}
		p.refuseAny([]lacking{{"rename", "a schema cannot be renamed: restore a backup of it with nodedb restore --as"}})
		p.expect("owner", "to")
		d.Owner = p.name()
	case "create index":
		p.createIndex(d)
	case "drop schema":
		d.If, d.Names, d.Cascade = p.accept("if", "exists"), list(p, p.schemaName), p.cascade()
	case "drop table", "drop view", "drop index", "drop sequence", "drop type":
		p.acceptBeforeName("concurrently")
		d.If, d.Names, d.Cascade = p.accept("if", "exists"), list(p, p.tableName), p.cascade()
	case "truncate":
		p.accept("table")
		d.Kind, d.Names = "TRUNCATE TABLE", list(p, p.onlyTable)
		d.RestartIdentity = !p.accept("continue", "identity") && p.accept("restart", "identity")
		d.Cascade = p.cascade()
	case "comment":
		p.comment(d)
	case "analyze", "analyse", "vacuum":
		p.maintenance(d)
	case "grant", "revoke":
		p.grant(d)
	default:
		d.Kind = ""
		p.expected("TABLE, SCHEMA, INDEX or ROLE")
	}
}

func (p *parser) createSchema(d *DDL) {
	d.If = p.accept("if", "not", "exists")
	namedByOwner := p.acceptBeforeName("authorization")
	if namedByOwner && (p.is("current_user") || p.is("current_role") || p.is("session_user")) {
		p.refuse("CREATE SCHEMA AUTHORIZATION requires the name of the role, or of the schema")
	}
	if d.Names = []*From{p.schemaName()}; namedByOwner {
		d.Owner = d.Names[0].Keyspace
	} else if p.accept("authorization") {
		d.Owner = p.name()
	}
	if p.is("create") || p.is("grant") {
		p.refuse("CREATE SCHEMA cannot contain other statements: run them after it")
	}
}

func (p *parser) schemaName() *From { return &From{At: p.token.at, Keyspace: p.name()} }

func (p *parser) cascade() bool { return p.oneOf("cascade", "restrict") == "cascade" }

// acceptBeforeName accepts an optional keyword, unless it is itself the name that has to follow.
func (p *parser) acceptBeforeName(keyword string) bool {
	next := p.peek().kind
	return (next == word || next == quoted) && p.accept(keyword)
}

// onlyTable reads [ONLY] name. No table inherits from another, so ONLY changes nothing.
func (p *parser) onlyTable() *From {
	p.acceptBeforeName("only")
	return p.tableName()
}

func (p *parser) stringConstant() string {
	if p.token.kind != text {
		p.expected("a string")
	}
	return p.next()
}

// skipRest skips to the end of the statement.
func (p *parser) skipRest() {
	for p.token.kind != end && !p.is(";") {
		p.next()
	}
}

// lastOf makes a name that has been read that of a table, and returns the column that ends it or follows it.
func (p *parser) lastOf(f *From) (column string) {
	if p.accept(".") {
		return p.label()
	}
	f.Database, f.Keyspace, f.Name, column = "", f.Database, f.Keyspace, f.Name
	return column
}

// maintenance reads ANALYZE and VACUUM.
func (p *parser) maintenance(d *DDL) {
	if d.Kind != "VACUUM" {
		d.Kind = "ANALYZE"
	}
	p.maintenanceOptions()
	if p.isName() {
		d.Names = list(p, func() *From {
			table := p.tableName()
			if p.is("(") {
				table.Columns = p.names()
			}
			return table
		})
	}
}

// unlessExists is the one form of DO that is supported. Frameworks write it where PostgreSQL has no IF NOT EXISTS.
var unlessExists = regexp.MustCompile(`(?is)^\s*BEGIN\s+(.*);\s*EXCEPTION\s+WHEN\s+(duplicate_\w+)\s+THEN\s+NULL\s*;\s*END\s*;?\s*$`)

var duplicates = map[string]string{"duplicate_object": "42710", "duplicate_table": "42P07", "duplicate_column": "42701",
	"duplicate_schema": "42P06"}

// do reads DO as the statement in its body. That must make one change, which has no effect if it fails as a duplicate.
func (p *parser) do(d *DDL) {
	var m []string
	if p.token.kind == text {
		m = unlessExists.FindStringSubmatch(p.token.text)
	}
	if m == nil || duplicates[strings.ToLower(m[2])] == "" || strings.EqualFold(skip(m[1])[:min(2, len(skip(m[1])))], "do") {
		p.refuse(noProcedures)
	}
	inner := newParser(m[1])
	inner.inserted = MaxValuesTokens - MaxTokens // ValuesBytes takes the body for one token
	body, bad := inner.wholeDDL()
	if bad != nil || len(body.Actions) > 1 || body.Roles != nil {
		p.refuse(noProcedures)
	}
	*d = *body
	d.Body, d.Ignored = m[1], duplicates[strings.ToLower(m[2])]
	p.next()
	p.accept("language", "plpgsql")
}

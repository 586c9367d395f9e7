package syntax

import (
	"fmt"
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
	// RestartIdentity says that TRUNCATE has serial and identity columns begin anew.
	RestartIdentity bool

	Table   *TableDefinition // CREATE TABLE
	Actions []Action         // ALTER TABLE
	Index   *IndexDefinition // CREATE INDEX
	Column  string           // COMMENT ON COLUMN
	Comment string
	Role    *RoleOptions // CREATE ROLE, ALTER ROLE
	Grant   *Grant       // GRANT, REVOKE

	// Refusal is set if the statement is valid in PostgreSQL and has something that nodedb lacks. It was read up to there.
	Refusal *Error
}

// IndexDefinition is what CREATE INDEX says beside the table, or a UNIQUE constraint.
type IndexDefinition struct {
	Name    string
	Columns []string
	Unique  bool
	Global  bool // USING global
}

// ddlVerbs are the first words of the statements that ParseDDL reads.
var ddlVerbs = strings.Fields("create alter drop truncate comment analyze analyse vacuum grant revoke")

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
func ParseDDL(source string) (d *DDL, err *Error) {
	d = &DDL{}
	if len(source) > limits.Statement {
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
	p := &parser{source: source}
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

// lacking is a feature by its first words, with the error that names the way out.
type lacking struct{ words, message string }

func (p *parser) refuseAny(features []lacking) {
	for _, f := range features {
		if p.is(strings.Fields(f.words)...) {
			p.refuse(f.message)
		}
	}
}

const (
	noTemporaryTables = "temporary tables are not supported: use WITH in the query, or create a table and drop it afterwards"
	noSequences       = "sequences are not objects of their own: use a serial or identity column"
)

var lackingObjects = []lacking{
	{"temp", noTemporaryTables}, {"temporary", noTemporaryTables}, {"global", noTemporaryTables}, {"local", noTemporaryTables},
	{"sequence", noSequences},
	{"database", "a cluster is one database: use CREATE SCHEMA and DROP SCHEMA"},
	{"extension", "extensions are not supported; gen_random_uuid() needs none"},
	{"tablespace", "tablespaces are directories of each node: name them in the nodes' setting tablespaces"},
	{"domain", "domains are not supported: use the base type"},
	{"default privileges", "default privileges are not supported: a permission ON ALL TABLES IN KEYSPACE covers future tables"},
}

func (p *parser) ddl(d *DDL) {
	verb := p.oneOf(ddlVerbs...)
	if verb == "create" || verb == "alter" || verb == "drop" {
		p.refuseAny(lackingObjects)
		p.accept("unlogged") // a promise of less durability is kept by more
		if verb == "create" && p.accept("unique", "index") {
			d.Kind = "CREATE INDEX"
			p.createIndex(d)
			d.Index.Unique = true
			return
		}
		object := p.oneOf("table", "schema", "index", "view", "role", "user", "group")
		if object == "user" || object == "group" || object == "role" {
			p.roleStatement(d, verb, object == "user")
			return
		}
		verb += " " + object
	}
	switch d.Kind = strings.ToUpper(verb); verb {
	case "create table":
		p.createTable(d)
	case "alter table":
		p.alterTable(d)
	case "create schema":
		d.If, d.Names = p.accept("if", "not", "exists"), []*From{p.schemaName()}
		p.refuseAny([]lacking{{"authorization", "schemas have no owner: GRANT ALL ON KEYSPACE gives a role all permissions"}})
	case "alter schema":
		d.Names = []*From{p.schemaName()}
		p.refuseAny([]lacking{{"rename", "a schema cannot be renamed: restore a backup of it with nodedb restore --as"}})
		p.expect("owner", "to")
		p.name()
	case "create index":
		p.createIndex(d)
	case "drop schema":
		d.If, d.Names, d.Cascade = p.accept("if", "exists"), list(p, p.schemaName), p.cascade()
	case "drop table", "drop view", "drop index":
		p.acceptBeforeName("concurrently")
		d.If, d.Names, d.Cascade = p.accept("if", "exists"), list(p, p.tableName), p.cascade()
	case "truncate":
		p.accept("table")
		d.Kind, d.Names = "TRUNCATE TABLE", list(p, p.onlyTable)
		d.RestartIdentity = !p.accept("continue", "identity") && p.accept("restart", "identity")
		p.cascade()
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

func (p *parser) createIndex(d *DDL) {
	p.acceptBeforeName("concurrently")
	d.If, d.Index = p.accept("if", "not", "exists"), &IndexDefinition{}
	if !p.is("on") {
		d.Index.Name = p.name()
	}
	p.expect("on")
	d.Names = []*From{p.onlyTable()}
	d.Index.Global = p.accept("using", "global")
	if !d.Index.Global && p.accept("using") && p.oneOf("btree", "hash") == "" {
		p.refuse("only the index methods btree, hash and global are supported; CQL's CREATE CUSTOM INDEX has indexes of words and vectors")
	}
	const noExpressions = "indexes on expressions are not supported: store the value in a column, and index that"
	d.Index.Columns = enclosed(p, func() string {
		if p.is("(") || p.peek().text == "(" {
			p.refuse(noExpressions)
		}
		name := p.name()
		p.oneOf("text_pattern_ops", "varchar_pattern_ops")
		p.oneOf("asc", "desc")
		_ = p.accept("nulls", "first") || p.accept("nulls", "last")
		return name
	})
	p.nullsDistinct()
	p.refuseAny([]lacking{
		{"where", "partial indexes are not supported: remove WHERE"},
		{"tablespace", noIndexTablespace},
		{"include", "INCLUDE is not supported: remove it"},
		{"with (", "storage parameters are not supported: remove WITH"},
	})
}

func (p *parser) comment(d *DDL) {
	p.expect("on")
	object := p.oneOf("table", "column")
	if object == "" {
		p.refuse("only tables and their columns can have comments")
	}
	table := p.tableName()
	d.Names = []*From{table}
	switch {
	case object == "table":
	case p.accept("."):
		d.Column = p.label()
	case table.Keyspace == "":
		p.expected("table.column")
	default:
		table.Keyspace, table.Name, d.Column = "", table.Keyspace, table.Name
	}
	if p.expect("is"); !p.accept("null") {
		d.Comment = p.stringConstant()
	}
}

// maintenance reads ANALYZE and VACUUM.
func (p *parser) maintenance(d *DDL) {
	if d.Kind != "VACUUM" {
		d.Kind = "ANALYZE"
	}
	if p.is("(") {
		enclosed(p, func() string {
			if p.label(); !p.is(",") && !p.is(")") {
				p.next()
			}
			return ""
		})
	}
	for more := true; more; {
		more = p.oneOf("full", "freeze", "verbose", "analyze", "analyse") != ""
	}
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

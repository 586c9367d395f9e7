package syntax

import "strings"

// This file has the features of PostgreSQL that nodedb lacks.

// lacking is a feature by its first words, with the error that names the way out.
type lacking struct{ words, message string }

func (p *parser) refuseAny(features []lacking) {
	for _, f := range features {
		if p.is(strings.Fields(f.words)...) {
			p.refuse(f.message)
		}
	}
}

const noTriggers = "triggers are not supported: use a default, a generated column or a foreign key, or follow the table's change log"

var lackingObjects = []lacking{
	{"trigger", noTriggers}, {"or replace trigger", noTriggers}, {"constraint trigger", noTriggers}, {"event trigger", noTriggers},
	{"procedure", noProcedures}, {"or replace procedure", noProcedures},
	{"rule", noRules}, {"or replace rule", noRules}, {"policy", noRowSecurity},
	{"text search", NoTextSearch}, {"routine", noProcedures}, {"language", noProcedures},
	{"publication", noReplication}, {"subscription", noReplication},
	{"server", noForeignData}, {"foreign table", noForeignData}, {"foreign data wrapper", noForeignData},
	{"collation", "collations cannot be created, altered or dropped: pg_collation lists the built-in ones"},
	{"operator", "user-defined operators are not supported"}, {"cast (", "user-defined casts are not supported"},
	{"recursive view", "CREATE RECURSIVE VIEW is not supported: put WITH RECURSIVE in the view's query"},
	{"tablespace", "tablespaces are directories of each node: name them in the nodes' setting tablespaces"},
	{"domain", "domains are not supported: use the base type"},
	{"default privileges", "default privileges are not supported: a permission ON ALL TABLES IN KEYSPACE covers future tables"},
}

const noProcedures = "PL/pgSQL and PostgreSQL's functions and procedures are not supported: move the logic to the application"

const (
	// NoTextSearch is the error for the types, functions and objects of text search.
	NoTextSearch = "PostgreSQL's text search (tsvector) is not supported: CQL's CREATE CUSTOM INDEX has indexes of words"
	// NoNotifications is the error for LISTEN, NOTIFY and pg_notify.
	NoNotifications = "LISTEN and NOTIFY are not supported: poll a table, or follow its change log"

	noPartitions     = "table partitioning is not supported: every table is partitioned by the first column of its primary key"
	noInheritance    = "inheritance is not supported"
	noTypedTables    = "typed tables (OF type) are not supported: list the columns"
	noRowSecurity    = "row-level security is not supported"
	noRules          = "rules are not supported"
	noReplication    = "logical replication is not supported: follow the table's change log"
	noForeignData    = "foreign data wrappers and foreign tables are not supported"
	noRefreshedViews = "PostgreSQL's materialized views are not supported: use a view, CREATE TABLE … AS, " +
		"or CQL's materialized view, which has a PRIMARY KEY"
	noAttributes = "a composite type is altered as in CQL: ALTER TYPE name ADD field type, or RENAME field TO name"
)

var (
	lackingStatements = []lacking{
		{"call", noProcedures}, {"listen", NoNotifications}, {"notify", NoNotifications}, {"refresh", noRefreshedViews},
		{"alter function", noProcedures}, {"alter system", "ALTER SYSTEM is not supported: use nodedb settings"},
		{"merge", "MERGE is not supported: use INSERT … ON CONFLICT, UPDATE … FROM or DELETE … USING"},
		{"reassign", "REASSIGN OWNED is not supported: use ALTER … OWNER TO"},
		{"drop owned", "DROP OWNED is not supported: drop the objects, or their schema"},
		{"alter extension", "ALTER EXTENSION is not supported: extensions are built in"},
	}
	lackingActions = []lacking{
		{"enable trigger", noTriggers}, {"disable trigger", noTriggers}, {"enable always", noTriggers},
		{"enable replica", noTriggers}, {"enable rule", noRules}, {"disable rule", noRules},
		{"enable row", noRowSecurity}, {"force row", noRowSecurity}, {"of", noTypedTables}, {"not of", noTypedTables},
		{"attach partition", noPartitions}, {"detach partition", noPartitions},
		{"inherit", noInheritance}, {"no inherit", noInheritance},
		{"set access method", "table access methods other than heap are not supported"},
		{"set schema", "a table cannot move to another schema: copy it with CREATE TABLE … AS"},
	}
	lackingTypeActions = []lacking{
		{"add attribute", noAttributes}, {"drop attribute", noAttributes}, {"alter attribute", noAttributes},
		{"rename attribute", noAttributes},
		{"set schema", "SET SCHEMA is not supported: create the type or sequence in the other schema"},
	}
)

// dropsNothing reads the rest of a DROP … IF EXISTS of a kind of object that cannot exist.
func (p *parser) dropsNothing(d *DDL) bool {
	for _, object := range lackingObjects {
		if object.words != "tablespace" && p.accept(append(strings.Fields(object.words), "if", "exists")...) {
			d.Kind = "DROP " + strings.ToUpper(object.words)
			d.NoEffect = object.words + " " + p.tableName().Name + " does not exist, skipping"
			if object.words == "trigger" {
				p.expect("on")
			}
			p.skipRest()
			return true
		}
	}
	return false
}

// comesLater reports whether some words are anywhere in the rest of the statement.
func comesLater(ahead parser, words ...string) bool {
	for ahead.token.kind != end && !ahead.is(words...) {
		ahead.next()
	}
	return ahead.token.kind != end
}

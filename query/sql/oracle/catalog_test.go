package oracle

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/sql/pgcatalog"
)

// otherValues lists the columns whose values differ from PostgreSQL's. A * stands for all rows of the relation.
var otherValues = map[string]string{
	// PostgreSQL's storage and statistics.
	"pg_class":    "relfilenode relpages reltuples reltoastrelid relfrozenxid relminmxid",
	"pg_database": "datfrozenxid datminmxid",
	// Queries are kept as they were written.
	"pg_views": "definition", "views": "view_definition", "pg_rewrite": "ev_action",
	// Built-in functions and operators are not listed, and foreign keys need no triggers.
	"pg_am": "amhandler", "pg_language": "lanvalidator", "pg_opclass": "oid opcfamily opckeytype",
	"pg_constraint": "conpfeqop conppeqop conffeqop", "pg_trigger": "*",
	"pg_proc": "*", "routines": "*", "parameters": "*", "routine_privileges": "*", "pg_init_privs": "*",
	// There is no WAL to stream, and no row-level security.
	"pg_roles": "rolreplication rolbypassrls", "pg_user": "userepl usebypassrls",
	// PUBLIC has USAGE on a schema that was created without logins.
	"pg_namespace": "nspacl",
	// They describe the server, and not the schema.
	"pg_settings": "*", "pg_stat_activity": "*", "pg_locks": "*",
}

// otherTypes lists the columns whose types differ from PostgreSQL's.
var otherTypes = []string{"client_addr"} // inet is sent as text

// someRows has the rows that are compared, where those are not the ones that mention the sample.
var someRows = map[string]string{
	"pg_attribute": "attnum > 0 AND attrelid IN (" + sampleRelations + ")", // there are no system columns
	"pg_class":     "oid IN (" + sampleRelations + ")",
	"pg_index":     "indrelid IN (" + sampleRelations + ")",
	// A view depends on its tables, and not on their columns.
	"pg_depend": "objid > 16383 AND (classid IN (1247, 2604, 2606, 3079) OR objid IN (" + sampleRelations + "))",
	"pg_type":   "oid > 16383 OR oid IN (" + builtInTypes() + ")",
	"pg_am":     "true", "pg_language": "lanname IN ('internal', 'sql')", "pg_tablespace": "oid = 1663",
	"pg_collation": "oid < 1000", "pg_opclass": "opcintype IN (23, 1042, 3802) AND opcmethod IN (403, 405, 2742)",
	"pg_roles": "oid IN (10, 6171)", "pg_user": "usesysid = 10", "pg_group": "grosysid = 6171",
	"pg_available_extensions": "name IN ('pgcrypto', 'pg_trgm', 'uuid-ossp', 'btree_gin', 'btree_gist')",
	"enabled_roles":           "role_name = 'postgres'", "character_sets": "true", "information_schema_catalog_name": "true",
}

const sampleRelations = "SELECT oid FROM pg_class WHERE relnamespace IN (2200, 'other'::regnamespace)"

func builtInTypes() string {
	var oids []string
	pgcatalog.EachType(func(oid int64, _, _ string) { oids = append(oids, fmt.Sprint(oid)) })
	return strings.Join(oids, ",")
}

// readable has the columns that only mean something to the server that has made them.
var readable = map[string]string{
	"adbin": "pg_get_expr(adbin, adrelid)", "conbin": "pg_get_expr(conbin, conrelid)",
	"indexprs": "pg_get_expr(indexprs, indrelid)", "indpred": "pg_get_expr(indpred, indrelid)",
	"indclass": "(SELECT string_agg(opcname, ' ' ORDER BY opcname) FROM pg_opclass WHERE oid = ANY (indclass))",
}

const objectNames = `SELECT oid, name FROM (SELECT oid, relname::text AS name FROM pg_class WHERE relnamespace <> 99
	UNION ALL SELECT oid, 'type:' || typname FROM pg_type UNION ALL SELECT oid, 'constraint:' || conname FROM pg_constraint
	UNION ALL SELECT oid, nspname FROM pg_namespace UNION ALL SELECT oid, enumlabel FROM pg_enum
	UNION ALL SELECT oid, 'default:' || adrelid::regclass || adnum FROM pg_attrdef
	UNION ALL SELECT oid, 'rule:' || ev_class::regclass FROM pg_rewrite UNION ALL SELECT oid, extname FROM pg_extension
	UNION ALL SELECT oid, datname FROM pg_database WHERE datname = current_database()) o WHERE oid > 16383`

var (
	longNumber     = regexp.MustCompile(`\d{5,}`)
	mentionsSample = regexp.MustCompile(`(^|\| )(‹.*›|public|other)( \||$)`)
)

// rowsQuery returns the query of a relation's comparable values, or "".
func rowsQuery(table *pgcatalog.Table) string {
	var columns []string
	for _, c := range table.Columns[:len(table.Columns)-1] {
		isCounter := strings.HasPrefix(table.Name, "pg_stat") && c.Type.String() == "bigint" && c.Type.Name == ""
		if !isCounter && !slices.Contains(strings.Fields(otherValues[table.Name]), c.Name) {
			columns = append(columns, cmp.Or(readable[c.Name], `t.`+c.Name))
		}
	}
	if otherValues[table.Name] == "*" {
		return ""
	}
	return fmt.Sprintf("SELECT %s FROM %s.%s t WHERE %s", strings.Join(columns, ", "), table.Schema, table.Name,
		cmp.Or(someRows[table.Name], "true"))
}

// catalogOf returns an entry for each relation: its columns with their types, and its rows with names for OIDs.
func catalogOf(s *session) (entries []*entry) {
	names := map[string]string{}
	for _, row := range s.ask(objectNames).rows {
		oid, name, _ := strings.Cut(row, separator)
		names[oid] = "‹" + name + "›"
	}
	for _, table := range pgcatalog.Tables() {
		e := &entry{statement: table.Schema + "." + table.Name}
		entries = append(entries, e)
		described, err := s.conn.Prepare(s.t.Context(), "", "SELECT * FROM "+e.statement+" t", nil)
		check(s.t, err)
		var columns []string
		for _, f := range described.Fields {
			if !slices.Contains(otherTypes, f.Name) {
				f.Name += fmt.Sprint(":", f.DataTypeOID)
			}
			columns = append(columns, f.Name)
		}
		e.want.head = strings.Join(columns, " ")
		a := s.ask(rowsQuery(table))
		if a.state != "" {
			s.t.Errorf("%s: %s", e.statement, a)
		}
		for _, row := range a.rows {
			row = longNumber.ReplaceAllStringFunc(row, func(n string) string { return cmp.Or(names[n], n) })
			if someRows[table.Name] != "" || mentionsSample.MatchString(row) {
				e.want.rows = append(e.want.rows, row)
			}
		}
		if slices.Sort(e.want.rows); table.Name == "pg_depend" { // PostgreSQL repeats some
			e.want.rows = slices.Compact(e.want.rows)
		}
	}
	return append(entries, binaryValuesOf(s))
}

// binaryValuesOf has the catalog's own types in binary format, in results and in parameters.
func binaryValuesOf(s *session) *entry {
	const query = `SELECT relname, relkind, ''::"char", indkey, indcollation, ''::oidvector, 'pg_class'::regclass,
		'{int,NULL}'::regtype[], ARRAY[relkind], ARRAY[relname], relminmxid, relnamespace::regnamespace
		FROM pg_class JOIN pg_index ON indexrelid = oid WHERE relname = $1 AND relkind = $2 AND indkey = $3`
	parameters := [][]byte{[]byte("by_age"), []byte("i"), []byte("4 2 3")}
	result := s.conn.ExecParams(s.t.Context(), query, parameters, nil, []int16{1, 1, 0}, []int16{1})
	return &entry{statement: "binary format", want: readAnswer(result)}
}

// withSample creates a database with the sample schema, and connects to it.
func withSample(outside *session, options string) *session {
	outside.must("DROP DATABASE IF EXISTS oracle_catalog", "CREATE DATABASE oracle_catalog")
	s := connect(outside.t, "dbname=oracle_catalog "+options)
	for _, e := range readEntries(s.t, pathOf("catalog", "sample")) {
		s.must(e.statement)
	}
	return s
}

// TestCatalog compares every relation of the catalog with PostgreSQL's, and then runs statements that change it.
func TestCatalog(t *testing.T) {
	recorded, statements := pathOf("catalog", "relations"), pathOf("catalog", "statements")
	if *record {
		postgres, entries := withSample(postgresSession(t, ""), "host="+*postgresHost), readEntries(t, statements)
		writeEntries(t, recorded, catalogOf(postgres))
		askPostgres(postgres, entries)
		writeEntries(t, statements, entries)
	}
	startNode(t)
	s, want := withSample(nodedbSession(t, ""), "port=15432 host="+nodeAddress), map[string][]string{}
	for _, e := range readEntries(t, recorded) {
		want[e.statement] = append(e.want.rows, e.want.head)
	}
	only := func(these, others []string) string {
		shared := func(line string) bool { return slices.Contains(others, line) }
		return strings.Join(slices.DeleteFunc(slices.Clone(these), shared), "\n")
	}
	for _, e := range catalogOf(s) {
		if got, want := append(e.want.rows, e.want.head), want[e.statement]; !slices.Equal(got, want) {
			t.Errorf("%s: only nodedb has\n%s\nonly PostgreSQL has\n%s", e.statement, only(got, want), only(want, got))
		}
	}
	for _, e := range readEntries(t, statements) {
		if e.has("@nodedb") {
			s.must(e.statement)
		} else {
			e.judge(t, s.ask(e.statement))
		}
	}
}

func init() { excuse("TestCatalog compares it", "pg_sequence_last_value") }

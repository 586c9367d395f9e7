package plan

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const noArgs = "() CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS ''"

// needed says, for each kind of statement, what somebody needs who runs an example of it. "own rule": the executor judges, by the roles that there are (exec/roles.go).
var needed = map[string][]struct{ statement, needs string }{
	"Select": {
		{"SELECT * FROM t", "SELECT on <table ks.t>"},
		{"SELECT * FROM system.local", ""},
		{"SELECT * FROM system_schema.tables", ""},
		{"SELECT * FROM system_auth.roles", "SELECT on <table system_auth.roles>"},
		{"SELECT * FROM system_views.clients", "SELECT on <table system_views.clients>"},
	},
	"Insert": {{"INSERT INTO t (k) VALUES (1)", "MODIFY on <table ks.t>"}, {"INSERT INTO ks.t (k) VALUES (1) IF NOT EXISTS", "SELECT on <table ks.t>, MODIFY on <table ks.t>"}},
	"Update": {{"UPDATE t SET v = 1 WHERE k = 1", "MODIFY on <table ks.t>"}, {"UPDATE t SET v = 1 WHERE k = 1 IF v = 2", "SELECT on <table ks.t>, MODIFY on <table ks.t>"}},
	"Delete": {{"DELETE FROM t WHERE k = 1", "MODIFY on <table ks.t>"}, {"DELETE FROM t WHERE k = 1 IF EXISTS", "SELECT on <table ks.t>, MODIFY on <table ks.t>"}},
	"Transaction": {{"BEGIN TRANSACTION LET a = (SELECT v FROM x WHERE k = 1); DELETE FROM x WHERE k = f(); COMMIT TRANSACTION",
		"SELECT on <table ks.x>, MODIFY on <table ks.x>, EXECUTE on <function ks.f()>"},
		{"BEGIN TRANSACTION UPDATE x SET v += 1 WHERE k = 1; COMMIT TRANSACTION", "MODIFY on <table ks.x>, SELECT on <table ks.x>"},
		{"BEGIN TRANSACTION UPDATE y SET m += 1 WHERE k = 1; COMMIT TRANSACTION",
			"MODIFY on <table ks.y>, SELECT on <table ks.y>, UNMASK on <table ks.y>"}},
	"Batch": {{"BEGIN BATCH INSERT INTO t (k) VALUES (1); DELETE FROM u WHERE k = 1; APPLY BATCH",
		"MODIFY on <table ks.t>, MODIFY on <table ks.u>"}, {"BEGIN BATCH DELETE FROM t WHERE k = f(); APPLY BATCH", "MODIFY on <table ks.t>, EXECUTE on <function ks.f()>"}},
	"Truncate":        {{"TRUNCATE t", "TRUNCATE on <table ks.t>"}},
	"CreateKeyspace":  {{"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE on <all keyspaces>"}},
	"AlterKeyspace":   {{"ALTER KEYSPACE ks WITH durable_writes = true", "ALTER on <keyspace ks>"}},
	"DropKeyspace":    {{"DROP KEYSPACE ks", "DROP on <keyspace ks>"}},
	"CreateTable":     {{"CREATE TABLE n (k int PRIMARY KEY)", "CREATE on <all tables in ks>"}},
	"AlterTable":      {{"ALTER TABLE t ADD w int", "ALTER on <table ks.t>"}},
	"DropTable":       {{"DROP TABLE t", "DROP on <table ks.t>"}},
	"CreateType":      {{"CREATE TYPE ty (a int)", "CREATE on <all tables in ks>"}},
	"AlterType":       {{"ALTER TYPE ty ADD b int", "ALTER on <all tables in ks>"}},
	"DropType":        {{"DROP TYPE ty", "DROP on <all tables in ks>"}},
	"CreateIndex":     {{"CREATE INDEX ON t (v)", "ALTER on <table ks.t>"}},
	"DropIndex":       {{"DROP INDEX byv", "ALTER on <table ks.u>"}, {"DROP INDEX IF EXISTS other", ""}},
	"CreateView":      {{"CREATE MATERIALIZED VIEW n AS SELECT * FROM t WHERE k > 0 PRIMARY KEY (k)", "ALTER on <table ks.t>"}},
	"AlterView":       {{"ALTER MATERIALIZED VIEW mv WITH comment = ''", "ALTER on <table ks.u>"}},
	"DropView":        {{"DROP MATERIALIZED VIEW mv", "ALTER on <table ks.u>"}},
	"CreateFunction":  {{"CREATE FUNCTION f" + noArgs, "CREATE on <all functions in ks>"}, {"CREATE OR REPLACE FUNCTION f" + noArgs, "ALTER on <function ks.f()>"}},
	"DropFunction":    {{"DROP FUNCTION f", "DROP on <function ks.f()>"}},
	"Use":             {{"USE ks", ""}},
	"Describe":        {{"DESCRIBE TABLES", ""}},
	"Unsupported":     {{"DROP TRIGGER IF EXISTS x ON t", ""}},
	"CreateRole":      {{"CREATE ROLE r", "own rule"}},
	"AlterRole":       {{"ALTER ROLE r WITH LOGIN = true", "own rule"}},
	"DropRole":        {{"DROP ROLE r", "own rule"}},
	"GrantRole":       {{"GRANT r TO s", "own rule"}},
	"Grant":           {{"GRANT SELECT ON t TO r", "own rule"}},
	"ListRoles":       {{"LIST ROLES", "own rule"}},
	"ListPermissions": {{"LIST ALL PERMISSIONS", "own rule"}},

	"ChangeServiceLevel": {{"CREATE SERVICE LEVEL l", "own rule"}},
	"ListServiceLevels":  {{"LIST ALL SERVICE LEVELS", "own rule"}},
}

// TestNeeds goes through all statements that the parser has, by its code, so that none is forgotten.
func TestNeeds(t *testing.T) {
	s := &Schema{Catalog: schema.Empty(), System: map[string]*schema.Keyspace{}}
	for _, name := range []string{"system", "system_schema", "system_auth", "system_views"} {
		k := &schema.Keyspace{Name: name}
		for _, table := range []string{"local", "tables", "roles", "clients"} {
			key := []*schema.Column{{Name: "k", Kind: schema.PartitionKey, Type: types.IntType}}
			k.Tables = k.Tables.With((&schema.Table{Keyspace: name, Name: table, Virtual: true, PartitionKey: key}).Index())
		}
		s.System[name] = k
	}
	for _, text := range []string{
		"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE t (k int PRIMARY KEY, v int)", "CREATE TABLE u (k int PRIMARY KEY, v int)", "CREATE TYPE ty (a int)", "CREATE INDEX byv ON u (v)",
		"CREATE MATERIALIZED VIEW mv AS SELECT * FROM u WHERE k > 0 PRIMARY KEY (k)", "CREATE FUNCTION f" + noArgs,
		"CREATE TABLE x (k int PRIMARY KEY, v int UNIQUE)", "CREATE TABLE y (k int PRIMARY KEY, m int MASKED WITH DEFAULT UNIQUE)",
	} {
		p := prepared(t, s, text)
		ch := p.Body.(*Change).Change
		ch.ID[0] = byte(len(s.Catalog.Keyspaces) + int(s.Catalog.Epoch))
		next, _, err := s.Catalog.Apply(&ch, s.Catalog.Epoch+1)
		if err != nil {
			t.Fatal(text, err)
		}
		s.Catalog = next
	}
	for _, kind := range statements(t) {
		if len(needed[kind]) == 0 {
			t.Errorf("who may run a %s? Say it in needs (access.go) and here", kind)
		}
		for _, c := range needed[kind] {
			parsed, err := cql.Parse(c.statement)
			if err != nil {
				t.Fatal(err)
			}
			if is := reflect.TypeOf(parsed.Statement).Elem().Name(); is != kind {
				t.Errorf("%s is no %s but a %s", c.statement, kind, is)
			}
			p, got := prepared(t, s, c.statement), []string(nil)
			for _, n := range p.Needs {
				got = append(got, strings.Join(n.May.Names(), "|")+" on "+n.On.String())
			}
			if _, own := p.Body.(*Access); own {
				got = append(got, "own rule")
			}
			if needs := strings.Join(got, ", "); needs != c.needs {
				t.Errorf("%s needs %q, want %q", c.statement, needs, c.needs)
			}
		}
	}
}

func prepared(t *testing.T, s *Schema, text string) *Plan {
	t.Helper()
	parsed, err := cql.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	p, err := Prepare(parsed, s, "ks")
	if err != nil {
		t.Fatal(text, err)
	}
	return p
}

// statements are the types of query/cql/syntax that have a method statement.
func statements(t *testing.T) (kinds []string) {
	files, err := filepath.Glob("../syntax/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Name.Name == "statement" && f.Recv != nil && f.Type.Params.NumFields() == 0 {
				if star, ok := f.Recv.List[0].Type.(*ast.StarExpr); ok && star.X.(*ast.Ident).Name != "parser" {
					kinds = append(kinds, star.X.(*ast.Ident).Name)
				}
			}
		}
	}
	if len(kinds) < 20 {
		t.Fatalf("only %v", kinds)
	}
	return kinds
}

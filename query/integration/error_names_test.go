package integration

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// storedNames matches what only the node calls a schema, a column or a table of the database shop, and a refusal of the
// dots in a name.
var storedNames = regexp.MustCompile(`shop__|pg_temp_|\bshop\.(top|orders)\b|(?i:keyspace '?shop)|nodedb_rowid|\$[a-z]|unexpected "\."`)

const shopTables = `CREATE SCHEMA sales; CREATE SCHEMA "Odd one"; CREATE TYPE sales.mood AS ENUM ('a');
	CREATE TABLE sales.p (id serial PRIMARY KEY, code text UNIQUE, n int NOT NULL DEFAULT 0 CHECK (n < 9), m sales.mood);
	CREATE TABLE sales.c (p int REFERENCES sales.p, v int); CREATE TABLE "Odd one".t (k int PRIMARY KEY);
	CREATE TABLE top (k int, v int); CREATE INDEX by_n ON sales.p (n); CREATE SEQUENCE sales.s;
	CREATE VIEW sales.w AS SELECT id, n FROM sales.p; CREATE TYPE sales.point AS (x int);
	CREATE TABLE sales.q (k int PRIMARY KEY, at sales.point); INSERT INTO sales.p VALUES (1, 'x', 1), (2, 'y', 1);
	INSERT INTO sales.c VALUES (1, NULL); INSERT INTO top VALUES (1, NULL), (1, NULL); INSERT INTO "Odd one".t VALUES (2)`

// mistakes are statements that fail, with a part of their errors. Outside the database, @ stands for "shop.".
var mistakes = [][2]string{
	{"SELECT * FROM @sale.p", "schema sale does not exist in database shop; did you mean sales?"},
	{`SELECT * FROM @"No such".t`, "schema No such does not exist"},
	{"SELECT * FROM @sales.nope", "table shop.sales.nope does not exist"},
	{`SELECT * FROM @"Odd one".nope`, `shop."Odd one".nope`},
	{"SELECT nope FROM @public.top", "nope"},
	{"INSERT INTO @nope.t (k) VALUES (1)", "schema nope does not exist"},
	{"INSERT INTO @sales.p (id, code) VALUES (1, 'q'), (9, 'r')", "shop.sales.p"},
	{`INSERT INTO @"Odd one".t VALUES (2), (3)`, `shop."Odd one".t`},
	{"INSERT INTO @sales.p (id, code) VALUES (7, 'x')", "p_code_key"},
	{"INSERT INTO @sales.p (id, n) VALUES (7, NULL)", "column n"},
	{"INSERT INTO @sales.p (id, n) VALUES (7, 10)", "check"},
	{"INSERT INTO @sales.p (id, nope) VALUES (7, 10)", "column name nope"},
	{"INSERT INTO @public.top (nope) VALUES (7)", "column name nope"},
	{"INSERT INTO @sales.c (p) VALUES (9)", "c_p_fkey"},
	{"INSERT INTO @public.top (k) VALUES (1) ON CONFLICT (k) DO NOTHING", "shop.public.top has no primary key"},
	{"INSERT INTO @sales.w VALUES (5, 1)", "shop.sales.w is a view"},
	{"UPDATE @sales.p SET id = 2 WHERE id = 1", "shop.sales.p"},
	{"DELETE FROM @sales.p WHERE id = 1", "c_p_fkey"},
	{"TRUNCATE @nope.t", "schema nope does not exist"},
	{"CREATE TABLE @sales.p (k int PRIMARY KEY)", "relation shop.sales.p already exists"},
	{"CREATE TABLE @public.top (k int PRIMARY KEY)", "relation shop.public.top already exists"},
	{"CREATE TABLE @nope.t (k int PRIMARY KEY)", "schema nope does not exist"},
	{"CREATE INDEX by_n ON @sales.p (n)", "index shop.sales.by_n already exists"},
	{"CREATE VIEW @sales.w AS SELECT 1", "shop.sales.w already exists"},
	{"CREATE VIEW @sales.p AS SELECT 1", "shop.sales.p"},
	{"CREATE VIEW @nope.w AS SELECT 1", "schema nope does not exist"},
	{"CREATE SEQUENCE @sales.s", "shop.sales.s already exists"},
	{"CREATE SEQUENCE @nope.s", "schema nope does not exist"},
	{"CREATE TYPE @nope.e AS ENUM ('a')", "schema nope does not exist"},
	{"ALTER TABLE @sales.p RENAME TO c", "shop.sales.c already exists"},
	{"ALTER TABLE @sales.p DROP COLUMN n", "view shop.sales.w depends"},
	{"ALTER TABLE @public.top ADD PRIMARY KEY (k)", "shop.public.top"},
	{"DROP TABLE @nope.t", "schema nope does not exist"},
	{"DROP VIEW @sales.p", "shop.sales.p is a table"},
	{"DROP TYPE @sales.point", "point"},
	{"DROP INDEX @sales.p_pkey", "the primary key of table shop.sales.p"},
	{"GRANT USAGE ON @sales.p TO PUBLIC", "<table shop.sales.p>"},
}

// mistakesInCQL have syntax that only CQL has.
var mistakesInCQL = [][2]string{
	{"UPDATE @sales.p SET nope = 1 WHERE id = 1 IF EXISTS", "column name nope"},
	{"ALTER TABLE @sales.p ALTER n CHECK n > 5", "would not check the existing rows of shop.sales.p"},
	{"ALTER TYPE @sales.nope ADD y int", "shop.sales.nope"},
	{"ALTER TYPE @sales.point ADD x int", "shop.sales.point"},
}

// mistakesInside are those that only a session inside the database can make.
var mistakesInside = [][2]string{
	{"SELECT * FROM app.users", "for a table of keyspace app, write nodedb.app.TABLE"},
	{"SELECT * FROM shop.top", "for a table of schema shop.public, write shop.public.TABLE"},
	{"DROP SCHEMA sales", "schema shop.sales"},
	{`DROP SCHEMA "Odd one"`, `schema shop."Odd one"`},
	{"DROP FUNCTION sales.f", "Function 'sales.f' doesn't exist"},
	{"GRANT SELECT ON SCHEMA sales TO PUBLIC", "<schema shop.sales>"},
	{"GRANT USAGE ON SCHEMA nope TO nobody", "schema nope does not exist"},
}

var mistakesWithTemporaryTables = [][2]string{
	{"INSERT INTO tmp VALUES (1, NULL)", "pg_temp.tmp"},
	{"INSERT INTO tmp VALUES (1, 1), (1, 1)", "pg_temp.tmp"},
	{"SELECT * FROM pg_temp.nope", "pg_temp.nope"},
	{"CREATE TEMP TABLE tmp (k int)", "pg_temp.tmp"},
}

// refusalOver sends a statement over HTTP, and returns its error, or else its warnings.
func refusalOver(s httpShop, database, language string) func(string) string {
	return func(text string) string {
		request, _ := json.Marshal(map[string]string{"cql": text, "database": database, "language": language}) // strings
		var response struct {
			Detail   string
			Warnings []string
		}
		if err := json.Unmarshal([]byte(s.post("/v1/query", string(request), "")), &response); err != nil {
			s.Fatal(err)
		}
		return response.Detail + strings.Join(response.Warnings, " ")
	}
}

// refusal runs a statement, and returns its error with the hint.
func (c *client) refusal(text string) string {
	_, err := c.run(text)
	if err == nil {
		err = c.Finish(c.t.Context())
	}
	if err == nil {
		return ""
	}
	return fmt.Sprint(c.Fail(err), " ", sqlstate.HintOf(err))
}

func TestErrorsUseTheClientsNames(t *testing.T) {
	cluster := nodetest.Start(t)
	e, web := cluster.Nodes[0].Engine(), httpShop{t, cluster.URL()}
	connect(t, e, "").script("CREATE DATABASE shop; CREATE SCHEMA app; CREATE TABLE app.users (id int PRIMARY KEY)")
	owner := connect(t, e, "shop")
	for text := range strings.SplitSeq(shopTables, ";") {
		owner.script(strings.TrimSpace(text))
	}
	check := func(client string, send func(string) string, prefix string, list [][2]string) {
		t.Helper()
		for _, mistake := range list {
			text := strings.ReplaceAll(mistake[0], "@", prefix)
			if got := send(text); storedNames.MatchString(got) || !strings.Contains(strings.ToLower(got), strings.ToLower(mistake[1])) {
				t.Errorf("%s, %s:\n got %s\nwant %s", client, text, got, mistake[1])
			}
		}
	}
	psql := dialect.Client{Interface: dialect.Postgres, Language: dialect.SQL}
	for client, send := range map[string]func(string) string{
		"psql": connectAs(t, e, "shop", psql).refusal, "the shell": owner.refusal, "HTTP": refusalOver(web, "shop", ""),
	} {
		check(client+" inside", send, "", slices.Concat(mistakes, mistakesInCQL, mistakesInside))
	}
	for client, send := range map[string]func(string) string{
		"psql": connectAs(t, e, "", psql).refusal, "HTTP": refusalOver(web, "", "auto"), "HTTP with sql": refusalOver(web, "", "sql"),
	} {
		check(client+" outside", send, "shop.", mistakes)
	}
	check("a driver", connectAs(t, e, "", dialect.Client{}).refusal, "shop.", mistakes[:5])
	check("HTTP outside", refusalOver(web, "", "auto"), "shop.", mistakesInCQL)
	check("HTTP outside", refusalOver(web, "", "auto"), "shop.", [][2]string{
		{"DELETE FROM @public.top WHERE k = 5", "SET language = 'sql'"},
		{"CREATE TABLE IF NOT EXISTS @sales.p (k int)", "shop.sales.p already exists, skipping"},
	})
	owner.script("CREATE TEMP TABLE tmp (k int PRIMARY KEY, v int NOT NULL)")
	check("the shell", owner.refusal, "", mistakesWithTemporaryTables)
	owner.script("SELECT * FROM nodedb.app.users; SELECT * FROM shop.public.top") // as the errors advise
}

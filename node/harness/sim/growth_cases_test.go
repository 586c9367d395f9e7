package sim

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// dataShape is data that grows along one dimension. TestGrowthOfCosts runs its cases at the sizes n and 10 n.
//
// A script has statements between semicolons. They are CQL in a keyspace, unless they begin with one of these:
//
//	SQL:   SQL in a database
//	POST   a route of the admin API
//	WAIT   lets time pass; such a case has only one round
//
// $N is the size, and $R the round from 1 on. «c# int…, » is "c0 int, c1 int, …", with as many items as the size.
type dataShape struct {
	name  string
	n     int
	scale int
	setup string
	cases []costCase
}

// costCase is a script and the growth of its cost. A linear case has a comment with the reason, unless its statements,
// their results or the rows that they ask for grow with the size.
type costCase struct {
	growth growth
	script string
}

const (
	flushNode = "POST /v1/flush"
	wordIndex = `CREATE CUSTOM INDEX words ON t (body) USING 'SASIIndex' WITH OPTIONS = {
		'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.StandardAnalyzer'}`
	collections = `CREATE TABLE t (k int PRIMARY KEY, v int, s set<int>, m map<int, int>, l list<int>)`
	elements    = `INSERT INTO t (k, v, s) VALUES (1, 0, {«#…,»}); INSERT INTO t (k, v, m) VALUES (2, 0, {«#:#…,»});
		INSERT INTO t (k, v, l) VALUES (3, 0, [«#…,»])`
	viewOfV = `CREATE MATERIALIZED VIEW by_v AS SELECT k, c, v, w FROM t
		WHERE k IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k, c)`
	// derived is a table with all that a write has to maintain.
	derived = `CREATE TABLE t (k int, c int, v int, w int, PRIMARY KEY (k, c)) WITH cdc = true;
		CREATE INDEX local ON t (v); CREATE INDEX ON t (w) USING 'global';` + viewOfV
)

var dataShapes = []dataShape{
	{"elements", 500, testscale.Quick, collections + ";" + elements, []costCase{
		{constantCost, "UPDATE t SET v = $R WHERE k = 1"},
		{constantCost, "UPDATE t SET s = s + {-$R} WHERE k = 1"},
		{constantCost, "UPDATE t SET s = s - {$R} WHERE k = 1"},
		{constantCost, "UPDATE t SET m[$R] = 0 WHERE k = 2"},
		{constantCost, "UPDATE t SET l = l + [$R] WHERE k = 3"},
		// These five read the row, which is one value in Pebble.
		{linearCost, "UPDATE t SET l[$R] = 0 WHERE k = 3"},
		{linearCost, "UPDATE t SET l = l - [«-1#…,»] WHERE k = 3"},
		{linearCost, "UPDATE t SET v = 0 WHERE k = 1 IF EXISTS"},
		{linearCost, "SELECT v FROM t WHERE k = 1"},
		{linearCost, "SELECT m[7] FROM t WHERE k = 2"},
		{linearCost, "SELECT * FROM t"},
		{linearCost, "UPDATE t SET s = {«$R#…,»} WHERE k = 1"},
		{linearCost, "UPDATE t SET s = s - {«$R#…,»} WHERE k = 1"},
		// The many fragments of a hot row are collapsed, which writes the whole row.
		{linearCost, strings.Repeat("UPDATE t SET m[0] = $R WHERE k = 2;", 100) + flushNode},
	}},
	{"indexed elements", 500, testscale.Quick, collections + `; CREATE INDEX members ON t (s); CREATE INDEX ON t (m);
		CREATE INDEX ON t (l);` + elements, []costCase{
		{constantCost, "UPDATE t SET v = $R WHERE k = 1"},
		{constantCost, "INSERT INTO t (k, v) VALUES (1, $R)"},
		{constantCost, "UPDATE t SET s = s + {-$R} WHERE k = 1"},
		// These three may remove or replace a value, and the sweeper removes its entry only if no element of the row has it.
		{linearCost, "UPDATE t SET s = s - {$R} WHERE k = 1"},
		{linearCost, "UPDATE t SET m[$R] = 0 WHERE k = 2"},
		{linearCost, "UPDATE t SET l = l + [$R] WHERE k = 3"},
		{linearCost, "SELECT k FROM t WHERE s CONTAINS 7"}, // An entry counts only if its row has the value.
		{linearCost, "UPDATE t SET s = {«$R#…,»} WHERE k = 1"},
		{linearCost, "DROP INDEX members; CREATE INDEX members ON t (s)"},
		{linearCost, "POST /v1/repair/ks/members"},
		{linearCost, "INSERT INTO t (k, s) VALUES (4, {«#…,»}); DELETE FROM t WHERE k = 4"},
	}},
	{"logged elements", 300, testscale.CI, collections + ` WITH cdc = {'enabled': true, 'whole_rows': true}
		AND history = '1d';` + elements, []costCase{
		{constantCost, "UPDATE t SET v = $R WHERE k = 1"},
		{constantCost, "UPDATE t SET s = s + {-$R} WHERE k = 1"},
		{linearCost, "UPDATE t SET m = {«$R#:#…,»} WHERE k = 2"},
	}},
	{"elements of an array", 500, testscale.CI, `SQL: CREATE TABLE t (k int PRIMARY KEY, v int, a int[], j jsonb);
		SQL: INSERT INTO t VALUES (1, 0, ARRAY[«#…,»], '{«"#":#…,»}')`, []costCase{
		// An UPDATE reads the row, and an array or a document is one cell.
		{linearCost, "SQL: UPDATE t SET v = $R WHERE k = 1"},
		{linearCost, "SQL: UPDATE t SET a = a || $R WHERE k = 1"},
		{linearCost, `SQL: UPDATE t SET j = j || '{"x": $R}' WHERE k = 1`},
		{linearCost, "SQL: SELECT k FROM t WHERE 7 = ANY (a)"},
		{linearCost, "SQL: SELECT sum(e) FROM t, unnest(a) e"},
		{linearCost, "SQL: SELECT count(*) FROM t, jsonb_each(j) e"},
	}},
	{"words", 600, testscale.Quick, "CREATE TABLE t (k int PRIMARY KEY, v int, body text);" + wordIndex + `;
		INSERT INTO t (k, body) VALUES (1, '«w#… »'); INSERT INTO t (k, body) VALUES (2, '«w#… »')`, []costCase{
		{constantCost, "UPDATE t SET v = $R WHERE k = 1"},
		{linearCost, "UPDATE t SET body = '«w#… » edit$R' WHERE k = 1"},
		{linearCost, "SELECT k FROM t WHERE body LIKE 'w7'"}, // An entry counts only if its row has the word.
		{linearCost, "SELECT k FROM t WHERE body LIKE 'w%'"},
		{linearCost, "UPDATE t SET body = '«r$Rw#… »' WHERE k = 1"},
		{linearCost, "DROP INDEX words;" + wordIndex},
		{linearCost, "POST /v1/repair/ks/words"},
	}},
	{"words of a new index", 1000, testscale.CI, `CREATE TABLE t (k int PRIMARY KEY, body text);
		INSERT INTO t (k, body) VALUES (1, '«w#… »'); INSERT INTO t (k, body) VALUES (2, '«w#… »')`, []costCase{
		{linearCost, wordIndex + "; WAIT 59m50s"},
		{linearCost, "WAIT 20s"}, // the index gets its walk
	}},
	{"columns", 50, testscale.Quick, `CREATE TABLE t (k int PRIMARY KEY, «c# int…,»); CREATE INDEX ON t (c1);
		INSERT INTO t (k, «c#…,») VALUES (1, «#…,»)`, []costCase{
		// Planning numbers and checks all columns, which a prepared statement does only once.
		{linearCost, "UPDATE t SET c0 = $R WHERE k = 1"},
		{linearCost, "UPDATE t SET c1 = $R WHERE k = 1"},
		{linearCost, "INSERT INTO t (k, c0) VALUES (1$R, 0)"},
		{linearCost, "SELECT c7 FROM t WHERE k = 1"},
		{linearCost, "UPDATE t SET c0 = 0 WHERE k = 1 IF c7 = 7"},
		{linearCost, "SELECT * FROM t WHERE k = 1"},
		{linearCost, "SELECT JSON * FROM t WHERE k = 1"},
		{linearCost, "INSERT INTO t (k, «c#…,») VALUES (1, «$R…,»)"},
		{linearCost, "ALTER TABLE t ADD added$R int"}, // A new version of a table lists all its columns.
	}},
	{"columns in SQL", 50, testscale.CI, `SQL: CREATE TABLE t (k int PRIMARY KEY, «c# int…,»);
		SQL: CREATE INDEX ON t (c1, c2); SQL: INSERT INTO t VALUES (1, «#…,»)`, []costCase{
		// The binder puts all columns of a table in scope, and a write reads the whole row.
		{linearCost, "SQL: UPDATE t SET c1 = c1 + $R WHERE k = 1"},
		{linearCost, "SQL: UPDATE t SET «c# = c# + $R…,» WHERE k = 1"},
		{linearCost, "SQL: INSERT INTO t VALUES (1$R, «#…,»)"},
		{linearCost, "SQL: SELECT c7 FROM t WHERE k = 1"},
		{linearCost, "SQL: SELECT * FROM t ORDER BY c3"},
		{linearCost, "SQL: DELETE FROM t WHERE k = 1$R"},
	}},
	{"versions", 100, testscale.Quick, derived + `; «UPDATE t SET v = #, w = # WHERE k = 1 AND c = 1…;»;
		WAIT 2s;` + flushNode, []costCase{
		{constantCost, "SELECT * FROM t WHERE k = 1 AND c = 1"},
		{constantCost, "SELECT * FROM t"},
		{constantCost, "UPDATE t SET v = 7, w = 7 WHERE k = 1 AND c = 1"},
		{constantCost, "SELECT * FROM t WHERE v = 7"},
		{constantCost, "SELECT * FROM t WHERE w = 7"},
		{constantCost, "SELECT * FROM by_v"},
		{linearCost, "«UPDATE t SET v = # WHERE k = 2 AND c = $R; SELECT v FROM t WHERE k = 2 AND c = $R…;»"},
	}},
	{"versions in SQL", 50, testscale.CI, `SQL: CREATE TABLE t (k int PRIMARY KEY, v int); SQL: CREATE INDEX ON t (v);
		SQL: INSERT INTO t VALUES (1, 0); «SQL: UPDATE t SET v = v + 1 WHERE k = 1…;»;
		WAIT 2s;` + flushNode, []costCase{
		{constantCost, "SQL: SELECT * FROM t WHERE k = 1"},
		{constantCost, "SQL: SELECT * FROM t ORDER BY v LIMIT 1"},
		{constantCost, "SQL: UPDATE t SET v = v + 1 WHERE k = 1"},
		{linearCost, "SQL: BEGIN; «SQL: UPDATE t SET v = v + 1 WHERE k = 1…;»; SQL: COMMIT"},
	}},
	{"range tombstones", 150, testscale.Quick, derived + `; «DELETE FROM t WHERE k = 1 AND c > #0 AND c < #5…;»;
		INSERT INTO t (k, c, v, w) VALUES (1, 7, 7, 7)`, []costCase{
		{constantCost, "SELECT * FROM t WHERE k = 1 AND c = 7"},
		{constantCost, "SELECT * FROM t WHERE k = 1 AND c > 5 AND c < 30"},
		{constantCost, "SELECT * FROM t WHERE k = 1 LIMIT 1"},
		// These two pages have the whole header, because replicas compare the whole headers of a search.
		{linearCost, "SELECT * FROM t WHERE v = 7"},
		{linearCost, "SELECT * FROM t WHERE w = 7"},
		{constantCost, "SELECT * FROM by_v WHERE v = 7"},
		{constantCost, "INSERT INTO t (k, c, v) VALUES (1, 8, $R)"},
		// A Paxos round reads the whole header, because its timestamp has to exceed all tombstones.
		{linearCost, "UPDATE t SET v = 0 WHERE k = 1 AND c = 8 IF EXISTS"},
		// The sweeper reads the header from before the deletion, which is one value and no longer cached.
		{linearCost, "DELETE FROM t WHERE k = 1 AND c > -$R5 AND c < -$R0"},
		{linearCost, "DELETE FROM t WHERE k = 1 AND c < -$R00; UPDATE t SET v = $R WHERE k = 1 AND c IN («#9…,»)"},
		{linearCost, "UPDATE t SET v = -$R WHERE k = 1 AND c IN («#9…,»)"},
		// The two cases above have written N rows.
		{linearCost, "SELECT * FROM t WHERE k = 1"},
		{linearCost, "SELECT * FROM t WHERE v = -3"},
		{linearCost, "SELECT * FROM by_v WHERE v = -3"},
		{linearCost, "POST /v1/repair/ks/local"},
		{linearCost, "«DELETE FROM t WHERE k = 1$R AND c > #0 AND c < #5…;»;" + flushNode},
	}},
	{"rows", 200, testscale.Quick, derived + "; «INSERT INTO t (k, c, v, w) VALUES (1, #, #, #)…;»", []costCase{
		{constantCost, "INSERT INTO t (k, c, v, w) VALUES (1, -$R, 0, 0)"},
		{constantCost, "UPDATE t SET v = -$R WHERE k = 1 AND c = 9"},
		{constantCost, "UPDATE t SET v = $R WHERE k = 1 AND c = 9 IF EXISTS"},
		{constantCost, "DELETE FROM t WHERE k = 1 AND c = 1$R"},
		{constantCost, "DELETE FROM t WHERE k = 1 AND c > 1$R0 AND c < 1$R5"},
		{constantCost, "SELECT * FROM t WHERE k = 1 AND c = 7"},
		{constantCost, "SELECT * FROM t WHERE k = 1 LIMIT 5"},
		{constantCost, "SELECT * FROM t WHERE k = 1 ORDER BY c DESC LIMIT 5"},
		{constantCost, "SELECT DISTINCT k FROM t"},
		{constantCost, "SELECT * FROM t WHERE v = 7"},
		{constantCost, "SELECT * FROM t WHERE w = 7"},
		{constantCost, "SELECT * FROM by_v WHERE v = 7"},
		{linearCost, "SELECT * FROM t WHERE k = 1"},
		{linearCost, "SELECT * FROM t WHERE k = 1 AND c IN («#…,»)"},
		{linearCost, "POST /v1/repair/ks/by_v"},
		{linearCost, "UPDATE t SET v = 0 WHERE k = 2 AND c IN («#…,»); WAIT 2s; DELETE FROM t WHERE k = 2;" + flushNode},
	}},
	{"rows in SQL", 200, testscale.CI, `SQL: CREATE TABLE t (k int, c int, v int, u int UNIQUE, PRIMARY KEY (k, c));
		SQL: CREATE INDEX ON t (v); «SQL: INSERT INTO t VALUES (1, #, #, #)…;»`, []costCase{
		{constantCost, "SQL: INSERT INTO t VALUES (1, -$R, 0, -$R)"},
		{constantCost, "SQL: UPDATE t SET v = v + 1 WHERE k = 1 AND c = 9"},
		{constantCost, "SQL: DELETE FROM t WHERE u = 1$R"},
		{constantCost, "SQL: SELECT * FROM t WHERE v = 7"},
		{constantCost, "SQL: SELECT * FROM t ORDER BY v DESC LIMIT 5"},
		{constantCost, "SQL: SELECT max(c) FROM t WHERE k = 1"},
		{constantCost, "SQL: SELECT u FROM t WHERE k = 1 AND c IN (3, 7)"},
		{linearCost, "SQL: SELECT sum(v) FROM t"},
		{linearCost, "SQL: UPDATE t SET v = v + 1"},
	}},
	{"rows of a transaction", 500, testscale.CI, `SQL: CREATE TABLE t (k int, c int, u int UNIQUE, v int,
		PRIMARY KEY (k, c)); SQL: INSERT INTO t SELECT 1, g, g, 0 FROM generate_series(1, $N) g`, []costCase{
		{constantCost, "SQL: SELECT * FROM t WHERE k = 1 AND c = 7"},
		{constantCost, "SQL: UPDATE t SET v = $R WHERE k = 1 AND c = 7"},
	}},
	{"indexes", 5, testscale.Quick, `CREATE TABLE t (k int PRIMARY KEY, v int, «c# int…,»); «CREATE INDEX ON t (c#)…;»;
		INSERT INTO t (k, «c#…,») VALUES (1, «#…,»)`, []costCase{
		{constantCost, "UPDATE t SET v = $R WHERE k = 1"},
		{constantCost, "UPDATE t SET c0 = $R WHERE k = 1"},
		{constantCost, "SELECT v FROM t WHERE k = 1"},
		{constantCost, "SELECT v FROM t WHERE c1 = 1"},
		{linearCost, "INSERT INTO t (k, «c#…,») VALUES (1, «$R…,»)"},
		{linearCost, "INSERT INTO t (k, «c#…,») VALUES (2, «#…,»); DELETE FROM t WHERE k = 2"},
	}},
	{"indexes in SQL", 5, testscale.CI, `SQL: CREATE TABLE t (k int PRIMARY KEY, v int, w int, «c# int…,»);
		«SQL: CREATE INDEX ON t (c#, w)…;»; SQL: INSERT INTO t VALUES (1, 0, 0, «#…,»)`, []costCase{
		// The planner considers each index, and each index has a column of its own.
		{linearCost, "SQL: UPDATE t SET v = $R WHERE k = 1"},
		{linearCost, "SQL: UPDATE t SET w = $R WHERE k = 1"},
		{linearCost, "SQL: SELECT v FROM t WHERE c1 = 1"},
		{linearCost, "SQL: INSERT INTO t VALUES (1$R, 0, 0, «#…,»)"},
		{linearCost, "SQL: DELETE FROM t WHERE k = 1$R"},
	}},
}

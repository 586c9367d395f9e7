package integration

import (
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// twoClients is a SQL session in the database d, and a driver that names no database.
type twoClients struct {
	*client
	engine   *query.Engine
	language query.Language // of the driver
}

func startTwoClients(t *testing.T) twoClients {
	e := nodetest.Start(t).Nodes[0].Engine()
	connect(t, e, "").script("CREATE DATABASE d")
	return twoClients{client: connect(t, e, "d"), engine: e}
}

// cql runs a statement of the driver. want matches its SQLSTATE and error, or its first value and its warnings.
func (c twoClients) cql(text, want string, values ...[]byte) {
	c.t.Helper()
	params := &query.Params{Level: c.Level(), Timestamp: query.NoTimestamp, Values: values, FromDriver: true}
	res, err := c.engine.Query(c.t.Context(), &query.Session{Keyspace: "d", Language: c.language}, text, params)
	got := "ok"
	if err != nil {
		got = sqlstate.Of(err) + " " + err.Error()
	} else {
		if res.RowCount > 0 {
			got = string(res.Columns[0].Type.AppendText(nil, res.Rows[4:][:max(0, types.Int32(res.Rows[:4]))]))
		}
		got = strings.Join(append([]string{got}, res.Warnings...), " ")
	}
	if !regexp.MustCompile("^" + want + "$").MatchString(got) {
		c.t.Errorf("%s: got %q, want %q", text, got, want)
	}
}

const (
	millis  = "[^o].* looks like milliseconds.*"
	notNull = "23502 .*"
)

func TestCQLKnowsTheUnitOfTimestamps(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY, at timestamptz); ALTER TABLE t ADD times timestamp[]")
	for _, now := range []string{
		"currentTimestamp()", "toTimestamp(now())", "toUnixTimestamp(now())", "currentTimestamp() - 1s",
		"toUnixTimestamp(now()) * 1000", "toUnixTimestamp(now()) * (bigint) 1000",
	} {
		c.cql("UPDATE t USING UPSERT SET at = "+now+", times = ["+now+"] WHERE k = 1", "ok")
		c.want("SELECT (at - now() BETWEEN '-1h' AND '1h' AND times[1] - at BETWEEN '-1h' AND '1h')::text FROM t",
			"true")
	}
	c.cql("UPDATE t SET at = '2024-01-02 03:04:05.123456' WHERE k = 1", "ok")
	for selector, want := range map[string]string{
		"at": "1704164645123456", "at + 1us": "1704164645123457", "toUnixTimestamp(at)": "1704164645123",
		"toDate(at)": "2024-01-02", "toDate(at / 1000)": "2024-01-02", "toDate(at + 1)": "2024-01-02",
		"toDate(max(at))": "2024-01-02", "CAST(at AS date)": "2024-01-02", "floor(at, 1h)": "2024-01-02 03:00:00.*",
		"CAST(at AS timestamp)": "2024-01-02 03:04:05.123000.*", "toDate(minTimeuuid(at))": "2024-01-02",
	} {
		c.cql("SELECT "+selector+" FROM t WHERE k = 1", want)
	}
	c.cql("DELETE FROM t WHERE k = 1 IF at > currentTimestamp()", "False")
	c.cql("BEGIN TRANSACTION LET r = (SELECT * FROM t WHERE k = 1); IF r.at < currentTimestamp() THEN "+
		"UPDATE t SET at += 1d WHERE k = 1; END IF COMMIT TRANSACTION", "ok")
	c.want("SELECT at::text FROM t", "2024-01-03 03:04:05.123456+00")

	c.cql("UPDATE t SET at = 1704164645123 WHERE k = 1", millis)
	c.cql("UPDATE t SET times = [?] WHERE k = 1", millis, types.AppendInt64(nil, 1704164645123))
	c.cql("UPDATE t SET at = toUnixTimestamp(now()) + 1 WHERE k = 1", millis)
	c.cql(`INSERT INTO t JSON '{"k": 2, "at": 1704164645123}'`, millis)
	c.cql("UPDATE t SET at = '1970-01-20' WHERE k = 1", "ok")
	c.want("UPDATE t SET at = '1970-01-20' WHERE k = 1", "UPDATE")

	c.script("SET TIME ZONE 'Asia/Tokyo'; UPDATE t USING TTL 0 SET at = '2024-01-02 03:00' WHERE k = 1")
	c.want("SELECT at::text FROM t WHERE k = 1", "2024-01-02 03:00:00+09")
	c.language = query.LanguageSQL // this has never been an upsert
	c.cql("INSERT INTO t (k, at) VALUES (1, '2024-01-02')", "23505 .*")
}

func TestJSONOfTimestampsInADatabase(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (at timestamptz PRIMARY KEY, l timestamptz[], w timestamp); SET TIME ZONE 'Asia/Tokyo'")
	const given, shown = `"2024-01-02 12:00"`, `"2024-01-02 03:00:00.000000Z"`
	c.want(`INSERT INTO t JSON '{"at": `+given+`, "l": [`+given+`, 1704164400000000], "w": `+given+`}'`, "INSERT")
	c.want("SELECT JSON * FROM t", `{"at": `+shown+`, "l": [`+shown+`, `+shown+`], "w": "2024-01-02 12:00:00.000000"}`)
	c.want("SELECT JSON at FROM t WHERE at = fromJson('"+given+"')", `{"at": `+shown+`}`)
	c.cql("SELECT JSON at FROM t", `{"at": 1704164400000000}`)
}

func TestCQLBreaksNoConstraint(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int, c int, name text NOT NULL, n int, PRIMARY KEY (k, c))")
	const row, missing = " WHERE k = 1 AND c = 1", " WHERE k = 1 AND c = 2"
	c.cql("INSERT INTO t (k, c, name) VALUES (1, 1, 'a') USING TIMESTAMP 5", "ok")
	c.cql("UPDATE t SET n = 1"+row, "ok")
	for _, write := range []string{
		"UPDATE t USING UPSERT SET n = 2" + missing, "UPDATE t USING UPSERT SET n = 2 WHERE k = 1 AND c IN (1, 2)",
		"DELETE name FROM t" + row, "UPDATE t USING TTL 900 SET name = 'b'" + row,
		"INSERT INTO t (k, c, name) VALUES (1, 1, 'b') USING TTL 900 AND UPSERT",
		`INSERT INTO t JSON '{"k": 1, "c": 2}' DEFAULT UNSET`,
	} {
		for _, form := range []string{
			"#", "BEGIN BATCH #; APPLY BATCH", "BEGIN UNLOGGED BATCH #; APPLY BATCH",
			"BEGIN TRANSACTION #; COMMIT TRANSACTION",
			"BEGIN BATCH #; INSERT INTO t (k, c, name) VALUES (1, 3, 'c') IF NOT EXISTS; APPLY BATCH",
		} {
			c.cql(strings.Replace(form, "#", write, 1), notNull)
		}
	}
	c.cql("UPDATE t USING UPSERT SET n = 2"+missing+" IF n = null", notNull)
	for _, where := range []string{row, " WHERE k = 1", " WHERE k = 1 AND c > 0"} {
		c.cql("DELETE FROM t USING TIMESTAMP 6"+where, notNull)
	}
	c.want("SELECT string_agg(concat(k, c, name, n), ' ') FROM t", "11a1")

	c.cql("DELETE n FROM t"+missing, "ok")
	c.cql("BEGIN BATCH UPDATE t USING UPSERT SET n = 2"+missing+"; UPDATE t USING UPSERT SET name = 'b'"+missing+
		"; APPLY BATCH", "ok")
	c.cql("BEGIN BATCH UPDATE t SET n = 3"+missing+"; UPDATE t USING TTL 900 SET n = 3"+row+" IF n = 1; APPLY BATCH",
		"True")
	c.cql("INSERT INTO t (k, c, name, n) VALUES (1, 1, 'c', 4) USING TTL 900 AND UPSERT", "ok")
	c.cql("UPDATE t SET n = 5"+row, "ok The new values expire with their row.*")
	c.cql("SELECT ttl(n) FROM t"+row, `\d{3}`)
	c.cql("INSERT INTO t (k, c, name) VALUES (2, 1, 'd') IF NOT EXISTS", "True")
	c.want("SELECT string_agg(concat(k, c, name, n), ' ' ORDER BY k, c) FROM t", "11c5 12b3 21d")

	c.script("CREATE TABLE either (k int PRIMARY KEY, a int, b int, CHECK (coalesce(a, b) IS NOT NULL))")
	c.want("INSERT INTO either VALUES (1, 1, 1)", "INSERT")
	c.cql("UPDATE either USING TTL 900 SET a = 2 WHERE k = 1", "ok")
	c.cql("UPDATE either USING TTL 800 SET b = 2 WHERE k = 1", "23514 .*")

	c.script("CREATE TABLE plain (k int PRIMARY KEY, a int NOT NULL, b int) WITH (transactional_mode = 'off')")
	c.cql(`INSERT INTO plain JSON '{"k": 1, "a": ""}'`, ".* because it is empty")
	c.cql("INSERT INTO t (k, c, name) VALUES (1, blobAsInt(0x), '')", ".*column c .* because it is empty")
	c.cql("UPDATE plain USING UPSERT SET b = 1 WHERE k = 1 IF b = null", notNull)
	c.cql("UPDATE plain SET b = 1 WHERE k = 1", ".* is not transactional.* Add IF EXISTS.*")
	c.cql("UPDATE plain USING UPSERT SET b = 1 WHERE k = 1", "ok .*not transactional.*")
	c.cql("UPDATE plain SET b = 2 WHERE k = 1 IF EXISTS", "True") // the row had its null before
	c.cql("UPDATE plain USING TTL 900 AND UPSERT SET a = 1 WHERE k = 2", "ok .*this TTL.*")
	c.cql("INSERT INTO plain (k, a) VALUES (2, 1) USING TTL 900", "ok .*this TTL.*")
	c.cql("DELETE FROM plain USING TIMESTAMP 5 WHERE k = 2", "ok .*this TTL or timestamp.*")
	c.cql("INSERT INTO plain (k, a, b) VALUES (2, 1, 1) USING TTL 900", "ok")
	c.cql("UPDATE plain USING TTL 0 AND UPSERT SET a = 1 WHERE k = 2", "ok")
}

func TestLargeDeleteWithATimestamp(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int, c int, v blob NOT NULL, n int, PRIMARY KEY (k, c))")
	for i := range int32(20) {
		c.cql("INSERT INTO t (k, c, v) VALUES (1, ?, ?) USING TIMESTAMP 5", "ok",
			types.AppendInt32(nil, i), make([]byte, 1<<20))
	}
	c.cql("UPDATE t USING TIMESTAMP 7 SET n = 1 WHERE k = 1 AND c = 19", "ok")
	c.script("ALTER TABLE t ADD d int DEFAULT 7")
	c.cql("UPDATE t USING TIMESTAMP 5 SET d = 1 WHERE k = 1 AND c = 0", "ok")
	c.cql("UPDATE t USING TIMESTAMP 7 SET v = 0x01 WHERE k = 1 AND c = 0", "ok")
	c.cql("DELETE FROM t USING TIMESTAMP 6 WHERE k = 1", notNull)
	c.cql("DELETE FROM t USING TIMESTAMP 6 WHERE k = 1 AND c < 19", "ok .*too many rows.*")
	c.want("SELECT string_agg(c || '=' || coalesce(d::text, ''), ' ' ORDER BY c) FROM t", "0= 19=7")
}

func TestCQLStoresOneZeroInADatabase(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k float8 PRIMARY KEY, u real UNIQUE, n int); INSERT INTO t VALUES (0, 0), ('NaN', 1)")
	minusZero := []byte{0x80, 0, 0, 0, 0, 0, 0, 0}
	c.cql("INSERT INTO t (k) VALUES (?) USING UPSERT", "ok", minusZero)
	c.cql(`INSERT INTO t JSON '{"k": -0.0}' DEFAULT UNSET USING UPSERT`, "ok")
	c.cql("UPDATE t SET n = 1 WHERE k IN (-0.0, ?)", "ok", types.AppendInt64(nil, -1)) // another NaN
	c.cql("UPDATE t USING UPSERT SET u = -0.0 WHERE k = 1", "23505 .*")
	c.cql("SELECT n FROM t WHERE k = ?", "1", minusZero)
	c.want("SELECT string_agg(k || '=' || n, ' ' ORDER BY k) || count(*) FROM t", "0=1 NaN=12")
	c.want("SELECT n::text FROM t WHERE k = 'NaN'", "1")
}

func TestCQLReachesAStoredMinusZero(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k float8, c float8, n int, PRIMARY KEY (k, c))")
	zero, minusZero := make([]byte, 8), []byte{0x80, 0, 0, 0, 0, 0, 0, 0}
	insert := build.Insert(cql.Name{Keyspace: "d", Name: "t"}, "k", "c", "n") // keeps the bytes, as release 0.6.0 did
	for n, key := range [][2][]byte{{zero, zero}, {minusZero, zero}, {zero, minusZero}} {
		values := [][]byte{key[0], key[1], types.AppendInt32(nil, int32(n))}
		params := &query.Params{Level: c.Level(), Timestamp: query.NoTimestamp, Values: values}
		if _, err := c.engine.RunBuilt(t.Context(), &query.Session{Internal: true}, insert, params); err != nil {
			t.Fatal(err)
		}
	}
	const show = "SELECT string_agg(n::text, ' ' ORDER BY n) FROM t"
	c.cql("SELECT n FROM t WHERE k = ?", "1", minusZero)
	c.cql("SELECT n FROM t WHERE k = 0 AND c IN (?, 1)", "2", minusZero)
	c.cql("SELECT n FROM t WHERE k = 0 AND c IN (-0.0, 1)", "0") // The literal is 0, as in SQL.
	c.cql("INSERT INTO t (k, c, n) VALUES (?, 0, 3) USING UPSERT", "ok", minusZero)
	c.cql("UPDATE t SET n = 4 WHERE k = 0 AND c = ?", "ok", minusZero)
	c.want(show, "0 3 4")
	c.cql("DELETE FROM t WHERE k = ?", "ok", minusZero)
	c.cql("DELETE FROM t WHERE k = 0 AND c = ? IF EXISTS", "True", minusZero)
	c.want(show, "0")
	c.cql("UPDATE t SET n = 5 WHERE k IN (?, 0) AND c IN (?, 0)", "ok", minusZero, minusZero)
	c.want(show, "5")
}

func TestCQLBatchesAreStrictInADatabase(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int, c int, v int, PRIMARY KEY (k, c)); INSERT INTO t VALUES (1, 1, 1)")
	const insert, update = "INSERT INTO t (k, c) VALUES (1, 2); ", "UPDATE t SET v = 2 WHERE k = 1 AND c IN (2, 3); "
	const show = "SELECT string_agg(concat(k, c, v), ' ' ORDER BY c) FROM t"
	for _, form := range []string{
		"BEGIN BATCH # APPLY BATCH", "BEGIN UNLOGGED BATCH # APPLY BATCH", "BEGIN TRANSACTION # COMMIT TRANSACTION",
		"BEGIN BATCH # UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF EXISTS; APPLY BATCH",
	} {
		c.want(strings.Replace(form, "#", insert+insert, 1), "23505")
		c.want(strings.Replace(form, "#", insert+update, 1), "BEGIN")
		c.want(strings.Replace(form, "#", insert, 1), "23505")
		c.want(show, "111 122")
		c.want("DELETE FROM t WHERE c > 1", "DELETE")
	}
	c.want("UPDATE t SET v = 2 WHERE k = 1 AND c = 2 IF v = null", "UPDATE")
	c.want(show, "111")
	c.want("BEGIN TRANSACTION "+insert+"DELETE FROM t WHERE k = 1; "+update+insert+"COMMIT TRANSACTION", "BEGIN")
	c.want(show, "12")
}

func TestDropKeyspaceLeavesNoDanglingName(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE SCHEMA s; CREATE TYPE s.mood AS ENUM ('sad'); CREATE SEQUENCE s.numbers")
	for _, column := range []string{
		"s.mood", "int DEFAULT nextval('s.numbers')", "int DEFAULT 1 + nextval('s.numbers')",
		"text CHECK (v::s.mood = 'sad')",
	} {
		c.want("CREATE TABLE t (k int PRIMARY KEY, v "+column+")", "CREATE TABLE")
		c.cql("DROP KEYSPACE d__s", "2BP01 .*")
		c.want("DROP TABLE t", "DROP TABLE")
	}
	c.cql("DROP KEYSPACE d__s", "ok.*")
}

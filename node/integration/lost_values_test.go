package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// overHTTP checks that the answer to a request's JSON contains a text.
func (f *fixture) overHTTP(t *testing.T, body, want string) {
	t.Helper()
	if got := post(t, f.Cluster, "application/x-ndjson", body); !strings.Contains(got, want) {
		t.Errorf("%s gives %s, want %s", body, got, want)
	}
}

func (f *fixture) loadText(t *testing.T, table, name, text string) (load.Summary, error) {
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return load.Run(t.Context(), load.Options{Hosts: f.Hosts(), Table: table, File: file})
}

func TestAKeyOfMillisecondsRefusesFinerTimes(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int, at timestamp, other timestamp, PRIMARY KEY (k, at));"+
		"CREATE TABLE ks.u (k int PRIMARY KEY, at timestamp UNIQUE); CREATE TABLE ks.p (k frozen<tuple<int, timestamp>> PRIMARY KEY)")
	const fine, whole, refused = "2024-01-31 10:00:00.000100", "2024-01-31 10:00:00.001000", "keeps milliseconds"
	for _, statement := range []string{
		"INSERT INTO t (k, at) VALUES (1, #)", "INSERT INTO t VALUES (2, '2024-01-01'), (2, #)",
		"INSERT INTO t (k, at) SELECT 3, #::timestamptz", "INSERT INTO t (k, at) VALUES (4, #) USING TTL 900",
		"UPDATE t SET other = null WHERE k = 5 AND at = #", "UPDATE t SET other = now() WHERE k = 1 + 5 AND at = #",
		"UPDATE u SET at = # WHERE k = 1", "INSERT INTO t (k, at) VALUES (7, #) ON CONFLICT DO NOTHING",
	} {
		for time, want := range map[string]string{fine: refused, whole: "<nil>"} {
			f.want(t, strings.ReplaceAll(statement, "#", "'"+time+"'"), want)
			f.want(t, strings.ReplaceAll(statement, "#", "$1"), want, []byte(time))
		}
	}
	binary := f.postgres.ExecParams(t.Context(), "INSERT INTO t (k, at) VALUES (1, $1)", [][]byte{types.AppendInt64(nil, 100)},
		[]uint32{pgtype.TimestamptzOID}, []int16{pgtype.BinaryFormatCode}, nil).Read()
	_, copied := f.postgres.CopyFrom(t.Context(), strings.NewReader("1\t"+fine+"\n"), "COPY t (k, at) FROM STDIN")
	for _, err := range []error{binary.Err, copied} {
		if err == nil || !strings.Contains(err.Error(), refused) {
			t.Errorf("got %v, want a refusal", err)
		}
	}
	for _, body := range []string{
		`{"cql": "INSERT INTO ks.t (k, at) VALUES (1, ?)", "params": ["#"]}`,
		`{"cql": "INSERT INTO ks.t (k, at) VALUES (1, ?), (2, '2024-01-01')", "params": ["#"]}`,
		`{"cql": "INSERT INTO ks.t JSON '{\"k\": 1, \"at\": \"#\"}'"}`,
		`{"cql": "INSERT INTO ks.t (k, at) VALUES (1, from_json(?))", "params": ["\"#\""]}`,
		`{"cql": "BEGIN BATCH INSERT INTO ks.p (k) VALUES ((1, '#')) APPLY BATCH"}`,
	} {
		f.overHTTP(t, strings.ReplaceAll(body, "#", fine), refused)
	}
	for name, text := range map[string]string{
		"f.csv":    "k,at,other\n8," + fine + ",\n8," + whole + "," + fine + "\n",
		"f.ndjson": `{"k": 9, "at": "` + fine + `"}` + "\n" + `{"k": 9, "at": "` + whole + `"}` + "\n",
	} {
		if sum, err := f.loadText(t, "ks.t", name, text); sum.Rejects != 1 {
			t.Errorf("%s: %+v, %v", name, sum, err)
		}
	}
	if sum, err := f.loadText(t, "ks.u", "u.csv", "k,at\n2,"+fine+"\n3,2024-01-01\n"); sum.Rejects != 1 {
		t.Errorf("a unique column: %+v, %v", sum, err)
	}
	document := &wire.Params{Consistency: 1, Values: [][]byte{[]byte(`"` + fine + `"`)}}
	res, err := dial(t, f.Hosts()[0], false).Query(t.Context(), "INSERT INTO ks.t (k, at) VALUES (1, from_json(?))", document)
	if got := outcome(res, err); !strings.Contains(got, refused) {
		t.Errorf("a driver's from_json: %s", got)
	}
	f.want(t, "SELECT count(*), count(*) FILTER (WHERE at = '2024-01-31 10:00:00') FROM t", "[9|0]")
}

func TestATimeFindsTheRowThatWasWrittenWithIt(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, at timestamp)")
	const fine = "2024-01-31 10:00:00.000100"
	f.want(t, "INSERT INTO t (k, at) VALUES (1, '"+fine+"')", quietly)
	for condition, rows := range map[string]string{
		"at = #": "1", "at >= #": "1", "at <= #": "1", "# <= at": "1", "at BETWEEN # AND #": "1", "at IN (#, '2020-01-01')": "1",
		"at = ANY (ARRAY[#::timestamptz])": "1", "at >= #::timestamptz": "1", "at < #": "0", "at > #": "0", "at <> #": "0",
	} {
		query := "SELECT count(*) FROM t WHERE " + condition
		f.want(t, strings.ReplaceAll(query, "#", "'"+fine+"'"), "["+rows+"] "+quietly)
		f.want(t, strings.ReplaceAll(query, "#", "$1"), "["+rows+"] "+quietly, []byte(fine))
	}
	f.want(t, "CREATE TABLE keys (k int, at timestamp, PRIMARY KEY (k, at))", "<nil>")
	f.want(t, "INSERT INTO keys (k, at) VALUES (1, date_trunc('milliseconds', timestamptz '"+fine+"'))", quietly)
	f.want(t, "DELETE FROM keys WHERE k = 1 AND at >= $1", quietly, []byte(fine))
	f.want(t, "SELECT count(*) FROM keys", "[0]")
}

func TestADatabaseRefusesMillisecondsButKeepsEarly1970(t *testing.T) {
	f := enter(t, inDatabase, "CREATE DATABASE db")
	f.want(t, "CREATE TABLE t (k int PRIMARY KEY, at timestamptz DEFAULT '1970-02-01')", "<nil>")
	const refused = "looks like milliseconds"
	driver := dial(t, f.Hosts()[0], false)
	for _, statement := range []string{
		"INSERT INTO db.t (k, at) VALUES (1, ?)", "SELECT k FROM db.t WHERE at > ? ALLOW FILTERING", "DELETE FROM db.t WHERE k = 1 IF at = ?",
	} {
		for _, ms := range []int64{1780272000000, -315619200000} {
			params := &wire.Params{Consistency: 1, Values: [][]byte{types.AppendInt64(nil, ms)}}
			if got := outcome(driver.Query(t.Context(), statement, params)); !strings.Contains(got, refused) {
				t.Errorf("%s with %d: %s", statement, ms, got)
			}
		}
		expect(t, driver, [][2]string{{strings.Replace(statement, "?", "1780272000000", 1), refused}})
		f.overHTTP(t, `{"cql": "`+statement+`", "params": [1780272000000]}`, refused)
	}
	f.want(t, "INSERT INTO t (k, at) VALUES (1, $1) USING TTL 900", refused, []byte("1780272000000"))

	expect(t, driver, [][2]string{{"INSERT INTO db.t (k) VALUES (1)", "done"}, {"INSERT INTO db.t (k, at) VALUES (2, '1970-02-01')", "done"}})
	post(t, f.Cluster, "application/x-ndjson", `{"cql": "INSERT INTO db.t (k, at) VALUES (3, ?)", "params": ["1970-02-01"]}`)
	f.want(t, "INSERT INTO t (k, at) VALUES (4, $1) USING TTL 900", "<nil>", []byte("1970-02-01"))
	if _, err := f.loadText(t, "db.t", "f.csv", "k,at\n5,1970-02-01\n"); err != nil {
		t.Error(err)
	}
	f.want(t, "SELECT count(*), count(*) FILTER (WHERE at = '1970-02-01') FROM t", "[5|5]")
}

func TestOnlyADriversAverageDropsItsFraction(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, n int);"+
		"INSERT INTO ks.t (k, n) VALUES (1, 1); INSERT INTO ks.t (k, n) VALUES (2, 2)")
	const query = "SELECT avg(n) FROM ks.t"
	expect(t, dial(t, f.Hosts()[0], true), [][2]string{{query, "cql int []"}})
	f.overHTTP(t, `{"cql": "`+query+`"}`, "1.5")
	f.overHTTP(t, `{"cql": "`+query+` WHERE k IN (?, 2) ALLOW FILTERING", "params": [1]}`, "1.5")
	f.overHTTP(t, `{"cql": "SELECT JSON avg(n) FROM ks.t"}`, "Write avg(CAST(")
	var out strings.Builder
	_, err := unload.Run(t.Context(), unload.Options{To: session.Options{Hosts: f.Hosts()}, Query: query, Format: "csv"}, &out)
	if err != nil || !strings.Contains(out.String(), "1.5") {
		t.Errorf("unload gives %q, %v", out.String(), err)
	}
}

func TestOnlyADriversCollectionAverageDropsItsFraction(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, l list<int>, d set<double>);"+
		"INSERT INTO ks.t (k, l, d) VALUES (1, [1, 2], {1, 2})")
	const query, refused = "SELECT collection_avg(l) FROM ks.t", "drops the fraction"
	expect(t, dial(t, f.Hosts()[0], true), [][2]string{{query, "cql int []"}})
	f.overHTTP(t, `{"cql": "`+query+`"}`, refused)
	f.want(t, query, refused)
	for _, works := range []string{
		"(SELECT avg(x) FROM unnest(l) x)", "CAST(collection_sum(l) AS double) / collection_count(l)", "collection_avg(d)",
	} {
		f.overHTTP(t, `{"cql": "SELECT `+works+` FROM ks.t"}`, "1.5")
	}
}

func TestAnInsertNeverMixesStaticValues(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int, c int, a text STATIC, b text STATIC, PRIMARY KEY (k, c))")
	const rows = " FROM (VALUES (1, 1, 'z', 'a'), (1, 2, 'a', 'z')) v (k, c, a, b)"
	f.want(t, "INSERT INTO t (k, c, a, b) SELECT *"+rows, "static columns of one partition")
	f.want(t, "SELECT count(*) FROM t", "[0]")
	f.want(t, "INSERT INTO t (k, c, a) SELECT k, c, 'same'"+rows, quietly)
	f.want(t, "INSERT INTO t (k, a, b) SELECT DISTINCT ON (k) k, a, b"+rows+" ORDER BY k, c", quietly)
	f.want(t, "INSERT INTO t (k, c, a, b) VALUES (2, 1, 'z', 'a'), (2, 2, 'a', 'z')", quietly)
	f.want(t, "SELECT k, a, b FROM t ORDER BY k, c", "[1|z|a 1|z|a 2|a|z 2|a|z]")
}

func TestAnInsertWhoseNamesAndPositionsDisagree(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, a int, b int)")
	const query = " SELECT 1 AS k, 2 AS b, 3 AS a"
	f.want(t, "INSERT INTO t"+query, `("k", "b", "a") by name, or to ("k", "a", "b") by position`)
	f.want(t, "SELECT count(*) FROM t", "[0]")
	f.want(t, "INSERT INTO t (k, b, a)"+query, quietly)
	f.want(t, "INSERT INTO t SELECT * FROM t", quietly)
	f.want(t, "SELECT a, b FROM t", "[3|2]")
	f.want(t, "CREATE SCHEMA s", "<nil>")
	f.want(t, "CREATE TABLE s.t (k int PRIMARY KEY, a int, b int)", "<nil>")
	f.want(t, "INSERT INTO s.t"+query, quietly)
	f.want(t, "SELECT a, b FROM s.t", "[2|3]")
}

func TestAGeneratedKeyReplacesNoRow(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks")
	f.want(t, "CREATE TABLE t (id serial PRIMARY KEY, name text, other int)", "<nil>")
	f.want(t, "INSERT INTO t (name) VALUES ('first')", "<nil>")
	f.want(t, "INSERT INTO t (id, name) SELECT g, 'given' FROM generate_series(2, 30) g", "<nil>")
	const duplicate = "duplicate key"
	for _, statement := range []string{
		"INSERT INTO t (name) VALUES ('x')", "INSERT INTO t VALUES (DEFAULT, 'x')", "INSERT INTO t (name) VALUES ('x'), ('x')",
		"INSERT INTO t (name) SELECT 'x'", "INSERT INTO t (name) VALUES ('x') RETURNING *", `INSERT INTO t JSON '{"name": "x"}'`,
		"BEGIN BATCH INSERT INTO t (name) VALUES ('x') APPLY BATCH",
	} {
		f.want(t, statement, duplicate)
	}
	f.want(t, "BEGIN", "<nil>")
	f.want(t, "INSERT INTO t (name) VALUES ('x')", duplicate)
	f.want(t, "ROLLBACK", "<nil>")
	if _, err := f.postgres.CopyFrom(t.Context(), strings.NewReader("x\n"), "COPY t (name) FROM STDIN"); err == nil {
		t.Error("COPY has replaced a row")
	}
	f.want(t, "ALTER TABLE t ADVANCE SEQUENCES", "<nil>")
	f.want(t, "INSERT INTO t (name) VALUES ('new')", "<nil>")
	f.want(t, "SELECT name, count(*) FROM t GROUP BY name ORDER BY name", "[first|1 given|29 new|1]")

	f.want(t, "CREATE TABLE tr (id serial PRIMARY KEY, name text) WITH transactional_mode = 'full'", "<nil>")
	f.want(t, "INSERT INTO tr (name) VALUES ('first')", "<nil>")
	f.want(t, "INSERT INTO tr (id, name) VALUES (2, 'given'), (3, 'given')", "<nil>")
	f.want(t, "INSERT INTO tr VALUES (DEFAULT, 'x')", duplicate)
	f.overHTTP(t, `{"cql": "INSERT INTO ks.tr (name) VALUES ('x')"}`, duplicate)
}

func TestAnInsertNeverMixesItsRows(t *testing.T) {
	f := enter(t, inKeyspace, "CREATE KEYSPACE ks; CREATE TABLE ks.t (k int PRIMARY KEY, a text, b text, l list<int>)")
	const rows, refused = " FROM (VALUES (1, 'z', 'a'), (1, 'a', 'z')) v (k, a, b)", "several rows with the same primary key"
	f.want(t, "INSERT INTO t (k, a, b) SELECT *"+rows, refused)
	f.want(t, "INSERT INTO t (k, a, b) SELECT *"+rows+" RETURNING l", refused)
	f.want(t, "INSERT INTO t (k, l) SELECT k, ARRAY[1]"+rows, refused)
	f.want(t, "CREATE TABLE u PRIMARY KEY (k) AS SELECT *"+rows, refused)
	f.want(t, "CREATE TABLE u PRIMARY KEY (k, a) AS SELECT *"+rows, "<nil>") // the failure has left no table
	f.want(t, "SELECT count(*) FROM u", "[2]")
	const values = "INSERT INTO ks.t (k, a, b) VALUES (1, 'z', 'a'), (1, 'a', 'z')"
	driver, stamped := dial(t, f.Hosts()[0], false), &wire.Params{Consistency: 1, HasTimestamp: true, Timestamp: 1}
	expect(t, driver, [][2]string{{"SET language = 'sql'", "done"}})
	if got := outcome(driver.Query(t.Context(), values, stamped)); !strings.Contains(got, refused) {
		t.Errorf("with a driver's timestamp: %s", got)
	}
	f.want(t, "SELECT count(*) FROM t", "[0]")

	f.want(t, values, quietly)
	f.want(t, "INSERT INTO t (k, a) SELECT 2, 'same'"+rows, quietly)
	f.want(t, "INSERT INTO t (k, a) SELECT 3, a"+rows+" ON CONFLICT DO NOTHING", quietly)
	f.want(t, "SELECT a, b FROM t WHERE k < 3 ORDER BY k", "[a|z same|]")
}

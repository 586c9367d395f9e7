package integration

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/sql/eval"
)

func TestCQLCannotWriteAColumnThatIsGeneratedAlways(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY, id int GENERATED ALWAYS AS IDENTITY, g int GENERATED ALWAYS AS (k * 2) STORED)")
	c.cql("INSERT INTO t (k) VALUES (1)", "ok")
	for _, text := range []string{
		"INSERT INTO t (k, g) VALUES (2, 9)", "INSERT INTO t (k, id) VALUES (2, 9) IF NOT EXISTS",
		`INSERT INTO t JSON '{"k": 2, "id": 9}'`, `INSERT INTO t JSON '{"k": 2, "g": 9}'`,
		"UPDATE t SET g = 9 WHERE k = 1", "BEGIN BATCH UPDATE t SET id = 9 WHERE k = 1; APPLY BATCH", "DELETE g FROM t WHERE k = 1",
	} {
		c.cql(text, "428C9 .* is GENERATED ALWAYS.*")
	}
	c.cql(`INSERT INTO t JSON '{"k": 2}'`, "ok")
	c.cql("INSERT INTO t (k, id, g) VALUES (3, 9, 9) USING UPSERT", "ok")
	c.want("SELECT string_agg(concat_ws(':', k, id, g), ' ' ORDER BY k) FROM t", "1:1:2 2:2:4 3:9:6")
}

func TestCQLAddsNoRequiredColumnToRows(t *testing.T) {
	c := startTwoClients(t)
	for name, mode := range map[string]string{"a": "mixed_reads", "b": "off"} {
		c.script("CREATE TABLE " + name + " (k int PRIMARY KEY) WITH (transactional_mode = '" + mode + "')")
		alter := "ALTER TABLE " + name + " ADD "
		c.cql(alter+"v int CHECK NOT NULL AND v > 0", "ok")
		c.cql("INSERT INTO "+name+" (k, v) VALUES (1, null)", notNull)
		c.cql("INSERT INTO "+name+" (k, v) VALUES (1, 1)", "ok")
		c.cql(alter+"w int CHECK NOT NULL", notNull)
		c.cql(alter+"(x int, w int NOT NULL)", notNull)
		c.want(alter+"w int CHECK NOT NULL", "23502")
		c.cql(alter+"IF NOT EXISTS v int CHECK NOT NULL", "ok")
		c.cql(alter+"(x int, w int CHECK w > 0)", "ok") // null passes, and the failures have left no column
	}
}

func TestEqualNumbersAndDurationsMatchAlike(t *testing.T) {
	c := startMatching(t, `CREATE TABLE ks.t (k int, c double, d duration, PRIMARY KEY (k, c));
		INSERT INTO ks.t (k, c, d) VALUES (1, -0.0, 1d); INSERT INTO ks.t (k, c, d) VALUES (1, 0.0, 24h);
		INSERT INTO ks.t (k, c) VALUES (2, -0.0); INSERT INTO ks.t (k, c) VALUES (2, 0.0)`)
	c.cql("SELECT count(*) FROM ks.t WHERE d = 1d ALLOW FILTERING", "1.*")
	for _, condition := range []string{"d = 1d", "d <> '24h'", "d IN (1d, 2d)"} {
		c.cql("SELECT count(*) FROM ks.t x WHERE "+condition, "0A000 .* write d::interval .*")
	}
	c.cql("SELECT count(*) FROM ks.t x WHERE d::interval = '1 day'", "2.*")
	c.cql("SELECT count(*) FROM ks.t x WHERE d = 2d", "0.*")

	c.want("DELETE FROM t WHERE k = 1 AND c >= 0", "DELETE")
	c.want("DELETE FROM t WHERE k = 2 AND c <= '-0'::float8", "DELETE")
	c.want("SELECT string_agg(c::text, ' ' ORDER BY k) FROM t", "-0 0")

	connect(t, c.engine, "d").script("CREATE TABLE n (k numeric PRIMARY KEY, v int, d duration); INSERT INTO n VALUES (1.00, 7, '24h')")
	one := []byte{0, 0, 0, 1, 10} // 1.0
	c.cql("SELECT v FROM n WHERE k = ?", "7", one)
	c.cql("SELECT v FROM n WHERE k IN (?)", "7", one)
	c.cql("SELECT v FROM n WHERE k = blobAsDecimal(?)", "ok", one)
	c.cql("DELETE FROM n WHERE k = ?", ".* compares column k as PostgreSQL does.*", one)
	c.cql("SELECT v FROM n WHERE d = 1d ALLOW FILTERING", "7.*")
}

func TestFieldsAndElementsMatchAlike(t *testing.T) {
	const early, late = "ffffffff-0000-1000-8000-000000000000", "00000000-0000-1001-8000-000000000000"
	c := startMatching(t, `CREATE TYPE ks.u (d duration); CREATE TABLE ks.t (k int PRIMARY KEY, l list<duration>, m map<text, duration>,
			pair tuple<duration, int>, u frozen<u>, ids tuple<uuid, int>, zeros set<double>, reals map<int, float>);
		INSERT INTO ks.t (k, l, m, pair, u, ids, zeros, reals)
			VALUES (1, [24h], {'a': 24h}, (24h, 1), {d: 24h}, (`+late+`, 1), {-0.0}, {1: 0.1})`)
	const refused = "0A000 .* has another result in CQL .*"
	for condition, want := range map[string][2]string{
		"l CONTAINS 1d": {"0", "0"}, "l CONTAINS 24h": {"1", "1"}, "l NOT CONTAINS 1d": {"1", "1"}, "m CONTAINS 1d": {"0", "0"},
		"m CONTAINS 24h": {"1", "1"}, "m['a'] = 1d": {"0", refused}, "m['a'] = 24h": {"1", "1"}, "u.d = 1d": {"0", refused},
		"pair = (1d, 1)": {"0", refused}, "pair = (24h, 1)": {"1", "1"}, "ids > (" + early + ", 1)": {"1", refused},
		"zeros CONTAINS 0.0": {"1", "1"}, "reals[1] = 0.1": {"1", "1"},
	} {
		c.cql("SELECT count(*) FROM ks.t WHERE "+condition+" ALLOW FILTERING", want[0]+".*")
		c.cql("SELECT count(*) FROM ks.t x WHERE "+condition+" ALLOW FILTERING", want[1])
	}
	c.cql("SELECT count(*) FROM ks.t x WHERE m['a']::interval = 1d ALLOW FILTERING", "1")
}

func TestTheAdviceOfAlterCheckWorks(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY, v int) WITH (transactional_mode = 'off')")
	c.cql("ALTER TABLE t ALTER v CHECK v > 0", `.* SET \(transactional_mode = 'mixed_reads'\), then write ADD CHECK .*`)
	c.script("ALTER TABLE t SET (transactional_mode = 'mixed_reads')")
	c.script("ALTER TABLE t ADD CHECK (v > 0)")
	c.want("INSERT INTO t VALUES (1, 0)", "23514")
}

func TestSQLDoesNotPassOverAnEmptyKey(t *testing.T) {
	c := startMatching(t, `CREATE TABLE ks.t (k int, c int, s int STATIC, PRIMARY KEY (k, c));
		INSERT INTO ks.t (k, c) VALUES (1, 2); INSERT INTO ks.t (k, s) VALUES (2, 0)`)
	c.cql("SELECT count(*) FROM ks.t x WHERE c < 5", "1.*")
	c.cql("INSERT INTO ks.t (k, c) VALUES (1, blobAsInt(0x))", "ok")
	c.cql("SELECT count(*) FROM ks.t WHERE k = 1 AND c < 5", "2")
	for _, condition := range []string{"k = 1 AND c < 5", "5 >= c", "c <> 7"} {
		c.cql("SELECT count(c) FROM ks.t x", "1.*") // fills the columnar cache
		c.cql("SELECT count(*) FROM ks.t x WHERE "+condition, "0A000 .* add c IS NOT NULL .*")
		c.cql("SELECT count(*) FROM ks.t x WHERE c IS NOT NULL AND "+condition, "1.*")
	}
	c.cql("SELECT count(*) FROM ks.t x WHERE c > 0 AND c < 5", "1.*")
}

func TestALocaleThatWouldBeIgnoredIsRefused(t *testing.T) {
	c := startMatching(t, "")
	for _, option := range []string{"LOCALE 'en_US.utf8'", "LC_COLLATE = 'de_DE'", "LC_CTYPE 'tr_TR.utf8'"} {
		c.want("CREATE DATABASE e "+option, "0A000")
	}
	c.want("CREATE DATABASE e LC_COLLATE 'C.UTF-8' LC_CTYPE 'POSIX'", "CREATE DATABASE")
}

func TestTheTableDecidesHowADefaultIsRead(t *testing.T) {
	c := startMatching(t, "")
	outside := connect(t, c.engine, "")
	outside.script("CREATE TABLE d.public.t (k int PRIMARY KEY, a bytea DEFAULT '0x41', " +
		"b bytea DEFAULT substr(decode(md5(random()::text), 'hex'), 1, 0) || '0x41')")
	outside.script("INSERT INTO d.public.t (k) VALUES (1)")
	outside.want("SELECT concat_ws(' ', length(a), length(b)) FROM d.public.t", "4 4")
	outside.want("ALTER TABLE d.public.t ADD CHECK (a <> '0x42')", "42P08")
	c.script("CREATE TABLE u (k int PRIMARY KEY, a bytea DEFAULT '0x41'); INSERT INTO u (k) VALUES (1)")
	c.want("SELECT length(a)::text FROM u", "1")
}

func TestAPipelineThatHasSeenRowsIsChecked(t *testing.T) {
	other := open(t)
	says(t, other, "CREATE TABLE a (k int PRIMARY KEY, n int) WITH transactional_mode = 'off'", "CREATE TABLE")
	says(t, other, "INSERT INTO a (k, n) VALUES (1, 0), (2, 0)", "INSERT 0 2")
	f := eval.Must(connectPostgreSQL(t, "")).PgConn().Frontend()
	send := func(end pgproto3.FrontendMessage, statements ...string) (state string) {
		for _, text := range statements {
			f.Send(&pgproto3.Parse{Query: text})
			f.Send(&pgproto3.Bind{})
			f.Send(&pgproto3.Execute{})
		}
		f.Send(end)
		eval.Check(f.Flush())
		_, flushes := end.(*pgproto3.Flush)
		for {
			switch m := eval.Must(f.Receive()).(type) {
			case *pgproto3.ErrorResponse:
				if state = pgconn.ErrorResponseToPgError(m).Code; flushes {
					t.Fatal(m.Message)
				}
			case *pgproto3.CommandComplete:
				if flushes {
					return ""
				}
			case *pgproto3.ReadyForQuery:
				return state
			}
		}
	}
	set := func(k, n string) string { return "INSERT INTO a (k, n) VALUES (" + k + ", " + n + ")" }
	const one, all = "SELECT n FROM a WHERE k = 1", "SELECT sum(n) FROM a"
	for _, c := range []struct{ seen, between, writes, state, after string }{
		{"", "", one + ";" + set("1", "1") + ";" + set("2", "1"), "", "2"}, // the writes can't depend on the query
		{one, "", set("1", "5") + ";" + set("2", "5"), "0A000", "2"},
		{all, "", set("1", "5"), "0A000", "2"},
		{one, set("1", "2"), set("1", "5"), "40001", "3"},
		{one, "", set("1", "5"), "", "6"},
	} {
		if c.seen != "" {
			send(&pgproto3.Flush{}, c.seen)
		}
		if c.between != "" {
			says(t, other, c.between, "INSERT 0 1")
		}
		if got := send(&pgproto3.Sync{}, strings.Split(c.writes, ";")...); got != c.state {
			t.Errorf("%+v: got the SQLSTATE %q", c, got)
		}
		play(t, other, all, c.after)
	}
}

package integration

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/types"
)

// TestAStatementHasOneMeaning compares the engines with each other. These tests say what the one answer is.

// startMatching returns a driver that names its tables in full, and a SQL session in the keyspace ks.
func startMatching(t *testing.T, script string, with ...nodetest.Option) twoClients {
	db := nodetest.Start(t, with...)
	db.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE DATABASE d; " + script)
	return twoClients{client: connect(t, db.Nodes[0].Engine(), "ks"), engine: db.Nodes[0].Engine()}
}

func TestAnIndexDecidesWhichTextMatches(t *testing.T) {
	const folded = " USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}"
	const words = " USING 'SASIIndex' WITH OPTIONS = {'analyzed': 'true'}"
	c := startMatching(t, `CREATE TABLE ks.t (k int PRIMARY KEY, nick text, body text, path text);
		INSERT INTO ks.t (k, nick, body, path) VALUES (1, 'Ann', 'my sound card', 'a_b');
		INSERT INTO ks.t (k, nick, body, path) VALUES (2, 'ann', 'card of sound', 'axb');
		INSERT INTO ks.t (k, nick, body, path) VALUES (3, 'bob', 'a card', 'b');
		CREATE VIEW ks.old AS SELECT * FROM ks.t WHERE nick = 'ann';
		CREATE INDEX folded ON ks.t (nick)`+folded+"; CREATE INDEX words ON ks.t (body)"+words+
		"; CREATE INDEX plain ON ks.t (path) USING 'SASIIndex'; CREATE INDEX ON ks.t (nick) USING 'global'", nodetest.Nodes(2))
	for condition, want := range map[string]string{
		"nick = 'ANN'": "2", "nick != 'ANN'": "1", "nick IN ('ANN', 'Bob')": "3", "nick NOT IN ('ANN', 'x')": "1",
		"nick > 'ANN'": "3", "body LIKE 'sound card'": "2", "body = 'card'": "0", "path LIKE 'a%'": "2",
	} {
		c.cql("SELECT count(*) FROM ks.t WHERE "+condition+" ALLOW FILTERING", want+".*")
		c.cql("SELECT count(*) FROM ks.t x WHERE "+condition+" ALLOW FILTERING", want)
	}
	for condition, want := range map[string]string{
		"'ANN' = nick": "2", "nick = ANY (ARRAY['ANN', 'x'])": "2", "nick <> ALL (ARRAY['ANN'])": "1", "(nick, k) = ('ANN', 1)": "1",
		"nick IS DISTINCT FROM 'ANN'": "1", "nick::text = 'ann'": "1", "nick = lower(nick)": "2", "path::text LIKE 'a_b'": "2",
		"body NOT LIKE 'sound card'": "1", "path LIKE 'a_b'": "0A000 .*path::text LIKE.*",
	} {
		c.cql("SELECT count(*) FROM ks.t x WHERE "+condition+" ALLOW FILTERING", want)
	}
	c.cql("SELECT count(*) FROM ks.t x WHERE nick = ?", "2", []byte("ANN"))
	c.cql("SELECT count(*) FROM ks.t x WHERE nick IN ? ALLOW FILTERING", "2", types.AppendElement(types.AppendCount(nil, 1), []byte("ANN")))
	c.cql("EXPLAIN SELECT k FROM ks.t WHERE body LIKE 'sound card'", ".* by words .*")
	c.cql("EXPLAIN SELECT k FROM ks.t WHERE nick = 'ANN'", ".* by folded .*")

	c.cql("SELECT count(*) FROM ks.old ALLOW FILTERING", "1")
	c.want("CREATE VIEW new AS SELECT * FROM t WHERE nick = 'ann'", "0A000")
	c.want("CREATE VIEW new AS SELECT nick, nick::text AS exact FROM t", "CREATE")
	c.cql("SELECT count(*) FROM ks.new WHERE nick = 'ann'", "2")
	c.cql("SELECT count(*) FROM ks.new WHERE exact = 'ann' ALLOW FILTERING", "1")

	c.want("DELETE FROM t WHERE nick = 'ann'", "0A000")
	c.want("UPDATE t SET path = 'c' WHERE k IN (SELECT k FROM t WHERE body LIKE 'card')", "0A000")
	c.want("DELETE FROM t WHERE nick::text = 'ann'", "DELETE")
	c.want("SELECT string_agg(nick, ' ' ORDER BY k) FROM t", "Ann bob")

	c.cql("CREATE INDEX ON ks.t (path)"+folded, ".* would change which rows = finds through index plain .*")
	c.cql("CREATE INDEX ON ks.t (path)"+words, ".* would change which rows LIKE finds through index plain .*")
	c.cql("CREATE INDEX ON ks.t (body) USING 'sai'", "ok")
}

func TestADatabaseComparesAsPostgreSQLInCQL(t *testing.T) {
	const early, late = "ffffffff-0000-1000-8000-000000000000", "00000000-0000-1001-8000-000000000000"
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k numeric, c uuid, r real, s text, PRIMARY KEY (k, c)); " +
		"INSERT INTO t VALUES (1.00, '" + early + "', 0.1, 'Ann'), (1.00, '" + late + "', 0.5, 'ann')")
	c.cql("SELECT s FROM t WHERE k = 1.0 ORDER BY c LIMIT 1 ALLOW FILTERING", "ann")
	c.cql("SELECT s FROM t WHERE c > "+late+" ALLOW FILTERING", "Ann")
	c.cql("SELECT count(*) FROM t WHERE r = 0.1 ALLOW FILTERING", "0")
	c.cql("SELECT count(*) FROM t WHERE r = 0.05 + 0.05 ALLOW FILTERING", "0")
	c.cql("DELETE FROM t WHERE k = blobAsDecimal(?) AND c > "+early, ".* compares column c as PostgreSQL does.*", []byte{0, 0, 0, 2, 100})
	c.cql("CREATE INDEX folded ON t (s) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}", "ok .* SQL does not use this index.*")
	c.cql("SELECT k FROM t WHERE s = 'ann'", ".* not by the options of index folded.*")
	c.want("SELECT string_agg(s, ' ') FROM t WHERE s = 'ann'", "ann")
}

func TestNumbersAndUUIDsOfAKeyspaceMatchAlike(t *testing.T) {
	const early, late = "ffffffff-0000-1000-8000-000000000000", "00000000-0000-1001-8000-000000000000"
	c := startMatching(t, `CREATE TABLE ks.t (k int, c uuid, f float, d double, n int, day date, PRIMARY KEY (k, c));
		CREATE INDEX ON ks.t (d) USING 'sai';
		INSERT INTO ks.t (k, c, f, d, n) VALUES (1, `+early+`, 0.1, -0.0, blobAsInt(0x));
		INSERT INTO ks.t (k, c, f, d, n) VALUES (1, `+late+`, 0.5, 0.0, 1)`)
	for condition, want := range map[string]string{"f = 0.1": "1", "d = 0": "2", "d >= 0": "2", "d < 0": "0", "n < 5": "1"} {
		c.cql("SELECT count(*) FROM ks.t WHERE "+condition+" ALLOW FILTERING", want+".*")
		c.cql("SELECT count(*) FROM ks.t x WHERE "+condition+" ALLOW FILTERING", want)
	}
	c.cql("SELECT f FROM ks.t WHERE k = 1 AND c > "+early, "0.5")
	c.cql("SELECT f FROM ks.t x WHERE k = 1 AND c > "+early, "0A000 .* write c::uuid .*")
	c.cql("SELECT f FROM ks.t x WHERE k = 1 AND c::uuid > "+late, "0.1")
	for _, condition := range []string{"d = 7/2", "d < log(100)", "day = '20240102'"} {
		c.cql("SELECT f FROM ks.t x WHERE "+condition, "42P08 .* is ambiguous.*")
	}
	c.cql("SELECT f FROM ks.t x WHERE n = 3/2 ALLOW FILTERING", "0.5")
}

func TestPagingBySharedTokensIsRefused(t *testing.T) {
	c := startMatching(t, "CREATE TABLE ks.urls (k text PRIMARY KEY) WITH ordered = true; "+
		"CREATE TABLE ks.ids (k bigint PRIMARY KEY) WITH ordered = true; CREATE TABLE ks.hashed (k text PRIMARY KEY)")
	const refused, part = ".* would skip rows.*", " WHERE token(k) > 0 AND token(k) <= 9 LIMIT 9"
	for query, want := range map[string]string{
		"k FROM ks.urls WHERE token(k) > 0 LIMIT 9": refused, "token(k) FROM ks.urls" + part: refused, "k FROM ks.urls" + part: "ok",
		"k FROM ks.urls WHERE token(k) > 0": "ok", "k FROM ks.urls WHERE k > 'a' ORDER BY k LIMIT 9": "ok",
		"k FROM ks.ids WHERE token(k) > 0 LIMIT 9": "ok", "k FROM ks.hashed WHERE token(k) > 0 LIMIT 9": "ok",
	} {
		c.cql("SELECT "+query, want)
		c.cql("(SELECT "+query+") ALLOW FILTERING", want)
	}
	c.cql("SELECT k FROM ks.urls WHERE token(k) > token('a') LIMIT 9", "ok")
	c.cql("SELECT k FROM ks.urls x WHERE token(k) > token('a')", "0A000 .* compare the key itself.*")
}

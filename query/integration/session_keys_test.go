package integration

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeysInCQL(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k bytea PRIMARY KEY, n int UNIQUE INITIALLY DEFERRED); INSERT INTO t VALUES ('', 1)")
	c.cql("SELECT n FROM t WHERE k = ?", "1", []byte{})
	c.cql("SELECT k FROM t WHERE token(k) = token(0x)", "0x")
	c.cql("UPDATE t USING UPSERT SET n = 1 WHERE k = 0x01", "23505 .*")

	c.cql("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "ok.*")
	c.cql("CREATE TABLE ks.t (k int PRIMARY KEY, b blob, s text)", "ok")
	c.cql("CREATE MATERIALIZED VIEW ks.v AS SELECT * FROM ks.t WHERE k IS NOT NULL AND b IS NOT NULL PRIMARY KEY (b, k)", "ok.*")
	const insert, leftOut = "INSERT INTO ks.t (k, b) VALUES (1, ?)", "54000 .* cannot be a key of materialized view .*"
	c.cql(insert, "ok", nil)
	c.cql(insert, "ok", []byte(strings.Repeat("x", 65535)))
	c.cql(insert, leftOut, []byte(strings.Repeat("x", 65536)))
	c.cql(insert, leftOut, []byte{})
	c.cql("CREATE TABLE ks.u (k int, c blob, b blob, PRIMARY KEY (k, c))", "ok")
	const view = "CREATE MATERIALIZED VIEW ks.%s AS SELECT * FROM ks.u WHERE %s AND c IS NOT NULL PRIMARY KEY (%s)"
	c.cql("INSERT INTO ks.u (k, c, b) VALUES (1, 0x, ?)", "ok", []byte(strings.Repeat("x", 65536)))
	c.cql(fmt.Sprintf(view, "by_b", "k = 1 AND b IS NOT NULL", "b, k, c"), leftOut)
	c.cql(fmt.Sprintf(view, "by_c", "k = 1", "c, k"), leftOut)
	c.cql(fmt.Sprintf(view, "by_c", "k = 2", "c, k"), "ok")
	c.cql("INSERT INTO ks.u (k, c) VALUES (2, 0x)", leftOut)
	c.cql("INSERT INTO ks.u (k, c) VALUES (3, 0x)", "ok")
	c.cql("DELETE FROM ks.u WHERE k = 2 AND c = 0x", "ok")
}

func TestUniqueIndexOverAStoredNegativeZero(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY, f float8); INSERT INTO t VALUES (1, '-0'); ALTER TABLE t ADD UNIQUE (f)")
	c.cql("UPDATE t USING UPSERT SET f = 0 WHERE k = 2", "23505 .*")
	c.script("CREATE TABLE u (f float8 REFERENCES t (f)); INSERT INTO u VALUES (0)")
	c.cql("DELETE FROM t WHERE k = 1", "23503 .*")
}

func TestAnInsertTellsKeysApartAsStorageDoes(t *testing.T) {
	c := startMatching(t, "CREATE TABLE ks.t (k decimal, c decimal, f double, v int, PRIMARY KEY (k, c, f))")
	const insert = "INSERT INTO t (k, c, f, v) SELECT * FROM (VALUES (2.0, 2.0, 0::float8, 1), %s) v"
	c.want(fmt.Sprintf(insert, "(2.0, 2.00, 0, 2)"), "21000")
	c.want(fmt.Sprintf(insert, "(2.00, 2.0, 0, 2), (2.0, 2.0, '-0'::float8, 3)"), "INSERT")
	c.want("SELECT string_agg(v::text, ' ' ORDER BY v) FROM t", "1 2 3")

	c.cql("ALTER TABLE ks.t ADD s int STATIC", "ok")
	const statics = "INSERT INTO t (k, c, f, s) SELECT * FROM (VALUES (3.0, 1, 0, 1), (%s, 2, 0, 2)) v"
	c.want(fmt.Sprintf(statics, "3.0"), "21000")
	c.want(fmt.Sprintf(statics, "3.00"), "INSERT")
}

package integration

import (
	"strings"
	"testing"
)

func TestKeysInCQL(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k bytea PRIMARY KEY, n int UNIQUE INITIALLY DEFERRED); INSERT INTO t VALUES ('', 1)")
	c.cql("SELECT n FROM t WHERE k = ?", "1", []byte{})
	c.cql("SELECT k FROM t WHERE token(k) = token(0x)", "0x")
	c.cql("UPDATE t SET n = 1 WHERE k = 0x01", "23505 .*")

	c.cql("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "ok.*")
	c.cql("CREATE TABLE ks.t (k int PRIMARY KEY, b blob, s text)", "ok")
	c.cql("CREATE MATERIALIZED VIEW ks.v AS SELECT * FROM ks.t WHERE k IS NOT NULL AND b IS NOT NULL PRIMARY KEY (b, k)", "ok.*")
	const insert, leftOut = "INSERT INTO ks.t (k, b) VALUES (1, ?)", "ok .* view v does not show it.*"
	c.cql(insert, "ok", nil)
	c.cql(insert, "ok", []byte(strings.Repeat("x", 65535)))
	c.cql(insert, leftOut, []byte(strings.Repeat("x", 65536)))
	c.cql(insert, leftOut, []byte{})
}

func TestUniqueIndexOverAStoredNegativeZero(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY, f float8); INSERT INTO t VALUES (1, '-0'); ALTER TABLE t ADD UNIQUE (f)")
	c.cql("UPDATE t SET f = 0 WHERE k = 2", "23505 .*")
	c.script("CREATE TABLE u (f float8 REFERENCES t (f)); INSERT INTO u VALUES (0)")
	c.cql("DELETE FROM t WHERE k = 1", "23503 .*")
}

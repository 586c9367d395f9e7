package integration

import (
	"fmt"
	"testing"
)

func (c twoClients) wantMissingValue(column string, want bool) {
	c.t.Helper()
	table, _ := c.engine.Catalog().Table("d", "t")
	if added, _ := table.Column(column); (added.Missing != nil) != want {
		c.t.Errorf("column %s with the default %s has the missing value %v", column, added.Default, added.Missing)
	}
}

func TestOldRowsGetTheDefaultThatANewRowGets(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TYPE mood AS ENUM ('low', 'high'); CREATE SEQUENCE q; CREATE TABLE t (k int PRIMARY KEY)")
	c.script("INSERT INTO t VALUES (1); SET TIME ZONE 'Asia/Tokyo'; BEGIN; INSERT INTO t VALUES (2)")
	stable := []string{
		"bool NOT NULL DEFAULT false", "text DEFAULT ''", "jsonb DEFAULT '{}'", "int[] DEFAULT '{}'", "mood DEFAULT 'high'",
		"numeric(3,1) DEFAULT 1.25", "char(3) DEFAULT 'a '", "interval DEFAULT '1 day'", "timestamptz DEFAULT now()",
		"timestamp(3) DEFAULT current_timestamp", "date DEFAULT current_date", "timestamptz DEFAULT '2020-01-01'",
		"text DEFAULT current_user", "text DEFAULT md5('a')", "int DEFAULT 1 CHECK (c14 > 0)",
	}
	for i, definition := range stable {
		c.script(fmt.Sprintf("ALTER TABLE t ADD c%d %s", i, definition))
	}
	c.script("INSERT INTO t (k) VALUES (3); COMMIT")
	for i := range stable {
		c.want(fmt.Sprintf("SELECT count(c%d) || ' ' || count(DISTINCT c%[1]d::text) FROM t", i), "3 1")
		c.wantMissingValue(fmt.Sprint("c", i), true)
	}
	for _, definition := range []string{
		"uuid DEFAULT gen_random_uuid()", "float DEFAULT random()", "int DEFAULT nextval('q')", "timestamptz DEFAULT clock_timestamp()",
	} {
		c.script("ALTER TABLE t ADD v " + definition)
		c.wantMissingValue("v", false)
		c.script("ALTER TABLE t DROP v")
	}
	c.want("ALTER TABLE t ADD v int DEFAULT 0 CHECK (v > 0)", "23514")
	c.want("ALTER TABLE t ADD v int DEFAULT 0 UNIQUE", "23505")
	c.want("ALTER TABLE t ADD v int DEFAULT 0 REFERENCES t", "23503")
	c.script("ALTER TYPE mood RENAME VALUE 'high' TO 'top'; ALTER TABLE t ALTER k TYPE bigint")
	c.want("SELECT count(*)::text FROM t WHERE c4 = 'top' AND NOT c0", "3")
}

const valuesOfD = "SELECT string_agg(k || '=' || coalesce(d::text, ''), ' ' ORDER BY k) FROM t"

func TestOnlyOldRowsHaveTheMissingValue(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(1, 5)")
	c.script("BEGIN; ALTER TABLE t ADD d int DEFAULT 7; ALTER TABLE t ALTER d DROP DEFAULT; INSERT INTO t VALUES (6); COMMIT")
	c.script("BEGIN; DELETE FROM t WHERE k = 2; INSERT INTO t VALUES (2); COMMIT; UPDATE t SET d = NULL WHERE k = 3")
	c.script("UPDATE t SET k = k + 10 WHERE k IN (3, 4); INSERT INTO t VALUES (5), (7) ON CONFLICT (k) DO UPDATE SET v = 1")
	c.cql("UPDATE t USING UPSERT SET v = 1 WHERE k IN (1, 8)", "ok")
	c.cql("UPDATE t USING TIMESTAMP 100 AND UPSERT SET v = 1 WHERE k IN (9, 10)", "ok.*")
	c.cql("UPDATE t USING TIMESTAMP 50 SET d = 1 WHERE k IN (9, 10)", "ok.*")
	c.cql("UPDATE t SET v = 2 WHERE k = 10", "ok")
	c.cql("DELETE FROM t USING TIMESTAMP 200 WHERE k = 10", "ok.*")
	c.cql("UPDATE t SET v = 2 WHERE k = 1 IF d = 7", "True")
	c.cql("UPDATE t SET v = 2 WHERE k = 11 IF d = 7", "False")
	const want = "1=7 2= 5=7 6= 7= 8= 9=1 10= 13= 14=7"
	c.want(valuesOfD, want)
	c.cql("ALTER TABLE t WITH transactional_mode = 'off'", "ok.*")
	c.cql("UPDATE t USING UPSERT SET v = 1 WHERE k = 15", "ok")
	c.want(valuesOfD, want+" 15=")

	c.script("DROP TABLE t; CREATE TABLE t (k int); INSERT INTO t VALUES (1); ALTER TABLE t ADD d int DEFAULT 7")
	c.script("ALTER TABLE t ALTER d DROP DEFAULT; INSERT INTO t SELECT generate_series(2, 3); CREATE UNIQUE INDEX ON t (d)")
	c.script("INSERT INTO t (k) VALUES (4) ON CONFLICT (d) DO NOTHING; INSERT INTO t VALUES (5, 7) ON CONFLICT (d) DO NOTHING")
	c.want(valuesOfD, "1=7 2= 3= 4=")
	c.script("DROP INDEX t_d_idx; BEGIN; TRUNCATE t; INSERT INTO t SELECT generate_series(1, 2); COMMIT")
	c.want(valuesOfD, "1= 2=")
}

func TestConstraintsAndTransactionsSeeTheMissingValue(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1), (2), (3)")
	c.script("ALTER TABLE t ADD d int NOT NULL DEFAULT 7; ALTER TABLE t ALTER d DROP DEFAULT")
	c.want("INSERT INTO t VALUES (4)", "23502")
	c.cql("UPDATE t USING UPSERT SET v = 1 WHERE k = 4", notNull)
	c.cql("UPDATE t SET v = 1 WHERE k = 1", "ok")
	c.script("ALTER TABLE t ALTER d DROP NOT NULL; ALTER TABLE t ADD CHECK (v < d); CREATE INDEX ON t (d, v)")
	c.want("UPDATE t SET v = 7 WHERE k = 1", "23514")
	c.script("BEGIN; UPDATE t SET v = 1 WHERE k = 2")
	c.want("SELECT count(*)::text FROM t WHERE d = 7 AND v = 1", "2")
	c.script("COMMIT; BEGIN ISOLATION LEVEL SERIALIZABLE")
	c.want("SELECT d::text FROM t WHERE k = 3", "7")
	c.cql("DELETE d FROM t WHERE k = 3", "ok")
	c.script("INSERT INTO t VALUES (5)")
	c.want("COMMIT", "40001")
}

func TestRowsKeepAMissingValueThatEnds(t *testing.T) {
	c := startTwoClients(t)
	const off = "ALTER TABLE t SET (transactional_mode = 'off')"
	for _, script := range []string{off, "ALTER TABLE t DROP d USING TIMESTAMP 5; ALTER TABLE t ADD d int"} {
		c.script("DROP TABLE IF EXISTS t; CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1), (2)")
		c.cql("INSERT INTO t (k) VALUES (3) USING TTL 1000", "ok.*")
		c.script("ALTER TABLE t ADD d int DEFAULT 7; UPDATE t SET d = NULL WHERE k = 2")
		c.script(script)
		c.cql("UPDATE t USING UPSERT SET v = 1 WHERE k = 4", "ok.*")
		c.want(valuesOfD, "1=7 2= 3=7 4=")
		c.cql("SELECT ttl(d) FROM t WHERE k = 3", `(1000|9\d\d)`)
	}
	c.script("DROP TABLE t; BEGIN; CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1)")
	c.want(off, "25001")
}

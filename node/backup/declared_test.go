package backup

import (
	"fmt"
	"strings"
	"testing"
)

func TestRestoreIntoTablesWithOtherMissingValues(t *testing.T) {
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA s", "CREATE TABLE s.t (k int PRIMARY KEY, v int)",
		"INSERT INTO s.t (k) VALUES (1)", "INSERT INTO s.t (k) VALUES (2)",
		"ALTER TABLE s.t ADD COLUMN d int DEFAULT 7, ADD COLUMN e text DEFAULT ''",
		"UPDATE s.t SET d = null WHERE k = 2", "UPDATE s.t USING UPSERT SET v = 3 WHERE k = 3",
		"CREATE TABLE s.other (k int PRIMARY KEY, e text)", "ALTER TABLE s.other ADD COLUMN d int DEFAULT 8, ADD COLUMN v int DEFAULT 9")
	c.mustCommand("backup", place)
	for _, table := range []string{"s.created", "s.other"} {
		c.mustCommand("restore", "--merge", "--as", table, place, "s.t")
		if got, want := fmt.Sprint(c.values(table)), fmt.Sprint(c.values("s.t")); got != want {
			t.Errorf("%s has %s, want %s", table, got, want)
		}
	}
}

func TestRestoreKeepsDeclarations(t *testing.T) {
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA s", "CREATE TABLE s.t (z real NOT NULL, a varchar(3) DEFAULT 'x', at timestamp)",
		"COMMENT ON COLUMN s.t.a IS 'note'", "INSERT INTO s.t (z) VALUES (1.5)", "ALTER TABLE s.t RENAME z TO y",
		"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.u (z float, k int PRIMARY KEY, a timestamp)", "INSERT INTO k.u (k, z) VALUES (1, 2.5)")
	c.mustCommand("backup", place)
	describe := func(keyspace, name string) string {
		table, _ := c.catalog().Table(keyspace, name)
		return fmt.Sprint(table.SQL, table.CreateInOrder(), c.values(keyspace+"."+name))
	}
	before, plain := describe("s", "t"), describe("k", "u")
	c.exec("DROP SCHEMA s, k CASCADE")
	c.mustCommand("restore", place)
	if got := describe("s", "t") + describe("k", "u"); got != before+plain {
		t.Errorf("got %s\nwant %s", got, before+plain)
	}
	c.mustCommand("restore", "--as", "s.u", place, "k.u")
	if got := describe("s", "u"); !strings.Contains(got, "z float SQL TYPE 'real',\n    k int") || !strings.Contains(got, "2.5") {
		t.Errorf("a table of CQL in a schema: %s", got)
	}
}

package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// storedNames are all kinds of stored text and type. Each gets a table $t of its own, in another schema than the objects
// that it names. Its probe gives the result only while the names mean those objects: the decoys differ.
var storedNames = []struct{ create, probe, result string }{
	{"ALTER TABLE $t ADD v mood DEFAULT 'low'", "INSERT INTO $t (k) VALUES (1) RETURNING v < 'high'", "t"},
	{"ALTER TABLE $t ADD v mood[] DEFAULT '{low}'", "INSERT INTO $t (k) VALUES (1) RETURNING v[1] < 'high'", "t"},
	{"ALTER TABLE $t ADD v bool DEFAULT ('low'::mood < 'high' AND random() < 2)", "INSERT INTO $t (k) VALUES (1) RETURNING v", "t"},
	{"ALTER TABLE $t ADD v int DEFAULT nextval('ids')", "INSERT INTO $t (k) VALUES (1) RETURNING v > 0", "t"},
	{"ALTER TABLE $t ADD v int DEFAULT 2 * nextval('ids'::regclass)", "INSERT INTO $t (k) VALUES (1) RETURNING v > 0", "t"},
	{"ALTER TABLE $t ADD v int DEFAULT 2 * nextval('$db.lib.ids')", "INSERT INTO $t (k) VALUES (1) RETURNING v > 0", "t"},
	{"ALTER TABLE $t ADD v int DEFAULT nextval('base_id_seq')", "INSERT INTO $t (k) VALUES (1) RETURNING v > 0", "t"},
	{"ALTER TABLE $t ADD v bool GENERATED ALWAYS AS (CAST(s AS mood) > 'low') STORED", "INSERT INTO $t (k) VALUES (1) RETURNING v", "t"},
	{"ALTER TABLE $t ADD CONSTRAINT v CHECK (s::lib.mood > 'low')", "INSERT INTO $t (k) VALUES (1) RETURNING k", "1"},
	{"ALTER TABLE $t ADD CONSTRAINT v FOREIGN KEY (k) REFERENCES base", "INSERT INTO $t (k) VALUES (1) RETURNING k", "1"},
	{"CREATE VIEW $t_v AS SELECT 'low'::mood < 'high' AS v", "SELECT v FROM $t_v", "t"},
	{"CREATE VIEW $t_v AS SELECT nextval('ids') > 0 AS v", "SELECT v FROM $t_v", "t"},
	{"CREATE VIEW $t_v AS SELECT id AS v FROM $db.lib.base", "SELECT v FROM $t_v", "1"},
	{"CREATE VIEW $t_v AS SELECT last_value > 0 AS v FROM ids", "SELECT v FROM $t_v", "t"},
	{"CREATE VIEW $t_v AS SELECT relnatts AS v FROM pg_class WHERE oid = 'base'::regclass", "SELECT v > 1 FROM $t_v", "t"},
	{"CREATE VIEW $t_v AS SELECT enumlabel AS v FROM pg_enum WHERE enumtypid = 'mood'::regtype AND enumsortorder = 2", "SELECT v FROM $t_v", "high"},
	{"ALTER TABLE $t ADD CONSTRAINT v CHECK (k > 0 AND mood 'low' < 'high')", "INSERT INTO $t (k) VALUES (1) RETURNING k", "1"},
	{"CREATE UNIQUE INDEX ON $t (s) WHERE s::mood > 'low'", "INSERT INTO $t (k) VALUES (1), (2) ON CONFLICT DO NOTHING RETURNING k", "1"},
	{"CREATE INDEX ON $t ((s::mood > 'low'))", "INSERT INTO $t (k) VALUES (1) RETURNING k", "1"},
}

var nameChanges = []string{
	"ALTER TYPE mood RENAME TO feeling", "DROP SCHEMA lib CASCADE", "ALTER SEQUENCE ids RENAME TO numbers", "SELECT 'only the decoys'",
	"ALTER TYPE mood RENAME VALUE 'low' TO 'down'", "ALTER SEQUENCE base_id_seq RENAME TO numbers", "ALTER TABLE base RENAME TO root",
	"ALTER TABLE base RENAME id TO key", "ALTER TABLE $t RENAME s TO label", "ALTER TABLE base ALTER id TYPE bigint",
	"ALTER SCHEMA lib RENAME TO library", "ALTER DATABASE $db RENAME TO renamed", "ALTER TABLE base SET SCHEMA app",
	"DROP TYPE mood", "DROP SEQUENCE ids", "DROP TABLE base", "ALTER TABLE base DROP id",
	"DROP TYPE mood CASCADE", "DROP SEQUENCE ids CASCADE", "DROP TABLE base CASCADE", "ALTER TABLE base DROP id CASCADE",
}

// Each change of a name meets each stored name. Decoys then take all names that are free, and the database is copied by a
// restore and dropped. A stored name must mean its object throughout, unless CASCADE has dropped its owner.
func TestStoredNamesKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	testscale.Require(t, testscale.CI)
	for _, change := range nameChanges[:testscale.Count(3, 3, len(nameChanges))] {
		t.Run(change, func(t *testing.T) {
			t.Parallel()
			c := startPostgres(t)
			// A stored name that makes the change fail would shield the others, so a refusal splits the group.
			var meet func(from, to int)
			meet = func(from, to int) {
				if !meetChange(c, change, from, to) {
					meet(from, (from+to)/2)
					meet((from+to)/2, to)
				}
			}
			meet(0, len(storedNames))
		})
	}
}

// meetChange returns false if one of several stored names has made the change fail.
func meetChange(c *cluster, change string, from, to int) bool {
	system, place := c.connect("system"), c.TempDir()
	system.do("DROP DATABASE IF EXISTS shop", "DROP DATABASE IF EXISTS twin", "CREATE DATABASE shop")
	s := c.connect("shop")
	fill := func(text string, i int) string {
		return strings.NewReplacer("$t", fmt.Sprint("app.t", i), "$db", "shop").Replace(text)
	}
	s.do("CREATE SCHEMA lib", "CREATE SCHEMA app", "SET search_path = lib", "CREATE TYPE mood AS ENUM ('low', 'high')",
		"CREATE SEQUENCE ids", "CREATE TABLE base (id serial PRIMARY KEY, v int, w int)", "INSERT INTO base (v) VALUES (1)")
	for i := from; i < to; i++ {
		s.do(fill("CREATE TABLE $t (k int PRIMARY KEY, s text DEFAULT 'high')", i), fill(storedNames[i].create, i))
	}
	for i := from; i == from || i < to && strings.Contains(change, "$t"); i++ {
		if _, err := s.try(fill(change, i)); err != nil {
			if strings.Contains(change, "CASCADE") {
				c.Fatal(err)
			}
			if strings.Contains(err.Error(), "2BP01") && to-from > 1 {
				return false
			}
			c.Logf("refused: %v", err)
			return true
		}
	}
	check := func(s *session, when string) {
		for i := from; i < to; i++ {
			got, err := s.try("BEGIN; " + fill(storedNames[i].probe, i))
			s.do("ROLLBACK")
			if (err != nil || got != storedNames[i].result) && (!strings.Contains(change, "CASCADE") || hasStoredName(s, i)) {
				c.Errorf("%s, %s: %q, %v", storedNames[i].create, when, got, err)
			}
		}
	}
	check(s, "after the change")
	for _, name := range []string{"public", "app", "lib"} {
		for _, decoy := range []string{"SCHEMA %s", "TYPE %s.mood AS ENUM ('high', 'low', 'down')", "SEQUENCE %s.ids INCREMENT -1",
			"SEQUENCE %s.base_id_seq INCREMENT -1", "TABLE %s.base (id int PRIMARY KEY)"} {
			_, _ = s.try("CREATE " + fmt.Sprintf(decoy, name)) // unless the name is taken
		}
	}
	check(s, "beside the decoys")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "twin", place, "shop")
	system.do("DROP DATABASE shop")
	check(c.connect("twin"), "in the copy")
	return true
}

func hasStoredName(s *session, i int) bool {
	k := s.catalog().Keyspaces[dbname.Keyspace(s.database, "app")]
	t := k.Tables.Get(fmt.Sprint("t", i))
	v, ok := t.Column("v")
	return ok && (v.Default != "" || t.Constraints.GenerationOf(v) != nil) || t.HasConstraint("v") || len(t.Indexes) > 0 || k.SQLViews[t.Name+"_v"] != ""
}

// Without public on the search path, a text is stored unqualified, as all were in earlier releases.
func TestNewObjectHidesNoStoredName(t *testing.T) {
	t.Parallel()
	c := startPostgres(t)
	c.connect("system").do("CREATE DATABASE shop")
	got := c.connect("shop").do("CREATE SEQUENCE ids", "CREATE SCHEMA app", "SET search_path = app",
		"CREATE TABLE t (v int DEFAULT 2 * nextval('ids'))", "CREATE SEQUENCE ids START 50", "INSERT INTO t DEFAULT VALUES RETURNING v")
	if got != "2" {
		t.Errorf("the default is %s", got)
	}
}

func TestCopyOfASchemaNamesItsOwnObjects(t *testing.T) {
	t.Parallel()
	c, place := startPostgres(t), t.TempDir()
	s := c.connect("system")
	s.do("CREATE SCHEMA app", "CREATE TYPE app.mood AS ENUM ('ok')", "CREATE SEQUENCE app.ids",
		"CREATE TABLE app.t (k int PRIMARY KEY DEFAULT 2 * nextval('app.ids'), s text CHECK (s::app.mood = 'ok'))",
		"CREATE UNIQUE INDEX ON app.t (s) WHERE s::app.mood = 'ok'", "CREATE VIEW app.v AS SELECT nextval('app.ids')")
	c.mustCommand("backup", place)
	s.do("DROP SCHEMA app CASCADE")
	c.mustCommand("restore", "--as", "twin", place)
	if got := s.do("INSERT INTO twin.t (s) VALUES ('ok') RETURNING k; SELECT * FROM twin.v"); got != "2 2" {
		t.Errorf("got %s", got)
	}
}

func TestQuotedNamesAndIdentitiesAreRestored(t *testing.T) {
	t.Parallel()
	const table = `"../a.b, '""% é?"`
	c, place := startPostgres(t), t.TempDir()
	c.connect("system").do("CREATE DATABASE shop LOCALE 'C'")
	c.connect("shop").do(`CREATE TYPE "e.'" AS ENUM ('a')`,
		"CREATE TABLE "+table+` (k int GENERATED ALWAYS AS IDENTITY (INCREMENT -5 MINVALUE -99), "e e" "e.'" UNIQUE)`,
		`CREATE VIEW "z z" AS TABLE `+table, `CREATE VIEW "Z z" AS TABLE "z z"`, "INSERT INTO "+table+" DEFAULT VALUES")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "twin", place, "shop")
	c.mustCommand("restore", "--as", `shop."x.y"`, place, "shop."+table)
	got := c.connect("twin").do("INSERT INTO " + table + ` DEFAULT VALUES; SELECT min(k) FROM "Z z";
		SELECT k FROM shop.public."x.y"; SELECT datcollate FROM pg_database WHERE datname = 'twin'`)
	if got != "-6 -1 C" {
		t.Errorf("got %s", got)
	}
}

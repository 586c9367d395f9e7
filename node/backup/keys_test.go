package backup

import "testing"

func TestRestoreKeepsTheKeysOfADatabase(t *testing.T) {
	t.Parallel()
	c, place := startPostgres(t), t.TempDir()
	c.connect("system").do("CREATE DATABASE app")
	s := c.connect("app")
	s.do("CREATE TABLE words (w text PRIMARY KEY, n int UNIQUE DEFERRABLE)",
		"CREATE TABLE docs (j jsonb PRIMARY KEY, w text REFERENCES words)",
		"CREATE TABLE hashes (h bytea PRIMARY KEY, j jsonb REFERENCES docs)",
		"CREATE TABLE ranks (n int PRIMARY KEY INITIALLY DEFERRED)",
		"INSERT INTO words VALUES ('', 1), ('a', 2); INSERT INTO docs VALUES ('1.0', ''); INSERT INTO hashes VALUES ('', '1')")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "twin", place)
	const query = `SELECT pg_get_constraintdef(oid) FROM pg_constraint ORDER BY conname;
		UPDATE words SET n = 3 - n; INSERT INTO docs VALUES ('1.00', '') ON CONFLICT DO NOTHING;
		SELECT * FROM hashes JOIN docs USING (j) JOIN words USING (w) WHERE h = ''`
	if got, want := c.connect("twin").do(query), s.do(query); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRestoreKeepsOldIndexesWithEqualValues(t *testing.T) {
	t.Parallel()
	c, place := startPostgres(t), t.TempDir()
	c.connect("system").do("CREATE DATABASE app")
	s := c.connect("app")
	s.do("CREATE TABLE t (k int PRIMARY KEY, j jsonb, f float8, g float8)",
		"INSERT INTO t VALUES (1, '[1]', 0, 0), (2, '[1.0]', '-0', '-0')",
		"CREATE UNIQUE INDEX ON t ((j -> 0)) WITH (by_value = false) WHERE k > 0",
		"CREATE UNIQUE INDEX ON t (f) WITH (by_value = false)",
		"ALTER TABLE t ADD UNIQUE NULLS NOT DISTINCT (g) WITH (by_value = false)")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "twin", place)
	const query = "SELECT indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY 1"
	if got, want := c.connect("twin").do(query), s.do(query); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

package backup

import "testing"

func TestCommentsAndExtensionsAreRestored(t *testing.T) {
	t.Parallel()
	c := startPostgres(t)
	c.connect("system").do("CREATE DATABASE shop")
	s, place := c.connect("shop"), c.TempDir()
	s.do("CREATE SCHEMA lib", `CREATE EXTENSION "uuid-ossp" SCHEMA lib`, "CREATE TYPE mood AS ENUM ('low')",
		"CREATE SEQUENCE ids", "CREATE TABLE lib.t (id serial PRIMARY KEY, n int UNIQUE CHECK (n > id))",
		"CREATE VIEW v AS SELECT n FROM lib.t")
	for _, object := range []string{
		"DATABASE shop", "SCHEMA lib", "TYPE mood", "SEQUENCE ids", "SEQUENCE lib.t_id_seq", "INDEX lib.t_n_key",
		"CONSTRAINT t_check ON lib.t", "CONSTRAINT t_pkey ON lib.t", "VIEW v", "COLUMN v.n",
	} {
		s.do("COMMENT ON " + object + " IS 'it''s'")
	}
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "twin", place, "shop")
	got, err := c.connect("twin").try(`SELECT concat_ws(' ', extname, extnamespace::regnamespace::text,
		(SELECT count(*) FROM pg_description WHERE description = 'it''s'), shobj_description(d.oid, 'pg_database'))
		FROM pg_extension, pg_database d WHERE datname = 'twin'`)
	if want := "uuid-ossp lib 9 it's"; got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

package backup

import "testing"

func TestRestoreKeepsTheValuesThatOnlySQLHas(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE DATABASE app",
		`CREATE TABLE app.t (k int PRIMARY KEY, j json DEFAULT '{"z":1,  "a":2}', i interval DEFAULT '1 mon -1 day',
			n inet DEFAULT '::ffff:10.0.0.1', a int[] DEFAULT '{1,NULL}')`,
		"INSERT INTO app.t (k) VALUES (1)")
	c.mustCommand("backup", place)
	c.mustCommand("restore", "--as", "saved", place, "app")
	c.exec("INSERT INTO saved.t (k) VALUES (2)")
	const row = `{"z":1,  "a":2}|1 mon -1 days|::ffff:10.0.0.1|{1,NULL}`
	if got := c.value("SELECT string_agg(concat_ws('|', j, i, n, a), '') FROM saved.t"); string(got) != row+row {
		t.Errorf("got %s, want twice %s", got, row)
	}
}

// Before 0.7.0 a json column was jsonb, and programs may rely on that.
func TestJSONColumnsServeAsJSONB(t *testing.T) {
	t.Parallel()
	c := startPostgres(t)
	c.connect("system").do("CREATE DATABASE app")
	s := c.connect("app")
	answers := func(kind string) string {
		s.do("DROP TABLE IF EXISTS t", "CREATE TABLE t (k int, j "+kind+")", "CREATE UNIQUE INDEX ON t (k, (j -> 0))",
			"INSERT INTO t VALUES (1, '[10]'), (2, '[9]'), (3, '[ 9.0]'), (3, '[9]') ON CONFLICT DO NOTHING")
		return s.do("SELECT (j -> 0)::int, count(*) FROM t GROUP BY j ORDER BY j")
	}
	if got, want := answers("json"), answers("jsonb"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

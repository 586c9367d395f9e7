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

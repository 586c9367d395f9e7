package backup

import "testing"

// CREATE INDEX and CREATE VIEW would refuse these definitions in the order of their names.
func TestRestoreKeepsWhatIndexesAndViewsMatch(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY, nick text)",
		"INSERT INTO ks.t (k, nick) VALUES (1, 'Ann')", "INSERT INTO ks.t (k, nick) VALUES (2, 'ann')",
		"CREATE VIEW ks.exact AS SELECT * FROM ks.t WHERE nick = 'ann'",
		"CREATE INDEX z ON ks.t (nick) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}", "CREATE INDEX a ON ks.t (nick)")
	c.mustCommand("backup", place, "ks")
	if notes := c.mustCommand("restore", "--as", "copy", place).Notes; notes != nil {
		t.Errorf("the notes are %q", notes)
	}
	c.wantRows("copy.t WHERE nick = 'ANN'", 2)
	c.wantRows("copy.exact", 1)
}

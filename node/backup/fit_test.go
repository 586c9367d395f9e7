package backup

import (
	"fmt"
	"strings"
	"testing"
)

func TestMergeFollowsRenamedColumns(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.exec(oneReplica)
	for _, test := range []struct{ changes, want, refusal string }{
		{changes: "RENAME COLUMN a TO x", want: "b=2 k=0 x=1"},
		{changes: "RENAME COLUMN a TO x; ADD a int", want: "b=2 k=0 x=1"},
		{changes: "RENAME COLUMN a TO x; RENAME COLUMN b TO a", want: "a=2 k=0 x=1"},
		{changes: "DROP a; ADD a int", want: "a=1 b=2 k=0"},
		{changes: "DROP a; RENAME COLUMN b TO a", refusal: "lacks the backup's column a"},
		{changes: "RENAME COLUMN a TO x; RENAME COLUMN b TO a; RENAME COLUMN x TO b", refusal: "exchanged its name"},
	} {
		place := t.TempDir()
		c.exec("DROP TABLE IF EXISTS ks.t", "CREATE TABLE ks.t (k int PRIMARY KEY, a int, b int)", "INSERT INTO ks.t (k, a, b) VALUES (0, 1, 2)")
		c.mustCommand("backup", place)
		c.exec("TRUNCATE ks.t")
		for change := range strings.SplitSeq(test.changes, "; ") {
			c.alter("ks.t", change)
		}
		if _, err := c.command("restore", "--merge", place); test.refusal != "" {
			wantError(t, err, test.refusal, "Nothing was written")
		} else if err != nil {
			t.Errorf("after %s: %v", test.changes, err)
		}
		c.wantValues("ks.t", strings.Fields(test.want)...)
	}
}

func TestMergeIntoATableThatWasCreatedWithItsID(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY, a int, b int, c int)", "ALTER TABLE ks.t DROP a",
		"INSERT INTO ks.t (k, b, c) VALUES (0, 1, 2)")
	c.mustCommand("backup", place)
	id := c.catalog().Keyspaces["ks"].Tables.Get("t").ID
	c.exec("DROP TABLE ks.t", fmt.Sprintf("CREATE TABLE ks.t (k int PRIMARY KEY, b int, c int) WITH ID = %x-%x-%x-%x-%x",
		id[:4], id[4:6], id[6:8], id[8:10], id[10:]))
	c.mustCommand("restore", "--merge", place)
	c.wantValues("ks.t", "b=1", "c=2", "k=0")
}

func TestMergeFollowsColumnsThatExchangedTheirNames(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY, a int, b int)", "INSERT INTO ks.t (k, a, b) VALUES (0, 1, 2)")
	c.mustCommand("backup", place)
	for _, names := range []string{"a TO x", "b TO a", "x TO b"} {
		c.alter("ks.t", "RENAME COLUMN "+names)
	}
	c.mustCommand("restore", "--merge", place)
	c.wantValues("ks.t", "a=2", "b=1", "k=0")
}

func TestMergeRebuildsTheIndexOfANumericKey(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA ks", "CREATE TABLE ks.t (k decimal PRIMARY KEY, CONSTRAINT t_pkey UNIQUE (k))", "INSERT INTO ks.t (k) VALUES (1.0)")
	c.mustCommand("backup", place)
	c.exec("TRUNCATE ks.t")
	c.mustCommand("restore", "--merge", place)
	_, err := c.query("INSERT INTO ks.t (k) VALUES (1.00)")
	wantError(t, err, "t_pkey")
}

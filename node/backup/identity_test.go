package backup

import (
	"sync"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
)

// restoreDuring calls a function before the first rows of a table are restored.
func (c *cluster) restoreDuring(place string, o RestoreOptions, table string, f func()) error {
	var once sync.Once
	return c.restoreWatched(Destination{destination.Folder(place)}, o, table, func() error {
		if c.table(table).Options.Restoring() {
			once.Do(f)
		}
		return nil
	})
}

func TestRestoreLeavesAloneATableThatTakesItsName(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY) WITH comment = 'own'", "INSERT INTO ks.t (k) VALUES (1)")
	c.mustCommand("backup", place)
	for keyspace, o := range map[string]RestoreOptions{"ks": {Merge: true}, "copy": {As: "copy"}} {
		name := keyspace + ".t"
		err := c.restoreDuring(place, o, name, func() {
			c.alter(name, "RENAME TO was")
			c.exec("CREATE TABLE " + name + " (k int PRIMARY KEY) WITH comment = 'other'")
		})
		wantError(t, err, "was renamed to "+keyspace+".was")
		if c.wantRows(name, 0); c.table(name).Options.Comment != "other" {
			t.Errorf("the other table is %s", c.table(name).Create(false))
		}
		c.exec("DROP TABLE " + name)
		c.alter(keyspace+".was", "RENAME TO t")
		must(t, c.restoreDuring(place, o, name, func() {}))
		if c.wantRows(name, 1); c.table(name).Options.Comment != "own" {
			t.Errorf("the restored table is %s", c.table(name).Create(false))
		}
	}
}

func TestMergeKeepsACommentThatIsSetMeanwhile(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY) WITH comment = 'old'", "INSERT INTO ks.t (k) VALUES (1)")
	c.mustCommand("backup", place)
	must(t, c.restoreDuring(place, RestoreOptions{Merge: true}, "ks.t", func() { c.exec("ALTER TABLE ks.t WITH comment = 'new'") }))
	if comment := c.table("ks.t").Options.Comment; comment != "new" {
		t.Errorf("the comment is %q", comment)
	}
}

package backup

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func (c *cluster) wantValues(table string, want ...string) {
	c.Helper()
	got := c.values(table)
	for i := range got {
		got[i] = strings.ReplaceAll(strings.ReplaceAll(got[i], `"`, ""), " ", "")
	}
	if !slices.Equal(got, want) {
		c.Errorf("%s has %q, want %q", table, got, want)
	}
}

func (c *cluster) wantBackups(place string, want ...string) {
	c.Helper()
	if got, err := ids(c.Context(), destination.Folder(place)); err != nil || !slices.Equal(got, want) {
		c.Errorf("the backups are %q, want %q: %v", got, want, err)
	}
}

// alter runs ALTER TABLE as a client of SQL, which can rename tables and all columns.
func (c *cluster) alter(table, how string) {
	c.Helper()
	session := &query.Session{Internal: true, Language: query.LanguageSQL}
	params := query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
	_, err := c.node.Engine().Query(c.Context(), session, "ALTER TABLE "+table+" "+how, &params)
	must(c.T, err)
}

func TestKeepCountsTheBackupsOfEachTable(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	backUp := func(names ...string) string {
		return c.mustCommand(slices.Concat([]string{"backup", "--keep", "2", place}, names)...).ID
	}
	c.exec(oneReplica, "CREATE TABLE ks.a (k int PRIMARY KEY)", "CREATE TABLE ks.b (k int PRIMARY KEY)")
	full := backUp()
	backUp("ks.b")
	second, third := backUp("ks.b"), backUp("ks.b")
	c.wantBackups(place, full, second, third)

	// A new table with the name does not replace the renamed one, nor does the only table that is left a dropped one.
	c.alter("ks.a", "RENAME TO old")
	c.exec("CREATE TABLE ks.a (k int PRIMARY KEY)")
	a1, a2 := backUp("ks.a"), backUp("ks.a")
	c.wantBackups(place, full, second, third, a1, a2)
	c.exec("DROP TABLE ks.old", "DROP TABLE ks.a")
	b1, b2 := backUp("ks.b"), backUp("ks.b")
	c.wantBackups(place, full, a1, a2, b1, b2)

	// Backups that would have had the dropped tables do.
	whole := backUp("ks")
	c.wantBackups(place, full, a2, b2, whole)
	c.wantBackups(place, whole, backUp())
}

func TestBackupOfAnOldSnapshotDoesNotReplaceANewerTable(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.a (k int PRIMARY KEY)")
	must(t, c.remote().Call(t.Context(), http.MethodPost, "/v1/snapshots/old/take", nil, nil))
	c.exec("CREATE TABLE ks.b (k int PRIMARY KEY)")
	full := c.mustCommand("backup", place).ID
	c.wantBackups(place, full, c.mustCommand("backup", "--keep", "1", "--snapshot", "old", place).ID)
}

func TestRestoreTakesEachTableFromItsNewestBackup(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TYPE ks.p (x int)", "CREATE TABLE ks.a (k int PRIMARY KEY, u frozen<p>)",
		"CREATE TABLE ks.b (k int PRIMARY KEY)", "CREATE TABLE ks.gone (k int PRIMARY KEY)",
		"INSERT INTO ks.a (k, u) VALUES (1, {x: 5})", "INSERT INTO ks.gone (k) VALUES (3)")
	c.mustCommand("backup", place)
	c.exec("DROP TABLE ks.gone")
	full := c.mustCommand("backup", place).ID
	c.alter("ks.b", "RENAME TO c")
	c.exec("INSERT INTO ks.a (k) VALUES (9)", "INSERT INTO ks.c (k) VALUES (2)",
		"ALTER TYPE ks.p RENAME x TO y", "CREATE VIEW ks.both AS SELECT k FROM a UNION ALL SELECT k FROM c")
	partial := c.mustCommand("backup", place, "ks.c").ID
	c.mustCommand("verify", place)

	c.exec("DROP KEYSPACE ks")
	s := c.mustCommand("restore", place)
	if !slices.Equal(s.Tables, []string{"ks.a", "ks.c"}) || s.ID != partial || len(s.Notes) != 1 || !strings.Contains(s.Notes[0], full) {
		t.Errorf("restored %+v", s)
	}
	c.wantValues("ks.a", "k=1", "uy=5")
	c.wantValues("ks.c", "k=2")
	c.mustCommand("restore", place, "ks.gone")
	c.wantValues("ks.gone", "k=3")
	if s := c.mustCommand("restore", "--id", partial, "--as", "only", place); !slices.Equal(s.Tables, []string{"only.c"}) {
		t.Errorf("one backup restored %q", s.Tables)
	}
	_, err := c.command("restore", place, "ks.never")
	wantError(t, err, "does not contain ks.never, nor does an older one")

	c.exec("CREATE TABLE ks.new (k int PRIMARY KEY)")
	place = t.TempDir()
	c.mustCommand("backup", place)
	c.exec("CREATE TABLE ks.newer (k int PRIMARY KEY)")
	c.mustCommand("backup", place, "ks.new")
	_, err = c.command("restore", "--as", "copy", place, "ks")
	wantError(t, err, "the restore is incomplete", "table ks.newer")
}

// The only backup of the renamed table has it under the name that another table has now.
func TestRestoreOfATableWhoseNameWasReused(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "INSERT INTO ks.t (k) VALUES (1)")
	full := c.mustCommand("backup", place).ID
	c.alter("ks.t", "RENAME TO old")
	c.exec("CREATE TABLE ks.t (n int PRIMARY KEY)", "INSERT INTO ks.t (n) VALUES (2)")
	c.mustCommand("backup", "--keep", "1", place, "ks.t")
	c.mustCommand("verify", place)
	_, err := c.command("restore", place, "ks.old")
	wantError(t, err, "restore ks.t --id "+full+" --as ks.old")
	c.exec("DROP KEYSPACE ks")
	c.mustCommand("restore", place)
	c.wantValues("ks.old", "k=1")
	c.wantValues("ks.t", "n=2")
}

func TestScopeOfAnEarlierReleaseIsInferred(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA x", "CREATE SCHEMA y", "CREATE TABLE x.a (k int)", "CREATE TABLE x.b (k int)", "CREATE TABLE y.a (k int)")
	m, err := load(t.Context(), destination.Folder(place), c.mustCommand("backup", place).ID)
	must(t, err)
	for tables, want := range map[string]string{"x.a x.b y.a": everything, "x.a x.b": "x", "x.b y.a": "x.b y"} {
		m.Scope, m.Tables = nil, strings.Fields(tables)
		if m.index(); strings.Join(m.scope, " ") != want {
			t.Errorf("a backup of %s has the scope %q, want %s", tables, m.scope, want)
		}
	}
}

func TestKeepSparesTheOnlyBackupOfAView(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.a (k int PRIMARY KEY)", "CREATE SCHEMA reports", "CREATE VIEW reports.v AS SELECT k FROM ks.a")
	full := c.mustCommand("backup", place).ID
	c.wantBackups(place, full, c.mustCommand("backup", "--keep", "1", place, "ks").ID)
}

func TestBackupOfAnOldSnapshotDoesNotReplaceNewerRows(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)")
	must(t, c.remote().Call(t.Context(), http.MethodPost, "/v1/snapshots/old/take", nil, nil))
	c.exec("INSERT INTO ks.t (k) VALUES (1)")
	c.mustCommand("backup", place)
	newer := c.mustCommand("backup", place).ID
	old := c.mustCommand("backup", "--keep", "1", "--snapshot", "old", place).ID
	c.wantBackups(place, newer, old)
	c.checkNoted(c.mustCommand("restore", "--as", "copy", place), "pass --id "+old, true)
	c.wantRows("copy.t", 1)
	c.mustCommand("restore", "--as", "before", "--id", old, place)
	c.wantRows("before.t", 0)
}

func TestKeepDoesNotCountABackupThatLostItsFiles(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.a (k int PRIMARY KEY)", "CREATE TABLE ks.b (k int PRIMARY KEY)")
	intact := c.mustCommand("backup", place, "ks.a").ID
	c.exec("INSERT INTO ks.a (k) VALUES (1)")
	broken := c.mustCommand("backup", place, "ks.a").ID
	must(t, os.RemoveAll(destination.Folder(place).Path("files/"+broken)))
	c.wantBackups(place, intact, broken, c.mustCommand("backup", "--keep", "1", place, "ks.b").ID)
}

func TestRepeatedDatabaseFlagsAddUp(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	for _, name := range []string{"a", "b", "c"} {
		c.exec("CREATE DATABASE "+name, "CREATE TABLE "+name+".t (k int PRIMARY KEY)")
	}
	for _, args := range [][]string{{"backup", place}, {"backup", place, "t"}, {"restore", "--merge", place}} {
		s := c.mustCommand(slices.Insert(args, 1, "-d", "a", "-d", "b")...)
		if !slices.Equal(s.Tables, []string{"a.t", "b.t"}) {
			t.Errorf("%s has the tables %q", args, s.Tables)
		}
	}
}

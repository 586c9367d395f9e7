package backup

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestBackupOfAnInterruptedRestoreReplacesNothing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	for _, mistake := range []string{"TRUNCATE ks.t", "DROP TABLE ks.t", "DROP KEYSPACE ks"} {
		t.Run(mistake, func(t *testing.T) {
			c, place := startCluster(t), t.TempDir()
			c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "INSERT INTO ks.t (k) VALUES (1)",
				"CREATE TABLE ks.other (k int PRIMARY KEY)")
			complete := c.mustCommand("backup", place).ID
			c.exec(mistake)
			o := RestoreOptions{ReadOptions: ReadOptions{Tables: []string{"ks.t"}}, Merge: true}
			wantError(t, c.cutOff(Destination{destination.Folder(place)}, o, "ks.t"), "cut off")
			c.exec("INSERT INTO ks.t (k) VALUES (2)")
			c.mustCommand("backup", "--keep", "1", place)
			half := c.mustCommand("backup", "--keep", "1", place)
			c.wantBackups(place, complete, half.ID)
			if !strings.HasSuffix(half.String(), "incomplete: ks.t") {
				t.Errorf("the backup is listed as %s", half)
			}
			_, err := c.command("verify", "--id", half.ID, place, "ks.t")
			wantError(t, err, "any rows of ks.t", complete)

			s, err := c.command("restore", "--as", "copy", place)
			wantError(t, err, "nodedb restore DESTINATION ks.t --id "+half.ID+" --merge --as copy.t")
			if len(s.Missing) != 1 || !slices.Equal(s.Tables, []string{"copy.other", "copy.t"}) {
				t.Errorf("restored %q, without %q", s.Tables, s.Missing)
			}
			c.wantValues("copy.t", "k=1")
			_, err = c.command("restore", "--id", half.ID, "--merge", "--as", "copy.t", place, "ks.t")
			wantError(t, err, "any rows of copy.t")
			c.wantRows("copy.t", 2)

			c.mustCommand("restore", "--merge", place, "ks.t")
			c.wantRows("ks.t", 2)
			c.wantBackups(place, c.mustCommand("backup", "--keep", "1", place).ID)
		})
	}
}

func TestKeepSparesTheSourceOfAnUnfinishedRestore(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "INSERT INTO ks.t (k) VALUES (1)")
	source := c.mustCommand("backup", place).ID
	wantError(t, c.cutOff(Destination{destination.Folder(place)}, RestoreOptions{As: "copy"}, "copy.t"), "cut off")
	c.wantBackups(place, source, c.mustCommand("backup", "--keep", "1", place, "ks").ID)

	// One node takes its snapshot before the restore ends, and another after.
	take := func() snapshot.Snapshot {
		return snapshot.Snapshot{State: c.node.MetadataState().Append(nil), Tables: []string{"copy.t"}}
	}
	early := take()
	c.mustCommand("restore", "--id", source, "--as", "copy", place)
	if err := new(manifest).gather([]snapshot.Snapshot{take(), early}); !errors.Is(err, errRestoreEnded) {
		t.Errorf("snapshots around the end of a restore: %v", err)
	}
}

func TestKeyspaceThatAnInterruptedRestoreLeftEmptyComesFromItsSource(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "INSERT INTO ks.t (k) VALUES (1)",
		"CREATE SCHEMA later", "CREATE TABLE later.t (k int PRIMARY KEY)", "INSERT INTO later.t (k) VALUES (1)")
	c.mustCommand("backup", place)
	c.exec("DROP TABLE ks.t", "DROP TABLE later.t")
	first := RestoreOptions{ReadOptions: ReadOptions{Tables: []string{"ks"}}}
	wantError(t, c.cutOff(Destination{destination.Folder(place)}, first, "ks.t"), "cut off")
	c.mustCommand("backup", place)
	c.mustCommand("restore", place, "later")
	c.wantRows("later.t", 1)
}

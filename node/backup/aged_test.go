package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func (c *cluster) checkNoted(s Summary, text string, want bool) {
	c.Helper()
	if strings.Contains(strings.Join(s.Notes, "\n"), text) != want {
		c.Errorf("want a note with %q: %t. The notes are %q", text, want, s.Notes)
	}
}

func TestALogExistsAtTheTimeOfItsLastRun(t *testing.T) {
	table := &schema.Table{Log: &schema.ChangeLog{Storage: 1}}
	a := archive{runs: []*run{{Time: 100, Segments: []segment{{Log: logID(table), Deleted: 50}}}}} // by a slow clock
	if a.deletedBy(table, 100) || !a.deletedBy(table, 101) {
		t.Error("the log does not end with its last run")
	}
}

func TestMergeAsksBeforeItBringsBackDeletedRows(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t, func(c *config.Config) { must(t, c.Set("purge_interval", "100ms")) }), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "INSERT INTO ks.t (k) VALUES (1)")
	c.mustCommand("backup", place)
	c.exec("DELETE FROM ks.t WHERE k = 1")
	c.checkNoted(c.mustCommand("restore", "--merge", place), "bring back deleted rows", false)
	c.exec("ALTER TABLE ks.t WITH gc_grace_seconds = 0")
	c.await("a purge", func() bool { return c.node.MetadataState().Horizons.Of(c.table("ks.t").Storage).LastPurged() > 0 })
	_, err := c.command("restore", "--merge", place)
	wantError(t, err, "nothing was written")
	c.wantRows("ks.t", 0)
	c.checkNoted(c.mustCommand("restore", "--merge", "--yes", place), "bring back deleted rows of ks.t", true)
}

func TestRestoreLeavesOutRevokedAccessKeys(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)",
		"CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'first' AND OPTIONS = {'add_access_keys': '5,6'}")
	restore := []string{"restore", "--roles", "--merge", "--id", c.mustCommand("backup", place).ID, place}
	c.checkNoted(c.mustCommand(restore...), "can log in again", false)
	for _, step := range []struct {
		change string
		want   []int64
	}{{"OPTIONS = {'revoke_access_keys': '0,5'}", []int64{6}}, {"PASSWORD = 'second'", nil}} {
		c.exec("ALTER ROLE app WITH " + step.change)
		c.mustCommand("backup", place)
		c.exec("DROP ROLE app")
		c.checkNoted(c.mustCommand(restore...), "can log in again", true)
		if role, _ := c.catalog().Roles.Role("app"); !slices.Equal(role.AccessKeys(), step.want) {
			t.Errorf("after %s, the restored role has the keys %v", step.change, role.AccessKeys())
		}
	}
}

func TestRestoreSeesARevocationWithoutASchemaChange(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'first'")
	must(t, c.remote().Call(t.Context(), "POST", "/v1/snapshots/early/take", nil, nil))
	c.mustCommand("backup", place)
	c.exec("DROP ROLE app", "CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'second' AND OPTIONS = {'add_access_keys': '5,6'}")
	id := c.mustCommand("backup", place).ID
	c.exec("ALTER ROLE app WITH OPTIONS = {'revoke_access_keys': '5'}")
	c.mustCommand("backup", place)
	c.mustCommand("backup", "--snapshot", "early", place) // it lacks key 6, which is newer
	c.exec("DROP ROLE app")
	c.mustCommand("restore", "--roles", "--merge", "--id", id, place)
	if role, _ := c.catalog().Roles.Role("app"); !slices.Equal(role.AccessKeys(), []int64{0, 6}) {
		t.Errorf("the restored role has the keys %v", role.AccessKeys())
	}
}

func TestRestoreNamesTheGrantsThatItGivesBack(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "CREATE ROLE app", "CREATE ROLE boss WITH SUPERUSER = true",
		"GRANT boss TO app", "GRANT SELECT, MODIFY ON ks.t TO app")
	c.mustCommand("backup", place)
	c.checkNoted(c.mustCommand("restore", "--roles", "--merge", place), "got back", false)
	c.exec("REVOKE boss FROM app", "REVOKE MODIFY ON ks.t FROM app")
	c.checkNoted(c.mustCommand("restore", "--roles", "--merge", place), "app got back MODIFY on data/ks/t, the role boss.", true)
}

func TestACopyOfAnItemTableHasNoTTL(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(strings.Replace(oneReplica, " ks ", " dynamo ", 1),
		`CREATE TABLE dynamo.items (pk text PRIMARY KEY, item json) WITH transactional_mode = 'mixed_reads' AND `+
			`dynamodb = '{"version": 1, "key": [{"name": "p", "type": "S"}], "ttl": "until"}'`)
	c.mustCommand("backup", place)
	c.exec("DROP TABLE dynamo.items")
	c.checkNoted(c.mustCommand("restore", place), "deletes the restored items", true)
	c.checkNoted(c.mustCommand("restore", "--as", "dynamo.saved", place, "dynamo.items"), "is disabled", true)
	for table, want := range map[string]bool{"dynamo.items": true, "dynamo.saved": false} {
		if option := c.table(table).Options.Option(schema.OptionDynamoDB); strings.Contains(option, "until") != want {
			t.Errorf("%s has the option %s", table, option)
		}
	}
}

func TestRestoreSaysWhenPointsExpire(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	const create = "CREATE TABLE ks.%s (host text, at timestamp, v int, PRIMARY KEY (host, at)) WITH series = {'keep': '%dd'}"
	c.exec(oneReplica, fmt.Sprintf(create, "cpu", 30), fmt.Sprintf(create, "shorter", 7), fmt.Sprintf(create, "longer", 60),
		"INSERT INTO ks.cpu (host, at, v) VALUES ('a', currentTimestamp() - 20d, 1)")
	c.mustCommand("backup", place)
	for table, want := range map[string]bool{"ks.shorter": true, "ks.longer": false} {
		c.checkNoted(c.mustCommand("restore", "--merge", "--as", table, place, "ks.cpu"), "a longer 'keep'", want)
	}
	c.wantRows("ks.longer", 1)
}

func TestATableRestoredAloneRepeatsNoSerialNumber(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA app", "CREATE TABLE app.t (id bigserial PRIMARY KEY, v int)", "SELECT setval('app.t_id_seq', 500)")
	c.mustCommand("backup", place, "app.t")
	c.exec("DROP SCHEMA app CASCADE")
	c.checkNoted(c.mustCommand("restore", place), "may repeat", false)
	c.exec("INSERT INTO app.t (v) VALUES (1)")
	if id := c.number("SELECT id FROM app.t"); id != 501 {
		t.Errorf("the table goes on with %d", id)
	}
}

func TestBackupOfASnapshotWarnsOfBuckets(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	c.createBucket()
	must(t, c.remote().Call(t.Context(), "POST", "/v1/snapshots/mine/take", nil, nil))
	c.checkNoted(c.mustCommand("backup", "--snapshot", "mine", t.TempDir()), "may lack data", true)
	c.checkNoted(c.mustCommand("backup", t.TempDir()), "may lack data", false)
}

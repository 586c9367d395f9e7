package backup

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/consumer"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestRestoreToATimeWithTablesWithoutALog(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	d := Destination{destination.Folder(place)}
	c.exec("CREATE SCHEMA app", "CREATE TABLE app.t (id serial PRIMARY KEY, v text) WITH (cdc = true)", "INSERT INTO app.t (v) VALUES ('a')")
	c.mustCommand("backup", place)
	positions := consumer.TableStore{Nodes: consumer.NewNodes(c.remote()), Keyspace: "app", Table: "t", Name: "audit"}
	_, err := positions.Load(t.Context()) // creates a table that the backup lacks
	must(t, err)
	c.exec("INSERT INTO app.t (id, v) VALUES (40, 'b')")
	c.archive(d)
	c.mustCommand("restore", "--to", "latest", "--as", "first", place, "app")
	c.exec("INSERT INTO first.t (v) VALUES ('c')")
	c.wantValues("first.t", "id=1", "id=40", "id=41", "v=a", "v=b", "v=c")

	c.exec("DROP SCHEMA first CASCADE", "CREATE TABLE app.plain (k int PRIMARY KEY)", "INSERT INTO app.plain (k) VALUES (1)")
	c.mustCommand("backup", place)
	c.exec("INSERT INTO app.plain (k) VALUES (2)", "DELETE FROM app.t WHERE id = 1")
	c.archive(d)
	_, err = c.command("restore", "--to", "latest", "--as", "second", place)
	wantError(t, err, "had no change log: app.plain.", "--unlogged-from-backup")
	s := c.mustCommand("restore", "--to", "latest", "--unlogged-from-backup", "--as", "second", place)
	if !slices.Contains(s.Tables, "second."+consumer.PositionsTable) {
		t.Errorf("restored %q", s.Tables)
	}
	c.wantValues("second.plain", "k=1")
	c.wantValues("second.t", "id=40", "v=b")

	// The newest backup has one table, and is no reason to report success without the others.
	c.exec("DROP SCHEMA second CASCADE")
	c.mustCommand("backup", place, "app.t")
	_, err = c.command("restore", "--to", "latest", "--as", "third", place)
	wantError(t, err, "the restore is incomplete", "table app.plain")
	c.exec("DROP SCHEMA third CASCADE")
	c.mustCommand("restore", "--to", "latest", "--unlogged-from-backup", "--as", "fourth", place)
	c.wantValues("fourth.plain", "k=1")
}

func TestRestoreToATimeRewindsNoSequence(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE SCHEMA app", "CREATE SEQUENCE app.down INCREMENT -1", "SELECT nextval('app.down')",
		"CREATE TABLE app.t (id serial PRIMARY KEY) WITH (cdc = true)")
	c.mustCommand("backup", place)
	c.exec("CREATE SEQUENCE app.later", "SELECT setval('app.down', -500), setval('app.later', 600), setval('app.t_id_seq', 700)")
	c.archive(Destination{destination.Folder(place)})
	c.mustCommand("restore", "--to", "latest", "--as", "past", place)
	for name, want := range map[string]int64{"down": -501, "later": 601, "t_id_seq": 701} {
		if got := c.number("SELECT nextval('past." + name + "')"); got != want {
			t.Errorf("%s goes on with %d, want %d", name, got, want)
		}
	}
}

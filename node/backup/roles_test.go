package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestGrantsFollowTheirTablesToTheRestoredTime(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
	const renamed, dropped = "CREATE TABLE ks.renamed (k int PRIMARY KEY)" + withLog, "CREATE TABLE ks.dropped (k int PRIMARY KEY)" + withLog
	c.exec(oneReplica, renamed, dropped, "CREATE ROLE few", "GRANT SELECT ON ks.renamed TO few", "GRANT SELECT ON ks.dropped TO few")
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	c.alter("ks.renamed", "RENAME TO was")
	c.exec("DROP TABLE ks.dropped", renamed, dropped)
	between := nowText()
	c.archive(d)
	c.exec("DROP KEYSPACE ks", "DROP ROLE few")
	s, _, err := d.Restore(t.Context(), c.remote(), RestoreOptions{To: between, Roles: true})
	must(t, err)
	role, _ := c.catalog().Roles.Role("few")
	if got := slices.Sorted(maps.Keys(role.Granted)); !slices.Equal(got, []string{"data/ks/was"}) {
		t.Errorf("the role has permissions on %q", got)
	}
	if !strings.Contains(strings.Join(s.Notes, ""), "Skipped: GRANT SELECT ON TABLE ks.dropped") {
		t.Errorf("the notes are %q", s.Notes)
	}
}

func TestOwnersAndPrivilegesAreRestored(t *testing.T) {
	t.Parallel()
	c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
	c.exec("CREATE ROLE ann", "CREATE ROLE bob", "CREATE DATABASE db OWNER ann",
		"CREATE KEYSPACE db__s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} "+
			"AND database = {'name': 'db', 'schema': 's'}",
		"CREATE TABLE db__s.t (id serial PRIMARY KEY)", "CREATE SEQUENCE db.q", "CREATE TYPE db.e AS ENUM ('a')",
		"CREATE VIEW db.v AS SELECT 1 AS a", "CREATE TABLE db.old (id int PRIMARY KEY)", "GRANT ALL ON db.old TO bob",
		"ALTER SCHEMA db__s OWNER TO bob", "ALTER TABLE db__s.t OWNER TO ann", "ALTER VIEW db.v OWNER TO bob",
		"ALTER TYPE db.e OWNER TO ann", "ALTER SEQUENCE db.q OWNER TO bob", "REVOKE UNMASK ON db__s.t FROM ann",
		"REVOKE DELETE ON db__s.t FROM ann", "GRANT SELECT, INSERT ON db__s.t TO bob, PUBLIC",
		"GRANT SELECT ON db.v TO ann",
		`CREATE TABLE db."*" (id serial)`, `GRANT SELECT, MODIFY ON db."*" TO bob`, `CREATE TABLE db."old/%2F" (id serial)`,
		`ALTER TABLE db."old/%2F" OWNER TO ann`, `CREATE TYPE db."@/" AS ENUM ('a')`, `ALTER TYPE db."@/" OWNER TO bob`,
		"GRANT USAGE ON SEQUENCE db__s.t_id_seq, db.q TO PUBLIC", "REVOKE USAGE ON SCHEMA db__s FROM PUBLIC",
		"REVOKE CONNECT ON DATABASE db FROM PUBLIC", "GRANT CREATE, CONNECT ON DATABASE db TO bob",
		"CREATE SERVICE LEVEL 'L' WITH shares = 5 AND timeout = 1m AND workload_type = 'batch' AND allow_scans = false",
		"CREATE SERVICE LEVEL unused", "ATTACH SERVICE LEVEL 'L' TO bob")
	grants := func() (all []string) {
		roles := c.catalog().Roles
		for _, name := range roles.Names() {
			role, _ := roles.Role(name)
			for _, on := range slices.Sorted(maps.Keys(role.Granted)) {
				all = append(all, fmt.Sprintln(name, on, role.Granted[on].Names(),
					roles.GrantedTo(schema.PublicRole, on).Names()))
			}
		}
		return append(all, fmt.Sprint(roles.ServiceLevels(), *roles.EffectiveLevel("bob")))
	}
	want := grants()
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	c.exec("DROP DATABASE db", "DROP ROLE ann", "DROP ROLE bob", "DROP SERVICE LEVEL 'L'", "DROP SERVICE LEVEL unused")
	s, _, err := d.Restore(t.Context(), c.remote(), RestoreOptions{Roles: true})
	must(t, err)
	if got := grants(); !slices.Equal(got, want) {
		t.Errorf("got %s, want %s. The notes are %q", got, want, s.Notes)
	}
}

func TestOwnersAndPrivilegesOfTheRestoredTime(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startPostgres(t), t.TempDir()
	system, d := c.connect("system"), Destination{destination.Folder(place)}
	system.do("CREATE ROLE ann", "CREATE ROLE bob", "CREATE DATABASE db WITH point_in_time_recovery = on")
	s := c.connect("db")
	s.do("CREATE TABLE t (k int PRIMARY KEY, secret int)", "CREATE VIEW v AS SELECT k FROM t",
		"GRANT SELECT, INSERT ON t, v TO bob", "REVOKE CONNECT ON DATABASE db FROM PUBLIC")
	c.mustCommand("backup", place)
	s.do("REVOKE SELECT ON t FROM bob", "DROP VIEW v", "CREATE VIEW v AS SELECT secret FROM t",
		"CREATE SCHEMA s AUTHORIZATION ann", "CREATE TABLE s.later (k serial PRIMARY KEY)",
		"ALTER TABLE s.later OWNER TO ann", "GRANT SELECT ON s.later TO bob")
	between := nowText()
	c.archive(d)
	grants := func() string {
		ann, _ := c.catalog().Roles.Role("ann")
		bob, _ := c.catalog().Roles.Role("bob")
		return fmt.Sprint(ann.Granted, bob.Granted)
	}
	want := grants()
	for _, at := range []string{"latest", between} {
		system.do("DROP DATABASE db")
		summary, _, err := d.Restore(t.Context(), c.remote(), RestoreOptions{To: at, Roles: true})
		must(t, err)
		warned := strings.Contains(strings.Join(summary.Notes, ""), "Check the owners")
		if got := grants(); got != want || warned != (at == between) {
			t.Errorf("%s: got %s, want %s. The notes are %q", at, got, want, summary.Notes)
		}
	}
	_, err := c.restoreTo(d, "latest", "past", "db")
	must(t, err)
	bob := c.catalog().Roles.Access("bob")
	if bob.MayConnect("past") || bob.Holds(schema.MayUse, schema.SchemaResource("past__s")) {
		t.Error("the copy is open to PUBLIC")
	}
}

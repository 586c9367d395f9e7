package backup

import (
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// One archive run covers the times between all migrations. A time at which one was committing is refused.
func TestRestoreToEachMomentOfMigrations(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startPostgres(t), t.TempDir()
	system, d := c.connect("system"), Destination{destination.Folder(place)}
	system.do("CREATE DATABASE shop WITH point_in_time_recovery = on")
	s := c.connect("shop")
	s.do("CREATE TABLE first (k int PRIMARY KEY)")
	c.mustCommand("backup", place)
	const read = "SELECT to_json(t) FROM app.t ORDER BY id"
	moments := map[string]string{}
	for _, migration := range []string{
		"CREATE SCHEMA app; CREATE TABLE app.t (id serial PRIMARY KEY, a int); CREATE INDEX ON app.t (id); INSERT INTO app.t (a) VALUES (1)",
		"ALTER TABLE app.t ADD b int DEFAULT 5; ALTER TABLE app.t ALTER a TYPE text USING a + b",
		"UPDATE app.t SET b = 7; ALTER TABLE app.t DROP a; ALTER TABLE app.t RENAME b TO a",
		"TRUNCATE app.t; INSERT INTO app.t (a) VALUES (8)",
	} {
		rows := s.do("BEGIN; "+migration+"; COMMIT", read)
		moments[nowText()] = rows
	}
	committing := 0
	for _, revision := range c.catalog().RecoveryOf("shop").Revisions {
		if revision.Committing {
			moments[timeText(revision.Until-1)] = ""
			committing++
		}
	}
	if committing < 2 {
		t.Fatalf("%d transactions have committed in steps", committing)
	}
	s.do("DROP SCHEMA app CASCADE")
	c.archive(d)
	for at, want := range moments {
		summary, err := c.restoreTo(d, at, "past", "shop")
		if want == "" {
			wantError(t, err, "was committing then")
			continue
		}
		must(t, err)
		if got := c.connect("past").do(read); got != want || len(summary.Missing) > 0 || c.catalog().RecoveryOf("past") == nil {
			t.Errorf("restored %s, want %s with recovery: %+v", got, want, summary)
		}
		system.do("DROP DATABASE past")
	}
}

func TestRecoverySharesLogsWithCDC(t *testing.T) {
	t.Parallel()
	c := startPostgres(t)
	c.connect("system").do("CREATE DATABASE shop")
	s := c.connect("shop")
	log := func(table string) string { return logID(c.catalog().Keyspaces["shop"].Tables.Get(table)) }
	s.do("CREATE TABLE fed (k int PRIMARY KEY) WITH (cdc = true)", "CREATE TABLE t (k int PRIMARY KEY)",
		"ALTER DATABASE shop SET point_in_time_recovery TO true")
	before, fed := log("t"), log("fed")
	if s.do("ALTER TABLE t SET (cdc = true)", "ALTER TABLE t SET (cdc = false)"); before == "" || log("t") != before {
		t.Errorf("the log %q has become %q", before, log("t"))
	}
	_, err := s.try("ALTER TABLE fed ALTER k TYPE bigint")
	wantError(t, err, "set cdc = false")
	_, err = s.try("ALTER DATABASE shop SET point_in_time_recovery = maybe")
	wantError(t, err, "must be on or off")
	if s.do("ALTER DATABASE shop RESET point_in_time_recovery"); log("t") != "" || log("fed") != fed {
		t.Errorf("without recovery, the logs are %q and %q", log("t"), log("fed"))
	}
}

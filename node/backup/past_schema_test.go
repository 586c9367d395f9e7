package backup

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// All changes of the schema are between two runs of the archive, so their order around the time is not known.
func TestRestoreBetweenSchemaChanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
	c.exec("CREATE SCHEMA ks", "CREATE TABLE ks.users (k int PRIMARY KEY, email text)"+withLog+" AND transactional_mode = 'full'",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v text, w int)"+withLog, "CREATE INDEX by_w ON ks.t (w)",
		"INSERT INTO ks.t (k, v) VALUES (1, 'ten')")
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	c.exec("INSERT INTO ks.users (k, email) VALUES (1, 'a')", "INSERT INTO ks.users (k, email) VALUES (2, 'a')",
		"ALTER TABLE ks.t ADD n int", "ALTER TABLE ks.t DROP v", "ALTER TABLE ks.t RENAME n TO v",
		"UPDATE ks.t SET v = 10 WHERE k = 1", "ALTER TABLE ks.t ADD brief int")
	at, users, values := nowText(), c.values("ks.users"), c.values("ks.t")
	c.exec("DELETE FROM ks.users WHERE k = 2", "CREATE UNIQUE INDEX ON ks.users (email)", "ALTER TABLE ks.t DROP brief", "DROP INDEX ks.by_w")
	c.archive(d)

	s, err := c.restoreTo(d, at, "past")
	must(t, err)
	if got := c.values("past.users"); !slices.Equal(got, users) {
		t.Errorf("the users are %q, want %q", got, users)
	}
	got := c.values("past.t")
	if len(got) != len(values)+1 || slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(got, v) }) {
		t.Errorf("the values are %q, want %q and that of the dropped column", got, values)
	}
	notes := strings.Join(s.Notes, "\n")
	for _, want := range []string{"A unique index is left out", "restored as v_dropped", "was added and dropped", "Index by_w was dropped"} {
		if !strings.Contains(notes, want) {
			t.Errorf("the notes lack %q:\n%s", want, notes)
		}
	}
}

func TestReplayIntoATableWithoutTheMissingValue(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
	c.exec("CREATE SCHEMA ks", "CREATE TABLE ks.t (k int PRIMARY KEY, v int)", "INSERT INTO ks.t (k) VALUES (1)",
		"INSERT INTO ks.t (k) VALUES (2)", "ALTER TABLE ks.t ADD COLUMN d int DEFAULT 7", "ALTER TABLE ks.t"+withLog,
		"UPDATE ks.t USING TIMESTAMP 5 SET d = 1 WHERE k = 2")
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	c.exec("UPDATE ks.t USING TTL 1000 SET v = 1 WHERE k IN (1, 2, 3)")
	at, want := nowText(), c.values("ks.t")
	for _, mode := range []string{"full", "off"} {
		c.exec("ALTER TABLE ks.t WITH transactional_mode = '" + mode + "'")
		c.archive(d)
		_, err = c.restoreTo(d, at, "past_"+mode, "ks")
		must(t, err)
		if got := c.values("past_" + mode + ".t"); !slices.Equal(got, want) {
			t.Errorf("before %s, the values are %q, want %q", mode, got, want)
		}
		at = nowText()
	}
}

func TestRenamedTableIsNotTakenForAnother(t *testing.T) {
	old := &schema.Table{Keyspace: "ks", Name: "t", ID: [16]byte{1}}
	copied := &schema.Table{Keyspace: "ks", Name: "t_new", ID: [16]byte{2}}
	renamed := &schema.Table{Keyspace: "ks", Name: "t", ID: copied.ID}
	at := func(time int64, tables ...*schema.Table) schemaAt {
		k := &schema.Keyspace{Name: "ks"}
		for _, t := range tables {
			k.Tables = k.Tables.With(t)
		}
		return schemaAt{time: time, catalog: &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{"ks": k}}}
	}
	l := &timeline{archive: &archive{}, schemas: []schemaAt{at(1, old, copied), at(3, renamed)}}
	wantError(t, l.whyNot(2, []*schema.Table{renamed}, nil, []string{"ks.t"}, nil), "another table had that name before")
	l.schemas[0] = at(1, copied)
	wantError(t, l.whyNot(2, []*schema.Table{renamed}, nil, []string{"ks.t_new"}, nil), "Name it ks.t,")
}

package backup

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	oneReplica = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
	withLog    = " WITH cdc = {'enabled': true, 'streams': 2}"
)

func (c *cluster) remote() remote.Node {
	client := &http.Client{Transport: &http.Transport{}}
	c.Cleanup(client.CloseIdleConnections)
	return remote.New(c.node.Endpoints().HTTP, 0, credentials.Me{}, client)
}

func (c *cluster) archive(d Destination) LogSummary {
	c.Helper()
	s, err := d.ArchiveLogs(c.Context(), c.remote(), TakeOptions{})
	must(c.T, err)
	return s
}

func (c *cluster) restoreTo(d Destination, to, as string, tables ...string) (Summary, error) {
	s, _, err := d.Restore(c.Context(), c.remote(), RestoreOptions{ReadOptions: ReadOptions{Tables: tables}, To: to, As: as})
	return s, err
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("the error is %v, want one with %q", err, text)
		}
	}
}

func nowText() string { return time.Now().UTC().Format(time.RFC3339Nano) }

// The destination is encrypted and on S3. Each moment is restored after the table has been dropped.
func TestRestoreToEachMoment(t *testing.T) {
	t.Parallel()
	c, keyFile := startCluster(t), filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(keyFile, []byte(strings.Repeat("5a", 32)), 0o600))
	_, bucket := newMockS3(t)
	d, err := Destination{bucket}.Encrypted(keyFile)
	must(t, err)
	c.exec(oneReplica, "CREATE TYPE ks.point (x int)", "CREATE TABLE ks.plain (k int PRIMARY KEY)",
		"CREATE TABLE ks.t (p int, c int, s int STATIC, v text, m map<int, int>, at frozen<point>, PRIMARY KEY (p, c))",
		"INSERT INTO ks.t (p, c, s, v, m, at) VALUES (1, 1, 1, 'before the log', {1: 1}, {x: 1})", "ALTER TABLE ks.t"+withLog)
	early := nowText()
	_, err = d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)

	var times []string
	var states [][]string
	for _, step := range [][]string{
		{"INSERT INTO ks.t (p, c, v) VALUES (1, 2, 'a')", "UPDATE ks.t SET m[2] = 2, s = 2 WHERE p = 1 AND c = 1"},
		{"ALTER TABLE ks.t ADD n int", "UPDATE ks.t SET n = 7 WHERE p = 2 AND c = 1 IF v = null", "DELETE FROM ks.t WHERE p = 1 AND c > 1"},
		{"ALTER TABLE ks.t DROP (v, at)", "DROP TYPE ks.point", "ALTER TABLE ks.t ADD v int", "UPDATE ks.t SET v = 5 WHERE p = 1 AND c = 1"},
		{"TRUNCATE ks.t", "INSERT INTO ks.t (p, c, v) VALUES (3, 3, 3)", "CREATE TABLE ks.new (k int PRIMARY KEY)" + withLog, "INSERT INTO ks.new (k) VALUES (1)"},
	} {
		c.exec(step...)
		times, states = append(times, nowText()), append(states, c.values("ks.t"))
	}
	c.archive(d)
	c.exec("DROP TABLE ks.t")
	c.archive(d)

	for i, at := range times {
		name := fmt.Sprint("at", i)
		s, err := c.restoreTo(d, at, name, "ks.t")
		must(t, err)
		if got := c.values(name + ".t"); !slices.Equal(got, states[i]) || s.Replayed == 0 {
			t.Errorf("after step %d, %d writes led to\n%q, want\n%q", i, s.Replayed, got, states[i])
		}
	}
	_, err = c.restoreTo(d, "latest", "latest", "ks.t", "ks.new")
	must(t, err)
	if got := c.values("latest.t"); !slices.Equal(got, states[3]) || len(c.values("latest.new")) != 1 {
		t.Errorf("the latest rows are %q", got)
	}

	listed, err := d.List(t.Context())
	must(t, err)
	if p := listed[0].Times["ks.new"]; !p.From.After(listed[0].Times["ks.t"].From) {
		t.Errorf("a table that was created after the backup is listed with the times %v", p)
	}

	end := " to " + listed[0].Times["ks.t"].To.Format(time.RFC3339Nano)
	_, err = c.restoreTo(d, early, "no", "ks.t")
	wantError(t, err, "Nothing was written", "the possible times are", end)
	_, err = c.restoreTo(d, nowText(), "no", "ks.t")
	wantError(t, err, "ks.t did not exist then", end, "--log-only")
	_, err = c.restoreTo(d, times[0], "no")
	wantError(t, err, "had no change log: ks.plain.")
	_, err = c.restoreTo(d, times[0], "no", "ks.new")
	wantError(t, err, "ks.new did not exist then")
	_, err = c.restoreTo(d, "yesterday", "no")
	wantError(t, err, "--to: expected a time")
	if c.catalog().Keyspaces["no"] != nil {
		t.Error("a refused restore made its keyspace")
	}
}

func TestDamagedArchiveIsRefused(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	d := Destination{destination.Folder(place)}
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)"+withLog)
	c.mustCommand("backup", place)
	var ids []string
	for k := range 2 {
		c.exec(fmt.Sprintf("INSERT INTO ks.t (k) VALUES (%d)", k))
		ids = append(ids, runID(c.archive(d).Time.UnixMicro()))
	}
	if times := c.mustCommand("verify", place).Times; runID(times["ks.t"].To.UnixMicro()) != ids[1] {
		t.Errorf("backup verify found the times %v, want them to end at %s", times, ids[1])
	}
	files, _ := filepath.Glob(filepath.Join(place, "logs", ids[0]+"-*"))
	whole, err := os.ReadFile(files[0])
	must(t, err)
	must(t, os.WriteFile(files[0], append(whole, 0), 0o600))
	_, err = c.restoreTo(d, "latest", "no")
	wantError(t, err, "is damaged", "Nothing was written")
	_, err = c.command("verify", place)
	wantError(t, err, "is damaged")
	must(t, os.Remove(filepath.Join(place, runName(ids[0]))))
	_, err = c.restoreTo(d, "latest", "no")
	wantError(t, err, "the possible times are")

	// A new backup begins anew, and --keep deletes the runs before it.
	c.mustCommand("backup", "--keep", "1", place)
	if left, _ := filepath.Glob(filepath.Join(place, "logs", "*")); len(left) != 1 {
		t.Errorf("after --keep 1 the archive has %q", left)
	}
	c.mustCommand("restore", "--to", "latest", "--as", "again", place)
	if got := c.values("again.t"); len(got) != 2 {
		t.Errorf("restored %q", got)
	}
}

// The archive ends with batches that the cluster lacks, as after a node was started from an older disk.
func TestBackupStartsAnArchiveAgainThatTheLogDoesNotContinue(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	d := Destination{destination.Folder(place)}
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)"+withLog, "INSERT INTO ks.t (k) VALUES (1)")
	first := c.mustCommand("backup", place).ID
	last, err := loadRun(t.Context(), d.store, runID(c.archive(d).Time.UnixMicro()))
	must(t, err)
	for i := range last.Segments[0].heads {
		last.Segments[0].heads[i].Hash[0]++
	}
	last.Segments[0].heads[0].Last.Time = last.Time + time.Second.Microseconds() // the clock has gone back too
	last.Segments[0].Heads = headTexts(last.Segments[0].heads)
	must(t, putChecked(t.Context(), d.store, runName(runID(last.Time)), last))
	_, err = d.ArchiveLogs(t.Context(), c.remote(), TakeOptions{})
	wantError(t, err, "take a backup to start the archive again")

	if notes := c.mustCommand("backup", place).Notes; len(notes) != 1 || !strings.Contains(notes[0], "The archive starts again") {
		t.Errorf("the backup notes %q", notes)
	}
	c.exec("INSERT INTO ks.t (k) VALUES (2)")
	c.archive(d)
	c.mustCommand("restore", "--to", "latest", "--as", "again", place)
	c.wantValues("again.t", "k=1", "k=2")
	_, err = c.command("restore", "--to", "latest", "--id", first, "--as", "no", place)
	wantError(t, err, "the possible times are")
}

// Releases without change logs accepted cdc = true, and stored it without a log.
func TestIgnoredCDCOptionBeginsNoLog(t *testing.T) {
	catalog := schema.Empty()
	for _, statement := range []string{oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)"} {
		var err error
		catalog, err = dryRun(catalog, statement)
		must(t, err)
	}
	tables := allTables(catalog)
	tables[0].Options.Extra = map[string]string{schema.OptionCDC: "true"}
	if tables[0].Log != nil || tables[0].Options.Option(schema.OptionCDC) != "true" {
		t.Fatalf("the table is not as an earlier release made it: %+v", tables[0])
	}
	p, err := planRestore(request{backup: catalog, tables: tables, live: schema.Empty()})
	must(t, err)
	if script := strings.Join(p.before, "\n"); !strings.Contains(script, "cdc = false") || len(p.notes) != 1 {
		t.Errorf("the restore runs %s, with the notes %q", script, p.notes)
	}
}

func TestArchiveReportsLostReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)"+withLog)
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	cluster := c.node.Engine().Executor().Cluster()
	loss := schema.More{Log: &schema.LogChange{Lost: 1, Time: cluster.Timestamp()}}
	_, _, err = cluster.ChangeSchema(t.Context(), &schema.Change{Op: schema.AlterTable, Keyspace: "ks", Name: "t", More: loss})
	must(t, err)
	_, err = d.ArchiveLogs(t.Context(), c.remote(), TakeOptions{})
	wantError(t, err, "lost with their replicas")
	_, err = d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	c.archive(d)
}

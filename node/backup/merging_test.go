package backup

import (
	"errors"
	"fmt"
	"net/http"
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

// watchedPages calls a function before each request that writes rows to a table. Its error cuts the restore off.
type watchedPages struct {
	http.Transport
	table  string
	before func() error
}

func (w *watchedPages) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/v1/restore/"+strings.Replace(w.table, ".", "/", 1) {
		if err := w.before(); err != nil {
			return nil, err
		}
	}
	return w.Transport.RoundTrip(r)
}

func (c *cluster) restoreWatched(d Destination, o RestoreOptions, table string, before func() error) error {
	transport := &watchedPages{table: table, before: before}
	defer transport.CloseIdleConnections()
	_, _, err := d.Restore(c.Context(), remote.New(c.node.Endpoints().HTTP, 0, credentials.Me{}, &http.Client{Transport: transport}), o)
	return err
}

func (c *cluster) table(name string) *schema.Table {
	keyspace, table, _ := strings.Cut(name, ".")
	return c.catalog().Keyspaces[keyspace].Tables.Get(table)
}

func (c *cluster) wantRows(table string, want int64) {
	c.Helper()
	if got := c.number("SELECT count(*) FROM " + table); got != want {
		c.Errorf("%s has %d rows, want %d", table, got, want)
	}
}

// cutOff runs a restore that ends before the first rows of a table.
func (c *cluster) cutOff(d Destination, o RestoreOptions, table string) error {
	return c.restoreWatched(d, o, table, func() error {
		if c.table(table).Options.Restoring() {
			return errors.New("cut off")
		}
		return nil
	})
}

// The sweeper runs between the backup's expired item and the change that renews it.
func TestItemsDoNotExpireDuringAMerge(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, d := startCluster(t), Destination{destination.Folder(t.TempDir())}
	const create = `CREATE TABLE dynamo.%s (pk text PRIMARY KEY, item json) WITH transactional_mode = 'mixed_reads' AND ` +
		`comment = 'own' AND cdc = {'enabled': true, 'streams': 2} AND ` +
		`dynamodb = '{"version": 1, "key": [{"name": "p", "type": "S"}], "ttl": "%s"}'`
	put := func(table string, in time.Duration) {
		c.exec(fmt.Sprintf(`INSERT INTO dynamo.%s (pk, item) VALUES ('tea', '{"until": %d}')`, table, time.Now().Add(in).Unix()))
	}
	c.exec(strings.Replace(oneReplica, " ks ", " dynamo ", 1), fmt.Sprintf(create, "source", "other"))
	put("source", -time.Minute)
	_, err := d.Take(t.Context(), c.remote(), TakeOptions{})
	must(t, err)
	put("source", time.Hour)
	c.archive(d)
	c.exec(fmt.Sprintf(create, "merged", "until"), fmt.Sprintf(create, "witness", "until")) // it is swept later, by its name
	sweeps := 0
	o := RestoreOptions{ReadOptions: ReadOptions{Tables: []string{"dynamo.source"}}, To: "latest", As: "dynamo.merged", Merge: true}
	must(t, c.restoreWatched(d, o, "dynamo.merged", func() error {
		if c.number("SELECT count(*) FROM dynamo.merged") > 0 {
			sweeps++
			put("witness", -time.Minute)
			c.await("a sweep", func() bool { return c.number("SELECT count(*) FROM dynamo.witness") == 0 })
		}
		return nil
	}))
	c.wantRows("dynamo.merged", 1)
	if comment := c.table("dynamo.merged").Options.Comment; sweeps == 0 || comment != "own" {
		t.Errorf("after %d sweeps, the comment is %q", sweeps, comment)
	}
}

func TestMergeThatIsCutOffSaysWhatTheTableLacks(t *testing.T) {
	t.Parallel()
	c, place, meanwhile := startCluster(t), t.TempDir(), t.TempDir()
	c.exec("CREATE SCHEMA app", "CREATE TABLE app.t (id numeric PRIMARY KEY)", "INSERT INTO app.t (id) VALUES (1.0)",
		"ALTER TABLE app.t WITH comment = 'it''s mine'")
	c.mustCommand("backup", place)
	wantWhole := func(name string) {
		t.Helper()
		if table := c.table(name); table.Options.Comment != "it's mine" || name == "app.t" && !slices.ContainsFunc(table.Indexes, table.IsKeyIndex) {
			t.Errorf("%s has the comment %q and %d indexes", name, table.Options.Comment, len(table.Indexes))
		}
	}
	err := c.cutOff(Destination{destination.Folder(place)}, RestoreOptions{Merge: true}, "app.t")
	wantError(t, err, "app.t lacks its key index")
	if comment := c.table("app.t").Options.Comment; !strings.Contains(comment, "lacks its key index") {
		t.Errorf("the comment is %q", comment)
	}
	c.mustCommand("backup", meanwhile)
	_, err = c.command("restore", "--as", "copy", meanwhile)
	wantError(t, err, "the restore is incomplete", "any rows of copy.t")
	wantWhole("copy.t")
	c.mustCommand("restore", "--merge", place)
	wantWhole("app.t")

	_, advice, _ := strings.Cut(c.cutOff(Destination{destination.Folder(place)}, RestoreOptions{Merge: true}, "app.t").Error(), "run:\n  ")
	c.exec(strings.Split(advice, "\n  ")...)
	wantWhole("app.t")
}

// --merge would leave the table without its indexes, and incomplete for ever.
func TestAnotherBackupDoesNotCompleteARestore(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY, v int)", "CREATE INDEX ON ks.t (v)", "INSERT INTO ks.t (k) VALUES (1)")
	first := c.mustCommand("backup", place).ID
	wantError(t, c.cutOff(Destination{destination.Folder(place)}, RestoreOptions{As: "copy"}, "copy.t"), "cut off")
	c.mustCommand("backup", place, "ks")
	for _, flags := range [][]string{nil, {"--merge"}} {
		_, err := c.command(slices.Concat([]string{"restore", "--as", "copy"}, flags, []string{place})...)
		wantError(t, err, "of backup "+first, "--id")
	}
	c.mustCommand("restore", "--as", "copy", "--id", first, place)
	if table := c.table("copy.t"); table.Options.Restoring() || len(table.Indexes) != 1 {
		t.Errorf("the table is %s", table.Create(false))
	}
}

func TestCreateTableLikeLeavesOutTheMarkOfARestore(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY) WITH comment = 'own'", "INSERT INTO ks.t (k) VALUES (1)")
	c.mustCommand("backup", place)
	wantError(t, c.cutOff(Destination{destination.Folder(place)}, RestoreOptions{As: "copy"}, "copy.t"), "cut off")
	wantError(t, c.cutOff(Destination{destination.Folder(place)}, RestoreOptions{Merge: true}, "ks.t"), "cut off")
	c.exec("CREATE TABLE ks.of_new LIKE copy.t", "CREATE TABLE ks.of_merged LIKE ks.t")
	for name, comment := range map[string]string{"ks.of_new": "", "ks.of_merged": "own"} {
		if o := c.table(name).Options; o.Comment != comment || o.GCGraceSeconds != c.table("ks.t").Options.GCGraceSeconds {
			t.Errorf("%s has the comment %q and a grace of %d s", name, o.Comment, o.GCGraceSeconds)
		}
	}
}

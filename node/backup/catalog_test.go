package backup

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func userKeyspaces(c *schema.Catalog) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Keyspaces)), schema.IsInternalKeyspace)
}

// All commands run while a transaction has staged a table that it has truncated, and one that it has created.
func TestUncommittedSchemaChangesAreLeftOut(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	d := Destination{destination.Folder(place)}
	c.exec("CREATE SCHEMA app", "CREATE TABLE app.t (k int PRIMARY KEY) WITH (cdc = true)", "INSERT INTO app.t (k) VALUES (1)",
		"CREATE TABLE app.old (k int PRIMARY KEY) WITH (cdc = true)")
	engine := c.node.Engine()
	session := &query.Session{
		Internal: true, Keyspace: "app", Language: query.LanguageSQL, Transaction: &sqlsession.Transaction{Block: true},
		Settings: &settings.Session{Database: settings.DefaultDatabase},
	}
	defer session.Transaction.RollBack()
	for _, text := range []string{
		"TRUNCATE app.t", "INSERT INTO app.t (k) VALUES (2)",
		"DROP TABLE app.old", "CREATE TABLE app.old (n int PRIMARY KEY) WITH (cdc = true)", "INSERT INTO app.old (n) VALUES (3)",
	} {
		p, err := engine.PlanSQL(t.Context(), session, text, nil)
		must(t, err)
		_, err = engine.Run(t.Context(), session, p, &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp})
		must(t, err)
	}
	if len(c.catalog().Drafts()) != 1 {
		t.Fatal("the transaction has no draft")
	}

	if s := c.mustCommand("backup", place); !slices.Equal(s.Tables, []string{"app.old", "app.t"}) {
		t.Errorf("the backup has %q", s.Tables)
	}
	c.archive(d)
	c.mustCommand("verify", place)
	for as, flags := range map[string][]string{"copy": nil, "past": {"--to", "latest"}} {
		s := c.mustCommand(slices.Concat([]string{"restore", "--as", as}, flags, []string{place})...)
		c.wantValues(as+".t", "k=1")
		if slices.ContainsFunc(s.Notes, func(note string) bool { return strings.Contains(note, "draft") }) {
			t.Errorf("the restore notes %q", s.Notes)
		}
	}
	empty := startCluster(t)
	empty.mustCommand("restore", place)
	if keyspaces := userKeyspaces(empty.catalog()); !slices.Equal(keyspaces, []string{"app"}) {
		t.Errorf("the restore has created the keyspaces %q", keyspaces)
	}
	ctx, unmount := context.WithCancel(t.Context())
	defer unmount()
	must(t, d.Mount(ctx, MountOptions{ReadOptions: ReadOptions{Scratch: t.TempDir()}, Listen: "127.0.0.1"}, func(m Mounted) error {
		defer unmount()
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		catalog, err := liveCatalog(ctx, remote.New(m.HTTP, 0, credentials.Me{User: m.User, Password: m.Password}, client))
		if err == nil && (!slices.Equal(userKeyspaces(catalog), []string{"app"}) || m.Missing != nil) {
			t.Errorf("the mount has the keyspaces %q, and lacks %q", userKeyspaces(catalog), m.Missing)
		}
		return err
	}))

	must(t, session.Transaction.Commit(t.Context(), engine.ForSessions(), session, consistency.Quorum))
	c.await("the draft to end", func() bool { return len(c.catalog().Drafts()) == 0 })
	c.archive(d)
	c.mustCommand("restore", "--to", "latest", "--as", "committed", place, "app")
	c.wantValues("committed.t", "k=2")
	c.wantValues("committed.old", "n=3")
}

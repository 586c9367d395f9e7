package backup

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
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
	c.archive(d)
	c.exec("DROP KEYSPACE ks", "DROP ROLE few")
	s, _, err := d.Restore(t.Context(), c.remote(), RestoreOptions{To: "latest", Roles: true})
	must(t, err)
	role, _ := c.catalog().Roles.Role("few")
	if got := slices.Sorted(maps.Keys(role.Granted)); !slices.Equal(got, []string{"data/ks/was"}) {
		t.Errorf("the role has permissions on %q", got)
	}
	if !strings.Contains(strings.Join(s.Notes, ""), "Skipped: GRANT SELECT ON TABLE ks.dropped") {
		t.Errorf("the notes are %q", s.Notes)
	}
}

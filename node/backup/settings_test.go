package backup

import (
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
)

func TestRestoreNamesTheSettingsAndChangesNone(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	change := func(setting string) {
		must(t, c.remote().Call(t.Context(), http.MethodPost, "/v1/cluster-settings/"+setting, nil, new(any)))
	}
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)")
	change("backup_keep?value=30")
	change("span_size?value=2GiB")
	c.mustCommand("backup", place)
	change("backup_keep/reset")
	c.exec("DROP KEYSPACE ks")
	if notes := c.mustCommand("restore", place).Notes; !strings.Contains(strings.Join(notes, ""), "the cluster had backup_keep=30. ") {
		t.Errorf("the notes are %q", notes)
	}
	all, err := remote.Get[api.Settings](t.Context(), c.remote(), "/v1/settings")
	must(t, err)
	for _, s := range all.Settings {
		if (s.Cluster != nil) != (s.Name == "span_size") {
			t.Errorf("after the restore: %+v", s)
		}
	}
}

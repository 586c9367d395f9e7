package backup

import (
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
)

func TestSnapshotHasAVersionThatTheLastReleaseReads(t *testing.T) {
	t.Parallel()
	const lastRelease = 19
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)")
	m, err := load(t.Context(), destination.Folder(place), c.mustCommand("backup", place).ID)
	must(t, err)
	if m.state.Version != lastRelease {
		t.Errorf("the backup has cluster version %d", m.state.Version)
	}
}

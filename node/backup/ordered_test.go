package backup

import (
	"net/http"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestSplitSpoilsOnlyTheSnapshotsOfItsTable(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	nodes, place := nodetest.Start(t, nodetest.Nodes(2)).Nodes, t.TempDir()
	c := &cluster{t, nodes[0]}
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "CREATE TABLE ks.spans (k int PRIMARY KEY) WITH ordered = true",
		"INSERT INTO ks.t (k) VALUES (1)")
	snapshots := func(on *cluster) {
		for _, table := range []string{"t", "spans"} {
			must(t, on.remote().Call(t.Context(), http.MethodPost, "/v1/snapshots/"+table+"/take?table=ks."+table, nil, nil))
		}
	}
	snapshots(c)
	before := c.node.MetadataState().RingEpoch
	c.exec("ALTER TABLE ks.spans SPLIT AT VALUES (10), (20)")
	c.await("the split", func() bool {
		st := nodes[1].MetadataState()
		return st.RingEpoch > before && !st.Moving()
	})
	snapshots(&cluster{t, nodes[1]})

	_, err := c.command("backup", "--snapshot", "spans", place)
	wantError(t, err, errRingChanged.Error())
	c.mustCommand("backup", "--snapshot", "t", place)
	c.mustCommand("restore", "--as", "copy", place)
	c.wantValues("copy.t", "k=1")
}

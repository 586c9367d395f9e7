package clients

import (
	"io"
	"net/http"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Garbage collections delay small requests, so a transfer must reuse its buffers. With one copy, two thirds of the chunks
// are on another node than their coordinator.
func TestTransfersReuseTheirBuffers(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const size = 200 << 20
	c := e2e.NewCluster(t, 3, map[string]string{"s3-port": e2e.S3Port})
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE s3 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	bucket := e2e.S3URL(c.Nodes[0]) + "/reused"
	e2e.SendS3(t, http.MethodPut, bucket, nil, 0, io.Discard)
	wantCopies := func(name string, most float64, transfer func()) {
		const allocated = "go_memstats_alloc_bytes_total"
		for range 2 { // memtables and pools reach their sizes
			transfer()
		}
		e2e.CompactBucket(t, c)
		before := e2e.MetricOf(t, c.Nodes[0], allocated)
		transfer()
		copies := (e2e.MetricOf(t, c.Nodes[0], allocated) - before) / size
		t.Logf("%s allocates %.2f times its size on the coordinator", name, copies)
		if copies > most {
			t.Errorf("want %.2f times at most", most)
		}
	}
	var sum uint32
	// Pebble's flush copies the coordinator's own third twice, and may take a new memtable.
	wantCopies("an upload", 1.5, func() { sum, _ = e2e.PutRandom(t, bucket+"/k", size, nil) })
	wantCopies("a download", 0.5, func() { e2e.GetChecked(t, bucket+"/k", size, sum, nil) })
}

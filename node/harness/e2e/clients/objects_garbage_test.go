package e2e

import (
	"io"
	"net/http"
	"testing"
)

// Garbage collections delay small requests, so a transfer must reuse its buffers. With one copy, two thirds of the chunks
// are on another node than their coordinator.
func TestTransfersReuseTheirBuffers(t *testing.T) {
	const size = 200 << 20
	c := newCluster(t, 3, map[string]string{"s3-port": clientsS3Port})
	start(t, c, c.Nodes...)
	exec1(t, dial(t, c.Nodes[0]), "CREATE KEYSPACE s3 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	bucket := s3URL(c.Nodes[0]) + "/reused"
	sendS3(t, http.MethodPut, bucket, nil, 0, io.Discard)
	wantCopies := func(name string, most float64, transfer func()) {
		const allocated = "go_memstats_alloc_bytes_total"
		for range 2 { // memtables and pools reach their sizes
			transfer()
		}
		compactBucket(t, c)
		before := metricOf(t, c.Nodes[0], allocated)
		transfer()
		copies := (metricOf(t, c.Nodes[0], allocated) - before) / size
		t.Logf("%s allocates %.2f times its size on the coordinator", name, copies)
		if copies > most {
			t.Errorf("want %.2f times at most", most)
		}
	}
	var sum uint32
	// Pebble's flush copies the coordinator's own third twice, and may take a new memtable.
	wantCopies("an upload", 1.5, func() { sum, _ = putRandom(t, bucket+"/k", size, nil) })
	wantCopies("a download", 0.5, func() { getChecked(t, bucket+"/k", size, sum, nil) })
}

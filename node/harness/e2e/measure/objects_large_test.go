package measure

import (
	"bytes"
	"errors"
	"flag"
	"io"
	"net/http"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	objectPeer = flag.String("object-peer", "", "`URL` of a running SeaweedFS or MinIO that keeps three copies and accepts "+
		"anonymous writes, for BenchmarkLargeObject to compare with")
)

const (
	// fillBytes of ordinary rows fill a node's memtables several times.
	fillBytes = 256 << 20
	// maxExtraBytes is the memory that a transfer may add to a node's peak.
	maxExtraBytes = 100e6
	// maxBesideBytes bounds the object beside which small writes are timed, because that transfer yields to them.
	maxBesideBytes = 300e6
	besideRounds   = 5
	// controlRate is about half of SeaweedFS's upload rate on two cores, in MB/s.
	controlRate = 40
)

// BenchmarkLargeObject measures large transfers on three nodes, which sync each write and keep three copies.
func BenchmarkLargeObject(b *testing.B) {
	size := testscale.Count[int64](500e6, 500e6, 5e9) // it needs five times that on disk
	b.Run("transfer", func(b *testing.B) { transferWithKills(b, size) })
	b.Run("p99", func(b *testing.B) { writesBesideTransfer(b, min(size, maxBesideBytes)) })
}

func startWithBucket(t testing.TB) (c *localcluster.Cluster, object string) {
	c = e2e.NewCluster(t, 3, map[string]string{"s3-port": e2e.S3Port, "cache-size": "64MiB"})
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE big"+e2e.SimpleRF3, "CREATE TABLE big.t (k bigint PRIMARY KEY, v blob)")
	e2e.SendS3(t, http.MethodPut, e2e.S3URL(c.Nodes[0])+"/large", nil, 0, io.Discard)
	return c, e2e.S3URL(c.Nodes[0]) + "/large/object"
}

// peerRates measures the peer while no node runs, and then frees its disk space.
func peerRates(t testing.TB, size int64) (up, down float64) {
	bucket := *objectPeer + "/large"
	e2e.SendS3(t, http.MethodPut, bucket, nil, 0, io.Discard)
	up, down = e2e.RoundTrip(t, bucket+"/object", size)
	e2e.SendS3(t, http.MethodDelete, bucket+"/object", nil, 0, io.Discard)
	e2e.SendS3(t, http.MethodDelete, bucket, nil, 0, io.Discard)
	if t.Failed() {
		t.FailNow() // the rates of failed transfers mean nothing
	}
	syscall.Sync() // what the peer has left unsynced must not slow the nodes down
	t.Logf("the peer: %.0f MB/s in, %.0f MB/s out", up, down)
	return up, down
}

// fillMemtables writes ordinary rows, and waits for their compactions. Memtables and the garbage collector's headroom are
// a node's own memory, which any sustained writes use. A transfer's memory is what it needs beyond that.
func fillMemtables(t testing.TB, c *localcluster.Cluster) {
	insert := e2e.AtQuorum(t, c.Nodes[0], "INSERT INTO big.t (k, v) VALUES (?, ?)")
	e2e.ForBulkRows(t, fillBytes/e2e.BulkRowBytes, func(row [][]byte) error {
		_, err := insert(row...)
		return err
	})
	for _, n := range c.Nodes {
		if err := n.Await(t.Context(), func(api.Status) bool { return e2e.AnswerAt[api.Info](t, n, "/v1/node").Compactions == 0 }); err != nil {
			t.Fatal(err)
		}
	}
}

// transferWithKills kills a replica in the middle of the upload, and times the download without it. Then that replica
// returns, lacking half of the chunks, and another is killed in the middle of a second download.
func transferWithKills(b *testing.B, size int64) {
	var peerUp, peerDown float64
	if *objectPeer != "" {
		peerUp, peerDown = peerRates(b, size)
	}
	c, object := startWithBucket(b)
	var idle, filled, peak [3]int
	for i, n := range c.Nodes {
		idle[i] = e2e.PeakMiB(b, n)
	}
	fillMemtables(b, c)
	for i, n := range c.Nodes {
		filled[i] = e2e.PeakMiB(b, n)
	}
	killer := func(i int) func() {
		return func() {
			peak[i] = e2e.PeakMiB(b, c.Nodes[i])
			if err := c.Nodes[i].Kill(); err != nil {
				b.Error(err)
			}
		}
	}
	sum, up := e2e.PutRandom(b, object, size, killer(2))
	down := e2e.GetChecked(b, object, size, sum, nil)
	b.ReportMetric(up, "MB/s-in")
	b.ReportMetric(down, "MB/s-out")
	b.Logf("nodedb, while a replica is killed: %.0f MB/s in, %.0f MB/s out", up, down)
	e2e.Start(b, c, c.Nodes[2])
	b.Logf("while it catches up and another is killed: %.0f MB/s out", e2e.GetChecked(b, object, size, sum, killer(1)))
	peak[0] = e2e.PeakMiB(b, c.Nodes[0])

	if up < peerUp/2 || down < peerDown/2 {
		missedTarget(b, "want at least half of the peer's rates")
	}
	for i := range c.Nodes {
		b.Logf("node %d's peak memory: %d MiB idle, %d MiB after ordinary writes, %d MiB at the end", i+1, idle[i], filled[i], peak[i])
		if int64(peak[i]-filled[i])<<20 >= maxExtraBytes {
			missedTarget(b, "want less than 100 MB of extra memory on node %d", i+1)
		}
	}
}

// writesBesideTransfer times 500 small writes a second, in rounds, because the disk's own latency drifts. The upload and the
// download are judged separately, in every round.
func writesBesideTransfer(b *testing.B, size int64) {
	c, object := startWithBucket(b)
	insert := e2e.AtQuorum(b, c.Nodes[0], "INSERT INTO big.t (k) VALUES (?)")
	p99 := func(do func()) time.Duration { return p99Of(b, 1e6, do, insert) }
	syscall.Sync()                            // or the kernel writes the binaries that were just built in the middle of a round
	p99(func() { e2e.Pass(2 * time.Second) }) // the nodes have only just started
	before := p99(func() { e2e.Pass(10 * time.Second) })
	var ups, downs, files []float64
	for range besideRounds {
		var sum uint32
		var up, down float64
		besideUp := p99(func() { sum, up = e2e.PutRandom(b, object, size, nil) })
		besideDown := p99(func() { down = e2e.GetChecked(b, object, size, sum, nil) })
		e2e.CompactBucket(b, c)
		besideFiles := p99(func() { appendToFiles(b, b.TempDir(), controlRate) })
		// One stall of the disk in the baseline would let any transfer pass, so the lower of two counts.
		after := p99(func() { e2e.Pass(10 * time.Second) })
		alone := min(before, after)
		b.Logf("p99 of small writes: %v alone, %v beside %.0f MB/s in, %v beside %.0f MB/s out", alone, besideUp, up, besideDown, down)
		ups, downs = append(ups, float64(besideUp)/float64(alone)), append(downs, float64(besideDown)/float64(alone))
		files, before = append(files, float64(besideFiles)/float64(alone)), after
	}
	slices.Sort(ups)
	slices.Sort(downs)
	slices.Sort(files)
	b.Logf("for comparison, %.2f times the p99 alone beside plain files that grow by %d MB/s", files, controlRate)
	b.Logf("times the p99 alone: %.2f beside uploads, %.2f beside downloads", ups, downs)
	b.ReportMetric(slices.Max(ups), "p99-ratio-in")
	b.ReportMetric(slices.Max(downs), "p99-ratio-out")
	if max(slices.Max(ups), slices.Max(downs)) > 2 {
		missedTarget(b, "want the p99 to double at most")
	}
}

// appendToFiles does the least that an upload to three replicas asks of the disk: for five seconds, it appends to three
// files at a rate in MB/s, and syncs them. What that costs small writes is due to the machine.
func appendToFiles(t testing.TB, dir string, rate float64) {
	const pieceBytes = 128 << 10
	piece, end := bytes.Repeat([]byte("x"), pieceBytes), time.Now().Add(5*time.Second)
	var all errgroup.Group
	for range 3 {
		all.Go(func() error {
			f, err := os.CreateTemp(dir, "")
			for tick := time.Tick(time.Duration(pieceBytes * 1e3 / rate)); err == nil && (<-tick).Before(end); {
				if _, err = f.Write(piece); err == nil {
					err = f.Sync()
				}
			}
			return errors.Join(err, f.Close())
		})
	}
	if err := all.Wait(); err != nil {
		t.Error(err)
	}
}

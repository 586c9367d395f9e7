package e2e

import (
	"bytes"
	"errors"
	"flag"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node"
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
	// controlRate is about half of the peer's upload rate in docs/benchmarks.md, in MB/s.
	controlRate = 40
)

// halfway is a writer that calls a function once, when half of a size has passed.
type halfway struct {
	left int64
	do   func()
}

func (h *halfway) Write(p []byte) (int, error) {
	if h.left -= 2 * int64(len(p)); h.left <= 0 && h.do != nil {
		h.do()
		h.do = nil
	}
	return len(p), nil
}

// putRandom uploads an object that can't be compressed, and returns its checksum and the rate in MB/s. inMiddle may be nil.
func putRandom(t testing.TB, url string, size int64, inMiddle func()) (sum uint32, rate float64) {
	sent, content, begun := crc32.NewIEEE(), io.LimitReader(rand.NewChaCha8([32]byte{}), size), time.Now()
	sendS3(t, http.MethodPut, url, io.TeeReader(content, io.MultiWriter(sent, &halfway{size, inMiddle})), size, io.Discard)
	return sent.Sum32(), float64(size) / 1e6 / time.Since(begun).Seconds()
}

// getChecked downloads an object, and returns the rate in MB/s. inMiddle may be nil.
func getChecked(t testing.TB, url string, size int64, sum uint32, inMiddle func()) float64 {
	received, begun := crc32.NewIEEE(), time.Now()
	sendS3(t, http.MethodGet, url, nil, 0, io.MultiWriter(received, &halfway{size, inMiddle}))
	if received.Sum32() != sum {
		t.Errorf("%s came back with other bytes", url)
	}
	return float64(size) / 1e6 / time.Since(begun).Seconds()
}

func roundTrip(t testing.TB, url string, size int64) (up, down float64) {
	sum, up := putRandom(t, url, size, nil)
	return up, getChecked(t, url, size, sum, nil)
}

// BenchmarkLargeObject measures large transfers on three nodes, which sync each write and keep three copies.
func BenchmarkLargeObject(b *testing.B) {
	size := testscale.Count[int64](500e6, 500e6, 5e9) // it needs five times that on disk
	b.Run("transfer", func(b *testing.B) { transferWithKills(b, size) })
	b.Run("p99", func(b *testing.B) { writesBesideTransfer(b, min(size, maxBesideBytes)) })
}

func startWithBucket(t testing.TB) (c *localcluster.Cluster, object string) {
	c = newCluster(t, 3, map[string]string{"s3-port": clientsS3Port, "cache-size": "64MiB"})
	start(t, c, c.Nodes...)
	exec1(t, dial(t, c.Nodes[0]), "CREATE KEYSPACE big"+simpleRF3, "CREATE TABLE big.t (k bigint PRIMARY KEY, v blob)")
	sendS3(t, http.MethodPut, s3URL(c.Nodes[0])+"/large", nil, 0, io.Discard)
	return c, s3URL(c.Nodes[0]) + "/large/object"
}

// peerRates measures the peer while no node runs, and then frees its disk space.
func peerRates(t testing.TB, size int64) (up, down float64) {
	bucket := *objectPeer + "/large"
	sendS3(t, http.MethodPut, bucket, nil, 0, io.Discard)
	up, down = roundTrip(t, bucket+"/object", size)
	sendS3(t, http.MethodDelete, bucket+"/object", nil, 0, io.Discard)
	sendS3(t, http.MethodDelete, bucket, nil, 0, io.Discard)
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
	insert := atQuorum(t, c.Nodes[0], "INSERT INTO big.t (k, v) VALUES (?, ?)")
	forBulkRows(t, fillBytes/bulkRowBytes, func(row [][]byte) error {
		_, err := insert(row...)
		return err
	})
	for _, n := range c.Nodes {
		if err := n.Await(t.Context(), func(node.Status) bool { return answerAt[node.Info](t, n, "/v1/node").Compactions == 0 }); err != nil {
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
		idle[i] = peakMiB(b, n)
	}
	fillMemtables(b, c)
	for i, n := range c.Nodes {
		filled[i] = peakMiB(b, n)
	}
	killer := func(i int) func() {
		return func() {
			peak[i] = peakMiB(b, c.Nodes[i])
			if err := c.Nodes[i].Kill(); err != nil {
				b.Error(err)
			}
		}
	}
	sum, up := putRandom(b, object, size, killer(2))
	down := getChecked(b, object, size, sum, nil)
	b.ReportMetric(up, "MB/s-in")
	b.ReportMetric(down, "MB/s-out")
	b.Logf("nodedb, while a replica is killed: %.0f MB/s in, %.0f MB/s out", up, down)
	start(b, c, c.Nodes[2])
	b.Logf("while it catches up and another is killed: %.0f MB/s out", getChecked(b, object, size, sum, killer(1)))
	peak[0] = peakMiB(b, c.Nodes[0])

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
	insert := atQuorum(b, c.Nodes[0], "INSERT INTO big.t (k) VALUES (?)")
	p99 := func(do func()) time.Duration { return p99Of(b, 1e6, do, insert) }
	syscall.Sync()                        // or the kernel writes the binaries that were just built in the middle of a round
	p99(func() { pass(2 * time.Second) }) // the nodes have only just started
	before := p99(func() { pass(10 * time.Second) })
	var ups, downs, files []float64
	for range besideRounds {
		var sum uint32
		var up, down float64
		besideUp := p99(func() { sum, up = putRandom(b, object, size, nil) })
		besideDown := p99(func() { down = getChecked(b, object, size, sum, nil) })
		compactBucket(b, c)
		besideFiles := p99(func() { appendToFiles(b, b.TempDir(), controlRate) })
		// One stall of the disk in the baseline would let any transfer pass, so the lower of two counts.
		after := p99(func() { pass(10 * time.Second) })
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

// compactBucket keeps the flush and the compactions that follow an upload out of the next baseline.
func compactBucket(t testing.TB, c *localcluster.Cluster) {
	for _, n := range c.Nodes {
		operate(t, 0, "", "compact", hostFlag(n), "s3")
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

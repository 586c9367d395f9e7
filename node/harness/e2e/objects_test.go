package e2e

import (
	"bytes"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/harness/cluster"
)

var (
	objectSize = flag.String("object-size", "", "`BYTES` of the object in TestLargeObject, such as 5GB; it needs 12 times that on disk")
	objectPeer = flag.String("object-peer", "", "`URL` of a running SeaweedFS or MinIO that accepts anonymous writes, for TestLargeObject to compare with")
)

// clientsS3Port is the port that clients/s3 connects to.
const clientsS3Port = "19000"

// s3Clients is the program that uses boto3, the AWS CLI and, if it is installed, rclone.
func s3Clients() client {
	c := influx()
	c.name, c.folder, c.flags = "s3", "s3", map[string]string{"s3-port": clientsS3Port}
	return c
}

func s3URL(n *cluster.Node) string { return "http://" + n.IP + ":" + clientsS3Port }

// sendS3 sends a request without a signature, and copies the response's body.
func sendS3(t *testing.T, method, url string, body io.Reader, size int64, into io.Writer) {
	r, err := http.NewRequestWithContext(t.Context(), method, url, body)
	if err != nil {
		t.Error(err)
		return
	}
	r.ContentLength = size
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(r)
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		t.Errorf("%s %s: %s %s", method, url, response.Status, text)
	} else if _, err := io.Copy(into, response.Body); err != nil {
		t.Error(err)
	}
}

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

// roundTrip uploads and downloads an object that can't be compressed, and returns the two rates in MB/s. The functions
// run in the middle of the upload and of the download; they may be nil.
func roundTrip(t *testing.T, url string, size int64, inUpload, inDownload func()) (up, down float64) {
	sent, received := crc32.NewIEEE(), crc32.NewIEEE()
	content := io.LimitReader(rand.NewChaCha8([32]byte{}), size)
	begun := time.Now()
	sendS3(t, http.MethodPut, url, io.TeeReader(content, io.MultiWriter(sent, &halfway{size, inUpload})), size, io.Discard)
	uploaded := time.Now()
	sendS3(t, http.MethodGet, url, nil, 0, io.MultiWriter(received, &halfway{size, inDownload}))
	if sent.Sum32() != received.Sum32() {
		t.Errorf("%s came back with other bytes", url)
	}
	return float64(size) / 1e6 / uploaded.Sub(begun).Seconds(), float64(size) / 1e6 / time.Since(uploaded).Seconds()
}

// TestLargeObject measures a large transfer on three nodes: its rate, the latency of small requests beside it, and its
// memory while a replica is killed.
func TestLargeObject(t *testing.T) {
	parsed, err := humanize.ParseBytes(*objectSize)
	if err != nil {
		t.Skip("takes minutes: run it with -object-size 5GB")
	}
	size, c := int64(parsed), newCluster(t, 3, map[string]string{"s3-port": clientsS3Port, "cache-size": "64MiB"})
	start(t, c, c.Nodes...)
	n := c.Nodes[0]
	exec1(t, dial(t, n), "CREATE KEYSPACE big"+simpleRF3, "CREATE TABLE big.t (k bigint PRIMARY KEY, v blob)",
		"CREATE TABLE big.beside (k bigint PRIMARY KEY)")
	sendS3(t, http.MethodPut, s3URL(n)+"/large", nil, 0, io.Discard)
	idle := peakMiB(t, n)
	alone := p99Beside(t, n, 1000, func() { pass(5 * time.Second) })

	// Memtables and the block cache fill with any writes. A transfer's own memory is what it needs beyond those.
	filling := min(size, 300e6)
	up, down := roundTrip(t, s3URL(n)+"/large/first", filling, nil, nil)
	filled := peakMiB(t, n)
	t.Logf("nodedb, three replicas: %.0f MB/s in, %.0f MB/s out", up, down)
	if *objectPeer != "" {
		sendS3(t, http.MethodPut, *objectPeer+"/large", nil, 0, io.Discard)
		peerUp, peerDown := roundTrip(t, *objectPeer+"/large/first", filling, nil, nil)
		if t.Failed() {
			t.FailNow() // the rates of failed transfers mean nothing
		}
		t.Logf("the peer: %.0f MB/s in, %.0f MB/s out", peerUp, peerDown)
		if up < peerUp/2 || down < peerDown/2 {
			t.Error("want at least half of the peer's rates")
		}
	}
	beside := p99Beside(t, n, 1000, func() { up, down = roundTrip(t, s3URL(n)+"/large/second", filling, nil, nil) })
	t.Logf("p99 of 500 small requests a second: %v alone, %v beside %.0f MB/s in and %.0f MB/s out", alone, beside, up, down)
	if beside > 2*alone {
		t.Error("want the p99 to double at most")
	}

	up, down = roundTrip(t, s3URL(n)+"/large/third", size, func() {
		if err := c.Nodes[2].Kill(); err != nil {
			t.Error(err)
		}
	}, func() {
		start(t, c, c.Nodes[2])
		kill(t, c.Nodes[1])
	})
	peak := peakMiB(t, n)
	t.Logf("%s while replicas are killed: %.0f MB/s in, %.0f MB/s out", *objectSize, up, down)
	t.Logf("the coordinator's peak memory: %d MiB idle, %d MiB with full caches, %d MiB at the end", idle, filled, peak)
	if int64(peak-filled)<<20 >= 100e6 {
		t.Error("want less than 100 MB of extra memory")
	}
}

// TestBackupIntoNodedb backs a cluster up into the S3 port of another one, which requires TLS and a login, and restores it.
// The source has a bucket whose object lacks a chunk, and the restore has to say so.
func TestBackupIntoNodedb(t *testing.T) {
	if asked, _ := clientAsked("s3"); !asked {
		t.Skip("run it with -clients s3")
	}
	store, source := newCluster(t, 1, nil), newCluster(t, 1, map[string]string{"s3-port": clientsS3Port})
	dir, target, n := certificates(t, store), store.Nodes[0], source.Nodes[0]
	start(t, store, target)
	start(t, source, n)
	exec1(t, dial(t, target), "CREATE ROLE keeper WITH PASSWORD = 'keeper' AND LOGIN = true AND SUPERUSER = true")
	kill(t, target)
	authority := filepath.Join(dir, certs.AuthorityCert)
	target.Flags = map[string]string{
		"s3-port": clientsS3Port, "authenticator": "PasswordAuthenticator", "client-encryption": "required", "tls-ca": authority,
		"tls-cert": filepath.Join(dir, target.Address+".pem"), "tls-key": filepath.Join(dir, target.Address+".key"),
	}
	if err := target.Launch(); err != nil {
		t.Fatal(err)
	}
	var key string
	eventually(t, func() string {
		var status int
		key, status = run(t, nil, "access-key", "--user=keeper", "--password=keeper", "--tls-ca="+authority, httpHost(target))
		return not(status == 0, key)
	})
	quoted := strings.Split(key, "'")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": quoted[1], "AWS_SECRET_ACCESS_KEY": quoted[3], "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ENDPOINT_URL": "https://" + target.IP + ":" + clientsS3Port, "AWS_CA_BUNDLE": authority, "SSL_CERT_FILE": authority,
	} {
		t.Setenv(name, value)
	}
	makeBucket(t, target, quoted[1], quoted[3])

	stockShop(t, n, 1)
	sendS3(t, http.MethodPut, s3URL(n)+"/photos", nil, 0, io.Discard)
	roundTrip(t, s3URL(n)+"/photos/whole", 70e6, nil, nil)
	rows := ask(t, n, consistency.One, "SELECT * FROM shop.t")
	operate(t, 0, "", "backup", hostFlag(n), "s3://backups/first")
	operate(t, 0, "", "backup", "verify", "s3://backups/first")
	exec1(t, dial(t, n), "DROP KEYSPACE shop", "DROP KEYSPACE s3")
	operate(t, 0, `All 1 objects in s3.photos are whole`, "restore", hostFlag(n), "s3://backups/first")
	wantRows(t, ask(t, n, consistency.One, "SELECT * FROM shop.t"), rows)
	operate(t, 0, `1 objects, 67 MiB: 0 damaged`, "check-bucket", "--bucket=photos", httpHost(n))

	exec1(t, dial(t, n), "TRUNCATE s3.photos__chunks")
	sendS3(t, http.MethodPut, s3URL(n)+"/photos/later", bytes.NewReader(make([]byte, 1e5)), 1e5, io.Discard)
	operate(t, 0, "", "backup", hostFlag(n), "--keep=1", "s3://backups/first", "s3.photos")
	operate(t, 1, `1 of the 2 objects in s3.copy lack chunks, among them "whole"`, "restore", hostFlag(n), "--as=s3.copy", "s3://backups/first")
	operate(t, 3, `DAMAGED "whole"`, "check-bucket", "--bucket=copy", httpHost(n))
}

// makeBucket creates the bucket backups over TLS, and checks that the port refuses plain HTTP.
func makeBucket(t *testing.T, n *cluster.Node, id, secret string) {
	for _, secure := range []bool{false, true} {
		c, err := minio.New(fmt.Sprint(n.IP, ":", clientsS3Port), &minio.Options{
			Creds: credentials.NewStaticV4(id, secret, ""), Secure: secure, Region: "us-east-1", MaxRetries: 1,
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}); (err == nil) != secure {
			t.Fatalf("with TLS %v: %v", secure, err)
		}
	}
}

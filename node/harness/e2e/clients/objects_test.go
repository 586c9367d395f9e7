package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/localcluster"
)

// clientsS3Port is the port that clients/s3 connects to.
const clientsS3Port = "19000"

// s3Clients is the program that uses boto3, the AWS CLI and, if it is installed, rclone.
func s3Clients() client {
	c := influx()
	c.name, c.folder, c.flags = "s3", "s3", map[string]string{"s3-port": clientsS3Port}
	return c
}

func s3URL(n *localcluster.Node) string { return "http://" + n.IP + ":" + clientsS3Port }

// sendS3 sends a request without a signature, and copies the response's body.
func sendS3(t testing.TB, method, url string, body io.Reader, size int64, into io.Writer) {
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
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusNoContent {
		text, _ := io.ReadAll(response.Body)
		t.Errorf("%s %s: %s %s", method, url, response.Status, text)
	} else if _, err := io.Copy(into, response.Body); err != nil {
		t.Error(err)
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
	roundTrip(t, s3URL(n)+"/photos/whole", 70e6)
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
func makeBucket(t *testing.T, n *localcluster.Node, id, secret string) {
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

// TestDamagedChunkIsRebuilt flips a bit in a blob file. After a scrub and a restart, the node has the chunk again.
func TestDamagedChunkIsRebuilt(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, map[string]string{"s3-port": clientsS3Port, "anti-entropy-grace": "24h"})
	start(t, c, c.Nodes...)
	n := c.Nodes[0]
	sendS3(t, http.MethodPut, s3URL(n)+"/photos", nil, 0, io.Discard)
	sum, _ := putRandom(t, s3URL(n)+"/photos/cat", 5e6, nil)
	if err := n.Drain(); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(n.Dir, "data")
	files, _ := filepath.Glob(filepath.Join(data, "store", "*.blob"))
	if len(files) == 0 {
		t.Fatal("the chunks are not in blob files")
	}
	content, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	content[len(content)/2] ^= 1
	if err := os.WriteFile(files[0], content, 0o600); err != nil {
		t.Fatal(err)
	}
	says(t, 3, files[0], "scrub", "--data", data)
	says(t, 0, "s3.photos__chunks, tokens", "scrub", "--data", data, "--repair")
	start(t, c, n)
	eventually(t, func() string { return not(strings.Contains(readLog(t, n), "rebuilt corrupt rows"), "the rebuild") })
	if got, want := replica(t, n, "s3", "photos__chunks"), replica(t, c.Nodes[1], "s3", "photos__chunks"); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	getChecked(t, s3URL(n)+"/photos/cat", 5e6, sum, nil)
	says(t, 0, " 0 damaged", "scrub", n.Address)
}

package clients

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
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// s3Clients is the program that uses boto3, the AWS CLI and, if it is installed, rclone.
func s3Clients() client {
	c := influx()
	c.name, c.folder, c.flags = "s3", "s3", map[string]string{"s3-port": e2e.S3Port}
	return c
}

// awsTools is the program that compares the DynamoDB port with botocore's model and with the manual. In its long form it
// also uses Chromium, OpenTofu and s5cmd, if they are installed.
func awsTools() client {
	manual, err := filepath.Abs("../../../../docs/developing/dynamodb.md")
	if err != nil {
		panic(err)
	}
	c := influx()
	c.name, c.folder, c.env = "aws-tools", "aws-tools", append(c.env, "MANUAL="+manual)
	c.flags = map[string]string{"s3-port": e2e.S3Port, "dynamodb-port": e2e.DynamoDBPort}
	return c
}

// TestBackupIntoNodedb backs a cluster up into the S3 port of another one, which requires TLS and a login, and restores it.
// The source has a bucket whose object lacks a chunk, and the restore has to say so.
func TestBackupIntoNodedb(t *testing.T) {
	if asked, _ := clientAsked("s3"); !asked {
		t.Skip("run it with -clients s3")
	}
	store, source := e2e.NewCluster(t, 1, nil), e2e.NewCluster(t, 1, map[string]string{"s3-port": e2e.S3Port})
	dir, target, n := e2e.Certificates(t, store), store.Nodes[0], source.Nodes[0]
	e2e.Start(t, store, target)
	e2e.Start(t, source, n)
	e2e.Exec(t, e2e.Dial(t, target), "CREATE ROLE keeper WITH PASSWORD = 'keeper' AND LOGIN = true AND SUPERUSER = true")
	e2e.Kill(t, target)
	authority := filepath.Join(dir, certs.AuthorityCert)
	target.Flags = map[string]string{
		"s3-port": e2e.S3Port, "authenticator": "PasswordAuthenticator", "client-encryption": "required", "tls-ca": authority,
		"tls-cert": filepath.Join(dir, target.Address+".pem"), "tls-key": filepath.Join(dir, target.Address+".key"),
	}
	if err := target.Launch(); err != nil {
		t.Fatal(err)
	}
	var key string
	e2e.Eventually(t, func() string {
		var status int
		key, status = e2e.Run(t, nil, "access-key", "--user=keeper", "--password=keeper", "--tls-ca="+authority, e2e.HTTPHost(target))
		return e2e.Not(status == 0, key)
	})
	quoted := strings.Split(key, "'")
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": quoted[1], "AWS_SECRET_ACCESS_KEY": quoted[3], "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ENDPOINT_URL": "https://" + target.IP + ":" + e2e.S3Port, "AWS_CA_BUNDLE": authority, "SSL_CERT_FILE": authority,
	} {
		t.Setenv(name, value)
	}
	makeBucket(t, target, quoted[1], quoted[3])

	e2e.StockShop(t, n, 1)
	e2e.SendS3(t, http.MethodPut, e2e.S3URL(n)+"/photos", nil, 0, io.Discard)
	e2e.RoundTrip(t, e2e.S3URL(n)+"/photos/whole", 70e6)
	rows := e2e.Ask(t, n, consistency.One, "SELECT * FROM shop.t")
	e2e.Operate(t, 0, "", "backup", e2e.HostFlag(n), "s3://backups/first")
	e2e.Operate(t, 0, "", "backup", "verify", "s3://backups/first")
	e2e.Exec(t, e2e.Dial(t, n), "DROP KEYSPACE shop", "DROP KEYSPACE s3")
	e2e.Operate(t, 0, `All 1 objects in s3.photos are whole`, "restore", e2e.HostFlag(n), "s3://backups/first")
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT * FROM shop.t"), rows)
	e2e.Operate(t, 0, `1 objects, 67 MiB: 0 damaged`, "check-bucket", "--bucket=photos", e2e.HTTPHost(n))

	e2e.Exec(t, e2e.Dial(t, n), "TRUNCATE s3.photos__chunks")
	e2e.SendS3(t, http.MethodPut, e2e.S3URL(n)+"/photos/later", bytes.NewReader(make([]byte, 1e5)), 1e5, io.Discard)
	e2e.Operate(t, 0, "", "backup", e2e.HostFlag(n), "--keep=1", "s3://backups/first", "s3.photos")
	e2e.Operate(t, 1, `1 of the 2 objects in s3.copy lack chunks, among them "whole"`, "restore", e2e.HostFlag(n), "--as=s3.copy", "s3://backups/first")
	e2e.Operate(t, 3, `DAMAGED "whole"`, "check-bucket", "--bucket=copy", e2e.HTTPHost(n))
}

// makeBucket creates the bucket backups over TLS, and checks that the port refuses plain HTTP.
func makeBucket(t *testing.T, n *localcluster.Node, id, secret string) {
	for _, secure := range []bool{false, true} {
		c, err := minio.New(fmt.Sprint(n.IP, ":", e2e.S3Port), &minio.Options{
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
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 2, map[string]string{"s3-port": e2e.S3Port, "anti-entropy-grace": "24h"})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	e2e.SendS3(t, http.MethodPut, e2e.S3URL(n)+"/photos", nil, 0, io.Discard)
	sum, _ := e2e.PutRandom(t, e2e.S3URL(n)+"/photos/cat", 5e6, nil)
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
	e2e.Says(t, 3, files[0], "scrub", "--data", data)
	e2e.Says(t, 0, "s3.photos__chunks, tokens", "scrub", "--data", data, "--repair")
	e2e.Start(t, c, n)
	e2e.Eventually(t, func() string {
		return e2e.Not(strings.Contains(e2e.ReadLog(t, n), "rebuilt corrupt rows"), "the rebuild")
	})
	if got, want := e2e.Replica(t, n, "s3", "photos__chunks"), e2e.Replica(t, c.Nodes[1], "s3", "photos__chunks"); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	e2e.GetChecked(t, e2e.S3URL(n)+"/photos/cat", 5e6, sum, nil)
	e2e.Says(t, 0, " 0 damaged", "scrub", n.Address)
}

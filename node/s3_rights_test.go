package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var s3Port = cqlPort + 9

// securedS3 is a node with logins and an S3 port. Each role's password is its name.
type securedS3 struct {
	t       *testing.T
	address string
	admin   *wire.Client
}

func startSecuredS3(t *testing.T, address string, settings ...string) *securedS3 {
	password := secured(t, address, append(settings, "s3_port", fmt.Sprint(s3Port))...)
	admin, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "admin", Password: password})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = admin.Close() })
	s := &securedS3{t, address, admin}
	s.run("CREATE KEYSPACE s3 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE ROLE owner WITH PASSWORD = 'owner' AND LOGIN = true", "GRANT CREATE ON KEYSPACE s3 TO owner")
	return s
}

func (s *securedS3) run(statements ...string) {
	s.t.Helper()
	for _, statement := range statements {
		if _, err := s.admin.Query(s.t.Context(), statement, nil); err != nil {
			s.t.Fatal(statement, err)
		}
	}
}

// revokeWhenRead returns a part of a body that revokes the owner's permission. The request can be refused before REVOKE
// has answered, so a test must wait for that.
func (s *securedS3) revokeWhenRead() (_ then, await func()) {
	answered := make(chan error, 1)
	revoke := func() {
		_, err := s.admin.Query(s.t.Context(), "REVOKE MODIFY ON s3.b_1 FROM owner", nil)
		answered <- err
	}
	return revoke, func() {
		select {
		case err := <-answered:
			if err != nil {
				s.t.Error(err)
			}
		case <-time.After(time.Minute):
			s.t.Error("the request ended before its permission was revoked")
		}
	}
}

func (s *securedS3) key(role string) (key httpapi.AccessKey) {
	postAs(s.t, s.address, "/v1/access-key", basic(role, role), &key)
	return key
}

// signing returns a client that signs with AWS's SDK, by a clock that is off by skew.
func (s *securedS3) signing(key httpapi.AccessKey, skew time.Duration) *s3Client {
	return &s3Client{t: s.t, host: at(s.address, s3Port), sign: func(r *http.Request) {
		r.Header.Set("X-Amz-Content-Sha256", sigv4.UnsignedPayload)
		secret := aws.Credentials{AccessKeyID: key.ID, SecretAccessKey: key.Secret}
		if err := v4.NewSigner().SignHTTP(r.Context(), secret, r, sigv4.UnsignedPayload, "s3", "any", time.Now().Add(skew)); err != nil {
			s.t.Error(err)
		}
	}}
}

// whoMayUseS3 has the permissions on a bucket's table that each request needs. "A|B" is either.
var whoMayUseS3 = []struct{ route, header, needs string }{
	{"GET /", "", ""},
	{"PUT /b-1", "", "MODIFY"}, // it exists
	{"HEAD /b-1", "", "SELECT|MODIFY|ALTER"},
	{"GET /b-1?location", "", "SELECT|MODIFY|ALTER"},
	{"GET /b-1?versioning", "", "SELECT|MODIFY|ALTER"},
	{"GET /b-1", "", "SELECT"},
	{"GET /b-1?list-type=2", "", "SELECT"},
	{"GET /b-1?versions", "", "SELECT"},
	{"GET /b-1?uploads", "", "SELECT"},
	{"GET /b-1/k", "", "SELECT"},
	{"HEAD /b-1/k", "", "SELECT"},
	{"GET /b-1/k?attributes", "", "SELECT"},
	{"GET /b-1/k?tagging", "", "SELECT"},
	{"PUT /b-1/new", "", "MODIFY"},
	{"PUT /b-1/new", "If-None-Match: *", "MODIFY"},
	{"PUT /b-1/new", "If-Match: a", "SELECT MODIFY"},
	{"PUT /b-1/new", "X-Amz-Copy-Source: b-1/k", "SELECT MODIFY"},
	{"DELETE /b-1/new", "", "MODIFY"},
	{"POST /b-1?delete", "", "MODIFY"},
	{"POST /b-1/k?uploads", "", "MODIFY"},
	{"PUT /b-1/k?partNumber=1&uploadId=UPLOAD", "", "MODIFY"},
	{"PUT /b-1/k?partNumber=1&uploadId=UPLOAD", "X-Amz-Copy-Source: b-1/k", "SELECT MODIFY"},
	{"GET /b-1/k?uploadId=UPLOAD", "", "MODIFY"},
	{"POST /b-1/k?uploadId=UPLOAD", "", "MODIFY"},
	{"DELETE /b-1/k?uploadId=none", "", "MODIFY"},
	{"GET /b-1?cors", "", "SELECT|MODIFY|ALTER"},
	{"GET /b-1?lifecycle", "", "SELECT|MODIFY|ALTER"},
	{"GET /b-1?tagging", "", "SELECT|MODIFY|ALTER"},
	{"PUT /b-1?tagging", "", "ALTER"},
	{"DELETE /b-1?tagging", "", "ALTER"},
	{"PUT /b-1?cors", "", "ALTER"},
	{"PUT /b-1?lifecycle", "", "ALTER"},
	{"DELETE /b-1?cors", "", "ALTER"},
	{"DELETE /b-1?lifecycle", "", "ALTER"},
	{"DELETE /b-1", "", "DROP"},
	{"PUT /b-2", "", "CREATE"}, // on the keyspace
}

func TestWhoMayUseS3(t *testing.T) {
	log := filepath.Join(t.TempDir(), "audit.json")
	s := startSecuredS3(t, "127.67.2.1", "audit_log", log, "audit_categories", "QUERY,DML,AUTH")
	s.run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true")
	owner, ann := s.signing(s.key("owner"), 0), s.signing(s.key("ann"), 0)
	nobody := &s3Client{t: t, host: owner.host}
	owner.want("200", "PUT /b-1", "")
	owner.want("200", "PUT /b-1/k", noise(20<<10))
	upload := xmlText(owner.want("200", "POST /b-1/k?uploads", "").body, "UploadId")
	for _, granted := range []string{"", "SELECT", "MODIFY", "DROP", "ALTER", "SELECT MODIFY"} {
		s.run("REVOKE ALL ON s3.b_1 FROM ann")
		for _, permission := range strings.Fields(granted) {
			s.run("GRANT " + permission + " ON s3.b_1 TO ann")
		}
		for _, c := range whoMayUseS3 {
			route, headers := strings.Replace(c.route, "UPLOAD", upload, 1), []string{"Accept: */*"}
			if c.header != "" {
				headers = append(headers, c.header)
			}
			want := slices.ContainsFunc(strings.Split(c.needs, "|"), func(need string) bool { return strings.Contains(granted, need) })
			got := ann.stream(route, strings.NewReader(""), headers...).outcome
			if refused := strings.HasPrefix(got, "403") || got == "409 BucketAlreadyExists"; refused == want || got[0] == '5' {
				t.Errorf("%s %s with %q: %s", c.route, c.header, granted, got)
			}
			if got := nobody.stream(route, strings.NewReader(""), headers...).outcome; !strings.HasPrefix(got, "403") {
				t.Errorf("%s without a signature: %s", c.route, got)
			}
		}
		if listed := strings.Contains(ann.want("200", "GET /", "").body, "b-1"); listed != (granted != "" && granted != "DROP" && granted != "ALTER") {
			t.Errorf("with %q, the bucket is listed: %v", granted, listed)
		}
	}
	s.run("ALTER TABLE s3.b_1 ALTER etag MASKED WITH DEFAULT")
	ann.want("403 AccessDenied", "GET /b-1/k", "")
	owner.want("200", "GET /b-1/k", "")

	var token httpapi.Token
	postAs(t, s.address, "/v1/token", basic("owner", "owner"), &token)
	nobody.want("200", "PUT /b-1/k", "by token", "Authorization: Bearer "+token.Token)
	nobody.want("403 AccessDenied", "GET /b-1/k", "", "Authorization: Bearer a"+token.Token)
	key := s.key("owner")
	s.signing(key, 20*time.Minute).want("403 RequestTimeTooSkewed", "GET /b-1/k", "")
	s.signing(httpapi.AccessKey{ID: key.ID, Secret: "wrong"}, 0).want("403 SignatureDoesNotMatch", "GET /b-1/k", "")
	s.run("ALTER ROLE owner WITH PASSWORD = 'another'")
	owner.want("403 InvalidAccessKeyId", "GET /b-1/k", "")

	text, err := os.ReadFile(log)
	for _, want := range []string{`"S3 PutObject"`, `"S3 GetObject"`, `"s3.b_1"`, `"unauthorized"`, `"bad credentials"`} {
		if err != nil || !bytes.Contains(text, []byte(want)) {
			t.Errorf("the audit log lacks %s (%v)", want, err)
		}
	}
}

// then is a reader that runs a function and ends.
type then func()

func (f then) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// changeBody changes one byte of each request's body after it was signed.
type changeBody struct{ at int }

func (c changeBody) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err = errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	body[(c.at+len(body))%len(body)] ^= 1
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	return http.DefaultTransport.RoundTrip(r)
}

// MinIO's client signs each chunk of a body, and the trailer.
func TestS3SignedBodies(t *testing.T) {
	s := startSecuredS3(t, "127.67.3.1")
	key, content := s.key("owner"), noise(200<<10)
	owner := s.signing(key, 0)
	owner.want("200", "PUT /b-1", "")
	connect := func(transport http.RoundTripper) *minio.Client {
		c, err := minio.New(owner.host, &minio.Options{
			Creds: credentials.NewStaticV4(key.ID, key.Secret, ""), Region: "any", TrailingHeaders: true, Transport: transport, MaxRetries: 1,
		})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	put := func(transport http.RoundTripper, key string) error {
		_, err := connect(transport).PutObject(t.Context(), "b-1", key, strings.NewReader(content), int64(len(content)),
			minio.PutObjectOptions{Checksum: minio.ChecksumCRC32C})
		return err
	}
	if err := put(http.DefaultTransport, "k"); err != nil {
		t.Fatal(err)
	}
	owner.wantObject("/b-1/k", content)
	for _, at := range []int{100 << 10, -10} { // in the data, and in the trailer's signature
		if err := put(changeBody{at}, "changed"); minio.ToErrorResponse(err).Code != "SignatureDoesNotMatch" {
			t.Errorf("a body that was changed at %d: %v", at, err)
		}
	}
	owner.want("404", "HEAD /b-1/changed", "")

	link, err := connect(http.DefaultTransport).PresignedPutObject(t.Context(), "b-1", "shared", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	holder := &s3Client{t: t, host: owner.host}
	holder.want("200", "PUT "+link.RequestURI(), "x")
	holder.want("403 SignatureDoesNotMatch", "GET "+link.RequestURI(), "")
	holder.want("403 AccessDenied", "PUT "+link.RequestURI(), "", "X-Amz-Copy-Source: b-1/k")

	revoke, awaitRevoke := s.revokeWhenRead()
	defer awaitRevoke()
	body := io.MultiReader(strings.NewReader(noise(16<<20)), revoke, strings.NewReader(content))
	if got := owner.stream("PUT /b-1/revoked", body); got.outcome == "200" {
		t.Error("an upload went on after its permission was revoked")
	}
	owner.want("404", "HEAD /b-1/revoked", "")
}

// The role that creates a table may read it, and a bucket accepts any table of chunks that has the right name.
func TestS3StrangerCannotSupplyTheChunksOfABucket(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startSecuredS3(t, "127.67.4.1")
	s.run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true", "GRANT CREATE ON KEYSPACE s3 TO ann")
	owner := s.signing(s.key("owner"), 0)
	owner.want("200", "PUT /b-1", "")
	s.run("DROP TABLE s3.b_1__chunks") // as between the two steps of CreateBucket
	ann := &s3Client{t: t, host: at(s.address, httpPort)}
	run := func(outcome, statement string) {
		t.Helper()
		ann.want(outcome, "POST /v1/query", fmt.Sprintf(`{"cql": %q, "language": "sql"}`, statement),
			"Content-Type: application/json", "Authorization: "+basic("ann", "ann"))
	}
	const columns = " (part blob, number int, crc32c int, data blob, PRIMARY KEY ((part, number)))"
	run("403", "CREATE TABLE s3.b_1__chunks"+columns)
	run("200", "CREATE TABLE s3.other__chunks"+columns)
	run("403", "ALTER TABLE s3.other__chunks RENAME TO b_1__chunks")
	owner.want("200", "PUT /b-1", "")
}

func TestS3ChunksHaveThePermissionsOfTheirBucket(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startSecuredS3(t, "127.67.7.1")
	s.run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true")
	s.signing(s.key("owner"), 0).want("200", "PUT /b-1", "")
	client := &s3Client{t: t, host: at(s.address, httpPort)}
	run := func(role, outcome string, statements ...string) {
		t.Helper()
		for _, statement := range statements {
			client.want(outcome, "POST /v1/query", fmt.Sprintf(`{"cql": %q}`, statement),
				"Content-Type: application/json", "Authorization: "+basic(role, role))
		}
	}
	const read = "SELECT data FROM s3.b_1__chunks"
	all := []string{read, "TRUNCATE s3.b_1__chunks", "DELETE FROM s3.b_1__chunks WHERE part = 0x01 AND number = 0",
		"ALTER TABLE s3.b_1__chunks WITH default_time_to_live = 1", "GRANT SELECT ON s3.b_1__chunks TO ann", "DROP TABLE s3.b_1__chunks"}
	run("owner", "200", read)
	s.run("REVOKE ALL ON s3.b_1 FROM owner", "GRANT SELECT ON s3.b_1 TO ann")
	run("owner", "403", all...)
	run("ann", "200", read)
	for _, statement := range []string{"REVOKE SELECT ON s3.b_1__chunks FROM ann", "GRANT SELECT ON s3.b_1__chunks TO owner"} {
		if _, err := s.admin.Query(t.Context(), statement, nil); err == nil || !strings.Contains(err.Error(), "would have no effect") {
			t.Errorf("%s: %v", statement, err)
		}
	}
	s.run("GRANT SELECT ON s3.b_1__chunks TO ann", "REVOKE SELECT ON s3.b_1__chunks FROM owner") // they ask for what holds
	s.run("ALTER TABLE s3.b_1 ALTER etag MASKED WITH DEFAULT")
	run("ann", "403", read)

	// Chunks that have left their bucket stay closed to its creator, who cannot get them with a new bucket either.
	rename := func(from, to string) {
		t.Helper()
		client.want("200", "POST /v1/query", fmt.Sprintf(`{"cql": "ALTER TABLE s3.%s RENAME TO %s", "language": "sql"}`, from, to),
			"Content-Type: application/json", "Authorization: "+basic("ann", "ann"))
	}
	s.run("GRANT ALL ON KEYSPACE s3 TO ann")
	rename("b_1__chunks", "away")
	s.run("DROP TABLE s3.b_1")
	rename("away", "b_1__chunks")
	run("owner", "403", all...)
	s.signing(s.key("owner"), 0).want("409 BucketAlreadyExists", "PUT /b-1", "")
	create := "CREATE TABLE s3.b_1 ("
	for _, c := range schema.BucketRecords {
		create += c.Name + " " + c.Type + map[schema.ColumnKind]string{schema.Static: " STATIC"}[c.Kind] + ", "
	}
	run("owner", "403", create+"PRIMARY KEY (shard, kind, key, id, number))")
}

// Earlier releases required a bucket's creator to drop both its tables.
func TestS3CreatorDropsBothTables(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startSecuredS3(t, "127.67.8.1")
	s.run("CREATE ROLE ann WITH PASSWORD = 'ann' AND LOGIN = true", "GRANT CREATE ON KEYSPACE s3 TO ann")
	ann, client := s.signing(s.key("ann"), 0), &s3Client{t: t, host: at(s.address, httpPort)}
	for _, script := range [][]string{{"DROP TABLE s3.b_1", "DROP TABLE s3.b_1__chunks"}, {"DROP TABLE s3.b_1, s3.b_1__chunks"}} {
		ann.want("200", "PUT /b-1", "")
		for _, statement := range script {
			client.want("200", "POST /v1/query", fmt.Sprintf(`{"cql": %q, "language": "sql"}`, statement),
				"Content-Type: application/json", "Authorization: "+basic("ann", "ann"))
		}
		ann.want("404", "HEAD /b-1", "")
	}
}

// The client sends its body after 100 Continue, so the node is in its last read when the permission is revoked.
func TestS3RevokeDuringTheLastRead(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startSecuredS3(t, "127.67.5.1")
	owner := s.signing(s.key("owner"), 0)
	owner.want("200", "PUT /b-1", "")
	owner.want("200", "PUT /b-1/k", "old")
	revoke, awaitRevoke := s.revokeWhenRead()
	defer awaitRevoke()
	if got := owner.stream("PUT /b-1/k", revoke, "Expect: 100-continue").outcome; got != "403 AccessDenied" {
		t.Errorf("an upload that ended after REVOKE got %s", got)
	}
	owner.wantObject("/b-1/k", "old")
}

// curl 7 sends no x-amz-content-sha256. It signs an empty body with -T, and the real one with --data-binary.
func TestS3NamesTheMissingPayloadHash(t *testing.T) {
	s := startSecuredS3(t, "127.67.6.1")
	key := s.key("owner")
	owner := s.signing(key, 0)
	owner.want("200", "PUT /b-1", "")
	secret := aws.Credentials{AccessKeyID: key.ID, SecretAccessKey: key.Secret}
	for signed, outcome := range map[string]string{"": "400 XAmzContentSHA256Mismatch", "data": "403 SignatureDoesNotMatch"} {
		owner.sign = func(r *http.Request) {
			hash := sigv4.PayloadHash([]byte(signed))
			if err := v4.NewSigner().SignHTTP(r.Context(), secret, r, hash, "s3", "any", time.Now()); err != nil {
				t.Error(err)
			}
		}
		if got := owner.want(outcome, "PUT /b-1/k", "data").body; !strings.Contains(got, sigv4.UnsignedPayload) {
			t.Errorf("the error does not say what to send: %s", got)
		}
	}
}

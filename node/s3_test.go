package node_test

import (
	"bufio"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// s3Client sends plain requests to an S3 port.
type s3Client struct {
	t    *testing.T
	host string
	sign func(*http.Request) // nil: requests are not signed
}

// s3Reply is a response. Its outcome is the status, and S3's code if it is an error.
type s3Reply struct {
	outcome, body string
	header        http.Header
}

// openS3 starts a node without logins that has the bucket b-1.
func openS3(t *testing.T, with ...nodetest.Option) (*s3Client, *nodetest.Cluster) {
	port := fmt.Sprint(loopback.Ports())
	db := nodetest.Start(t, append(with, nodetest.Setting("s3_port", port), nodetest.Setting("log_level", "error"))...)
	c := &s3Client{t: t, host: "127.0.0.1:" + port}
	c.want("200", "PUT /b-1", "")
	return c, db
}

// xmlText returns the text of the first element with a name.
func xmlText(document, element string) string {
	if found := regexp.MustCompile("<" + element + ">([^<]*)<").FindStringSubmatch(document); found != nil {
		return found[1]
	}
	return ""
}

// stream sends "METHOD /path" with headers of the form "Name: value". It may be called from any goroutine.
func (c *s3Client) stream(route string, body io.Reader, headers ...string) s3Reply {
	method, path, _ := strings.Cut(route, " ")
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.host+path, body)
	if err != nil {
		return s3Reply{outcome: err.Error()}
	}
	for _, header := range headers {
		if name, value, _ := strings.Cut(header, ": "); name == "Host" {
			r.Host = value
		} else {
			r.Header.Add(name, value)
		}
	}
	if c.sign != nil {
		c.sign(r)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return s3Reply{outcome: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	reply := s3Reply{fmt.Sprint(resp.StatusCode), string(text), resp.Header}
	if err != nil {
		reply.outcome += " cut short"
	} else if resp.StatusCode >= http.StatusBadRequest {
		reply.outcome = strings.TrimSpace(reply.outcome + " " + xmlText(reply.body, "Code"))
	}
	return reply
}

func (c *s3Client) want(outcome, route, body string, headers ...string) s3Reply {
	c.t.Helper()
	reply := c.stream(route, strings.NewReader(body), headers...)
	if reply.outcome != outcome {
		c.t.Errorf("%.80s %q: %s, want %s: %.300q", route, headers, reply.outcome, outcome, reply.body)
	}
	return reply
}

func (c *s3Client) wantObject(path, content string) {
	c.t.Helper()
	if got := c.want("200", "GET "+path, "").body; got != content {
		c.t.Errorf("%s has %d bytes, %.20q, want %d bytes, %.20q", path, len(got), got, len(content), content)
	}
}

func noise(size int) string {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(data) // it never fails
	return string(data)
}

// wantS3Rows runs a query on the HTTP port, and looks for a text in its answer.
func wantS3Rows(t *testing.T, db *nodetest.Cluster, query, want string) {
	t.Helper()
	c := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
	got := c.want("200", "POST /v1/query", fmt.Sprintf(`{"cql": %q, "language": "sql"}`, query), "Content-Type: application/json").body
	if !strings.Contains(got, want) {
		t.Errorf("%s gave %s, which lacks %s", query, got, want)
	}
}

func TestS3SizesAndRanges(t *testing.T) {
	c, db := openS3(t)
	const mib = 1 << 20
	for _, size := range []int{0, 1, 16 << 10, 16<<10 + 1, mib - 1, mib, 2*mib + 1} {
		content := noise(size)
		reply := c.want("200", "PUT /b-1/k", content, "X-Amz-Meta-Camera: é")
		if want := fmt.Sprintf(`"%x"`, md5.Sum([]byte(content))); reply.header.Get("Etag") != want {
			t.Errorf("%d bytes have the ETag %s, want %s", size, reply.header.Get("Etag"), want)
		}
		c.wantObject("/b-1/k", content)
		c.stream("PUT /b-1/unknown-length", iotest.HalfReader(strings.NewReader(content)))
		c.wantObject("/b-1/unknown-length", content)
	}
	content := noise(2*mib + 1)
	for _, r := range [][2]int{{0, 0}, {mib - 1, mib}, {mib, 2*mib - 1}, {5, 2 * mib}, {2 * mib, 2 * mib}} {
		if got := c.want("206", "GET /b-1/k", "", fmt.Sprintf("Range: bytes=%d-%d", r[0], r[1])).body; got != content[r[0]:r[1]+1] {
			t.Errorf("the range %v has other bytes", r)
		}
	}
	c.want("200", "GET /b-1/k", "", "Range: bytes=0-0", `If-Range: "another"`)
	wantS3Rows(t, db, "SELECT sum(size) AS bytes FROM s3.b_1 WHERE kind = 'object' AND metadata['camera'] = 'é'", `"bytes":2097153`)

	// A default TTL must not expire objects, and a new column must not hide the bucket.
	db.Exec("ALTER TABLE s3.b_1 WITH default_time_to_live = 60; ALTER TABLE s3.b_1__chunks WITH default_time_to_live = 60; " +
		"ALTER TABLE s3.b_1 ADD note text; TRUNCATE s3.b_1; TRUNCATE s3.b_1__chunks")
	c.want("200", "PUT /b-1/k", content)
	wantS3Rows(t, db, "SELECT count(ttl(etag)) AS n FROM s3.b_1", `"n":0`)
	wantS3Rows(t, db, "SELECT count(ttl(data)) AS n FROM s3.b_1__chunks", `"n":0`)
}

func TestS3Keys(t *testing.T) {
	c, _ := openS3(t)
	keys := []string{"..", "../b-2/x", "/", "//a//", "a/./b", "a%2Fb", "a+b c?d#e", "'; DROP TABLE s3.b_1; --", "\x00\x01\n", "\u00e9", "e\u0301",
		strings.Repeat("\U0010FFFF", 256)}
	for _, key := range keys {
		c.want("200", "PUT /b-1/"+sigv4.Escape(key, true), key)
	}
	for _, key := range keys {
		c.wantObject("/b-1/"+sigv4.Escape(key, true), key)
	}
	if got := c.list(url.Values{}); !slices.Equal(got, slices.Sorted(slices.Values(keys))) {
		t.Errorf("the listing is %q", got)
	}
	c.want("200", "PUT /b-1/a%20b%20c%3Fd%23e", "spaces")
	for source, content := range map[string]string{"a+b+c%3Fd%23e": "spaces", "a%2Bb%20c%3Fd%23e": "a+b c?d#e"} {
		c.want("200", "PUT /b-1/copy", "", "X-Amz-Copy-Source: b-1/"+source)
		c.wantObject("/b-1/copy", content)
	}
	c.want("400 KeyTooLongError", "PUT /b-1/"+strings.Repeat("k", 1025), "")
	c.want("400 InvalidURI", "PUT /b-1/%FF", "")
	c.want("200", "PUT /host-style", "x", "Host: b-1.localhost")
	c.wantObject("/b-1/host-style", "x")
}

// list returns the keys and common prefixes of all pages, in order.
func (c *s3Client) list(query url.Values) (all []string) {
	query.Set("list-type", "2")
	query.Set("encoding-type", "url")
	for {
		var page struct {
			NextContinuationToken string
			Keys                  []string `xml:"Contents>Key"`
			Prefixes              []string `xml:"CommonPrefixes>Prefix"`
		}
		if err := xml.Unmarshal([]byte(c.want("200", "GET /b-1?"+query.Encode(), "").body), &page); err != nil {
			c.t.Fatal(err)
		}
		first := len(all)
		for _, name := range append(page.Keys, page.Prefixes...) {
			name, _ = url.PathUnescape(name)
			all = append(all, name)
		}
		if slices.Sort(all[first:]); page.NextContinuationToken == "" {
			return all
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
}

func TestS3ListingsMatchAModel(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, _ := openS3(t)
	keys, random := map[string]bool{}, rand.New(rand.NewPCG(1, 1))
	for len(keys) < 300 {
		key := ""
		for range 1 + random.IntN(6) {
			key += []string{"a", "b", "/", "é"}[random.IntN(4)]
		}
		keys[key] = true
		c.want("200", "PUT /b-1/"+sigv4.Escape(key, true), "")
	}
	rapid.Check(t, func(t *rapid.T) {
		prefix, delimiter := rapid.StringMatching(`[ab/é]{0,2}`).Draw(t, "prefix"), rapid.StringMatching(`[/é]?a?`).Draw(t, "delimiter")
		after, want := rapid.StringMatching(`[ab/é]{0,3}`).Draw(t, "after"), map[string]bool{}
		for key := range keys {
			rest, ok := strings.CutPrefix(key, prefix)
			if before, _, found := strings.Cut(rest, delimiter); found && delimiter != "" {
				key = prefix + before + delimiter
			}
			if ok && key > after {
				want[key] = true
			}
		}
		limit := rapid.SampledFrom([]string{"13", "1000", "1000"}).Draw(t, "limit")
		got := c.list(url.Values{"prefix": {prefix}, "delimiter": {delimiter}, "start-after": {after}, "max-keys": {limit}})
		if !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
			t.Fatalf("got %q, want %q", got, slices.Sorted(maps.Keys(want)))
		}
	})
}

// Each request is refused, and leaves the object as it was.
func TestS3RefusesBadAndUnsupportedWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, db := openS3(t)
	c.want("200", "PUT /b-1/k", "old")
	otherMD5 := md5.Sum(nil)
	for _, content := range []string{"new", noise(20 << 10)} {
		for header, want := range map[string]string{
			"Content-MD5: " + base64.StdEncoding.EncodeToString(otherMD5[:]): "400 BadDigest",
			"X-Amz-Content-Sha256: " + sigv4.PayloadHash(nil):                "400 XAmzContentSHA256Mismatch",
			"X-Amz-Checksum-Crc32c: AAAAAA==":                                "400 BadDigest",
			"X-Amz-Meta-A: " + strings.Repeat("a", 9000):                     "400 MetadataTooLarge",
			"If-None-Match: *":  "412 PreconditionFailed",
			`If-Match: "other"`: "412 PreconditionFailed",
			"If-Unmodified-Since: Sat, 01 Jan 2000 00:00:00 GMT": "412 PreconditionFailed",
		} {
			c.want(want, "PUT /b-1/k", content, header)
		}
		chunked := func(want string, declared int, end string) {
			t.Helper()
			c.want(want, "PUT /b-1/k", fmt.Sprintf("%x\r\n%s\r\n%s", len(content), content, end), "X-Amz-Trailer: x-amz-checksum-crc32",
				"X-Amz-Content-Sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER", fmt.Sprint("X-Amz-Decoded-Content-Length: ", declared))
		}
		chunked("400 BadDigest", len(content), "0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n")
		chunked("400 InvalidRequest", len(content), "0\r\n\r\n")
		chunked("400 IncompleteBody", len(content), "")
		chunked("400 IncompleteBody", len(content)+1, "0\r\n\r\n")
		chunked("400 IncompleteBody", len(content)-1, "0\r\n\r\n")
		chunked("400 EntityTooLarge", 5<<30+1, "")
	}
	for _, header := range []string{
		"X-Amz-Server-Side-Encryption: AES256", "X-Amz-Server-Side-Encryption-Customer-Key: a", "X-Amz-Object-Lock-Mode: COMPLIANCE",
		"X-Amz-Acl: public-read", "X-Amz-Grant-Read: id=a", "X-Amz-Expected-Bucket-Owner: 1", "X-Amz-Storage-Class: GLACIER",
		"X-Amz-Tagging: a=b", "X-Amz-Write-Offset-Bytes: 3", "X-Amz-Checksum-Xxhash3: a", "Content-Range: bytes 0-2/9",
	} {
		c.want("501 NotImplemented", "PUT /b-1/k", "new", header)
	}
	for _, route := range []string{
		"PUT /b-1/k?acl", "PUT /b-1/k?retention", "PUT /b-1/k?tagging", "DELETE /b-1/k?tagging", "DELETE /b-1/k?versionId=1",
		"PUT /b-1/k?x-amz-server-side-encryption=AES256", "PUT /b-1?versioning", "DELETE /b-1?policy", "GET /b-1?website", "POST /b-1",
	} {
		c.want("501 NotImplemented", route, "")
	}
	c.want("501 NotImplemented", "PUT /locked", "", "X-Amz-Bucket-Object-Lock-Enabled: true")
	c.want("501 NotImplemented", "POST /b-1/k?uploads", "", "If-None-Match: *")
	c.want("400 MalformedXML", "POST /b-1?delete", "<Delete>"+strings.Repeat("<Object>", 20_000))

	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", c.host) // an upload that stops halfway
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := fmt.Fprintf(conn, "PUT /b-1/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3000000\r\n\r\n%s", noise(1_500_000)); err != nil {
		t.Fatal(err)
	}
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, " 400 ") {
		t.Errorf("half an upload got %q", line)
	}
	c.wantObject("/b-1/k", "old")
	wantS3Rows(t, db, "SELECT count(*) AS n FROM s3.b_1 WHERE kind NOT IN ('object', 'garbage')", `"n":0`)
}

func TestS3MultipartUploadIsCompletedOnce(t *testing.T) {
	c, _ := openS3(t)
	upload := "/b-1/k?uploadId=" + xmlText(c.want("200", "POST /b-1/k?uploads", "").body, "UploadId")
	parts, list := []string{noise(5 << 20), "end"}, ""
	c.want("200", "PUT "+upload+"&partNumber=7", "replaced")
	c.want("200", "PUT "+upload+"&partNumber=8", "left out")
	for i, part := range parts {
		etag := c.want("200", fmt.Sprintf("PUT %s&partNumber=%d", upload, 7+2*i), part).header.Get("Etag")
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", 7+2*i, etag)
	}
	list = "<CompleteMultipartUpload>" + list + "</CompleteMultipartUpload>"
	c.want("404 NoSuchKey", "GET /b-1/k", "")
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			if at := xmlText(c.want("200", "POST "+upload, list).body, "Location"); at != "http://"+c.host+"/b-1/k" {
				t.Errorf("the location is %s", at)
			}
		})
	}
	all.Wait()
	c.wantObject("/b-1/k", strings.Join(parts, ""))
	c.want("404 NoSuchUpload", "DELETE "+upload, "")
	c.want("404 NoSuchUpload", "PUT "+upload+"&partNumber=1", "late")
	c.want("200", "PUT /b-1/k", "newer")
	c.want("404 NoSuchUpload", "POST "+upload, list)
	c.wantObject("/b-1/k", "newer")
}

func TestS3ConditionalWritesLoseNoUpdate(t *testing.T) {
	c, _ := openS3(t)
	padding := noise(17 << 10)
	c.want("200", "PUT /b-1/k", padding, "If-None-Match: *")
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for added := 0; added < 5; {
				was := c.want("200", "GET /b-1/k", "")
				switch got := c.stream("PUT /b-1/k", strings.NewReader(was.body+"+"), "If-Match: "+was.header.Get("Etag")); got.outcome {
				case "200":
					added++
				case "412 PreconditionFailed":
				default:
					t.Error(got.outcome, got.body)
					return
				}
			}
		})
	}
	all.Wait()
	c.wantObject("/b-1/k", padding+strings.Repeat("+", 20))
}

func TestS3DeleteBucketLosesNoAcknowledgedObject(t *testing.T) {
	c, _ := openS3(t)
	for round := range 10 {
		c.want("200", "PUT /b-1", "")
		var put s3Reply
		var writer sync.WaitGroup
		writer.Go(func() {
			for range round { // so that the rounds meet the deletion at different steps
				c.stream("GET /b-1", nil)
			}
			put = c.stream("PUT /b-1/k", strings.NewReader("x"))
		})
		deleted := c.stream("DELETE /b-1", nil)
		writer.Wait()
		if (put.outcome == "200") == (deleted.outcome == "204") {
			t.Errorf("the PUT got %s, and the deletion of its bucket %s", put.outcome, deleted.outcome)
		}
		c.stream("DELETE /b-1/k", nil)
	}
}

func TestS3ClosedBucketRefusesObjects(t *testing.T) {
	c, db := openS3(t)
	db.Exec("UPDATE s3.b_1 SET closing = 0x01 WHERE shard IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15)")
	c.want("409 OperationAborted", "PUT /b-1/k", "x")
	c.want("409 OperationAborted", "DELETE /b-1", "")
}

func TestS3ReportsDamagedObjects(t *testing.T) {
	c, db := openS3(t)
	for _, key := range []string{"first", "second", "whole"} {
		c.want("200", "PUT /b-1/"+key, noise(1<<20+1))
	}
	web := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
	part := func(key string) string { // the ID follows the version
		query := fmt.Sprintf(`{"cql": "SELECT parts FROM s3.b_1 WHERE key = '%s' ALLOW FILTERING"}`, key)
		_, id, _ := strings.Cut(web.want("200", "POST /v1/query", query, "Content-Type: application/json").body, `"0x01`)
		return "0x" + id[:32]
	}
	db.Exec("DELETE FROM s3.b_1__chunks WHERE number = 0 AND part = " + part("first") +
		"; UPDATE s3.b_1__chunks SET crc32c = 1 WHERE number = 1 AND part = " + part("second"))
	c.want("500 InternalError", "GET /b-1/first", "")
	c.want("200 cut short", "GET /b-1/second", "")
	c.want("500 InternalError", "PUT /b-1/copy", "", "X-Amz-Copy-Source: b-1/second")
	report := web.want("200", "GET /v1/check-bucket/s3/b_1", "").body
	for _, want := range []string{`"objects":3`, `"damaged":2`, `"key":"first"`, `"key":"second"`} {
		if !strings.Contains(report, want) {
			t.Errorf("the check lacks %s: %s", want, report)
		}
	}
	c.want("204", "DELETE /b-1/first", "")
}

func TestS3AndBrowsers(t *testing.T) {
	c, _ := openS3(t)
	c.want("200", "PUT /b-1/page", "<script></script>", "Content-Type: text/html")
	h := c.want("200", "GET /b-1/page", "", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document").header
	got := []string{h.Get("Content-Security-Policy"), h.Get("X-Content-Type-Options"), h.Get("Cross-Origin-Resource-Policy")}
	if !slices.Equal(got, []string{"sandbox", "nosniff", "same-origin"}) {
		t.Errorf("an object has the headers %q", got)
	}
	for _, header := range []string{"Origin: http://site.test", "Origin: null", "Sec-Fetch-Site: same-site", "Host: site.test"} {
		c.want("403 AccessDenied", "GET /b-1/page", "", header)
		c.want("403 AccessDenied", "POST /b-1?delete", "<Delete><Object><Key>page</Key></Object></Delete>", header)
	}
	c.wantObject("/b-1/page", "<script></script>")
}

// The parts' records are written directly, because uploading 10,000 parts takes 50 GB.
func TestS3CompletesTheLargestUpload(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, db := openS3(t)
	id := xmlText(c.want("200", "POST /b-1/a?uploads", "").body, "UploadId") // the key a is in shard 0
	const etag = "00112233445566778899aabbccddeeff"
	var inserts, list strings.Builder
	for n := 1; n <= 10_000; n++ {
		parts := binary.AppendUvarint(append([]byte{1}, fmt.Sprintf("%016d", n)...), uint64(n))
		parts = append(binary.AppendUvarint(binary.AppendUvarint(parts, 5<<30), 1<<20), 0)
		fmt.Fprintf(&inserts, "INSERT INTO s3.b_1 (shard, kind, key, id, number, etag, parts) VALUES (0, 'part', '', '%s', %d, '%s', 0x%x); ",
			id, n, etag, parts)
		fmt.Fprintf(&list, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", n, etag)
	}
	first := make([]byte, 1<<20) // the completion looks for the oldest chunk
	db.Exec(fmt.Sprintf("INSERT INTO s3.b_1__chunks (part, number, crc32c, data) VALUES (0x%x, 0, %d, 0x%x)",
		fmt.Sprintf("%016d", 1), int32(crc32.Checksum(first, crc32.MakeTable(crc32.Castagnoli))), first))
	db.Exec("BEGIN UNLOGGED BATCH " + inserts.String() + "APPLY BATCH")
	c.want("200", "POST /b-1/a?uploadId="+id, "<CompleteMultipartUpload>"+list.String()+"</CompleteMultipartUpload>")
	if got := c.want("200", "HEAD /b-1/a", "").header.Get("Content-Length"); got != fmt.Sprint(int64(10_000*5<<30)) {
		t.Errorf("the object has %s bytes", got)
	}
	wantS3Rows(t, db, "SELECT count(*) AS n FROM s3.b_1", `"n":1}`)
	c.want("204", "DELETE /b-1/a", "")
}

func TestS3ResultsParseWithControlCharactersInKeys(t *testing.T) {
	c, _ := openS3(t)
	parsed := func(route, body string) string {
		t.Helper()
		result := c.want("200", route, body).body
		if err := xml.Unmarshal([]byte(result), &struct{}{}); err != nil {
			t.Errorf("%s: %v", route, err)
		}
		return result
	}
	for _, key := range []string{"a%01", "a%EF%BF%BF"} {
		path := "/b-1/" + key
		upload := path + "?uploadId=" + xmlText(parsed("POST "+path+"?uploads", ""), "UploadId")
		etag := c.want("200", "PUT "+upload+"&partNumber=1", "data").header.Get("Etag")
		parsed("GET "+upload, "")
		part := "<Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part>"
		parsed("POST "+upload, "<CompleteMultipartUpload>"+part+"</CompleteMultipartUpload>")
		c.wantObject(path, "data")
		if got := xmlText(parsed("GET /b-1?encoding-type=url&prefix="+key, ""), "Key"); got != key {
			t.Errorf("the listing has %q, want %q", got, key)
		}
	}
}

func TestS3ReadIgnoresAMalformedDate(t *testing.T) {
	c, _ := openS3(t)
	c.want("200", "PUT /b-1/k", "old")
	c.want("200", "GET /b-1/k", "", "If-Unmodified-Since: yesterday")
	c.want("412 PreconditionFailed", "GET /b-1/k", "", "If-Unmodified-Since: Sat, 01 Jan 2000 00:00:00 GMT")
	c.want("412 PreconditionFailed", "PUT /b-1/k", "new", "If-Unmodified-Since: yesterday")
}

func TestS3SlowDownloadsLeaveMemoryForQueries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, db := openS3(t, nodetest.Setting("request_memory", "64MiB"), nodetest.Setting("request_memory_limit", "32MiB"))
	c.want("200", "PUT /b-1/film", noise(24<<20))
	c.want("200", "PUT /b-1/small", "small")
	served := 0
	for range 10 {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.host+"/b-1/film", nil)
		unread, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unread.Body.Close() })
		if unread.StatusCode == http.StatusOK {
			served++
		}
	}
	if served != 5 {
		t.Errorf("%d downloads of 8 MiB are served", served)
	}
	c.wantObject("/b-1/small", "small")
	wantS3Rows(t, db, "SELECT count(DISTINCT n) AS n FROM generate_series(1, 20000) n", `"n":20000`)
}

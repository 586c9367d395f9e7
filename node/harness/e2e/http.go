package e2e

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/localcluster"
)

// DynamoDBPort is the port that the programs in clients/dynamodb-* connect to.
const DynamoDBPort = "18000"

// sdkHeaders are like those that boto3 adds to a request.
var sdkHeaders = http.Header{
	"Accept-Encoding": {"identity"}, "Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Date": {"20260101T000000Z"},
	"User-Agent":            {"Boto3/1.45.8 md/Botocore#1.45.8 ua/2.1 os/linux#6.1 md/arch#x86_64 lang/python#3.11 cfg/retry-mode#legacy"},
	"Amz-Sdk-Invocation-Id": {"00000000-0000-4000-8000-000000000000"}, "Amz-Sdk-Request": {"attempt=1"},
	"Authorization": {"AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/dynamodb/aws4_request, " +
		"SignedHeaders=content-type;host;x-amz-date;x-amz-target, Signature=" + strings.Repeat("0", 64)},
}

// AskDynamoDB fails unless the response has a least number of bytes.
func AskDynamoDB(web *http.Client, ip string, least int, operation, body string) error {
	r, err := http.NewRequest(http.MethodPost, "http://"+ip+":"+DynamoDBPort, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header = sdkHeaders.Clone()
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
	answer, err := web.Do(r)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK || len(text) < least {
		return fmt.Errorf("%s: %s", operation, text)
	}
	return err
}

// HTTPDo sends a request to a node's HTTP API and gives the answer with its whole body.
func HTTPDo(t *testing.T, n *localcluster.Node, method, path, body string, header ...string) (*http.Response, string) {
	t.Helper()
	resp := HTTPSend(t, n, method, path, body, header...)
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(raw)
}

// HTTPSend is HTTPDo without reading the body.
func HTTPSend(t *testing.T, n *localcluster.Node, method, path, body string, header ...string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(Deadline(t, Wait), method, n.URL(path), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		if req.Header.Set(header[i], header[i+1]); header[i] == "Host" {
			req.Host = header[i+1]
		}
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

func MetricsPage(t testing.TB, n *localcluster.Node) string {
	t.Helper()
	response, err := http.Get(n.URL("/metrics"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	page, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("/metrics: %s, %v: %s", response.Status, err, page)
	}
	return string(page)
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

// PutRandom uploads an object that can't be compressed, and returns its checksum and the rate in MB/s. inMiddle may be nil.
func PutRandom(t testing.TB, url string, size int64, inMiddle func()) (sum uint32, rate float64) {
	sent, content, begun := crc32.NewIEEE(), io.LimitReader(rand.NewChaCha8([32]byte{}), size), time.Now()
	SendS3(t, http.MethodPut, url, io.TeeReader(content, io.MultiWriter(sent, &halfway{size, inMiddle})), size, io.Discard)
	return sent.Sum32(), float64(size) / 1e6 / time.Since(begun).Seconds()
}

// GetChecked downloads an object, and returns the rate in MB/s. inMiddle may be nil.
func GetChecked(t testing.TB, url string, size int64, sum uint32, inMiddle func()) float64 {
	received, begun := crc32.NewIEEE(), time.Now()
	SendS3(t, http.MethodGet, url, nil, 0, io.MultiWriter(received, &halfway{size, inMiddle}))
	if received.Sum32() != sum {
		t.Errorf("%s came back with other bytes", url)
	}
	return float64(size) / 1e6 / time.Since(begun).Seconds()
}

func RoundTrip(t testing.TB, url string, size int64) (up, down float64) {
	sum, up := PutRandom(t, url, size, nil)
	return up, GetChecked(t, url, size, sum, nil)
}

// CompactBucket keeps the flush and the compactions that follow an upload out of the next baseline.
func CompactBucket(t testing.TB, c *localcluster.Cluster) {
	for _, n := range c.Nodes {
		Operate(t, 0, "", "compact", HostFlag(n), "s3")
	}
}

// S3Port is the port that clients/s3 connects to.
const S3Port = "19000"

func S3URL(n *localcluster.Node) string { return "http://" + n.IP + ":" + S3Port }

// SendS3 sends a request without a signature, and copies the response's body.
func SendS3(t testing.TB, method, url string, body io.Reader, size int64, into io.Writer) {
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

// Drained waits until no node holds hints for another.
func Drained(t *testing.T, ctx context.Context, c *localcluster.Cluster) {
	t.Helper()
	err := c.Nodes[0].Await(ctx, func(s api.Status) bool {
		for i := range s.Nodes {
			if s.Nodes[i].PendingHints > 0 || s.Nodes[i].State != "up" {
				return false
			}
		}
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
}

func AnswerAt[T any](t testing.TB, n *localcluster.Node, path string) (answer T) {
	t.Helper()
	if err := n.GetJSON(Deadline(t, Wait), path, &answer); err != nil {
		t.Fatal(err)
	}
	return answer
}

// Counter sums a metric without labels over all nodes.
func Counter(t testing.TB, c *localcluster.Cluster, name string) (sum float64) {
	t.Helper()
	for _, n := range c.Nodes {
		sum += CounterOf(t, n, name)
	}
	return sum
}

// CounterOf is a node's metric without labels.
func CounterOf(t testing.TB, n *localcluster.Node, name string) float64 {
	t.Helper()
	r, err := http.Get(n.URL("/metrics"))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r.Body)
	_ = r.Body.Close()
	if err != nil {
		t.Fatal(err)
	}
	_, after, ok := strings.Cut(string(text), "\n"+name+" ")
	line, _, _ := strings.Cut(after, "\n")
	v, err := strconv.ParseFloat(line, 64)
	if !ok || err != nil {
		t.Fatalf("node %d has no %s", n.Index, name)
	}
	return v
}

// MetricOf returns a metric that has no labels.
func MetricOf(t *testing.T, n *localcluster.Node, name string) float64 {
	t.Helper()
	match := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(MetricsPage(t, n))
	if match == nil {
		t.Fatalf("node %d has no metric %s", n.Index, name)
	}
	value, err := strconv.ParseFloat(match[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return value
}

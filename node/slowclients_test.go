package node_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// awaitMetric polls a node's metrics until one fits a pattern.
func awaitMetric(t *testing.T, web *s3Client, pattern string) {
	t.Helper()
	poll, end := time.NewTicker(20*time.Millisecond), time.Now().Add(25*time.Second)
	defer poll.Stop()
	for wanted := regexp.MustCompile(`(?m)^nodedb_` + pattern); !wanted.MatchString(web.want("200", "GET /metrics", "").body); <-poll.C {
		if time.Now().After(end) {
			t.Fatalf("no metric fits %s", pattern)
		}
	}
}

// stall sends some bytes to a port, and then neither sends nor reads.
func stall(t *testing.T, address string, sent []byte) {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_, _ = c.Write(sent) // the node may have refused the request
}

func cqlFrame(op byte, length int, body string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{4, 0, 0, 1, op}, uint32(length)), body...)
}

func withLength(prefix string, length int, body string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte(prefix), uint32(length+4)), body...)
}

func TestSlowClientsOfAnyPortLeaveMemoryToOthers(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const large, options = "SELECT repeat('x', 900000) FROM generate_series(1, 6)", "\x00\x01\x00\x0bCQL_VERSION\x00\x053.0.0"
	post := func(path string, length int, body string) []byte {
		return fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", path, length, body)
	}
	blanks, startup := strings.Repeat(" ", 1<<20), "\x00\x03\x00\x00user\x00ann\x00\x00"
	query := string(binary.BigEndian.AppendUint32(nil, uint32(len(large)))) + large + "\x00\x01\x00"
	for _, c := range []struct {
		name, port string
		sent       []byte
	}{
		{"HTTP body", "http", post("/v1/query", 2<<20, blanks)},
		{"HTTP result", "http", post("/v1/query", len(large)+26, `{"unpaged":true, "cql":"`+large+`"}`)},
		{"DynamoDB body", "dynamodb", post("/", 8<<20, blanks+blanks)},
		{"CQL frame", "cql", slices.Concat(cqlFrame(1, len(options), options), cqlFrame(7, 4<<20, blanks+blanks+blanks))},
		{"CQL result", "cql", slices.Concat(cqlFrame(1, len(options), options), cqlFrame(7, len(query), query))},
		{"PostgreSQL message", "postgres", slices.Concat(withLength("", len(startup), startup), withLength("Q", 2<<20, blanks))},
	} {
		t.Run(c.name, func(t *testing.T) {
			port := fmt.Sprint(loopback.Ports())
			settings := []nodetest.Option{
				nodetest.Setting("request_memory", "128MiB"), nodetest.Setting("request_memory_limit", "64MiB"), nodetest.Setting("log_level", "error"),
			}
			if c.port == "dynamodb" || c.port == "postgres" {
				settings = append(settings, nodetest.Setting(c.port+"_port", port))
			}
			db := nodetest.Start(t, settings...)
			web := &s3Client{t: t, host: strings.TrimPrefix(db.URL(), "http://")}
			address, ok := map[string]string{"http": web.host, "cql": db.Hosts()[0]}[c.port]
			if !ok {
				address = "127.0.0.1:" + port
			}
			for range 40 {
				stall(t, address, c.sent)
			}
			awaitMetric(t, web, `slow_clients_disconnected_total [1-9]`)
			awaitMetric(t, web, `request_memory_bytes ([0-9.]+e\+07|1\.00\d*e\+08|\d{1,8}|100\d{6})$`)
			wantS3Rows(t, db, "SELECT count(DISTINCT n) AS n FROM generate_series(1, 20000) n", `"n":20000`)
		})
	}
}

func TestSlowClientsLeaveTheHTTPPortToOthers(t *testing.T) {
	db := nodetest.Start(t)
	host := strings.TrimPrefix(db.URL(), "http://")
	for range 300 {
		stall(t, host, []byte("POST /v1/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{"))
	}
	web, poll := &s3Client{t: t, host: host}, time.NewTicker(50*time.Millisecond)
	defer poll.Stop()
	ask := func() io.Reader { return strings.NewReader(`{"cql": "SELECT 1"}`) }
	for end := time.Now().Add(20 * time.Second); web.stream("POST /v1/query", ask()).outcome != fmt.Sprint(http.StatusOK); <-poll.C {
		if web.want("200", "GET /readyz", ""); time.Now().After(end) {
			t.Fatal("requests that wait for their bodies keep all slots")
		}
	}
}

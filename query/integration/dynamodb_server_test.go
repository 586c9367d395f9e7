package integration

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// converse sends text on a new connection, and returns the responses until the node closes it.
func (s *server) converse(text string) (responses []string) {
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.endpoint, "http://"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := io.WriteString(conn, text); err != nil {
		s.t.Fatal(err)
	}
	in := bufio.NewReader(conn)
	for method, _, _ := strings.Cut(text, " "); ; method = http.MethodPost {
		if _, err := in.Peek(1); err == io.EOF {
			return responses
		}
		response, err := http.ReadResponse(in, &http.Request{Method: method})
		if err != nil {
			s.t.Fatalf("after %q: %v", responses, err)
		}
		body, err := io.ReadAll(response.Body)
		if err != nil || response.Body.Close() != nil {
			s.t.Fatal(err)
		}
		responses = append(responses, strings.TrimSpace(fmt.Sprintf("%d %.8s", response.StatusCode, body)))
	}
}

func TestConnectionsFollowHTTP(t *testing.T) {
	s := startDynamoDB(t)
	const (
		post = "POST / HTTP/1.1\r\nHost: localhost\r\nX-Amz-Target: DynamoDB_20120810.ListTables\r\n"
		list = post + "Content-Length: 2\r\n\r\n{}"
		last = "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
	)
	for name, c := range map[string][2]string{
		"pipelined":          {list + list + last, `200 {"TableN, 200 {"TableN, 200 healthy:`},
		"chunked":            {post + "Transfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n" + last, `200 {"TableN, 200 healthy:`},
		"a client that asks": {post + "Expect: 100-continue\r\nContent-Length: 2\r\n\r\n{}" + last, `100, 200 {"TableN, 200 healthy:`},
		"HEAD":               {"HEAD / HTTP/1.1\r\nHost: localhost\r\n\r\n" + last, "200, 200 healthy:"},
		"HTTP/1.0":           {"GET / HTTP/1.0\r\nHost: localhost\r\n\r\n" + last, "200 healthy:"},
		"an unread body":     {fmt.Sprintf("PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(last), last), "405"},
		"a body too large":   {post + "Content-Length: 20000000\r\n\r\n" + last, `413 {"__type`},
		"all of it is sent":  {post + "Content-Length: 20000000\r\n\r\n" + strings.Repeat(" ", 20_000_000), `413 {"__type`},
		"two lengths":        {post + "Content-Length: 2\r\nContent-Length: 3\r\n\r\n{} " + last, "400 400 Bad"},
		"a name with space":  {post + "Content-Length : 2\r\n\r\n" + last, "400 400 Bad"},
		"no host":            {"GET / HTTP/1.1\r\n\r\n" + last, "400 400 Bad"},
		"endless headers":    {post + strings.Repeat("A: b\r\n", 10_000), "431 431 Requ"},
	} {
		if got := strings.Join(s.converse(c[0]), ", "); got != c[1] {
			t.Errorf("%s: got %s, want %s", name, got, c[1])
		}
	}
}

func TestResponsesAreCompressedAsTheClientPrefers(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "", "")
	s.do(nil, "PutItem", `{"TableName":"things","Item":{"p":{"S":"a"},"v":{"S":%q}}}`, strings.Repeat("x", 5000))
	const plain, gzip, zlib = "{", "\x1f", "\x78" // the first byte
	for accepted, want := range map[string]string{
		"identity": plain, "gzip;q=0": plain, "br, GZIP, deflate": gzip, "deflate": zlib, "gzip;q=0.5, deflate; q=0.8": zlib,
	} {
		_, got := s.post(s.endpoint, `{"TableName":"things"}`, "X-Amz-Target", "DynamoDB_20120810.Scan", "Accept-Encoding", accepted)
		if !strings.HasPrefix(string(got), want) {
			t.Errorf("%s: %.20q", accepted, got)
		}
	}
}

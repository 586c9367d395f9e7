package dynamodb

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const usualRequest = "POST / HTTP/1.1\r\nHost: h\r\nx-amz-target: a: b\r\nConnection: Keep-Alive\r\nContent-Length: 2\r\n\r\n{}"

var requestPieces = []string{
	"", " ", "\t", "\r", "\n", "\r\n", "\x00", "\x7f", "ſ", ":", "+", "-", "0", ", close", "99999999999999999999",
	"Host: i\r\n", "Content-Length: 1\r\n", "Transfer-Encoding: chunked\r\n", "Accept: */*\r\n",
}

func describeRequest(r *http.Request) string {
	if r == nil {
		return "refused"
	}
	body, err := io.ReadAll(r.Body)
	return fmt.Sprintf("%s %s %s %s %q %q %d %v %v %q %v",
		r.Method, r.URL, r.RequestURI, r.Proto, r.Host, r.Header, r.ContentLength, r.TransferEncoding, r.Close, body, err)
}

// compareParsers reads text behind a usual request, which must leave nothing in the memory that is reused.
func compareParsers(t *testing.T, text string) {
	p := newRequestReader(bufio.NewReader(strings.NewReader(usualRequest + text)))
	if _, err := p.in.Peek(1); err != nil || !p.readUsual() {
		t.Fatal("the usual request was left to net/http")
	}
	describeRequest(&p.request)
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
	if err != nil || !isWellFormed(r) {
		r = nil
	}
	if got, want := describeRequest(p.read()), describeRequest(r); got != want {
		t.Fatalf("%q:\n got %s\nwant %s", text, got, want)
	}
}

func TestRequestsAreParsedAsByNetHTTP(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for from := range len(usualRequest) + 1 {
		for to := from; to <= min(from+25, len(usualRequest)); to++ {
			for _, piece := range requestPieces {
				compareParsers(t, usualRequest[:from]+piece+usualRequest[to:])
			}
		}
	}
}

func TestUsualHeadersAreReadAsOthersAre(t *testing.T) {
	shortcuttest.Compare(t, fault.UsualHeaders, 2000, func(random *rand.Rand) string {
		from := random.IntN(len(usualRequest) + 1)
		to := min(from+random.IntN(3), len(usualRequest))
		text := usualRequest[:from] + shortcuttest.Text(random, 1, requestPieces...) + usualRequest[to:]
		p := newRequestReader(bufio.NewReader(strings.NewReader(text)))
		if _, err := p.in.Peek(1); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%q: %s", text, describeRequest(p.read()))
	})
}

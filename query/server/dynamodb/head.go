package dynamodb

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// usualHeaders are the headers that the AWS SDKs send. Transfer-Encoding must not be among them.
var usualHeaders = [...]string{
	"Accept", "Accept-Encoding", "Amz-Sdk-Invocation-Id", "Amz-Sdk-Request", "Authorization", "Connection",
	"Content-Length", "Content-Type", "Host", "User-Agent", "X-Amz-Content-Sha256", "X-Amz-Date", "X-Amz-Target",
	"X-Amz-User-Agent",
}

// usualIndex returns the position of a name in usualHeaders, or -1.
func usualIndex(name string) int {
	for i, usual := range &usualHeaders {
		if len(name) == len(usual) && (name == usual || strings.EqualFold(name, usual)) {
			return i
		}
	}
	return -1
}

// requestReader reads the requests of a connection. It parses an SDK's usual request itself, into memory that it
// reuses, because http.ReadRequest would take a fifth of a GetItem's CPU time.
//
// Invariants:
//  1. readUsual refuses nothing. It either consumes no byte, or gives the request that http.ReadRequest would give.
//  2. A request is valid until the next one is read. Its strings stay valid.
type requestReader struct {
	in      *bufio.Reader
	request http.Request
	values  [len(usualHeaders)]string
	body    sizedBody
}

func newRequestReader(in *bufio.Reader) *requestReader {
	return &requestReader{in: in, request: http.Request{
		Method: http.MethodPost, URL: &url.URL{Path: "/"}, RequestURI: "/",
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{},
	}}
}

// read returns the next request, or nil if it is malformed or incomplete.
func (p *requestReader) read() *http.Request {
	if p.readUsual() {
		return &p.request
	}
	r, err := http.ReadRequest(p.in)
	if err != nil || !isWellFormed(r) {
		return nil
	}
	return r
}

// readUsual reads a POST with a body of known length, if all its headers are usual and have arrived.
func (p *requestReader) readUsual() bool {
	const requestLine, headEnd = "POST / HTTP/1.1\r\n", "\r\n\r\n"
	buffered, _ := p.in.Peek(p.in.Buffered()) // it reads nothing
	buffered, isPost := bytes.CutPrefix(buffered, []byte(requestLine))
	lines, _, complete := bytes.Cut(buffered, []byte(headEnd))
	if !isPost || !complete || !p.parseHeaders(string(lines)) {
		return false
	}
	r := &p.request
	if r.Host == "" || r.ContentLength == 0 || !fault.UsualHeaders.Take() {
		return false
	}
	_, _ = p.in.Discard(len(requestLine) + len(lines) + len(headEnd)) // they are buffered
	p.body.rest = io.LimitedReader{R: p.in, N: r.ContentLength}
	r.Body = &p.body
	return true
}

// parseHeaders reports false if a header is unusual, repeated, or not written as "Name: value".
func (p *requestReader) parseHeaders(lines string) bool {
	r := &p.request
	r.Host, r.ContentLength = "", 0
	clear(r.Header)
	clear(p.values[:])
	for line := range strings.SplitSeq(lines, "\r\n") {
		name, value, _ := strings.Cut(line, ": ")
		at := usualIndex(name)
		if at < 0 || p.values[at] != "" || !isPlainValue(value) {
			return false
		}
		p.values[at] = value
		switch usualHeaders[at] {
		case "Host":
			r.Host = value
			continue
		case "Connection":
			if !strings.EqualFold(value, "keep-alive") {
				return false
			}
		case "Content-Length":
			length, err := strconv.ParseUint(value, 10, 63)
			if err != nil {
				return false
			}
			r.ContentLength = int64(length)
		}
		r.Header[usualHeaders[at]] = p.values[at : at+1 : at+1]
	}
	return true
}

// isPlainValue reports whether a value is printable ASCII, and neither empty nor surrounded by spaces.
func isPlainValue(value string) bool {
	for i := range len(value) {
		if value[i] < ' ' || value[i] > '~' {
			return false
		}
	}
	return value != "" && value[0] != ' ' && value[len(value)-1] != ' '
}

// sizedBody is a body with a Content-Length.
type sizedBody struct{ rest io.LimitedReader }

// Read implements io.Reader.
func (b *sizedBody) Read(p []byte) (int, error) {
	n, err := b.rest.Read(p)
	if err == io.EOF && b.rest.N > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// Close implements io.Closer.
func (*sizedBody) Close() error { return nil }

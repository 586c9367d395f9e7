package dynamodb

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"hash/crc32"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// Limits of a request. The first two are DynamoDB's.
const (
	maxBodyBytes   = 16 << 20
	maxHeaderBytes = 16 << 10

	// firstRead is how much of a body is read at once, and before its access key is checked.
	firstRead = 64 << 10

	// bodyCopies is how often a body is charged: as text, as the trees of its items, and as their mutations.
	bodyCopies = 6
	// elementBytes is charged for each comma: an element of a few bytes is decoded into a struct.
	elementBytes = 48
)

func (s *Service) requiresLogin() bool { return s.Signatures.Keys != nil }

// response is what a request is answered with, beside the headers.
type response struct {
	status int
	body   []byte
}

// handle answers a request, whose context has its memory account. It sets the response's headers in h.
func (s *Service) handle(h http.Header, r *http.Request) response {
	if s.requiresLogin() {
		allowOrigins(h, r)
	}
	switch {
	case headerBytes(r) > maxHeaderBytes:
		return refusal(h, failf(badRequest, "The request's headers may have %d bytes at most", maxHeaderBytes))
	case !s.requiresLogin() && s.AllowsHost != nil && !s.AllowsHost(r.Host):
		return refusal(h, failf(accessDenied, "The host name %.100q is not allowed: connect by IP address or localhost, or add the name "+
			"to this node's http_allowed_hosts setting", r.Host))
	case r.URL.Path != "/":
		return response{status: http.StatusNotFound}
	case r.Method == http.MethodPost:
		return s.post(h, r)
	case r.Method == http.MethodGet || r.Method == http.MethodHead: // for load balancers
		h.Set("Content-Type", "text/plain; charset=utf-8")
		return response{http.StatusOK, []byte("healthy: " + r.Host)}
	case r.Method == http.MethodOptions:
		return response{status: http.StatusOK}
	}
	h.Set("Allow", "GET, HEAD, OPTIONS, POST")
	return response{status: http.StatusMethodNotAllowed}
}

func headerBytes(r *http.Request) int {
	size := len(r.RequestURI)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	return size
}

// allowOrigins lets the pages of any site send requests. That is safe only where requests must be signed, because a
// browser adds no signature by itself.
func allowOrigins(h http.Header, r *http.Request) {
	if r.Header.Get("Origin") == "" {
		return
	}
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Access-Control-Expose-Headers", "Date")
	if r.Method != http.MethodOptions {
		return
	}
	h.Set("Access-Control-Max-Age", "7200")
	for asked, allowed := range map[string]string{"Method": "Methods", "Headers": "Headers"} {
		if value := r.Header.Get("Access-Control-Request-" + asked); value != "" {
			h.Set("Access-Control-Allow-"+allowed, value)
		}
	}
}

func (s *Service) post(h http.Header, r *http.Request) response {
	arrived := metrics.Now()
	_, name, _ := strings.Cut(r.Header.Get("X-Amz-Target"), "_20120810.")
	defer func() { s.Metrics.Requests().Observe(metrics.DynamoDB, operations[name].kind, arrived.Elapsed()) }()
	c := &call{Service: s, ctx: r.Context(), host: r.Host}
	body, err := c.run(r, name)
	if err != nil {
		s.Metrics.Requests().Failed(metrics.DynamoDB, failureOf(err).kind())
		return refusal(h, err)
	}
	return jsonResponse(h, http.StatusOK, compressed(h, r, body))
}

func (c *call) run(r *http.Request, name string) (_ []byte, err error) {
	defer budget.Recover(&err, "answering a DynamoDB request")
	if err := c.receive(r); err != nil {
		return nil, err
	}
	op, known := operations[name]
	if !known {
		return nil, failf(unknownOperation, "nodedb does not support the operation %.100q", r.Header.Get("X-Amz-Target"))
	}
	c.requests[name].Add(1)
	c.plan.Kind, c.plan.Body = name, auditedAs[op.kind]
	c.watches = op.kind != metrics.OpSchema
	defer func() { err = c.watched.End(err) }()
	result, err := op.run(c, c.body)
	if op.kind != metrics.OpSchema { // those are audited as the statements that they run
		c.Engine.AuditPlan(c.session, &c.plan, auditError(err))
	}
	if o, isObject := result.(object); err == nil && isObject {
		return o.close(), nil
	}
	if err != nil || result == nil {
		return nil, c.unlessDropped(err)
	}
	return json.Marshal(result)
}

// auditedAs gives an operation its category in the audit log.
var auditedAs = [metrics.NumOperations]any{metrics.OpRead: &plan.Select{}, metrics.OpLWT: &plan.Write{}, metrics.OpBatch: &plan.Write{}}

// receive reads the request's body, and authenticates the request.
func (c *call) receive(r *http.Request) (err error) {
	if c.requiresLogin() && (r.ContentLength < 0 || r.ContentLength > firstRead) {
		// Otherwise strangers could fill the memory that all requests share with bodies that they never finish.
		if err := c.Signatures.Precheck(r); err != nil {
			return err
		}
	}
	if c.body, err = c.readAll(r.Body, r.ContentLength); err != nil {
		return err
	}
	var login *query.Login
	if c.requiresLogin() {
		signed, err := c.Signatures.Verify(r, sigv4.PayloadHash(c.body))
		if err != nil {
			return err
		}
		login = signed.Login
	}
	c.session = query.NewSession(r.RemoteAddr, login)
	c.ctx = c.Engine.Scheduler().AdmitHTTP(c.ctx, c.session.Identity, r.RemoteAddr, int64(len(c.body)))
	c.ctx = c.Engine.WithLevelTimeout(c.ctx, c.session)
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		if err := c.decompress(encoding); err != nil {
			return err
		}
	}
	return c.charge((bodyCopies-1)*len(c.body) + elementBytes*bytes.Count(c.body, []byte{','}))
}

// decompress replaces the body. Like DynamoDB, it answers a damaged one with the status 500, so that clients send it again.
func (c *call) decompress(encoding string) (err error) {
	var r io.Reader
	switch encoding {
	case "gzip":
		r, err = gzip.NewReader(bytes.NewReader(c.body))
	case "deflate":
		r, err = zlib.NewReader(bytes.NewReader(c.body))
	default:
		return failf(internalError, "The Content-Encoding %.40q is not supported: use gzip or deflate", encoding)
	}
	if err != nil {
		return unreadable(err)
	}
	c.body, err = c.readAll(r, -1)
	return err
}

func unreadable(err error) error {
	return failf(internalError, "The request's body cannot be read: %v", err)
}

// readAll reads a body. Its memory is charged as it arrives, so a length that is only announced takes little.
func (c *call) readAll(r io.Reader, length int64) (body []byte, _ error) {
	if length < 0 {
		length = maxBodyBytes
	}
	for length <= maxBodyBytes && len(body) <= maxBodyBytes {
		if len(body) == cap(body) {
			more := max(1, min(max(len(body), firstRead), int(length)+1-len(body)))
			if err := c.charge(more); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, len(body)+more), body...)
		}
		n, err := r.Read(body[len(body):cap(body)])
		if body = body[:len(body)+n]; err == io.EOF && len(body) <= maxBodyBytes {
			return body, nil
		}
		if err != nil && err != io.EOF {
			return nil, unreadable(err)
		}
	}
	return nil, failf(tooLarge, "A request may have %d bytes at most", maxBodyBytes)
}

// charge reserves memory until the request ends.
func (c *call) charge(bytes int) error {
	if err := budget.From(c.ctx).Charge(int64(bytes)); err != nil {
		return plan.MemoryError(err)
	}
	return nil
}

// chargeItem reserves the memory of an item that a response will have: in its page, as a tree, and as text. It returns the
// bytes of the text, which can be many times those of the item, because 1e125 is written with all its digits.
func (c *call) chargeItem(item attribute.Value) (textBytes int, _ error) {
	textBytes = attribute.TextBytes(item)
	return textBytes, c.charge(2*len(item) + 2*textBytes)
}

// leastCompressed is the size from which a response is compressed, if the client accepts that.
const leastCompressed = 4 << 10

// compressor is a writer of gzip or of zlib.
type compressor interface {
	io.WriteCloser
	Reset(io.Writer)
}

// compressors has a pool for each Content-Encoding.
var compressors = map[string]*sync.Pool{
	"gzip": {New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
		return w
	}},
	"deflate": {New: func() any {
		w, _ := zlib.NewWriterLevel(nil, zlib.BestSpeed) // likewise
		return w
	}},
}

// preferredEncoding returns the first of the compressors that Accept-Encoding gives the highest weight, or "".
func preferredEncoding(accepted string) (preferred string) {
	highest := 0.0
	for entry := range strings.SplitSeq(strings.ToLower(strings.Join(strings.Fields(accepted), "")), ",") {
		name, weightText, weighed := strings.Cut(entry, ";q=")
		weight := 1.0
		if weighed {
			weight, _ = strconv.ParseFloat(weightText, 64) // a wrong one is 0
		}
		if compressors[name] != nil && weight > highest {
			preferred, highest = name, weight
		}
	}
	return preferred
}

func compressed(h http.Header, r *http.Request, body []byte) []byte {
	if len(body) < leastCompressed {
		return body
	}
	encoding := preferredEncoding(strings.Join(r.Header.Values("Accept-Encoding"), ","))
	if encoding == "" {
		return body
	}
	var out bytes.Buffer
	w := compressors[encoding].Get().(compressor)
	w.Reset(&out)
	_, _ = w.Write(body) // into memory
	_ = w.Close()
	w.Reset(nil) // so that the pool does not keep the response
	compressors[encoding].Put(w)
	h.Set("Content-Encoding", encoding)
	return out.Bytes()
}

var contentType = []string{"application/x-amz-json-1.0"}

func jsonResponse(h http.Header, status int, body []byte) response {
	h["Content-Type"] = contentType
	h["X-Amz-Crc32"] = []string{strconv.FormatUint(uint64(crc32.ChecksumIEEE(body)), 10)}
	return response{status, body}
}

func refusal(h http.Header, err error) response {
	f := failureOf(err)
	return jsonResponse(h, f.status(), f.body())
}

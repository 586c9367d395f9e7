package s3

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// request is the state of one request. The steps of serve fill it in.
type request struct {
	*http.Request
	server  *Server
	w       http.ResponseWriter
	control *http.ResponseController
	ctx     context.Context
	id      string
	memory  *budget.Account
	client  *connlimit.Client

	bucketName, key string // empty where the request is about no bucket or no object
	query           url.Values
	signed          *sigv4.Signed
	payloadHash     string // what the client says about the body: a SHA-256 in hex, or one of S3's keywords
	lacksHash       bool   // it has a body, but not the header x-amz-content-sha256 that its signature requires
	anonymousPage   bool   // a web page has sent it to a node without logins
	session         *query.Session
	operation       *operation
	bucket          *objectstore.Bucket
	plan            *plan.Plan // the permissions that the request needs, and its entry in the audit log

	response progress
}

// progress says how much of a response has been sent.
type progress uint8

const (
	unsent    progress = iota
	keptAlive          // status 200 and an XML declaration: a result or an error may follow
	streaming          // the headers of an object
)

func (r *request) extendWrite() {
	_ = r.control.SetWriteDeadline(time.Now().Add(stallTimeout)) // it fails only if the connection is closed
}

// write sends a part of the response's body. It renews the deadline as it goes, because a slow client has not stalled.
func (r *request) write(data []byte) (sent int, _ error) {
	for piece := range slices.Chunk(data, maxWrite) {
		r.extendWrite()
		n, err := r.client.Write(piece)
		sent += n
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// parseTarget reads the bucket, the key and the parameters. A key is taken as it is: dots and slashes mean nothing.
func (r *request) parseTarget() (err error) {
	path := strings.TrimPrefix(r.URL.Path, "/")
	if r.bucketName = r.server.bucketOfHost(hostName(r.Host)); r.bucketName != "" {
		r.key = path
	} else {
		r.bucketName, r.key, _ = strings.Cut(path, "/")
	}
	if r.query, err = url.ParseQuery(r.URL.RawQuery); err != nil || !utf8.ValidString(path) || r.bucketName == "" && path != "" {
		return errorf(invalidURI, "the URL is malformed, or is not UTF-8")
	}
	for name, values := range r.query {
		if len(values) > 1 || !utf8.ValidString(values[0]) {
			return errorf(invalidArgument, "the parameter %.80q must be given once, in UTF-8", name)
		}
	}
	return checkKey(r.key)
}

func checkKey(key string) error {
	if len(key) > objectstore.MaxKey {
		return errorf(keyTooLong, "a key may have at most %d bytes, but this one has %d", objectstore.MaxKey, len(key))
	}
	return nil
}

// authenticate verifies the request's signature or token.
func (r *request) authenticate() (err error) {
	opts := &r.server.opts
	presigned := r.query.Has("X-Amz-Signature")
	r.payloadHash = r.Header.Get("X-Amz-Content-Sha256")
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case opts.Signatures.Keys != nil && strings.EqualFold(scheme, "Bearer"):
		from, _, _ := net.SplitHostPort(r.RemoteAddr)
		r.signed = &sigv4.Signed{}
		r.signed.Login, err = opts.Bearer(from, strings.TrimSpace(token))
	case presigned:
		hash := cmp.Or(r.query.Get("X-Amz-Content-Sha256"), r.payloadHash, sigv4.UnsignedPayload)
		r.signed, err = opts.Signatures.Verify(r.Request, hash)
		r.payloadHash = hash
	default:
		if opts.Signatures.Keys != nil && r.payloadHash == "" { // it is signed as a request without a body
			r.payloadHash = sigv4.PayloadHash(nil)
			r.lacksHash = r.ContentLength != 0
		}
		r.signed, err = opts.Signatures.Verify(r.Request, r.payloadHash)
	}
	if err != nil {
		return err
	}
	r.session = query.NewSession(r.RemoteAddr, r.signed.Login)
	r.ctx = opts.Engine.Scheduler().AdmitHTTP(r.ctx, r.session.Identity, r.RemoteAddr, 0) // its chunks are paced
	r.ctx = opts.Engine.WithLevelTimeout(r.ctx, r.session)
	return r.adoptParameters()
}

var signatureParameters = []string{
	"x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-expires", "x-amz-signedheaders", "x-amz-signature",
	"x-amz-content-sha256", "awsaccesskeyid", "expires", "signature",
}

// adoptParameters removes a presigned URL's signature from the parameters, and turns those that stand for headers into
// headers, so that they are honoured or refused alike.
func (r *request) adoptParameters() error {
	version2 := r.query.Has("AWSAccessKeyId")
	r.Request = r.Clone(r.ctx)
	for name, values := range r.query {
		lower := strings.ToLower(name)
		switch {
		case slices.Contains(signatureParameters, lower):
		case lower == "x-amz-checksum-crc32" && values[0] == "AAAAAA==":
			// AWS's SDK for JavaScript presigns the checksum of an empty body, because it doesn't have the real one.
		case strings.HasPrefix(lower, "x-amz-"), version2 && strings.HasPrefix(lower, "content-"):
			if given := r.Header.Get(name); given != "" && given != values[0] {
				return errorf(invalidArgument, "%.80q is both a header and a parameter, with different values", name)
			}
			r.Header.Set(name, values[0])
		case strings.HasPrefix(lower, "x-"): // S3 reserves these for the client's own use
		default:
			continue
		}
		delete(r.query, name)
	}
	return nil
}

// openBucket finds the request's bucket, and checks the permission of its operation.
func (r *request) openBucket() (err error) {
	r.plan = &plan.Plan{Kind: "S3 " + r.operation.name, Body: &plan.Select{}}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		r.plan.Body = &plan.Write{}
	}
	if r.operation.needs == 0 {
		return r.allowed()
	}
	if r.bucket, err = r.server.bucket(r.bucketName); err != nil {
		return err
	}
	return r.require(r.bucket, r.operation.needs)
}

// needsOf returns what a role must be granted to use a bucket. Masks can't be applied to objects, so a table with masks
// is read only by roles that may see it unmasked.
func needsOf(b *objectstore.Bucket, may schema.Permissions) []plan.Need {
	on := schema.TableResource(b.Table.Keyspace, b.Table.Name)
	needs := []plan.Need{{May: may, On: on}}
	if may == schema.MaySelect && (b.Table.Masked() || b.Chunks != nil && b.Chunks.Masked()) {
		needs = append(needs, plan.Need{May: schema.MayUnmask, On: on})
	}
	return needs
}

// require adds a permission to those that the request needs, and checks them.
func (r *request) require(b *objectstore.Bucket, may schema.Permissions) error {
	r.plan.Tables, r.plan.Needs = append(r.plan.Tables, b.Table), append(r.plan.Needs, needsOf(b, may)...)
	return cmp.Or(r.confinePage(b, may), r.allowed())
}

// allowed checks the request's permissions. Transfers call it as they go, so that a revocation ends them.
func (r *request) allowed() error { return r.server.opts.Engine.CheckPlan(r.session, r.plan) }

// may reports whether the request's role has a permission on a bucket.
func (r *request) may(b *objectstore.Bucket, may schema.Permissions) bool {
	return r.server.opts.Engine.CheckPlan(r.session, &plan.Plan{Needs: needsOf(b, may)}) == nil
}

// number parses a parameter or header that is a count. An empty text gives the default.
func number(name, text string, fallback int) (int, error) {
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0, errorf(invalidArgument, "%s must be an integer from 0 to 2147483647, got %.40q", name, text)
	}
	return int(n), nil
}

// maxListed bounds the entries of a page of any listing.
const maxListed = 1000

func (r *request) pageSize(parameter string) (int, error) {
	n, err := number(parameter, r.query.Get(parameter), maxListed)
	return min(n, maxListed), err
}

package s3

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/sigv4"
)

// body reads the data of an upload or a copy, and computes its digests. It returns io.EOF only after the length and
// everything that the client has declared were verified. So whatever reads it to its end can trust it.
type body struct {
	r      *request
	source io.Reader
	size   int64 // -1 if it is not known in advance
	read   int64
	err    error

	md5     hash.Hash
	digests digests

	// What the client has declared.
	wantMD5    []byte
	wantSHA256 []byte
	declared   checksum // its value is empty until a trailer brings it, or if the client only named an algorithm
	trailing   bool
	chunks     *chunkReader
}

// payloadSHA256 is the digest that a signature covers. It is the same as the checksum of that name.
var payloadSHA256 = algorithms[len(algorithms)-1]

func (r *request) newBody(source io.Reader, size int64) *body {
	return &body{r: r, source: source, size: size, md5: md5.New(), digests: digests{}}
}

// openBody returns the request's body, without the framing of aws-chunked.
func (r *request) openBody() (*body, error) {
	b := r.newBody(&connection{r: r}, r.ContentLength)
	for _, step := range []func() error{b.declareFraming, b.declareMD5, b.declareChecksum} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// openUpload is openBody for the data of an object or a part.
func (r *request) openUpload() (*body, error) {
	if r.Header["Content-Length"] == nil && len(r.TransferEncoding) == 0 {
		return nil, errorf(missingLength, "an upload requires the header Content-Length, or chunked transfer encoding")
	}
	b, err := r.openBody()
	if err != nil {
		return nil, err
	}
	if r.ContentLength == 0 && strings.EqualFold(r.Header.Get("Expect"), "100-continue") {
		r.w.WriteHeader(http.StatusContinue) // as S3 does; net/http would skip it for an empty body
	}
	if b.size > objectstore.MaxPart {
		return nil, objectstore.ErrTooLarge
	}
	return b, r.chargeTransfer(r.server.opts.Store.TransferBytes(b.size))
}

func (b *body) declareFraming() error {
	r := b.r
	decoded := r.Header.Get("X-Amz-Decoded-Content-Length")
	chunked, signed := true, false
	switch r.payloadHash {
	case "STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER":
		signed = true
	case "STREAMING-UNSIGNED-PAYLOAD-TRAILER":
	case "", sigv4.UnsignedPayload:
		chunked = decoded != "" && strings.Contains(strings.Join(r.Header.Values("Content-Encoding"), ","), "aws-chunked")
	default:
		sum, err := hex.DecodeString(r.payloadHash)
		if err != nil || len(sum) != sha256.Size {
			return errorf(invalidArgument, "x-amz-content-sha256 must be a SHA-256 in hex, UNSIGNED-PAYLOAD, or a "+
				"STREAMING- value of Signature Version 4")
		}
		chunked, b.wantSHA256 = false, sum
		b.digests.add(payloadSHA256)
	}
	if !chunked {
		return nil
	}
	b.chunks, b.size = newChunkReader(b.source, r.signed, signed), -1
	b.source = b.chunks
	if decoded != "" {
		size, err := strconv.ParseUint(decoded, 10, 63)
		if err != nil {
			return errorf(invalidArgument, "x-amz-decoded-content-length must be a number of bytes")
		}
		b.size = int64(size)
	}
	return nil
}

func (b *body) declareMD5() (err error) {
	if values := b.r.Header.Values("Content-Md5"); len(values) > 0 {
		if b.wantMD5, err = base64.StdEncoding.DecodeString(strings.Join(values, ",")); err != nil || len(b.wantMD5) != md5.Size {
			return errorf(invalidDigest, "Content-MD5 must be an MD5 digest in base64")
		}
	}
	return nil
}

func (b *body) declareChecksum() (err error) {
	h := b.r.Header
	if b.declared, err = declaredChecksum(h); err != nil {
		return err
	}
	if b.declared.algorithm != nil && b.declared.value == "" {
		return errorf(invalidRequest, "the header %s is empty", b.declared.algorithm.header())
	}
	named := cmp.Or(h.Get("X-Amz-Sdk-Checksum-Algorithm"), h.Get("X-Amz-Checksum-Algorithm"))
	if trailer := strings.ToLower(h.Get("X-Amz-Trailer")); trailer != "" {
		if b.chunks == nil || b.declared.algorithm != nil {
			return errorf(invalidRequest, "x-amz-trailer requires an aws-chunked body, and no x-amz-checksum- header")
		}
		named, b.trailing = strings.TrimPrefix(trailer, checksumPrefix), true
	}
	if b.declared.algorithm == nil {
		b.declared.algorithm, err = algorithmNamed(named)
	}
	b.digests.add(b.declared.algorithm)
	return err
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (n int, _ error) {
	if b.err == nil {
		b.err = b.r.allowed()
	}
	if b.err != nil {
		return 0, b.err
	}
	n, b.err = b.source.Read(p)
	b.read += int64(n)
	b.md5.Write(p[:n])
	b.digests.write(p[:n])
	switch {
	case b.size >= 0 && (b.read > b.size || b.read < b.size && b.err == io.EOF):
		b.err = errorf(incompleteBody, "the body does not have the %d bytes that the request declared", b.size)
	case b.err == io.EOF:
		b.err = cmp.Or(b.r.allowed(), b.verify(), io.EOF) // the last read may have waited past a revocation
	}
	return n, b.err
}

func (b *body) verify() error {
	if b.chunks != nil {
		want := ""
		if b.trailing {
			want = b.declared.algorithm.header()
			b.declared.value = b.chunks.trailerValue
		}
		if b.chunks.trailerName != want || b.trailing && b.declared.value == "" {
			return errorf(invalidRequest, "the trailer after the body is not the one that x-amz-trailer declared")
		}
	}
	switch {
	case b.wantSHA256 != nil && !bytes.Equal(b.wantSHA256, b.digests[payloadSHA256].Sum(nil)):
		return errorf(payloadMismatch, "the body's SHA-256 is not the one in the header x-amz-content-sha256")
	case b.wantMD5 != nil && !bytes.Equal(b.wantMD5, b.md5.Sum(nil)):
		return errorf(badDigest, "the body's MD5 is not the one in the header Content-MD5")
	case b.declared.value != "" && b.declared.value != b.checksum().value:
		return errorf(badDigest, "the body's %s is not the one that the request declared", b.declared.algorithm.name)
	}
	return nil
}

// checksum returns the checksum in the client's algorithm, if it chose one. The body must have been read.
func (b *body) checksum() checksum { return b.digests.sum(b.declared.algorithm) }

func (b *body) etag() string { return hex.EncodeToString(b.md5.Sum(nil)) }

// connection reads a request's body from a client that must not stall.
type connection struct {
	r     *request
	ended bool
}

// Read implements io.Reader.
func (c *connection) Read(p []byte) (int, error) {
	if c.ended {
		return 0, io.EOF
	}
	// Setting a deadline fails only if the connection is closed. One that stays set would cancel the request's context.
	_ = c.r.control.SetReadDeadline(time.Now().Add(stallTimeout))
	c.r.client.Wait()
	n, err := c.r.Body.Read(p)
	c.r.client.Resume()
	c.r.server.counters.received.Add(float64(n))
	switch {
	case err == io.EOF:
		c.ended = true
		_ = c.r.control.SetReadDeadline(time.Time{})
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errorf(requestTimeout, "the client sent nothing for %v", stallTimeout)
	case err != nil:
		err = errorf(incompleteBody, "the body ended early: %v", err)
	}
	return n, err
}

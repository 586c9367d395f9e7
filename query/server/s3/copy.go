package s3

import (
	"cmp"
	"io"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/objectstore"
)

const sourcePrefix = "X-Amz-Copy-Source-"

// source is the object that a request copies.
type source struct {
	bucket *objectstore.Bucket
	object *objectstore.Record
}

// openSource finds the source, and checks the role's permission and the conditions on it.
func (r *request) openSource() (s source, err error) {
	escaped, version, versioned := strings.Cut(r.Header.Get("X-Amz-Copy-Source"), "?versionId=")
	path, err := url.QueryUnescape(escaped) // as in S3, + is a space
	bucket, key, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	if err != nil || key == "" || !utf8.ValidString(key) {
		return s, errorf(invalidArgument, "x-amz-copy-source must be BUCKET/KEY, URL-encoded")
	}
	if versioned {
		err = checkVersion(version)
	}
	if err := cmp.Or(err, checkKey(key)); err != nil {
		return s, err
	}
	if s.bucket, err = r.server.bucket(bucket); err != nil {
		return s, err
	}
	if err := r.require(s.bucket, mayRead); err != nil {
		return s, err
	}
	if s.object, err = s.bucket.Get(r.ctx, key); s.object == nil || err != nil {
		return s, cmp.Or(err, error(errNoKey))
	}
	return s, conditionsOf(r.Header, sourcePrefix).require(s.object)
}

// copyFrom passes a range of the source to store, as a body.
func (r *request) copyFrom(s source, part byteRange, store func(*body) error) error {
	if part.length > objectstore.MaxPart {
		return errorf(invalidRequest, "one request may copy at most 5 GiB; use a multipart upload with UploadPartCopy")
	}
	if err := r.chargeTransfer(2 * r.server.opts.Store.TransferBytes(s.object.Size)); err != nil {
		return err
	}
	reader := s.bucket.NewReader(r.ctx, s.object, part.offset, part.length)
	defer reader.Close()
	return store(r.newBody(&patientReader{reader, r, time.Now()}, part.length))
}

// patientReader keeps the client waiting while a copy is read.
type patientReader struct {
	source io.Reader
	r      *request
	told   time.Time
}

// Read implements io.Reader.
func (p *patientReader) Read(buffer []byte) (int, error) {
	if time.Since(p.told) >= keepAliveAfter {
		p.told = time.Now()
		if err := p.r.keepAlive(); err != nil {
			return 0, errorf(requestTimeout, "the client stopped reading: %v", err)
		}
	}
	return p.source.Read(buffer)
}

type copyResult struct {
	LastModified, ETag string
	typedChecksum
}

func (r *request) copyObject() error {
	directive := cmp.Or(r.Header.Get("X-Amz-Metadata-Directive"), "COPY")
	if directive != "COPY" && directive != "REPLACE" || r.Header[sourcePrefix+"Range"] != nil {
		return errorf(invalidArgument, "CopyObject accepts no range, and x-amz-metadata-directive must be COPY or REPLACE")
	}
	wanted, err := algorithmNamed(r.Header.Get("X-Amz-Checksum-Algorithm"))
	if err != nil {
		return err
	}
	s, err := r.openSource()
	if err != nil {
		return err
	}
	attributes := s.object.Attributes
	if attributes.Writer = r.session.Identity; directive == "REPLACE" {
		if attributes, err = r.attributes(); err != nil {
			return err
		}
	}
	var object *objectstore.Record
	switch onItself := s.bucket.Name == r.bucket.Name && s.object.Key == r.key && wanted == nil; {
	case onItself && directive == "COPY":
		return errorf(invalidRequest, "a copy of an object to itself must replace its metadata or its checksum")
	case onItself:
		object, err = r.replaceAttributes(attributes)
	default:
		err = r.copyFrom(s, byteRange{0, s.object.Size}, func(b *body) (err error) {
			b.declared.algorithm = cmp.Or(wanted, checksumOf(s.object).algorithm)
			b.digests.add(b.declared.algorithm)
			object, err = r.store(b, attributes)
			return err
		})
	}
	if err != nil {
		return err
	}
	sum := checksumOf(object)
	return r.reply("CopyObjectResult", copyResult{timestamp(object.Modified), quoted(object.ETag), typedChecksum{sum, sum.kind}})
}

// replaceAttributes is a copy of an object to itself, which moves no data.
func (r *request) replaceAttributes(attributes objectstore.Attributes) (*objectstore.Record, error) {
	return r.bucket.SetAttributes(r.ctx, r.key, func(current *objectstore.Record) (objectstore.Attributes, error) {
		if current == nil {
			return attributes, errNoKey
		}
		return attributes, cmp.Or(conditionsOf(r.Header, sourcePrefix).require(current), conditionsOf(r.Header, "").require(current))
	})
}

var copyRange = regexp.MustCompile(`^bytes=(\d{1,18})-(\d{1,18})$`)

func (r *request) sourceRange(size int64) (byteRange, error) {
	header := r.Header.Get(sourcePrefix + "Range")
	if header == "" {
		return byteRange{0, size}, nil
	}
	bounds := copyRange.FindStringSubmatch(header)
	if bounds == nil {
		return byteRange{}, errorf(invalidArgument, "x-amz-copy-source-range must have the form bytes=FIRST-LAST")
	}
	first, _ := strconv.ParseInt(bounds[1], 10, 64) // 18 digits fit
	last, _ := strconv.ParseInt(bounds[2], 10, 64)
	if first > last || last >= size {
		return byteRange{}, errorf(invalidRange, "the range %s is outside the source, which has %d bytes", header, size)
	}
	return byteRange{first, last - first + 1}, nil
}

func (r *request) copyPart() error {
	upload, n, err := r.partTarget()
	if err != nil {
		return err
	}
	s, err := r.openSource()
	if err != nil {
		return err
	}
	asked, err := r.sourceRange(s.object.Size)
	if err != nil {
		return err
	}
	return r.copyFrom(s, asked, func(b *body) error {
		part, err := r.storePart(upload, n, b)
		if err != nil {
			return err
		}
		return r.reply("CopyPartResult", copyResult{timestamp(part.Modified), quoted(part.ETag), typedChecksum{Checksum: checksumOf(part)}})
	})
}

package s3

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/objectstore"
)

const (
	metadataPrefix = "x-amz-meta-"
	// maxAttributes bounds the metadata and the stored headers of an object together, in bytes. S3 allows 8 KiB of headers.
	maxAttributes      = 8 << 10
	defaultContentType = "binary/octet-stream"
)

// storedHeaders are kept with an object, beside Content-Type.
var storedHeaders = []string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Expires"}

// attributes reads what the request says about its object.
func (r *request) attributes() (objectstore.Attributes, error) {
	a := objectstore.Attributes{
		ContentType: cmp.Or(r.Header.Get("Content-Type"), defaultContentType), Writer: r.session.Identity,
		Metadata: map[string]string{}, Headers: map[string]string{},
	}
	size, valid := len(a.ContentType), utf8.ValidString(a.ContentType)
	for header, values := range r.Header {
		name, isMetadata := strings.CutPrefix(strings.ToLower(header), metadataPrefix)
		value := strings.Join(values, ",")
		if header == "Content-Encoding" { // aws-chunked describes the request, not the object
			encodings := slices.DeleteFunc(strings.Split(value, ","), func(e string) bool { return strings.TrimSpace(e) == "aws-chunked" })
			value = strings.TrimSpace(strings.Join(encodings, ","))
		}
		switch {
		case isMetadata:
			a.Metadata[name] = value
		case value != "" && slices.Contains(storedHeaders, header):
			a.Headers[name] = value
		default:
			continue
		}
		size, valid = size+len(name)+len(value), valid && utf8.ValidString(name+value)
	}
	switch {
	case !valid:
		return a, errorf(invalidArgument, "an object's metadata and headers must be UTF-8")
	case size > maxAttributes:
		return a, errorf(metadataTooLarge, "an object's metadata and headers may have %d bytes, but these have %d", maxAttributes, size)
	}
	return a, nil
}

func setETag(h http.Header, etag string) { h["ETag"] = []string{quoted(etag)} }

func (r *request) putObject() error {
	attributes, err := r.attributes()
	if err != nil {
		return err
	}
	b, err := r.openUpload()
	if err != nil {
		return err
	}
	object, err := r.store(b, attributes)
	if err != nil {
		return err
	}
	setETag(r.w.Header(), object.ETag)
	r.announceExpiry(object)
	b.checksum().setHeaders(r.w.Header())
	return r.sendStatus(http.StatusOK)
}

// store makes a body the request's object.
func (r *request) store(b *body, attributes objectstore.Attributes) (*objectstore.Record, error) {
	condition, err := r.writeCondition(conditionsOf(r.Header, ""), false)
	if err != nil {
		return nil, err
	}
	content, err := r.bucket.Stage(r.ctx, r.key, b, b.size)
	if err != nil {
		content.Close(r.ctx) // it may have written chunks
		return nil, err
	}
	defer content.Close(r.ctx)
	object := &objectstore.Record{Attributes: attributes, ETag: b.etag(), Checksum: b.checksum().String()}
	return object, r.bucket.Put(r.ctx, object, content, condition)
}

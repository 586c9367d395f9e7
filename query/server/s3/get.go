package s3

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/objectstore"
)

// object returns the request's object.
func (r *request) object() (*objectstore.Record, error) {
	object, err := r.bucket.Get(r.ctx, r.key)
	if object == nil && err == nil {
		return nil, errNoKey
	}
	return object, err
}

// selection is what a GET asks for.
type selection struct {
	byteRange
	partial  bool
	checksum checksum // of exactly these bytes, if there is one
}

func (r *request) selectBytes(object *objectstore.Record) (selection, error) {
	whole := selection{byteRange: byteRange{0, object.Size}, checksum: checksumOf(object)}
	header := r.Header.Get("Range")
	if r.query.Has("partNumber") {
		if header != "" {
			return whole, errorf(invalidRequest, "a request may have a Range or a partNumber, but not both")
		}
		return r.selectPart(object, whole)
	}
	if validator := r.Header.Get("If-Range"); validator != "" && validator != quoted(object.ETag) {
		return whole, nil // a date can't tell the versions of one second apart
	}
	asked, ok, err := parseRange(header, object.Size)
	if err != nil {
		r.w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", object.Size))
	}
	if !ok {
		return whole, nil
	}
	return selection{byteRange: asked, partial: true}, err
}

// selectPart counts an object's parts from 1, whatever numbers they were uploaded with.
func (r *request) selectPart(object *objectstore.Record, whole selection) (selection, error) {
	n, err := r.partNumber()
	switch {
	case err != nil:
		return whole, err
	case n > max(len(object.Parts), 1):
		return whole, errorf(invalidPart, "the object has no part %d", n)
	case object.Upload == "" || len(object.Parts) == 0:
		whole.partial = object.Size > 0
		return whole, nil
	}
	part := &object.Parts[n-1]
	s := selection{byteRange: byteRange{length: part.Size}, partial: part.Size > 0, checksum: whole.checksum.ofPart(part)}
	for _, earlier := range object.Parts[:n-1] {
		s.offset += earlier.Size
	}
	r.w.Header().Set("X-Amz-Mp-Parts-Count", strconv.Itoa(len(object.Parts)))
	return s, nil
}

// getObject also answers HEAD.
func (r *request) getObject() error {
	object, err := r.object()
	if err != nil {
		return err
	}
	unchanged, err := readConditions(r.Header).check(object)
	if err != nil {
		return err
	}
	if unchanged {
		r.describe(object)
		return r.sendStatus(http.StatusNotModified)
	}
	s, err := r.selectBytes(object)
	if err != nil {
		return err
	}
	if r.Method == http.MethodHead {
		return r.sendHeaders(object, s)
	}
	if err := r.chargeTransfer(r.server.opts.Store.TransferBytes(object.Size)); err != nil {
		return err
	}
	reader := r.bucket.NewReader(r.ctx, object, s.offset, s.length)
	defer reader.Close()
	data, err := reader.Next() // until the first bytes are there, an error can still be told
	if err == nil || err == io.EOF {
		r.response = streaming
		err = cmp.Or(r.sendHeaders(object, s), err)
	}
	for err == nil {
		n, failed := r.write(data)
		r.server.counters.sent.Add(float64(n))
		if failed != nil {
			return errorf(requestTimeout, "the client stopped reading: %v", failed)
		}
		if data, err = reader.Next(); err == nil {
			err = r.allowed()
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// describe sets the headers that don't depend on the range.
func (r *request) describe(object *objectstore.Record) {
	h := r.w.Header()
	setETag(h, object.ETag)
	r.announceExpiry(object)
	h.Set("Last-Modified", object.Modified.Format(http.TimeFormat))
	h.Set("Content-Type", cmp.Or(r.query.Get("response-content-type"), object.ContentType, defaultContentType))
	for _, header := range storedHeaders {
		name := strings.ToLower(header)
		if value := cmp.Or(r.query.Get("response-"+name), object.Headers[name]); value != "" {
			h.Set(header, value)
		}
	}
	for name, value := range object.Metadata {
		h[metadataPrefix+name] = []string{value} // some clients keep the case of the name
	}
}

func (r *request) sendHeaders(object *objectstore.Record, s selection) error {
	r.describe(object)
	h := r.w.Header()
	h.Set("Accept-Ranges", "bytes")
	h.Set("Content-Length", strconv.FormatInt(s.length, 10))
	if strings.EqualFold(r.Header.Get("X-Amz-Checksum-Mode"), "ENABLED") {
		s.checksum.setHeaders(h)
	}
	if !s.partial {
		return r.sendStatus(http.StatusOK)
	}
	h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", s.offset, s.offset+s.length-1, object.Size))
	return r.sendStatus(http.StatusPartialContent)
}

// getObjectTagging tells the truth, that there are no tags. The AWS CLI asks before it copies a large object.
func (r *request) getObjectTagging() error {
	if _, err := r.object(); err != nil {
		return err
	}
	return r.reply("Tagging", struct{ TagSet struct{} }{})
}

type objectAttributes struct {
	ETag         string `xml:",omitempty"`
	Checksum     *typedChecksum
	ObjectParts  *objectParts
	StorageClass string `xml:",omitempty"`
	ObjectSize   *int64
}

type typedChecksum struct {
	Checksum     checksum
	ChecksumType string `xml:",omitempty"`
}

type objectParts struct {
	PartsCount, PartNumberMarker, NextPartNumberMarker, MaxParts int
	IsTruncated                                                  bool
	Part                                                         []listedPart
}

func (r *request) getObjectAttributes() error {
	object, err := r.object()
	if err != nil {
		return err
	}
	if err := readConditions(r.Header).require(object); err != nil {
		return err
	}
	asked := strings.Fields(strings.ReplaceAll(strings.Join(r.Header.Values("X-Amz-Object-Attributes"), " "), ",", " "))
	var out objectAttributes
	if slices.Contains(asked, "ETag") {
		out.ETag = object.ETag
	}
	if sum := checksumOf(object); slices.Contains(asked, "Checksum") && sum.algorithm != nil {
		out.Checksum = &typedChecksum{sum, sum.kind}
	}
	if slices.Contains(asked, "ObjectParts") && object.Upload != "" {
		if out.ObjectParts, err = r.objectParts(object); err != nil {
			return err
		}
	}
	if slices.Contains(asked, "StorageClass") {
		out.StorageClass = storageClass
	}
	if slices.Contains(asked, "ObjectSize") {
		out.ObjectSize = &object.Size
	}
	r.w.Header().Set("Last-Modified", object.Modified.Format(http.TimeFormat))
	return r.reply("GetObjectAttributesResponse", out)
}

func (r *request) objectParts(object *objectstore.Record) (_ *objectParts, err error) {
	out, sum := &objectParts{PartsCount: len(object.Parts)}, checksumOf(object)
	if out.MaxParts, err = number("x-amz-max-parts", r.Header.Get("X-Amz-Max-Parts"), maxListed); err != nil {
		return nil, err
	}
	if out.PartNumberMarker, err = number("x-amz-part-number-marker", r.Header.Get("X-Amz-Part-Number-Marker"), 0); err != nil {
		return nil, err
	}
	for i := out.PartNumberMarker; i < len(object.Parts); i++ {
		if out.IsTruncated = len(out.Part) == min(out.MaxParts, maxListed); out.IsTruncated {
			break
		}
		part := &object.Parts[i]
		out.Part = append(out.Part, listedPart{PartNumber: i + 1, Size: part.Size, Checksum: sum.ofPart(part)})
		out.NextPartNumberMarker = i + 1
	}
	return out, nil
}

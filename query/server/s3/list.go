package s3

import (
	"cmp"
	"encoding/base64"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/sigv4"
)

const (
	storageClass = "STANDARD"
	// listedBytes is the memory that a listing takes for each entry, if its key is long.
	listedBytes = 8 * objectstore.MaxKey
	// usualListedBytes is the size of an entry's XML, if its key is short.
	usualListedBytes = 320
)

// page is what the four listings have in common.
type page struct {
	Prefix         name
	Delimiter      name   `xml:",omitempty"`
	EncodingType   string `xml:",omitempty"`
	IsTruncated    bool
	CommonPrefixes []commonPrefix

	limit   int
	listing *objectstore.Listing
}

type commonPrefix struct{ Prefix name }

// encode applies the parameter encoding-type.
func (p *page) encode(text string) name {
	if p.EncodingType == "" {
		return name(text)
	}
	return name(sigv4.Escape(text, true))
}

// list reads one page of objects or uploads. limit names the parameter for its size.
func (r *request) list(limit, after, afterID string) (p page, err error) {
	if p.EncodingType = r.query.Get("encoding-type"); p.EncodingType != "" && p.EncodingType != "url" {
		return p, errorf(invalidArgument, "encoding-type must be url")
	}
	if p.limit, err = r.pageSize(limit); err != nil {
		return p, err
	}
	asked := objectstore.ListRequest{
		Prefix: r.query.Get("prefix"), Delimiter: r.query.Get("delimiter"), After: after, AfterID: afterID, Limit: p.limit,
	}
	if max(len(asked.Prefix), len(after)) > 2*objectstore.MaxKey {
		return p, errorf(invalidArgument, "a prefix or marker may have at most %d bytes", 2*objectstore.MaxKey)
	}
	if err := r.charge(int64(p.limit) * listedBytes); err != nil {
		return p, err
	}
	list := r.bucket.List
	if r.query.Has("uploads") {
		list = r.bucket.ListUploads
	}
	if p.listing, err = list(r.ctx, asked); err != nil {
		return p, err
	}
	p.Prefix, p.Delimiter, p.IsTruncated = p.encode(asked.Prefix), p.encode(asked.Delimiter), p.listing.Truncated
	for _, prefix := range p.listing.Prefixes {
		p.CommonPrefixes = append(p.CommonPrefixes, commonPrefix{p.encode(prefix)})
	}
	if !p.IsTruncated {
		p.listing.Last, p.listing.LastID = "", ""
	}
	return p, nil
}

// objects returns the XML of a listing's objects, each as an element Contents or Version. Reflection in encoding/xml
// would take longer than reading them.
func (p *page) objects(tag string, withOwner bool) []byte {
	out := make([]byte, 0, len(p.listing.Records)*usualListedBytes)
	for _, r := range p.listing.Records {
		out = appendElement(append(append(append(out, '<'), tag...), '>'), "Key", p.encode(r.Key))
		if tag == "Version" {
			out = append(out, "<VersionId>null</VersionId><IsLatest>true</IsLatest>"...)
		}
		out = appendElement(appendElement(out, "LastModified", name(timestamp(r.Modified))), "ETag", legal(quoted(r.ETag)))
		sum := checksumOf(r)
		if algorithm := sum.algorithmName(); algorithm != "" {
			out = appendElement(out, "ChecksumAlgorithm", name(algorithm))
		}
		if sum.kind != "" {
			out = appendElement(out, "ChecksumType", legal(sum.kind))
		}
		out = appendElement(out, "Size", name(strconv.FormatInt(r.Size, 10)))
		if withOwner {
			by := ownerOf(r.Writer)
			out = appendElement(append(out, "<Owner>"...), "ID", legal(by.ID))
			out = append(appendElement(out, "DisplayName", legal(by.DisplayName)), "</Owner>"...)
		}
		out = appendEnd(appendElement(out, "StorageClass", storageClass), tag)
	}
	return out
}

func (r *request) listObjects() error {
	marker := r.query.Get("marker")
	p, err := r.list("max-keys", marker, "")
	if err != nil {
		return err
	}
	if prefix := r.query.Get("prefix"); !strings.ContainsFunc(prefix, illegalInXML) {
		p.Prefix = name(prefix) // clients don't decode it in this version of the listing
	}
	return r.reply("ListBucketResult", struct {
		Name       string
		Marker     name
		NextMarker name `xml:",omitempty"`
		MaxKeys    int
		page
		Objects []byte `xml:",innerxml"`
	}{r.bucketName, p.encode(marker), p.encode(p.listing.Last), p.limit, p, p.objects("Contents", true)})
}

func (r *request) listObjectsV2() error {
	if r.query.Get("list-type") != "2" {
		return errorf(invalidArgument, "list-type must be 2")
	}
	var token *string
	if values := r.query["continuation-token"]; values != nil {
		token = &values[0]
	}
	resumed, err := base64.RawURLEncoding.DecodeString(r.query.Get("continuation-token"))
	if err != nil || !utf8.Valid(resumed) {
		return errorf(invalidArgument, "the continuation token is not one that a listing returned")
	}
	startAfter := r.query.Get("start-after")
	p, err := r.list("max-keys", cmp.Or(string(resumed), startAfter), "")
	if err != nil {
		return err
	}
	return r.reply("ListBucketResult", struct {
		Name                  string
		StartAfter            name `xml:",omitempty"`
		ContinuationToken     *string
		NextContinuationToken string `xml:",omitempty"`
		KeyCount, MaxKeys     int
		page
		Objects []byte `xml:",innerxml"`
	}{
		r.bucketName, p.encode(startAfter), token, base64.RawURLEncoding.EncodeToString([]byte(p.listing.Last)),
		len(p.listing.Records) + len(p.listing.Prefixes), p.limit, p, p.objects("Contents", r.query.Get("fetch-owner") == "true"),
	})
}

// listVersions lists each object as the version null, as S3 does for a bucket without versioning. Tools empty buckets by it.
func (r *request) listVersions() error {
	marker := r.query.Get("key-marker")
	p, err := r.list("max-keys", marker, "")
	if err != nil {
		return err
	}
	versions, next := p.objects("Version", true), ""
	if p.IsTruncated {
		next = "null"
	}
	return r.reply("ListVersionsResult", struct {
		Name          string
		KeyMarker     name
		VersionMarker string `xml:"VersionIdMarker"`
		NextKeyMarker name   `xml:",omitempty"`
		NextVersion   string `xml:"NextVersionIdMarker,omitempty"`
		MaxKeys       int
		page
		Objects []byte `xml:",innerxml"`
	}{r.bucketName, p.encode(marker), r.query.Get("version-id-marker"), p.encode(p.listing.Last), next, p.limit, p, versions})
}

type listedUpload struct {
	Key                             name
	UploadID                        string `xml:"UploadId"`
	Initiator, Owner                *owner
	StorageClass, Initiated         string
	ChecksumAlgorithm, ChecksumType string `xml:",omitempty"`
}

func (r *request) listUploads() error {
	marker, markerID := r.query.Get("key-marker"), r.query.Get("upload-id-marker")
	p, err := r.list("max-uploads", marker, markerID)
	if err != nil {
		return err
	}
	uploads := make([]listedUpload, len(p.listing.Records))
	for i, u := range p.listing.Records {
		sum, by := checksumOf(u), ownerOf(u.Writer)
		uploads[i] = listedUpload{p.encode(u.Key), u.ID, by, by, storageClass, timestamp(u.Initiated()), sum.algorithmName(), sum.kind}
	}
	return r.reply("ListMultipartUploadsResult", struct {
		Bucket                   string
		KeyMarker, NextKeyMarker name
		UploadMarker             string `xml:"UploadIdMarker"`
		NextUpload               string `xml:"NextUploadIdMarker"`
		MaxUploads               int
		page
		Upload []listedUpload
	}{r.bucketName, p.encode(marker), p.encode(p.listing.Last), markerID, p.listing.LastID, p.limit, p, uploads})
}

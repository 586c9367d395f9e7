package s3

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/nodedb/nodedb/query/objectstore"
)

// checksumKind checks how a multipart upload's checksum is to be computed, and fills in S3's default.
func checksumKind(a *algorithm, kind string) (string, error) {
	kind = strings.ToUpper(kind)
	switch {
	case a == nil && kind == "":
		return "", nil
	case a == nil:
		return "", errorf(invalidRequest, "x-amz-checksum-type requires x-amz-checksum-algorithm")
	case a.polynomial == nvmePolynomial && kind == "", a.polynomial != 0 && kind == fullObject:
		return fullObject, nil
	case a.polynomial != nvmePolynomial && (kind == "" || kind == composite):
		return composite, nil
	}
	return "", errorf(invalidRequest, "the checksum type %.40q can't be used with %s", kind, a.name)
}

func (r *request) createUpload() (err error) {
	upload, sum := &objectstore.Record{Key: r.key}, checksum{}
	if upload.Attributes, err = r.attributes(); err != nil {
		return err
	}
	if sum.algorithm, err = algorithmNamed(r.Header.Get("X-Amz-Checksum-Algorithm")); err != nil {
		return err
	}
	if sum.kind, err = checksumKind(sum.algorithm, r.Header.Get("X-Amz-Checksum-Type")); err != nil {
		return err
	}
	upload.Checksum = sum.String()
	if err := r.bucket.CreateUpload(r.ctx, upload); err != nil {
		return err
	}
	if sum.algorithm != nil {
		r.w.Header().Set("X-Amz-Checksum-Algorithm", sum.algorithm.name)
		r.w.Header().Set("X-Amz-Checksum-Type", sum.kind)
	}
	return r.reply("InitiateMultipartUploadResult", struct {
		Bucket   string
		Key      string
		UploadID string `xml:"UploadId"`
	}{r.bucketName, r.key, upload.ID})
}

func (r *request) partNumber() (int, error) {
	n, err := number("partNumber", r.query.Get("partNumber"), 0)
	if err != nil || n < 1 || n > objectstore.MaxParts {
		return 0, errorf(invalidArgument, "partNumber must be an integer from 1 to %d", objectstore.MaxParts)
	}
	return n, nil
}

// partTarget returns the upload and the number of the part that a request writes.
func (r *request) partTarget() (upload *objectstore.Record, n int, err error) {
	if n, err = r.partNumber(); err != nil {
		return nil, 0, err
	}
	upload, err = r.bucket.Upload(r.ctx, r.key, r.query.Get("uploadId"))
	return upload, n, err
}

func (r *request) uploadPart() error {
	upload, n, err := r.partTarget()
	if err != nil {
		return err
	}
	b, err := r.openUpload()
	if err != nil {
		return err
	}
	part, err := r.storePart(upload, n, b)
	if err != nil {
		return err
	}
	setETag(r.w.Header(), part.ETag)
	if sum := checksumOf(part); sum.algorithm != nil {
		r.w.Header().Set(sum.algorithm.header(), sum.value)
	}
	return r.sendStatus(http.StatusOK)
}

// storePart makes a body a part. The part keeps a checksum in the upload's algorithm, or else in the request's.
func (r *request) storePart(upload *objectstore.Record, n int, b *body) (*objectstore.Record, error) {
	kept := cmp.Or(checksumOf(upload).algorithm, b.declared.algorithm)
	b.digests.add(kept)
	content, err := r.bucket.StagePart(r.ctx, r.key, b, b.size)
	if err != nil {
		content.Close(r.ctx) // it may have written chunks
		return nil, err
	}
	defer content.Close(r.ctx)
	part := &objectstore.Record{Number: n, ETag: b.etag(), Checksum: b.digests.sum(kept).String()}
	var sum []byte
	if kept != nil {
		sum = b.digests[kept].Sum(nil)
	}
	return part, r.bucket.PutPart(r.ctx, upload, part, content, sum)
}

func (r *request) abortUpload() error {
	if err := r.bucket.Abort(r.ctx, r.key, r.query.Get("uploadId")); err != nil {
		return err
	}
	return r.sendStatus(http.StatusNoContent)
}

type listedPart struct {
	PartNumber         int
	LastModified, ETag string `xml:",omitempty"`
	Size               int64
	Checksum           checksum
}

type partListing struct {
	Bucket                                           string
	Key                                              string
	UploadID                                         string `xml:"UploadId"`
	PartNumberMarker, NextPartNumberMarker, MaxParts int
	IsTruncated                                      bool
	Part                                             []listedPart
	Initiator, Owner                                 *owner
	StorageClass                                     string
	ChecksumAlgorithm, ChecksumType                  string `xml:",omitempty"`
}

func (r *request) listParts() error {
	upload, err := r.bucket.Upload(r.ctx, r.key, r.query.Get("uploadId"))
	if err != nil {
		return err
	}
	sum := checksumOf(upload)
	out := partListing{
		Bucket: r.bucketName, Key: r.key, UploadID: upload.ID, Initiator: ownerOf(upload.Writer), Owner: ownerOf(upload.Writer),
		StorageClass: storageClass, ChecksumAlgorithm: sum.algorithmName(), ChecksumType: sum.kind,
	}
	if out.MaxParts, err = r.pageSize("max-parts"); err != nil {
		return err
	}
	if out.PartNumberMarker, err = number("part-number-marker", r.query.Get("part-number-marker"), 0); err != nil {
		return err
	}
	parts, err := r.bucket.Parts(r.ctx, upload, out.PartNumberMarker, out.MaxParts+1)
	if err != nil {
		return err
	}
	out.IsTruncated = len(parts) > out.MaxParts && out.MaxParts > 0
	for _, p := range parts[:min(len(parts), out.MaxParts)] {
		out.Part = append(out.Part, listedPart{p.Number, timestamp(p.Modified), quoted(p.ETag), p.Size, checksumOf(p)})
		out.NextPartNumberMarker = p.Number
	}
	return r.reply("ListPartsResult", out)
}

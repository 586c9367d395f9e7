package s3

import (
	"cmp"
	"crypto/md5"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/sigv4"
)

// minPart is the least size of every part of an object but the last, as in S3.
const minPart = 5 << 20

// chosenPart is a part that CompleteMultipartUpload names.
type chosenPart struct {
	PartNumber int
	ETag       string
	Checksums  []struct {
		XMLName xml.Name
		Value   string `xml:",chardata"`
	} `xml:",any"`
}

// completion is a request to complete a multipart upload.
type completion struct {
	XMLName xml.Name `xml:"CompleteMultipartUpload"`
	Part    []chosenPart

	declared checksum // of the object
	kind     string   // x-amz-checksum-type
	size     string   // x-amz-mp-object-size
}

func (r *request) readCompletion() (_ *completion, err error) {
	c := &completion{kind: r.Header.Get("X-Amz-Checksum-Type"), size: r.Header.Get("X-Amz-Mp-Object-Size")}
	if c.declared, err = declaredChecksum(r.Header); err != nil {
		return nil, err
	}
	if c.declared.algorithm != nil { // here the header is not about the body
		r.Header.Del(c.declared.algorithm.header())
	}
	b, err := r.openBody()
	if err != nil {
		return nil, err
	}
	if _, err := r.readXML(b, c); err != nil {
		return nil, err
	}
	if len(c.Part) == 0 {
		return nil, errorf(malformedXML, "CompleteMultipartUpload requires at least one part")
	}
	for i := 1; i < len(c.Part); i++ {
		if c.Part[i-1].PartNumber >= c.Part[i].PartNumber {
			return nil, errorf(invalidPartOrder, "the parts must be listed in ascending order of their numbers")
		}
	}
	return c, nil
}

func (r *request) completeUpload() error {
	c, err := r.readCompletion()
	if err != nil {
		return err
	}
	condition, err := r.writeCondition(conditionsOf(r.Header, ""), false)
	if err != nil {
		return err
	}
	id := r.query.Get("uploadId")
	object, err := r.bucket.Complete(r.ctx, r.key, id, c.assemble, condition)
	if errors.Is(err, objectstore.ErrNoUpload) { // a client that lost the response sends the request again
		current, failed := r.bucket.Get(r.ctx, r.key)
		if failed != nil {
			return failed
		}
		if current != nil && id != "" && current.Upload == id && current.ETag == c.etag() {
			object, err = current, nil
		}
	}
	if err != nil {
		return err
	}
	sum, location := checksumOf(object), "http://"+r.Host+sigv4.Escape(r.URL.Path, true)
	if r.TLS != nil {
		location = "https" + location[len("http"):]
	}
	return r.reply("CompleteMultipartUploadResult", struct {
		Location, Bucket string
		Key              string
		ETag             string
		typedChecksum
	}{location, r.bucketName, r.key, quoted(object.ETag), typedChecksum{sum, sum.kind}})
}

// etag returns the ETag of the object: the MD5 of its parts' MD5s, and their number.
func (c *completion) etag() string {
	h := md5.New()
	for _, p := range c.Part {
		sum, _ := hex.DecodeString(strings.Trim(p.ETag, `"`)) // assemble refuses a part with a malformed one
		h.Write(sum)
	}
	return fmt.Sprintf("%x-%d", h.Sum(nil), len(c.Part))
}

// assemble implements objectstore.Assemble.
func (c *completion) assemble(upload *objectstore.Record, uploaded []*objectstore.Record) (*objectstore.Record, error) {
	sum, err := c.checksumOf(upload)
	if err != nil {
		return nil, err
	}
	object, size := &objectstore.Record{ETag: c.etag()}, int64(0)
	for i, chosen := range c.Part {
		part, err := chosen.find(uploaded)
		switch {
		case err != nil:
			return nil, err
		case part.Size < minPart && i < len(c.Part)-1:
			return nil, errorf(entityTooSmall, "part %d has %d bytes, but all parts but the last must have 5 MiB", part.Number, part.Size)
		case sum.algorithm != nil && checksumOf(part).algorithm != sum.algorithm:
			return nil, errorf(invalidRequest, "part %d was uploaded without a %s checksum", part.Number, sum.algorithm.name)
		case sum.algorithm == nil:
			part.Parts[0].Checksum = nil
		}
		object.Parts, size = append(object.Parts, part.Parts[0]), size+part.Size
	}
	if c.size != "" && c.size != strconv.FormatInt(size, 10) {
		return nil, errorf(invalidRequest, "x-amz-mp-object-size is %.30q, but the parts have %d bytes", c.size, size)
	}
	if sum.algorithm != nil {
		sum = sum.combine(object.Parts)
	}
	if bare, _, _ := strings.Cut(sum.value, "-"); c.declared.algorithm != nil && c.declared.value != sum.value && c.declared.value != bare {
		return nil, errorf(badDigest, "the object's %s is not the one that the request declared", sum.algorithm.name)
	}
	object.Checksum = sum.String()
	return object, nil
}

// checksumOf returns the algorithm and kind of the object's checksum: the upload's, or else the request's.
func (c *completion) checksumOf(upload *objectstore.Record) (sum checksum, err error) {
	if sum = checksumOf(upload); sum.algorithm == nil {
		if sum.algorithm = c.declared.algorithm; sum.algorithm != nil {
			sum.kind, err = checksumKind(sum.algorithm, c.kind)
		}
		return sum, err
	}
	if cmp.Or(c.declared.algorithm, sum.algorithm) != sum.algorithm || !strings.EqualFold(cmp.Or(c.kind, sum.kind), sum.kind) {
		return sum, errorf(badDigest, "the upload was created with a %s checksum of the type %s", sum.algorithm.name, sum.kind)
	}
	return sum, nil
}

// find returns the uploaded part, if it is the one that the client means.
func (p *chosenPart) find(uploaded []*objectstore.Record) (*objectstore.Record, error) {
	at, found := slices.BinarySearchFunc(uploaded, p.PartNumber, func(r *objectstore.Record, n int) int { return cmp.Compare(r.Number, n) })
	if !found || uploaded[at].ETag != strings.Trim(p.ETag, `"`) {
		return nil, errorf(invalidPart, "part %d was not uploaded, or has another ETag", p.PartNumber)
	}
	sum := checksumOf(uploaded[at])
	for _, given := range p.Checksums {
		named, isChecksum := strings.CutPrefix(given.XMLName.Local, "Checksum")
		if isChecksum && given.Value != "" && (named != sum.algorithmName() || given.Value != sum.value) {
			return nil, errorf(invalidPart, "part %d does not have that %.40s", p.PartNumber, given.XMLName.Local)
		}
	}
	return uploaded[at], nil
}

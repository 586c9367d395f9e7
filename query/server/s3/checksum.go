package s3

import (
	"crypto/sha1"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query/objectstore"
)

// algorithm is one of the checksums that clients may send and get back.
type algorithm struct {
	name       string
	new        func() hash.Hash
	polynomial uint64 // of a CRC, with its bits reversed; else 0
}

const nvmePolynomial = 0x9A6C9329AC4BC9B5

var nvmeTable = sync.OnceValue(func() *crc64.Table { return crc64.MakeTable(nvmePolynomial) })

var algorithms = []*algorithm{
	{"CRC32", func() hash.Hash { return crc32.NewIEEE() }, crc32.IEEE},
	{"CRC32C", func() hash.Hash { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }, crc32.Castagnoli},
	{"CRC64NVME", func() hash.Hash { return crc64.New(nvmeTable()) }, nvmePolynomial},
	{"SHA1", sha1.New, 0},
	{"SHA256", sha256.New, 0},
}

const checksumPrefix = "x-amz-checksum-"

func (a *algorithm) header() string { return checksumPrefix + strings.ToLower(a.name) }

// algorithmNamed returns nil for the empty name.
func algorithmNamed(name string) (*algorithm, error) {
	for _, a := range algorithms {
		if strings.EqualFold(a.name, name) {
			return a, nil
		}
	}
	if name == "" {
		return nil, nil
	}
	return nil, notImplementedf("the checksum algorithm %.40q", name)
}

// The kinds of an object's checksum: of all its bytes, or of its parts' checksums.
const (
	fullObject = "FULL_OBJECT"
	composite  = "COMPOSITE"
)

// checksum is a checksum as clients see it. The zero value is none. A multipart upload's has no value yet.
type checksum struct {
	algorithm *algorithm
	kind      string
	value     string // base64; a composite one ends with "-" and the number of parts
}

// String returns the text of the column checksum: ALGORITHM:KIND:VALUE.
func (c checksum) String() string {
	if c.algorithm == nil {
		return ""
	}
	return c.algorithm.name + ":" + c.kind + ":" + c.value
}

func checksumOf(r *objectstore.Record) (c checksum) {
	if fields := strings.Split(r.Checksum, ":"); len(fields) == 3 {
		c.algorithm, _ = algorithmNamed(fields[0]) // one of a newer release is not shown
		c.kind, c.value = fields[1], fields[2]
	}
	return c
}

// ofPart returns the checksum of one of an object's parts.
func (c checksum) ofPart(p *objectstore.Part) checksum {
	if len(p.Checksum) == 0 {
		return checksum{}
	}
	c.value = base64.StdEncoding.EncodeToString(p.Checksum)
	return c
}

func (c checksum) setHeaders(h http.Header) {
	if c.algorithm != nil {
		h.Set(c.algorithm.header(), c.value)
		h.Set("X-Amz-Checksum-Type", c.kind)
	}
}

// MarshalXML implements xml.Marshaler. The element is named after the algorithm, as in ChecksumCRC32.
func (c checksum) MarshalXML(e *xml.Encoder, _ xml.StartElement) error {
	if c.algorithm == nil {
		return nil
	}
	return e.EncodeElement(c.value, xml.StartElement{Name: xml.Name{Local: "Checksum" + c.algorithm.name}})
}

func (c checksum) algorithmName() string {
	if c.algorithm == nil {
		return ""
	}
	return c.algorithm.name
}

// declaredChecksum returns the checksum that a request has in a header, if any.
func declaredChecksum(h http.Header) (c checksum, _ error) {
	for _, a := range algorithms {
		if values := h.Values(a.header()); len(values) > 0 {
			if c.algorithm != nil {
				return c, errorf(invalidRequest, "a request may have only one x-amz-checksum- header")
			}
			c = checksum{a, fullObject, strings.Join(values, ",")}
		}
	}
	return c, nil
}

// combine computes the checksum of an object from those of its parts.
func (c checksum) combine(parts []objectstore.Part) checksum {
	h, crc := c.algorithm.new(), uint64(0)
	width := 8 * h.Size()
	for _, p := range parts {
		if c.kind == composite {
			h.Write(p.Checksum)
			continue
		}
		var own uint64
		for _, b := range p.Checksum {
			own = own<<8 | uint64(b)
		}
		crc = shiftCRC(crc, p.Size, c.algorithm.polynomial, width) ^ own
	}
	if c.kind == composite {
		c.value = base64.StdEncoding.EncodeToString(h.Sum(nil)) + "-" + strconv.Itoa(len(parts))
	} else {
		c.value = base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, crc)[8-h.Size():])
	}
	return c
}

// shiftCRC multiplies a CRC by x to the power of 8*bytes, modulo its polynomial. The CRC of A followed by B is that of A,
// shifted by the length of B, XOR that of B. The bits are reversed: the highest of width stands for x to the power of 0.
func shiftCRC(crc uint64, bytes int64, polynomial uint64, width int) uint64 {
	one := uint64(1) << (width - 1)
	multiply := func(a, b uint64) (product uint64) {
		for bit := one; bit != 0; bit >>= 1 {
			if a&bit != 0 {
				product ^= b
			}
			b = b>>1 ^ polynomial*(b&1)
		}
		return product
	}
	for power := one >> 8; bytes > 0; bytes, power = bytes>>1, multiply(power, power) {
		if bytes&1 != 0 {
			crc = multiply(crc, power)
		}
	}
	return crc
}

// digests computes the checksums of what is written to it.
type digests map[*algorithm]hash.Hash

// add makes it compute one more. A nil algorithm is none.
func (d digests) add(a *algorithm) {
	if a != nil && d[a] == nil {
		d[a] = a.new()
	}
}

func (d digests) write(p []byte) {
	for _, h := range d {
		h.Write(p)
	}
}

// sum returns a checksum of all bytes, or none for a nil algorithm.
func (d digests) sum(a *algorithm) checksum {
	if a == nil {
		return checksum{}
	}
	return checksum{a, fullObject, base64.StdEncoding.EncodeToString(d[a].Sum(nil))}
}

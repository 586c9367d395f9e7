package sstable

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/bits"
	"os"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxValue bounds a value, in bytes: a longer one is damage.
const (
	maxValue   = 256 << 20
	maxChunk   = 16 << 20 // of compressed data, unpacked; the default is 16 KiB
	emptyChunk = 16       // the most bytes that a compressor makes of none
)

// readAtOnce is the longest value that is allocated before it is read.
var readAtOnce = sizes.Vary("sstable.readAtOnce", 1<<20, 4)

// reader reads primitives. The first error sticks: later reads give zero values.
type reader struct {
	r   *bufio.Reader
	err error
	// left is how many bytes the row that is being read may still have. It bounds what a damaged length allocates.
	left int64
}

func newReader(r io.Reader) *reader {
	return &reader{r: bufio.NewReaderSize(r, 1<<14), left: math.MaxInt64}
}

// spend reports whether n more bytes may be read.
func (r *reader) spend(n int) bool {
	if r.left -= int64(n); r.left < 0 {
		r.fail(fmt.Errorf("%w: a row is longer than its declared size", ErrDamaged))
	}
	return r.err == nil
}

func (r *reader) fail(err error) {
	if r.err == nil {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = fmt.Errorf("%w: unexpected end of file", ErrDamaged)
		}
		r.err = err
	}
}

func (r *reader) byte() byte {
	if !r.spend(1) {
		return 0
	}
	b, err := r.r.ReadByte()
	if err != nil {
		r.fail(err)
	}
	return b
}

func (r *reader) take(n int) []byte {
	if r.err != nil {
		return nil
	}
	if n < 0 || n > maxValue {
		r.fail(fmt.Errorf("%w: invalid value size of %d bytes", ErrDamaged, n))
		return nil
	}
	if !r.spend(n) {
		return nil
	}
	if n > readAtOnce { // a damaged length allocates no more than there is
		b, err := io.ReadAll(io.LimitReader(r.r, int64(n)))
		if err == nil && len(b) < n {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			r.fail(err)
			return nil
		}
		return b
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r.r, b); err != nil {
		r.fail(err)
		return nil
	}
	return b
}

func (r *reader) short() int {
	b := r.take(2)
	if b == nil {
		return 0
	}
	return int(binary.BigEndian.Uint16(b))
}

func (r *reader) int() int32 {
	b := r.take(4)
	if b == nil {
		return 0
	}
	return int32(binary.BigEndian.Uint32(b))
}

func (r *reader) long() int64 {
	b := r.take(8)
	if b == nil {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

// vint reads an unsigned one: the first byte's leading ones say how many bytes follow.
func (r *reader) vint() uint64 {
	first := r.byte()
	more := bits.LeadingZeros8(^first)
	v := uint64(first) & (0xff >> more)
	for range more {
		v = v<<8 | uint64(r.byte())
	}
	return v
}

// bytes reads a length and as many bytes.
func (r *reader) bytes() []byte { return r.take(r.count()) }

func (r *reader) count() int {
	n := r.vint()
	if n > maxValue {
		r.fail(fmt.Errorf("%w: invalid count %d", ErrDamaged, n))
		return 0
	}
	return int(n)
}

func (r *reader) class(name string) *types.Type {
	t, err := types.ParseClass(name)
	if err != nil {
		r.fail(fmt.Errorf("%w: %w", ErrDamaged, err))
	}
	return t
}

// chunks unpacks a compressed file:
//
//	CompressionInfo.db: class [string] | n [4] | n × (option, value [2 strings]) | bytes in a chunk [4] | most bytes that are kept packed [4; from na on] |
//	                    bytes in all [8] | chunks [4] | offset of each [8]
//	Data.db:            chunks: packed bytes | crc [4]
type chunks struct {
	file   *os.File
	unpack unpacker
	size   int
	packed int
	left   int64 // unpacked bytes still to come
	ends   []int64
	at     int64
	buf    []byte
}

func newChunks(file *os.File, info []byte, format string) (*chunks, error) {
	r := newReader(bytes.NewReader(info))
	class := string(r.take(r.short()))
	for n := 2 * r.int(); n > 0 && r.err == nil; n-- {
		r.take(r.short())
	}
	c := &chunks{file: file, size: int(r.int()), packed: math.MaxInt, unpack: unpackers[class[strings.LastIndexByte(class, '.')+1:]]}
	if format >= "na" {
		c.packed = int(r.int())
	}
	if c.left = r.long(); c.size <= 0 || c.size > maxChunk || c.left < 0 {
		r.fail(fmt.Errorf("%w: invalid chunk length of %d bytes", ErrDamaged, c.size))
	}
	stat, err := file.Stat()
	if err != nil {
		return nil, err
	}
	n := int(r.int())
	for i := 0; i < n && r.err == nil; i++ {
		if offset := r.long(); i > 0 {
			c.ends = append(c.ends, offset)
		}
	}
	if c.ends = append(c.ends, stat.Size()); r.err == nil && c.unpack == nil {
		return nil, fmt.Errorf("%w: the compressor %s is not built into Cassandra. Rewrite the files with ALTER "+
			"TABLE … WITH compression and nodetool upgradesstables -a, or start Cassandra on these files and import "+
			"from the running cluster", ErrFormat, class)
	}
	return c, r.err
}

func (c *chunks) Read(b []byte) (int, error) {
	for len(c.buf) == 0 { // the last chunk may be empty
		if c.left == 0 && (len(c.ends) == 0 || c.ends[len(c.ends)-1] == 0) {
			return 0, io.EOF
		}
		if len(c.ends) == 0 {
			return 0, fmt.Errorf("%w: its last %d bytes are missing", ErrDamaged, c.left)
		}
		if err := c.next(); err != nil {
			return 0, err
		}
	}
	n := copy(b, c.buf)
	c.buf = c.buf[n:]
	return n, nil
}

func (c *chunks) next() error {
	size := c.ends[0] - c.at
	if size < 4 || size > 2*int64(c.size)+1024 {
		return fmt.Errorf("%w: invalid chunk size of %d bytes", ErrDamaged, size)
	}
	raw := make([]byte, size)
	if _, err := io.ReadFull(c.file, raw); err != nil {
		return fmt.Errorf("%w: the chunk at %d can't be read: %s", ErrDamaged, c.at, err) // its EOF isn't the end
	}
	body, sum := raw[:size-4], binary.BigEndian.Uint32(raw[size-4:])
	if crc32.ChecksumIEEE(body) != sum {
		return fmt.Errorf("%w: the checksum of the chunk at %d is wrong", ErrDamaged, c.at)
	}
	c.at, c.ends = c.ends[0], c.ends[1:]
	want := min(int64(c.size), c.left)
	c.left -= want
	unpack := c.unpack
	if len(body) >= c.packed { // kept as it was
		unpack = unpackers["NoopCompressor"]
		if len(body) == c.packed && int64(len(body)) > want && len(bytes.Trim(body[want:], "\x00")) == 0 {
			body = body[:want] // a short last chunk is padded
		}
	}
	c.buf = make([]byte, want)
	n, err := unpack(c.buf, body)
	if want == 0 && n == 0 && len(body) <= emptyChunk { // compaction writes one at the end, and not every decoder takes it
		return nil
	}
	if err != nil || int64(n) != want {
		return fmt.Errorf("%w: a chunk decompresses to %d bytes, expected %d (%v)", ErrDamaged, n, want, err) // an EOF in it isn't the end
	}
	return nil
}

package sstable

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"strings"
	"sync"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// unpacker unpacks a chunk into dst, which is as long as that has to be.
type unpacker func(dst, packed []byte) (n int, err error)

var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxChunk))
})

// unpackers are by Cassandra's classes.
var unpackers = map[string]unpacker{
	"NoopCompressor": func(dst, packed []byte) (int, error) {
		copy(dst, packed)
		return len(packed), nil
	},
	"LZ4Compressor": func(dst, packed []byte) (int, error) {
		return lz4.UncompressBlock(packed[min(4, len(packed)):], dst) // behind its length
	},
	"SnappyCompressor": func(dst, packed []byte) (int, error) {
		n, err := snappy.DecodedLen(packed)
		if n == len(dst) {
			_, err = snappy.Decode(dst, packed)
		}
		return n, err
	},
	"DeflateCompressor": func(dst, packed []byte) (int, error) {
		r, err := zlib.NewReader(bytes.NewReader(packed))
		if err != nil {
			return 0, err
		}
		n, err := io.ReadFull(r, dst)
		if err != nil {
			return n, err
		}
		more, err := io.Copy(io.Discard, io.LimitReader(r, 1))
		return n + int(more), err
	},
	"ZstdCompressor": func(dst, packed []byte) (int, error) {
		d, err := zstdDecoder()
		if err != nil {
			return 0, err
		}
		out, err := d.DecodeAll(packed, dst[:0])
		copy(dst, out) // where it took memory of its own
		return len(out), err
	},
}

// checkDigest holds a file without chunks, and so without their checksums, to the one beside it, if there is one.
func checkDigest(data *os.File, path string) (checked bool, err error) {
	want, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	sum := crc32.NewIEEE()
	if err == nil {
		_, err = io.Copy(sum, io.NewSectionReader(data, 0, math.MaxInt64))
	}
	if err == nil && strings.TrimSpace(string(want)) != fmt.Sprint(sum.Sum32()) {
		return true, fmt.Errorf("%w: its checksum does not match %s", ErrDamaged, path)
	}
	return true, err
}

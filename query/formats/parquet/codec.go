package parquet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// The compression codecs.
const (
	codecNone = iota
	codecSnappy
	codecGzip
	codecLZO
	codecBrotli
	codecLZ4
	codecZstd
	codecLZ4Raw
)

// brotliCost is the largest window of Brotli, with its tables.
const brotliCost = 20 << 20

var errSize = errors.New("its size is not what its header says")

// zstdDecoder starts no goroutine, and writes no more than the destination holds.
var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true))
})

// decompress fills dst exactly.
func (r *Reader) decompress(codec int64, dst, src []byte) error {
	if len(dst) == 0 {
		return nil // writers disagree on how nothing is compressed
	}
	var err error
	switch codec {
	case codecNone:
		err = sized(len(src), dst, nil)
		copy(dst, src)
	case codecSnappy:
		err = unsnappy(dst, src)
	case codecGzip:
		err = gunzip(dst, src)
	case codecBrotli:
		if err := r.charge(brotliCost); err != nil {
			return err
		}
		err = fill(dst, brotli.NewReader(bytes.NewReader(src)))
		r.release(brotliCost)
	case codecZstd:
		err = unzstd(dst, src)
	case codecLZ4:
		if err = unhadoop(dst, src); err != nil {
			err = unlz4(dst, src) // as older versions of Arrow wrote it
		}
	case codecLZ4Raw:
		err = unlz4(dst, src)
	default:
		return fmt.Errorf("the Parquet codec %d is not supported: write the file with snappy, gzip, zstd, brotli or lz4", codec)
	}
	if err != nil {
		return damaged("a page can't be decompressed (%v)", err)
	}
	return nil
}

func sized(n int, dst []byte, err error) error {
	if err == nil && n != len(dst) {
		return errSize
	}
	return err
}

// fill reads a stream to its end, where its checksum is.
func fill(dst []byte, r io.Reader) error {
	if _, err := io.ReadFull(r, dst); err != nil {
		return err
	}
	switch _, err := io.ReadFull(r, make([]byte, 1)); err {
	case io.EOF:
		return nil
	case nil:
		return errSize
	default:
		return err
	}
}

func unsnappy(dst, src []byte) error {
	n, err := snappy.DecodedLen(src)
	if err = sized(n, dst, err); err == nil {
		_, err = snappy.Decode(dst, src)
	}
	return err
}

func gunzip(dst, src []byte) error {
	z, err := gzip.NewReader(bytes.NewReader(src))
	if err != nil {
		return err
	}
	return fill(dst, z)
}

func unzstd(dst, src []byte) error {
	z, err := zstdDecoder()
	if err != nil {
		return err
	}
	out, err := z.DecodeAll(src, dst[:0:len(dst)])
	copy(dst, out) // the decoder may have moved to a buffer with room to spare
	return sized(len(out), dst, err)
}

func unlz4(dst, src []byte) error {
	n, err := lz4.UncompressBlock(src, dst)
	return sized(n, dst, err)
}

// unhadoop decompresses LZ4 in Hadoop's frames:
//
//	decompressed size:4 compressed size:4 block ...
func unhadoop(dst, src []byte) error {
	for len(src) >= 8 {
		size, packed := int64(binary.BigEndian.Uint32(src)), int64(binary.BigEndian.Uint32(src[4:]))
		src = src[8:]
		if size > int64(len(dst)) || packed > int64(len(src)) {
			return errSize
		}
		if err := unlz4(dst[:size], src[:packed]); err != nil {
			return err
		}
		dst, src = dst[size:], src[packed:]
	}
	return sized(0, dst, nil)
}

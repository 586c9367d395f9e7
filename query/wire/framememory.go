package wire

import (
	"encoding/binary"
	"fmt"

	"github.com/klauspost/compress/snappy"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// firstPartBytes of a body are read before it is charged. Up to twice that much memory is not charged at all.
const firstPartBytes = 64 << 10

// ChargeTo has large frames charged to an account, from their first bytes until the next call of Next. A frame that
// the account refuses is skipped like one over the limit: the error wraps both ErrTooLarge and the account's error.
func (f *FrameReader) ChargeTo(a *budget.Account) { f.memory = a }

// reserve raises the charge for the current frame to a size.
func (f *FrameReader) reserve(size int) error {
	if size <= 2*firstPartBytes || f.memory == nil {
		return nil
	}
	if more := int64(size) - f.memory.Held(); more > 0 {
		if err := f.memory.Charge(more); err != nil {
			f.release()
			return fmt.Errorf("%w: %w", ErrTooLarge, err)
		}
	}
	return nil
}

func (f *FrameReader) release() { f.memory.Release(f.memory.Held()) }

// fillBody reads a body of n bytes, and charges for the buffer as it grows. A body that is refused is skipped.
func (f *FrameReader) fillBody(n int) error {
	for part := firstPartBytes; part < n && f.memory != nil; part *= 2 {
		if err := f.fill(part); err != nil {
			return unexpected(err)
		}
		if refused := f.reserve(part + min(2*part, n)); refused != nil {
			err := f.discard(n)
			f.buf, f.r, f.w = append([]byte(nil), f.buf[f.r:f.w]...), 0, f.w-f.r
			if err != nil {
				return err
			}
			return refused
		}
	}
	return unexpected(f.fill(n))
}

// claimedBytes returns the size that a compressed body says it has.
func claimedBytes(body []byte, c Compression) int {
	if c == LZ4 && len(body) >= 4 {
		return int(binary.BigEndian.Uint32(body))
	}
	n, _ := snappy.DecodedLen(body) // decompressBody reports a damaged length
	return n
}

package wire

import (
	"bytes"
	"errors"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

func TestAFrameWithoutMemoryIsSkipped(t *testing.T) {
	for _, compression := range []Compression{NoCompression, LZ4, Snappy} {
		var stream []byte
		for _, size := range []int{4 << 20, 300 << 10, 3} {
			frame := append(BeginFrame(nil, Header{Version: V4, Op: OpQuery}), make([]byte, size)...)
			frame, _ = compressFrame(EndFrame(frame, 0), 0, compression, nil)
			stream = append(stream, frame...)
		}
		pool := &budget.Pool{Request: 1 << 20, Total: 1 << 20}
		r := NewFrameReader(bytes.NewReader(stream), 16<<20)
		r.Compress(compression)
		r.ChargeTo(pool.Open())
		if _, _, err := r.Next(); !errors.Is(err, ErrTooLarge) || !errors.Is(err, budget.ErrLimit) {
			t.Errorf("%q: the large frame: %v", compression, err)
		}
		for _, size := range []int{300 << 10, 3} {
			if _, body, err := r.Next(); err != nil || len(body) != size {
				t.Errorf("%q: got %d bytes and %v, want %d bytes", compression, len(body), err, size)
			}
		}
		if pool.Used() != 0 {
			t.Errorf("%q: %d bytes are still charged", compression, pool.Used())
		}
	}
}

package formats

import (
	"bufio"
	"fmt"

	"github.com/klauspost/compress/zstd"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// usualWindow is the largest window that zstd uses without --long or --ultra.
const usualWindow = 8 << 20

// openZstd begins to decompress, and charges the account for the decoder's window. Under an account, later frames may
// not have a larger window than was charged for the first.
func (in *Input) openZstd(r *bufio.Reader, account *budget.Account) error {
	window := uint64(MaxWindow)
	if account != nil {
		var h zstd.Header
		head, _ := r.Peek(zstd.HeaderMaxSize) // the decoder reports a header that is short or damaged
		if window = usualWindow; h.Decode(head) == nil {
			if h.SingleSegment {
				h.WindowSize = h.FrameContentSize
			}
			window = min(max(h.WindowSize, usualWindow), MaxWindow)
		}
	}
	if err := account.Charge(int64(window)); err != nil {
		return fmt.Errorf("%w: its zstd window of %d MiB: %w", ErrInput, window>>20, err)
	}
	in.closes = append(in.closes, func() error {
		account.Release(int64(window))
		return nil
	})
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	in.closes = append(in.closes, z.IOReadCloser().Close)
	in.r = z
	return nil
}

package formats

import (
	"context"
	"io"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Interruptible returns a reader whose reads fail when ctx ends, also while they wait. It is for standard input, where
// a read cannot be cancelled: the last read is abandoned, and its goroutine ends with the input or the process.
func Interruptible(ctx context.Context, r io.Reader) io.Reader {
	return &interruptible{ctx: ctx, r: r}
}

var interruptibleBytes = sizes.Vary("formats.interruptibleBytes", 256<<10, 16) // of one read

type interruptible struct {
	ctx    context.Context
	r      io.Reader
	buffer []byte // an abandoned read must not write to the caller's
}

func (r *interruptible) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	if r.buffer == nil {
		r.buffer = make([]byte, interruptibleBytes)
	}
	var n int
	size, done := min(len(p), len(r.buffer)), make(chan error, 1)
	go func() {
		var err error
		n, err = r.r.Read(r.buffer[:size])
		done <- err
	}()
	select {
	case err := <-done:
		return copy(p, r.buffer[:n]), err
	case <-r.ctx.Done():
		return 0, context.Cause(r.ctx)
	}
}

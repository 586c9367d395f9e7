package coordinator

import (
	"context"
	"time"
)

type timeoutKey struct{}

// WithTimeout returns a context in which each read, write and transaction has a timeout of the client's choice, which
// may be longer or shorter than the node's. 0 restores the node's timeouts. Unlike a deadline, it needs no timer.
func WithTimeout(ctx context.Context, timeout time.Duration) context.Context {
	if timeout == TimeoutOf(ctx) {
		return ctx
	}
	return context.WithValue(ctx, timeoutKey{}, timeout)
}

// TimeoutOf returns the timeout of WithTimeout, or 0.
func TimeoutOf(ctx context.Context) time.Duration {
	timeout, _ := ctx.Value(timeoutKey{}).(time.Duration)
	return timeout
}

// For returns the timeouts of a client's request: t, unless WithTimeout has replaced them.
func (t Timeouts) For(ctx context.Context) Timeouts {
	if own := TimeoutOf(ctx); own != 0 {
		return Timeouts{own, own, own}
	}
	return t
}

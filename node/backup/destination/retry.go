package destination

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// Limits of requests to S3.
const (
	// stallTimeout ends a request during which no byte has moved for this long.
	stallTimeout = 30 * time.Second
	// retryWindow is how long an operation is retried while it makes no progress.
	retryWindow = 5 * time.Minute
	// The pause between two tries doubles from firstBackoff to maxBackoff.
	firstBackoff = 100 * time.Millisecond
	maxBackoff   = 15 * time.Second
	// firstContactTries bounds the tries at an endpoint that has never answered, whose address is probably wrong.
	firstContactTries = 4
)

// transientCodes are the S3 errors that a retry can cure, though their HTTP status may not say so.
var transientCodes = []string{"BadDigest", "IncompleteBody", "InternalError", "OperationAborted", "RequestTimeout", "SlowDown"}

// isTransient reports whether the same request may succeed later.
func isTransient(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return false
	}
	answer, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return true // the connection failed, or the answer was cut off
	}
	switch answer.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	}
	return answer.StatusCode >= http.StatusInternalServerError || slices.Contains(transientCodes, answer.Code)
}

// backoff paces the tries of one operation. The zero value is an operation that has not failed since its last progress.
type backoff struct {
	failures int
	since    time.Time // of the first failure
}

// wait pauses after a failure and returns nil if the operation should be tried again, or else the error to report.
func (b *backoff) wait(ctx context.Context, via *stallGuard, err error) error {
	if b.failures == 0 {
		b.since = time.Now()
	}
	b.failures++
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case !isTransient(err):
		return err
	case time.Since(b.since) >= retryWindow, !via.answered.Load() && b.failures >= firstContactTries:
		return fmt.Errorf("S3 failed %d times in %v: %w", b.failures, time.Since(b.since).Round(time.Second), err)
	}
	pause := min(firstBackoff<<min(b.failures-1, 16), maxBackoff)
	if pause == maxBackoff {
		_, _ = fmt.Fprintln(tty.Stderr, "S3 keeps failing; retrying:", err)
	}
	_ = clock.Sleep(ctx, pause/2+rand.N(pause/2)) // the cause says more
	return context.Cause(ctx)
}

// stallGuard is an HTTP transport that ends requests which stall. Only time spent waiting for the server counts, so a
// throttled reader can take as long as it likes between two reads.
type stallGuard struct {
	next     http.RoundTripper
	answered atomic.Bool // the server has answered at least once
}

func (g *stallGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	sending := time.AfterFunc(stallTimeout, func() { cancel(Stalled(stallTimeout)) })
	defer sending.Stop()
	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		moved := Tally(func(int) error {
			if sending.Stop() { // not once the answer has come
				sending.Reset(stallTimeout)
			}
			return nil
		})
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(r.Body, moved), r.Body}
	}
	answer, err := g.next.RoundTrip(r)
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		cancel(nil)
		return nil, err
	}
	g.answered.Store(true)
	answer.Body = WatchBody(ctx, cancel, answer.Body, stallTimeout)
	return answer, nil
}

// WatchBody returns the body of an HTTP answer whose request is cancelled when one read waits longer than timeout.
func WatchBody(ctx context.Context, cancel context.CancelCauseFunc, body io.ReadCloser, timeout time.Duration) io.ReadCloser {
	return &watchedBody{body, ctx, cancel, timeout}
}

type watchedBody struct {
	io.ReadCloser
	ctx     context.Context // of the request
	cancel  context.CancelCauseFunc
	timeout time.Duration
}

func (w *watchedBody) Read(p []byte) (int, error) {
	timer := time.AfterFunc(w.timeout, func() { w.cancel(Stalled(w.timeout)) })
	defer timer.Stop()
	n, err := w.ReadCloser.Read(p)
	if err != nil && err != io.EOF && w.ctx.Err() != nil {
		err = context.Cause(w.ctx)
	}
	return n, err
}

func (w *watchedBody) Close() error {
	defer w.cancel(nil)
	return w.ReadCloser.Close()
}

// Stalled is the error of a transfer in which no byte moved for timeout.
func Stalled(timeout time.Duration) error {
	return fmt.Errorf("the transfer stalled: no byte moved for %v", timeout)
}

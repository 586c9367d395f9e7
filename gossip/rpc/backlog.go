package rpc

import (
	"sync"
	"time"
)

const (
	// minWindow is the least that a backlog admits behind one probe.
	minWindow = 32 << 10
	// maxUncounted is the largest body that a full window still admits, such as a forwarded call without its payload.
	maxUncounted = 128
)

// backlog admits unawaited calls to a connection only as fast as the link carries them.
//
// A probe is a ping behind a call, and one is in flight while there are calls. Its round trip shows how long bytes wait,
// also in the buffers of the kernel and of routers. A slow probe sets a window: the bytes to admit behind each further
// probe, so that they wait about an eighth of their timeout. Quick probes widen the window, and remove it once it goes unused.
type backlog struct {
	mu       sync.Mutex
	probe    int64         // when it was sent; 0: none is in flight
	timeout  time.Duration // of the call that it follows
	ahead    int           // bytes admitted between the previous probe and it
	admitted int           // bytes behind it
	window   int           // 0: there is none
}

// admit reports whether a call may be sent, and whether a ping with the id now must follow it.
func (b *backlog) admit(now int64, size int, timeout, roundTrip time.Duration) (ok, probe bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.probe == 0 {
		b.probe, b.timeout, b.ahead, b.admitted = now, timeout, b.admitted+size, 0
		return true, true
	}
	if time.Duration(now-b.probe) > roundTrip+timeout/2 || b.window > 0 && b.admitted+size > b.window && size > maxUncounted {
		return false, false
	}
	b.admitted += size
	return true, false
}

// answered takes the pong of a ping that was sent at a time.
func (b *backlog) answered(sent, now int64, roundTrip time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.probe == 0 || sent < b.probe {
		return
	}
	took, target := time.Duration(now-b.probe), roundTrip+b.timeout/8
	b.probe = 0
	switch {
	case took > roundTrip+b.timeout/4:
		b.window = max(int(float64(b.ahead)*float64(target)/float64(took)), minWindow)
	case took > target:
	case b.ahead < b.window/4:
		b.window = 0
	default:
		b.window += b.window / 4
	}
}

package backup

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// sayEvery is how often progress is told.
const sayEvery = 2 * time.Second

// meter throttles bytes, and tells how far they are.
type meter struct {
	rate   int64 // bytes a second; 0: no bound
	bucket throttle.Bucket

	mu        sync.Mutex
	doing     string
	done, all int64
	said      time.Time
}

// begin starts a step of so many bytes; 0: not known.
func (m *meter) begin(doing string, all int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.doing, m.done, m.all = doing, 0, all; m.said.IsZero() {
		m.said = time.Now()
	}
}

// pass counts bytes, and waits until they are within the rate.
func (m *meter) pass(ctx context.Context, n int) error {
	if wait := m.count(int64(n)); wait > 10*time.Millisecond {
		_ = clock.Sleep(ctx, wait) // the cause says more
	}
	return context.Cause(ctx)
}

func (m *meter) count(n int64) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.done += n; now.Sub(m.said) > sayEvery {
		line := m.doing + ": " + size(m.done)
		if m.said = now; m.all > 0 {
			line += " of " + size(m.all)
		}
		_, _ = fmt.Fprintln(tty.Stderr, line)
	}
	return m.bucket.Charge(now, int(n), float64(m.rate))
}

func size(bytes int64) string { return humanize.IBytes(uint64(bytes)) }

package objectstore

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/metrics"
	"github.com/nodedb/nodedb/vnodes/throttle"
)

const (
	// A node is busy while its other protocols answer at least busyRate requests a second, measured over lookEvery.
	busyRate  = 50
	lookEvery = 200 * time.Millisecond
	// busySpacing is the time between the starts of two chunks on a busy node, as a multiple of what a chunk takes. So
	// chunks occupy the replicas for about that fraction of the time.
	busySpacing = 3
	// maxChunkTime bounds what a chunk is taken to cost. A timeout says nothing about the load that it caused.
	maxChunkTime = 50 * time.Millisecond
)

// pacer makes the transfers of a node yield to its small requests. It spaces the starts of chunks, and holds no lock
// while one is under way, so a chunk that waits for a dead replica delays no other.
type pacer struct {
	foreground func() int64
	waited     metrics.Counter
	starts     throttle.Bucket

	mu        sync.Mutex
	looked    time.Time
	requests  int64 // foreground at that time
	busy      bool
	chunkTime time.Duration // a moving average for a chunk of ChunkBytes
}

// delay returns how long a chunk has to wait.
func (p *pacer) delay(now time.Time, bytes int) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if passed := now.Sub(p.looked); passed >= lookEvery {
		requests := p.foreground()
		p.busy = float64(requests-p.requests) >= busyRate*passed.Seconds()
		p.looked, p.requests = now, requests
	}
	if !p.busy || p.chunkTime == 0 {
		return 0
	}
	return p.starts.Charge(now, bytes, ChunkBytes/(busySpacing*p.chunkTime.Seconds()))
}

// took records the duration of a chunk. That of a small one is mostly latency, and is left out.
func (p *pacer) took(d time.Duration, bytes int) {
	if bytes < ChunkBytes/2 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.chunkTime += (min(d, maxChunkTime) - p.chunkTime) / 8
}

// transfer runs the read or write of one chunk when its turn has come.
func (s *Store) transfer(ctx context.Context, bytes int, move func() error) error {
	delay := s.pace.delay(time.Now(), bytes)
	s.pace.waited.Add(delay.Seconds())
	if err := sleep(ctx, delay); err != nil {
		return err
	}
	select {
	case s.inFlight <- struct{}{}:
		defer func() { <-s.inFlight }()
	case <-ctx.Done():
		return ctx.Err()
	}
	begun := time.Now()
	err := move()
	s.pace.took(time.Since(begun), bytes)
	return err
}

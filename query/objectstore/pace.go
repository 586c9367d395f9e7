package objectstore

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
)

const (
	// A node is busy while its other protocols answer at least busyRate requests a second, measured over lookEvery.
	busyRate  = 50
	lookEvery = 200 * time.Millisecond
	// busyChunkBytes is the size of the chunks of a part that begins on a busy node. A small write that follows a chunk in
	// a replica's commit log waits until the disk has written that chunk.
	busyChunkBytes = 128 << 10
	// largePart is the size from which a part takes long enough that a wait of lookEvery doesn't matter.
	largePart = 100 << 20
	// firstChunkTime is what a chunk is taken to cost until one has been timed.
	firstChunkTime = 10 * time.Millisecond
	// maxChunkTime bounds what a chunk is taken to cost. A timeout says nothing about the load that it caused.
	maxChunkTime = 50 * time.Millisecond
)

// direction tells reads of chunks from writes, which take several times as long.
type direction int

const (
	download direction = iota
	upload
)

// busySpacing is the time between the starts of two chunks on a busy node, as a multiple of what a chunk takes. The time
// of a read leaves out most of a download's work, which is to send the chunk to the client.
var busySpacing = [...]float64{download: 8, upload: 3}

// pacer makes the transfers of a node yield to its small requests. It spaces the starts of chunks, and holds no lock
// while one is under way, so a chunk that waits for a dead replica delays no other.
type pacer struct {
	requests *background.Watch
	waited   metrics.Counter
	starts   throttle.Bucket

	mu        sync.Mutex
	chunkTime [2]time.Duration // by direction, a moving average for a chunk of ChunkBytes; 0: unknown
}

// watchRequests returns the watch that says whether a node has small requests to yield to.
func watchRequests(p *background.Pacer) *background.Watch {
	return p.Watch(background.AllRequests, lookEvery, busyRate)
}

// chunkBytes returns the size of the chunks of a new part. The rate of requests is an average since the last transfer,
// which may be long ago, so a large part first waits for a fresh one.
func (p *pacer) chunkBytes(ctx context.Context, size int64) int {
	busy := p.requests.Busy(time.Now())
	if size >= largePart && clock.Sleep(ctx, lookEvery) == nil {
		busy = p.requests.Busy(time.Now())
	}
	if busy {
		return busyChunkBytes
	}
	return ChunkBytes
}

// delay returns how long a chunk has to wait.
func (p *pacer) delay(now time.Time, way direction, bytes int) time.Duration {
	if !p.requests.Busy(now) {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.starts.Charge(now, bytes, ChunkBytes/(busySpacing[way]*p.estimate(way).Seconds()))
}

// took records the duration of a chunk. That of a small one is mostly latency, and is left out.
func (p *pacer) took(way direction, d time.Duration, bytes int) {
	if bytes < busyChunkBytes {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.chunkTime[way] = (7*p.estimate(way) + min(d*ChunkBytes/time.Duration(bytes), maxChunkTime)) / 8
}

// estimate returns what a chunk of ChunkBytes is expected to take. REQUIRES: p.mu is held.
func (p *pacer) estimate(way direction) time.Duration {
	return cmp.Or(p.chunkTime[way], firstChunkTime)
}

// window returns how many of a part's chunks a transfer has in flight.
func (p *Part) window() int {
	if p.chunkBytes == busyChunkBytes {
		return smallWindow
	}
	return window
}

// transfer runs the read or write of one chunk when its turn has come.
func (s *Store) transfer(ctx context.Context, way direction, bytes int, move func() error) error {
	delay := s.pace.delay(time.Now(), way, bytes)
	s.pace.waited.Add(delay.Seconds())
	if err := clock.Sleep(ctx, delay); err != nil {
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
	s.pace.took(way, time.Since(begun), bytes)
	return err
}

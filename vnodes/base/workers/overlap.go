package workers

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// WaveBytes is what the reads of one wave should return together.
	WaveBytes = 2 << 20
	// maxOverlapped bounds the reads of all waves, because each may block a thread or a place in a replica's queue.
	maxOverlapped = 256
	// byteTime is the time that a read from memory may take for each byte.
	byteTime = 10 * time.Nanosecond
)

var (
	waveReads = sizes.Vary("workers.waveReads", 16, 2)
	// waitTime is the duration from which a small read is taken to have waited for a disk or for another node.
	waitTime = sizes.Vary("workers.waitTime", 100*time.Microsecond, time.Nanosecond)

	overlapped atomic.Int64 // reads of the running waves
)

// Overlap lets a loop over many keys wait for several reads at once. Reads from memory are cheapest one after the
// other, so the loop begins that way. After a step that has waited, it reads the next keys together, as a wave. Waves
// follow each other until one has not waited.
//
//	var overlap workers.Overlap
//	for i, key := range keys {
//		if n := overlap.Next(len(keys) - i); n > 0 {
//			overlap.Go(n, func(k int) int { return prefetch(keys[i+k]) })
//		}
//		overlap.Count(use(key))
//	}
//
// A wave either keeps its results for the steps, or only fills the block cache. No read outlives its wave.
// The zero value is ready. A loop over one or two keys doesn't read the clock.
type Overlap struct {
	began   time.Time // of the last step, if that was timed
	bytes   int       // of that step
	largest int       // bytes of any read
	waited  bool
	covered int // steps that the last wave has read for
}

// Next begins a step. left is the number of keys that are still needed, with this step's. Next returns how many of
// them to read now as a wave, or 0.
func (o *Overlap) Next(left int) int {
	if o.covered > 0 {
		o.covered--
		return 0
	}
	switch {
	case left < 2:
		return 0
	case !o.began.IsZero():
		took := time.Since(o.began)
		o.began, o.waited = o.began.Add(took), hasWaited(took, o.bytes)
	case left > 2:
		o.began = time.Now()
	}
	if o.bytes = 0; !o.waited {
		return 0
	}
	n := min(left, waveReads, WaveBytes/(o.largest+1), maxOverlapped-int(overlapped.Load()))
	if n < 2 {
		return 0
	}
	o.began, o.covered = time.Time{}, n-1
	return n
}

func hasWaited(took time.Duration, bytes int) bool {
	return took >= waitTime+time.Duration(bytes)*byteTime
}

// Count adds bytes that the current step has read.
func (o *Overlap) Count(bytes int) {
	o.bytes += bytes
	o.largest = max(o.largest, o.bytes)
	if o.began.IsZero() {
		o.bytes = 0
	}
}

// Start runs a wave of asynchronous reads, and waits for them. Each read calls done once, with its size.
func (o *Overlap) Start(n int, start func(k int, done func(bytes int))) {
	overlapped.Add(int64(n))
	defer overlapped.Add(-int64(n))
	ended := make(chan int, n)
	done := func(bytes int) { ended <- bytes }
	for k := range n {
		start(k, done)
	}
	began, total := time.Now(), 0
	for range n {
		bytes := <-ended
		total, o.largest = total+bytes, max(o.largest, bytes)
	}
	o.waited = hasWaited(time.Since(began), total)
}

// Go runs a wave of reads that block and return their sizes. If reads panic, the first key's panic is the caller's.
func (o *Overlap) Go(n int, read func(k int) (bytes int)) {
	panics := make([]any, n)
	var all sync.WaitGroup
	var waited atomic.Bool
	o.Start(n, func(k int, done func(int)) {
		all.Go(func() {
			began, bytes := time.Now(), 0
			defer func() {
				panics[k] = recover()
				done(bytes)
			}()
			if bytes = read(k); hasWaited(time.Since(began), bytes) {
				waited.Store(true)
			}
		})
	})
	all.Wait()
	o.waited = waited.Load() // starting the goroutines is no wait
	for _, p := range panics {
		if p != nil {
			panic(p)
		}
	}
}

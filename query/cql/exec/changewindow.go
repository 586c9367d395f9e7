package exec

import (
	"sync"
	"time"
)

// The limits of a changeWindow.
const (
	firstChanges, mostChanges = 16, 64
	// A change is slow if it takes over slowChange, and slowFactor times as long as the statement's fastest.
	slowChange, slowFactor = 200 * time.Millisecond, 4
)

// changeWindow is how many lightweight transactions of one statement are under way at a time. Each has its own timeout,
// which on a busy node it would spend waiting behind the others. So the window shrinks while they are slow, and the
// others wait before their timeouts begin. The zero value is ready to use, and it is safe for concurrent use.
type changeWindow struct {
	mu      sync.Mutex
	size    int64 // 0: firstChanges
	fastest time.Duration
}

// weight returns the part of allChanges that one change takes.
func (w *changeWindow) weight() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.size == 0 {
		w.size = firstChanges
	}
	return allChanges / w.size
}

// note records how long a change has taken. REQUIRES: weight was called.
func (w *changeWindow) note(took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.fastest == 0 || took < w.fastest {
		w.fastest = took
	}
	if took > max(slowChange, slowFactor*w.fastest) {
		w.size = max(1, w.size-2)
	} else if took <= max(slowChange/2, 2*w.fastest) {
		w.size = min(mostChanges, w.size+1)
	}
}

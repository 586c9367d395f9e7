package exec

import (
	"sync"
	"time"
)

// The limits of a changeWindow.
const (
	fewestChanges, mostChanges = 4, 64
	// A change is slow if it takes slowFactor times as long as the statement's fastest, within these bounds.
	slowFactor, neverSlow, alwaysSlow = 4, 200 * time.Millisecond, time.Second
)

// changeWindow is how many lightweight transactions of one statement are under way at a time. Each has its own timeout,
// which on a busy node it would spend waiting behind the others. So the window shrinks while they are slow, and the
// others wait before their timeouts begin. The zero value is fully open, and it is safe for concurrent use.
type changeWindow struct {
	mu      sync.Mutex
	closed  int64 // of mostChanges
	fastest time.Duration
}

// weight returns the part of allChanges that one change takes.
func (w *changeWindow) weight() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return allChanges / (mostChanges - w.closed)
}

// note records how long a change has taken.
func (w *changeWindow) note(took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.fastest == 0 || took < w.fastest {
		w.fastest = took
	}
	slow := min(max(slowFactor*w.fastest, neverSlow), alwaysSlow)
	if took > slow {
		w.closed = min(w.closed+2, mostChanges-fewestChanges)
	} else if took <= slow/2 {
		w.closed = max(w.closed-1, 0)
	}
}

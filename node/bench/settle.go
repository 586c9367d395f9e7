package bench

import (
	"context"
	"fmt"
	"time"
)

// When a server is at rest: what it does on its own, once what it was given has been flushed and compacted, is less than restShare of a core for each process, for DefaultSettle. A
// node of nodedb flushes what it holds after up to 7 s without writes.
const (
	restWindow    = time.Second
	DefaultSettle = 9 * time.Second
	restShare     = 0.08
	mostSettle    = 90 * time.Second // a server that doesn't rest is measured nonetheless
)

// resting counts for how long a server has been at rest.
type resting struct{ since, enough time.Duration }

// window takes what processes used of a time, and reports whether they have rested for long enough.
func (r *resting) window(wall, cpu time.Duration, processes int) bool {
	if r.since += wall; float64(cpu) > restShare*float64(wall)*float64(processes) {
		r.since = 0
	}
	return r.since >= r.enough
}

// settle waits until the servers have been at rest for d. What was loaded before is still being flushed and compacted for seconds, which costs CPU that isn't that of the load that is
// measured next, and leaves more on the disk than there will be.
func (m *meter) settle(ctx context.Context, name string, d time.Duration, say func(format string, args ...any)) error {
	if d == 0 {
		return nil
	}
	rest := resting{enough: d}
	tick := time.NewTicker(min(restWindow, d))
	defer tick.Stop()
	say("%s: waiting until the server is idle", name)
	before, at := m.read(), time.Now()
	for begun := at; at.Sub(begun) < mostSettle; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		now, used := time.Now(), m.read()
		if rest.window(now.Sub(at), used.since(before).server, len(m.pids)) {
			return nil
		}
		before, at = used, now
	}
	say("%s: the server is still busy after %.0f s; measuring anyway", name, mostSettle.Seconds())
	return nil
}

// say writes a line of progress, where that is shown.
func (r *run) say(format string, args ...any) {
	if r.o.Progress != nil {
		fmt.Fprintf(r.o.Progress, format+"\n", args...)
	}
}

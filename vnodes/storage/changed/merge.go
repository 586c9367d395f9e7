package changed

import (
	"slices"
	"time"
)

// Idle is how long a table's writes are noted although nobody asks for them.
const Idle = time.Hour

// One goroutine, the merger, calls the functions of this file.

// IsIdle reports whether the merger has seen nobody ask for Idle.
func (c *Log) IsIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.asked || c.lastAsked.IsZero() {
		c.asked, c.lastAsked = false, time.Now()
	}
	return time.Since(c.lastAsked) >= Idle
}

// MergePending makes a run of the pending changes, and returns the bytes that they had. Each exact run stays more than
// twice as large as the next.
func (c *Log) MergePending() int {
	c.mu.Lock()
	now := c.state
	c.queued = false
	c.mu.Unlock()
	list, n := now.pending.sorted(), len(now.runs)
	for ; n > 1 && now.runs[n-1].bytes() <= 2*list.bytes(); n-- {
		list = overlayChanges(now.runs[n-1].changeList, list)
	}
	c.install(append(now.runs[:n:n], newChangeRun(list)), now.End)
	return now.pending.bytes()
}

// install replaces all changes up to a position. Only the merger may call it.
func (c *Log) install(runs []*changeRun, upTo uint64) {
	rest := newChangeList(PendingBytes, PendingBytes/2/changeEntryBytes)
	c.mu.Lock()
	defer c.mu.Unlock()
	rest.addAfter(&c.state.pending, upTo)
	c.state.runs, c.state.pending = runs, rest
}

// shrunk returns all changes as a coarse run and an exact one, of at most some bytes or of one entry.
func (s State) shrunk(most int) []*changeRun {
	exact := s.pending.sorted()
	for _, r := range slices.Backward(s.runs[1:]) {
		exact = overlayChanges(r.changeList, exact)
	}
	if s.runs[0].bytes()+exact.bytes() <= most {
		return []*changeRun{s.runs[0], newChangeRun(exact)}
	}
	old, recent := exact.splitByAge(s.End, most/3*2)
	old = overlayChanges(s.runs[0].changeList, old)
	for room := most - recent.bytes(); old.bytes() > room && len(old.entries) > 1; {
		fitting := room / (old.bytes()/len(old.entries) + 1)
		old = old.joined(max(1, fitting*3/4)) // A joined entry is larger than that of a row.
	}
	return []*changeRun{newChangeRun(old), newChangeRun(recent)}
}

// Shrink frees a quarter of a limit, in bytes, once some logs exceed it. The largest logs shrink to the same size.
func Shrink(logs []*Log, limit int) {
	each, total := make([]int, len(logs)), 0
	for i, c := range logs {
		each[i] = c.Snapshot().Bytes()
		total += each[i]
	}
	if total <= limit {
		return
	}
	room, large := limit/4*3, slices.Sorted(slices.Values(each))
	for large[0] <= room/len(large) {
		room, large = room-large[0], large[1:]
	}
	for i, c := range logs {
		if most := room / len(large); each[i] > most {
			now := c.Snapshot()
			c.install(now.shrunk(most), now.End)
		}
	}
}

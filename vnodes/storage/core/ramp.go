package core

import "github.com/nodedb/nodedb/vnodes/base/background"

// rampMemTables is how many memtables may wait for a flush beside the one that is written to.
const rampMemTables = 3

// memTableRamp flushes Pebble's first, small memtables early.
type memTableRamp struct {
	*storeState
	rotated chan struct{} // there is a new memtable, capacity 1
}

// run flushes the small memtables that Pebble begins with. Its first has 256 KiB and each next one twice as much, and it flushes none before they have
// half of memTableBytes together: up to seven lie in memory then, and a row of merge operands is looked for in all of them, which costs more than anything else in
// its read. So when a fourth is full they are flushed, and again with each next one, until memtables are large.
func (r *memTableRamp) run() {
	for {
		select {
		case <-r.Stopping:
			return
		case <-r.rotated:
		}
		if r.Failed.Load() != nil || r.Space.Full.Load() || r.DB.Metrics().MemTable.Count <= rampMemTables+1 {
			continue
		}
		flushed, err := r.DB.AsyncFlush()
		if err != nil {
			continue // it is a courtesy
		}
		select {
		case <-r.Stopping:
			return
		case <-flushed:
		}
	}
}

// logCreated is told of each new log, so of each new memtable. It must not block.
func (r *memTableRamp) logCreated() {
	r.Pace.Changed()
	background.Signal(r.rotated)
}

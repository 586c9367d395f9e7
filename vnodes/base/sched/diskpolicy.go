package sched

import "time"

const (
	// diskWindow is how often the rate of long work is adjusted.
	diskWindow = 200 * time.Millisecond
	// manyRequests is the number of writes, or of reads, in a second from which their latency steers the rate.
	manyRequests = 100
	// Requests are delayed if their latency exceeds latencyFactor times their baseline, plus latencySlack.
	latencyFactor = 1.5
	latencySlack  = 500 * time.Microsecond
	// baselineWindows is about how many windows the baseline is an average of.
	baselineWindows = 8

	// The rate is multiplied by rateCut after two windows in a row with delayed requests, and by rateGrowth after one without.
	rateCut, rateGrowth = 0.6, 1.1
	// minDiskRate is the floor in bytes per second. Each step of urgency adds as much again.
	minDiskRate = 8 << 20
	// maxDiskRate is the rate at which the limit ends.
	maxDiskRate = 4 << 30
	// diskBurst is how much unused time long work may make up for, since timers fire late.
	diskBurst = 5 * time.Millisecond
	// diskCredit is how many bytes a flow may make up for after a moment without work.
	diskCredit = 1 << 20
	// maxDiskWait bounds one wait, so that the disk's queue makes no request time out.
	maxDiskWait = time.Second
)

// latency follows one kind of disk access that requests wait for.
type latency struct {
	requests    int     // in this window
	sum, weight float64 // of this window's samples
	baseline    float64 // the mean without long work, in ns; 0 at first
}

func (l *latency) add(took time.Duration, weight float64, requests int) {
	l.requests += requests
	l.sum += float64(took) * weight
	l.weight += weight
}

// endWindow judges a window. quiet says that long work did no more than it always may, so that the window shows the
// baseline. Any other window can only lower the baseline.
func (l *latency) endWindow(length time.Duration, quiet bool) (many, delayed bool) {
	many = float64(l.requests) >= manyRequests*length.Seconds()
	if many && l.weight > 0 {
		mean, tolerated := l.sum/l.weight, latencyFactor*l.baseline+float64(latencySlack)
		delayed = mean > tolerated
		if quiet || mean < l.baseline {
			l.baseline += (min(mean, 2*tolerated) - l.baseline) / baselineWindows // one stall counts little
		}
	}
	*l = latency{baseline: l.baseline}
	return many, delayed
}

// diskWaiter is long work that waits to read or write.
type diskWaiter struct {
	path    path
	urgency uint8
	bytes   int
	gone    bool // it has stopped waiting
	ready   chan struct{}
}

// diskPolicy decides how many bytes a second long work may move, and whose turn it is. It is pure: times and
// measurements are passed in. DISK.md explains it.
type diskPolicy struct {
	syncs, reads latency
	began        time.Duration // of the window
	bytes        int           // of long work in the window
	manyWrites   bool          // in the last window
	delayed      bool          // requests were, in the last window

	rate  float64       // bytes per second; 0: no limit
	paid  time.Duration // when all that was granted is within the rate
	queue fairQueue     // of *diskWaiter; its costs are bytes
}

// synced notes a sync that some writes waited for. A sync is weighted by its duration, because the writes that arrive
// during it wait for it too.
func (p *diskPolicy) synced(now, took time.Duration, writes int) {
	p.syncs.add(took, float64(took), writes)
	p.advance(now)
}

// read notes one of some reads.
func (p *diskPolicy) read(now, took time.Duration, reads int) {
	p.reads.add(took, 1, reads)
	p.advance(now)
}

// advance adjusts the rate if the window has ended.
func (p *diskPolicy) advance(now time.Duration) {
	length := now - p.began
	if length < diskWindow {
		return
	}
	used := float64(p.bytes) / length.Seconds()
	quiet := used <= minDiskRate || p.rate == minDiskRate
	manyWrites, writesDelayed := p.syncs.endWindow(length, quiet)
	manyReads, readsDelayed := p.reads.endWindow(length, quiet)
	switch {
	case !manyWrites && !manyReads || p.rate >= maxDiskRate:
		p.rate, p.paid = 0, 0
	case !writesDelayed && !readsDelayed:
		p.rate *= rateGrowth
	case !quiet && p.delayed: // otherwise long work is not the cause, or a single slow sync was
		if p.rate > 0 {
			used = min(used, p.rate)
		}
		p.rate = max(used*rateCut, minDiskRate)
	}
	if now/memory != p.began/memory {
		p.queue.root.sweep()
	}
	p.delayed = writesDelayed || readsDelayed
	p.began, p.bytes, p.manyWrites = now, 0, manyWrites
}

// tryGrant grants bytes that need not queue.
func (p *diskPolicy) tryGrant(now time.Duration, bytes int, urgency uint8) bool {
	if p.advance(now); p.rate > 0 && (p.queue.len() > 0 || p.paid > now) {
		return false
	}
	p.book(now, bytes, urgency)
	return true
}

// book accounts for bytes that are granted. The next waiter waits for them.
func (p *diskPolicy) book(now time.Duration, bytes int, urgency uint8) {
	if p.bytes += bytes; p.rate > 0 {
		seconds := float64(bytes) / max(p.rate, minDiskRate*(1+float64(urgency)))
		p.paid = max(p.paid, now-diskBurst) + min(time.Duration(seconds*float64(time.Second)), maxDiskWait)
	}
}

func (p *diskPolicy) push(w *diskWaiter) { p.queue.push(&w.path, w, diskCredit) }

// next removes and returns a waiter whose turn has come, or nil.
func (p *diskPolicy) next(now time.Duration) *diskWaiter {
	for p.advance(now); p.queue.len() > 0 && p.paid <= now; {
		w := p.queue.first().(*diskWaiter)
		if p.queue.pop(); !w.gone {
			p.queue.charge(&w.path, time.Duration(w.bytes))
			p.book(now, w.bytes, w.urgency)
			return w
		}
	}
	return nil
}

// due returns when next may have another waiter.
func (p *diskPolicy) due() time.Duration { return min(p.paid, p.began+diskWindow) }

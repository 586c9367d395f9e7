package eval

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// The work on a table's pages is spread over the cores by tasks, outside this package. The operators above them use
// forks: runs for other goroutines, which share the query's memory.

// Cores is how many goroutines an operator should use now.
func (x *Run) Cores() int {
	if x.parent != nil {
		return 1
	}
	return max(1, x.MaxCores)
}

// Fork returns a run for another goroutine. It evaluates expressions, and keeps and spills rows, but reads no tables.
// It is closed with x at the latest.
func (x *Run) Fork() *Run {
	x.openMeters()
	w := &Run{
		Ctx: x.Ctx, Pool: x.Pool, Params: x.Params, Now: x.Now, Began: x.Began, Session: x.Session, Rules: x.Rules,
		Backend: x.Backend, Unbounded: x.Unbounded,
		Host: x.Host, MaxPairs: x.MaxPairs, Pace: x.Pace, parent: x, metered: true,
	}
	if x.NewPace != nil {
		w.Pace = nil // until it works
	}
	w.held.OpenBeside(&x.held)
	w.scratch.OpenBeside(&x.held)
	x.forks = append(x.forks, w)
	return w
}

// root is the run that counts the memory of all its forks.
func (x *Run) root() *Run {
	for x.parent != nil {
		x = x.parent
	}
	return x
}

// InUse is the memory that the query's operators hold.
func (x *Run) InUse() int64 { return x.root().all.Load() }

// closeForks closes the forks of x, and takes x off its parent's list.
func (x *Run) closeForks() {
	for len(x.forks) > 0 {
		x.forks[len(x.forks)-1].Close()
	}
	if p := x.parent; p != nil {
		p.forks = slices.DeleteFunc(p.forks, func(w *Run) bool { return w == x })
		p.forksSpilled += x.spilled + x.forksSpilled
	}
}

// GrowStack gives a new goroutine the stack that operators need. Growing it later, when it has many frames to adjust,
// takes a twentieth of a query's time.
func GrowStack() { largeFrame(false) }

// largeFrame has its frame whether or not it uses it. Using it would clear it, and evict most of the CPU's first cache.
//
//go:noinline
func largeFrame(use bool) {
	if use {
		var frame [24 << 10]byte
		runtime.KeepAlive(&frame)
	}
}

// caught calls f, and returns what it panicked with, for another goroutine to panic with.
func caught(f func()) (raised any) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			raised = r
		default:
			raised = fmt.Sprintf("%v\n%s", r, debug.Stack())
		}
	}()
	f()
	return nil
}

// wait calls f, which is not this goroutine's work.
func (x *Run) wait(f func()) {
	if x.Pace == nil {
		f()
		return
	}
	x.Pace.Wait(f)
}

// work calls f with a new pace for the fork x, and returns what f panicked with.
func (x *Run) work(f func()) (raised any) {
	if p := x.parent; p.NewPace != nil {
		x.Pace = p.NewPace()
		defer x.Pace.End()
	}
	return caught(f)
}

// Parallel calls f for each fork, on at most Cores goroutines, and waits. It fails as the first of them that failed.
func (x *Run) Parallel(forks []*Run, f func(i int, w *Run)) {
	cores := min(x.Cores(), len(forks))
	if cores <= 1 {
		for i, w := range forks {
			w.Pace = x.Pace
			f(i, w)
		}
		return
	}
	var all sync.WaitGroup
	var next atomic.Int64
	var failed atomic.Bool
	raised := make([]any, len(forks))
	work := func() {
		for i := int(next.Add(1)) - 1; i < len(forks) && !failed.Load(); i = int(next.Add(1)) - 1 {
			if raised[i] = forks[i].work(func() { f(i, forks[i]) }); raised[i] != nil {
				failed.Store(true)
			}
		}
	}
	for range cores - 1 {
		all.Go(work)
	}
	x.wait(func() { work(); all.Wait() })
	for _, r := range raised {
		if r != nil {
			panic(r)
		}
	}
}

var (
	// serialBatches are mapped by the caller, so that a short query starts no goroutines.
	serialBatches = sizes.Vary("eval.serialBatches", 4, 0)
	// minForkedRows is the size from which a batch is worth a goroutine.
	minForkedRows = sizes.Vary("eval.minForkedRows", ShortValues, 1)
	// mappedAhead is how many results of one batch may wait for the consumer.
	mappedAhead = sizes.Vary("eval.mappedAhead", 2, 1)
)

// mapping is a batch that a fork works on.
type mapping struct {
	w      *Run
	out    chan *Batch // closed at the end
	raised any
}

// Map yields what f makes of each batch, in their order, and reports whether more rows are wanted. Calls of f may run
// at the same time, each with a run of its own. f should return once emit says false.
func (x *Run) Map(rows Rows, f func(w *Run, b *Batch, emit func(*Batch) bool), yield func(*Batch) bool) bool {
	m := &mapper{x: x, f: f, stop: make(chan struct{})}
	defer m.close()
	more, seen := true, 0
	for b := range rows {
		// A batch with charged values is released when this loop goes on, so it cannot be left to a fork.
		if seen++; seen > serialBatches && b.N >= minForkedRows && x.Cores() > 1 && x.scratch.Used() == 0 {
			more = m.finish(2*x.Cores()-1, yield)
			if more {
				m.begin(b)
			}
		} else if more = m.finish(0, yield); more {
			f(x, b, func(b *Batch) bool { more = more && yield(b); return more })
		}
		if !more {
			return false
		}
	}
	return m.finish(0, yield)
}

// mapper is the state of Map.
type mapper struct {
	x     *Run
	f     func(w *Run, b *Batch, emit func(*Batch) bool)
	queue []*mapping
	idle  []*Run
	stop  chan struct{}
}

func (m *mapper) begin(b *Batch) {
	job := &mapping{out: make(chan *Batch, mappedAhead)}
	if n := len(m.idle); n > 0 {
		job.w, m.idle = m.idle[n-1], m.idle[:n-1]
	} else {
		job.w = m.x.Fork()
	}
	m.queue = append(m.queue, job)
	emit := func(b *Batch) (more bool) {
		job.w.wait(func() {
			select {
			case job.out <- b:
				more = true
			case <-m.stop:
			}
		})
		return more
	}
	go func() {
		defer close(job.out)
		job.raised = job.w.work(func() { m.f(job.w, b, emit) })
	}()
}

// finish yields the results of the oldest batches, until so many are left.
func (m *mapper) finish(left int, yield func(*Batch) bool) bool {
	for len(m.queue) > left {
		job := m.queue[0]
		var b *Batch
		if m.x.wait(func() { b = <-job.out }); b != nil {
			if !m.x.DeliverPart(b, yield) {
				return false
			}
			continue
		}
		job.w.scratch.ReleaseTo(0)
		m.queue, m.idle = m.queue[1:], append(m.idle, job.w)
		if job.raised != nil {
			panic(job.raised)
		}
	}
	return true
}

func (m *mapper) close() {
	close(m.stop)
	for _, job := range m.queue {
		for open := true; open; {
			_, open = <-job.out
		}
		job.w.Close()
	}
	for _, w := range m.idle {
		w.Close()
	}
}

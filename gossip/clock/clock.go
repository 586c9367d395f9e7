// Package clock is the hybrid logical clock that stamps writes: never behind what it gave before, even after a restart.
// It imports nothing of nodedb. Start reading at HLC.
package clock

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// ErrSkew says that a timestamp lies too far in the future.
var ErrSkew = errors.New("clock: timestamp too far in the future")

// errSlow is what Err says while the disk takes longer than patience to store a ceiling.
var errSlow = errors.New("clock: the timestamp ceiling is not stored yet because the disk is slow")

const (
	// DefaultMaxSkew is how far ahead of its own time other nodes may push a clock, and how far its wall clock may jump.
	DefaultMaxSkew = 5 * time.Second

	// lead is how far ahead of itself the clock stores its ceiling: one small synced write every lead/2.
	lead = 4 * time.Second

	// patience is how long a timestamp waits for a ceiling to be stored.
	patience = 100 * time.Millisecond

	// shortLead is used while the clock runs ahead of time, as it does after a restart (it starts above the
	// old ceiling). Without it each quick restart would add a whole lead, and a crash loop would drive the clock past
	// the others' MaxSkew.
	shortLead = 100 * time.Millisecond
)

// HLC gives strictly increasing timestamps in microseconds since 1970. Safe for concurrent use.
//
// Invariants:
//  1. last only grows, and every timestamp given is a value that one caller alone moved last to (but see Accept, and
//     Now of a clock that is not trusted).
//  2. No timestamp is given above stored, the newest ceiling that Persist has confirmed (unless Persist fails; see Err).
//     A tentative timestamp counts only once it is kept (tentative.go).
//  3. The time that timestamps follow (base + monotonic time) never moves by more than MaxSkew against monotonic time
//     because the wall clock does, unless Accept says so.
//
// Invariant 3 is what keeps a wall clock that jumps from shadowing other nodes' writes: a timestamp an hour ahead wins
// over every write of that hour. The wall clock is held against base + monotonic time every few milliseconds of use
// (doubt.go); small differences are taken over, beyond MaxSkew the clock is in doubt until the other nodes' clocks
// settle it (judge.go).
//
// The ceiling is stored by a goroutine of its own once half of the lead is used up, so that callers meet no fsync; they
// wait only where they run through the other half first. Rejected: storing inside Now by whoever gets there first (it
// would put an fsync on a connection's reader).
type HLC struct {
	wall    func() time.Time
	mono    func() time.Duration
	persist func(int64) error
	suspect func()
	maxSkew time.Duration
	started time.Duration // mono() in New
	ceiling int64         // of the last run, µs
	first   int64         // what last began with, µs; under comparing

	base     atomic.Int64 // time is base + mono(), ns; moved under comparing
	next     atomic.Int64 // the wall clock is looked at again once mono() reaches this, ns
	doubt    atomic.Pointer[doubt]
	distrust atomic.Pointer[error]
	heard    atomic.Int64 // mono() of the last judgement that had an answer, ns
	alone    atomic.Bool  // the last judgement found no other member
	proven   atomic.Bool  // see Proven

	comparing sync.Mutex // one comparison at a time

	agreed    atomic.Bool  // another node's timestamps have been near this one's while it was trusted
	contacted atomic.Bool  // a node has come up since the last judgement that had an answer
	tentative atomic.Int64 // newest tentative timestamp, µs; 0: none
	withdrawn atomic.Int64 // newest tentative timestamp that was withdrawn, µs; 0: none

	last    atomic.Int64 // newest timestamp given or seen, µs
	floor   atomic.Int64 // where timestamps stand since all clocks were set back, until time has caught up, µs
	stored  atomic.Int64 // invariant 2, µs
	extend  atomic.Int64 // a new ceiling is stored once last reaches this, µs
	seconds atomic.Int64 // newest answer of Seconds
	slewed  atomic.Pointer[slew]

	admitted atomic.Int64  // newest timestamp that came with a request to this replica, µs
	saving   chan struct{} // holds a token while Persist runs
	saved    int64         // the ceiling on disk, µs; under saving

	consensus atomic.Pointer[int64] // the others' time when mono() was 0, µs; nil while this clock is trusted

	mu struct {
		sync.Mutex
		running chan struct{} // closed when the extension under way ends; nil when there is none
		err     error         // the last Persist's
	}
}

// Options of New.
type Options struct {
	Wall    func() time.Time          // time.Now by default
	Mono    func() time.Duration      // time that no one sets, since any moment; time.Since of the start by default
	Ceiling int64                     // as stored by the last run; timestamps start above it
	Persist func(ceiling int64) error // stores, synced, a ceiling ahead of what is given; called rarely (every few seconds of time), outside locks
	MaxSkew time.Duration             // how far Update may push the clock ahead, and a jump of the wall clock that is followed; default 5 s
	// Suspect is called, and must not block, when the clocks should be held against the other nodes' at once: the wall
	// clock has jumped, Update has refused, or Suspect was called.
	Suspect func()
}

// New starts a clock above the ceiling. It stores nothing: the first timestamp does, so that a clock that was found to be wrong before it gave one leaves
// no ceiling behind.
func New(o Options) *HLC {
	if o.Wall == nil {
		o.Wall = time.Now
	}
	if o.Persist == nil {
		o.Persist = func(int64) error { return nil }
	}
	if o.MaxSkew <= 0 {
		o.MaxSkew = DefaultMaxSkew
	}
	if o.Mono == nil {
		start := time.Now()
		o.Mono = func() time.Duration { return time.Since(start) }
	}
	if o.Suspect == nil {
		o.Suspect = func() {}
	}
	c := &HLC{wall: o.Wall, mono: o.Mono, persist: o.Persist, suspect: o.Suspect, maxSkew: o.MaxSkew, ceiling: o.Ceiling}
	c.started, c.saving, c.saved = c.mono(), make(chan struct{}, 1), o.Ceiling
	c.base.Store(c.wall().UnixNano() - int64(c.mono()))
	c.first = max(o.Ceiling, c.ownTime()-1)
	c.last.Store(c.first)
	c.standAt(c.first)
	return c
}

// Now gives the next timestamp, in microseconds. A clock that is not trusted gives its last one again: nothing may be
// written with it (see Trusted), and it must not run ahead by what nobody uses.
func (c *HLC) Now() int64 {
	limit := int64(math.MaxInt64)
	for {
		last := c.last.Load()
		if c.distrust.Load() != nil {
			return last
		}
		next := max(last+1, c.tentative.Load()+1, min(c.ownTime(), limit))
		if next >= c.extend.Load() && c.raise(next) {
			// Time may be past the new ceiling again (a store that took longer than the lead): lag behind it,
			// don't wait for ever.
			limit = c.stored.Load()
			continue
		}
		if c.last.CompareAndSwap(last, next) {
			return next
		}
	}
}

// Update moves the clock above a timestamp another node's clock gave; beyond MaxSkew it is ErrSkew and changes nothing, and the clocks are judged: it may be this one that is behind.
func (c *HLC) Update(seen int64) error {
	if ahead := seen - c.Stamp(); ahead > c.maxSkew.Microseconds() {
		c.suspect()
		return fmt.Errorf("%w: %v ahead of this node's clock, at most %v are allowed; "+
			"synchronize the clocks of both nodes with NTP",
			ErrSkew, time.Duration(ahead)*time.Microsecond, c.maxSkew)
	}
	c.lift(seen)
	return nil
}

// lift lets no timestamp be given at or below one.
func (c *HLC) lift(to int64) { atLeast(&c.last, to) }

// atLeast raises a value, and gives what it is then.
func atLeast(v *atomic.Int64, to int64) int64 {
	for {
		was := v.Load()
		if to <= was || v.CompareAndSwap(was, to) {
			return max(was, to)
		}
	}
}

// Stamp is about what this clock stamps now, µs, as other nodes ask for it: Time, or where timestamps stand until that has caught up.
func (c *HLC) Stamp() int64 {
	if now := c.ownTime(); now >= c.floor.Load() {
		return now
	}
	return atLeast(&c.floor, c.last.Load()) // each timestamp is a microsecond further
}

// AheadUntil returns where timestamps stand since the wall clock was set back, µs, or 0 once it has caught up.
func (c *HLC) AheadUntil() int64 {
	floor := c.floor.Load()
	if floor == 0 || c.ownTime() >= floor {
		return 0
	}
	return max(floor, c.last.Load())
}

// standAt says that timestamps stand at a moment that time lies far behind: the wall clock was set back since.
func (c *HLC) standAt(us int64) {
	if us-c.ownTime() > c.maxSkew.Microseconds() {
		atLeast(&c.floor, us)
	}
}

// ownTime is what timestamps follow, in microseconds since 1970: the wall clock without its jumps. It may go back by up to MaxSkew.
func (c *HLC) ownTime() int64 {
	m := c.mono()
	if int64(m) >= c.next.Load() {
		c.Check()
	}
	return (c.base.Load() + int64(m)) / 1000
}

// slew is where Steady was when time was set back.
type slew struct {
	at   time.Duration // mono()
	from int64         // µs
}

// Steady is Time for what is due or grows old, in microseconds since 1970. Where time was set back it doesn't go back but at half its speed, until the other has caught up: nothing waits for an hour.
func (c *HLC) Steady() int64 {
	now := c.Time()
	if s := c.slewed.Load(); s != nil {
		now = max(now, s.from+(c.mono()-s.at).Microseconds()/2)
	}
	return now
}

// slow has Steady go on slowly from a moment.
func (c *HLC) slow(from int64) { c.slewed.Store(&slew{at: c.mono(), from: from}) }

// Seconds is Steady in unix seconds, for TTL. It goes back only when this node finds that its own time was wrong.
func (c *HLC) Seconds() int64 {
	for {
		last, now := c.seconds.Load(), c.Steady()/1_000_000
		if now <= last {
			return last
		}
		if c.seconds.CompareAndSwap(last, now) {
			return now
		}
	}
}

// Err is why the newest ceiling could not be stored, or nil. The clock goes on without it and tries again: a node whose
// disk is full still coordinates writes to others, and a missing ceiling matters only if the wall clock is also set
// back before the restart.
func (c *HLC) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.err
}

// Close waits for the store of a ceiling that is under way. The clock goes on giving timestamps up to its ceiling.
func (c *HLC) Close() {
	c.mu.Lock()
	running := c.mu.running
	c.mu.Unlock()
	if running != nil {
		<-running
	}
}

// raise starts storing a higher ceiling unless that is already under way. It waits, and says so, only when next lies
// above the stored one.
func (c *HLC) raise(next int64) (waited bool) {
	c.mu.Lock()
	running := c.mu.running
	if running == nil && next >= c.extend.Load() {
		running = make(chan struct{})
		c.mu.running = running
		go func() {
			c.store()
			c.mu.Lock()
			c.mu.running = nil
			c.mu.Unlock()
			close(running)
		}()
	}
	c.mu.Unlock()
	if running == nil || next <= c.stored.Load() {
		return false
	}
	wait := time.NewTimer(patience)
	defer wait.Stop()
	select {
	case <-running:
	case <-wait.C:
		c.goWithout(next)
	}
	return true
}

// goWithout lets timestamps go on above the ceiling while a disk that stalls is storing a higher one, as they do when it fails (see Err): requests through
// this node must not wait for its disk.
func (c *HLC) goWithout(next int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if next > c.stored.Load() {
		c.stored.Store(next + lead.Microseconds())
		c.mu.err = errSlow
	}
}

// store persists a ceiling ahead of the clock and publishes it.
func (c *HLC) store() {
	now, last := c.ownTime(), max(c.last.Load(), c.tentative.Load())
	ahead := lead.Microseconds()
	if last > now {
		ahead = shortLead.Microseconds()
	}
	// Never below the old one: a caller may have checked its timestamp against that and not yet have taken it.
	ceiling := max(max(now, last)+ahead, c.stored.Load())
	c.saving <- struct{}{}
	err := c.save(ceiling)
	<-c.saving
	c.mu.Lock()
	c.mu.err = err
	c.mu.Unlock()
	c.stored.Store(max(ceiling, c.stored.Load()))
	c.extend.Store(ceiling - ahead/2)
}

package clock

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// ErrDistrust says that a clock differs too much from the other nodes' to stamp writes.
var ErrDistrust = errors.New("this node's clock can't be trusted")

// silence is how long a verdict stands that no answer has confirmed.
const silence = time.Minute

// Reading is what another node's clocks showed. It stays good while monotonic time runs at one speed here and there.
type Reading struct {
	peer        string
	wall, stamp int64 // µs, when mono() here was 0

	Datacenter Datacenter
	Unproven   bool // see HLC.Proven
	Distrusted bool // see HLC.Trusted
}

// time is the other node's time, at least: its timestamps may stand ahead, and its wall clock may have jumped.
func (r Reading) time() int64 { return min(r.wall, r.stamp) }

// Datacenter is where another node is.
type Datacenter struct {
	Name    string
	Members int
	Local   bool // this node is one of them
}

// Read notes the wall clock and the Stamp (µs) another node told, as of age ago (half of the round trip).
func (c *HLC) Read(peer string, wall, stamp int64, age time.Duration) Reading {
	at := (c.mono() - age).Microseconds()
	return Reading{peer: peer, wall: wall - at, stamp: stamp - at}
}

// Wall is the wall clock, µs, as other nodes ask for it.
func (c *HLC) Wall() int64 { return c.wall().UnixMicro() }

// Verdict is what a judgement found.
type Verdict struct {
	Worst   time.Duration // the greatest difference to another node's timestamps; positive: this one is ahead
	Peer    string        // that node
	Adopted time.Duration // how far the wall clock had jumped that is now followed; 0: none
	Lifted  time.Duration // how far timestamps were put ahead of time, to where the others' stand; 0: not
	Doubt   error         // a jump that is still not followed
	Trust   error         // why writes are refused, or nil
}

// Judge settles a doubt and decides about trust by the other nodes' clocks. others is how many there are, answers came
// from those that live.
//
//	doubt   the wall clock's jump is followed if it and the wall clocks that show the same time are a majority of all
//	trust   the cluster is divided once what this node stamps is further than MaxSkew from that of a majority of the others, or of another datacenter.
//	        Then one side is refused (see outweighs and decide), until it is no longer outweighed. Without
//	        answers the old verdict stands, for a minute: who could not be asked for so long goes by its own clock, unless that is in doubt
//	lift    where all clocks were set back, timestamps stand until time has caught up. A node that comes then, or gave none before, goes to where a
//	        majority's stand, if its wall clock shows what those of a majority do. Who stands already follows a single one (see foremost)
//
// Behind counts as ahead does: a write stamped an hour in the past is acknowledged and never seen.
func (c *HLC) Judge(others int, answers []Reading) Verdict {
	var v Verdict
	c.alone.Store(others == 0)
	c.Check()
	if d := c.doubt.Load(); d != nil && c.wallAgrees(others, answers) {
		jump := time.Duration(d.jump) * time.Microsecond
		if c.Accept(jump) {
			v.Adopted = jump
		}
	}
	if to := max(majorityStamp(others, answers), c.foremost(answers)) + c.mono().Microseconds(); to-c.Stamp() > c.maxSkew.Microseconds() && c.wallAgrees(others, answers) {
		v.Lifted = time.Duration(to-c.Stamp()) * time.Microsecond
		c.lift(to)
		c.standAt(to)
		c.slow(to)
	}
	if v.Adopted < 0 || v.Lifted > 0 {
		c.storeStand()
	}
	var near, far []Reading
	now := max(c.last.Load(), c.ownTime()) - c.mono().Microseconds()
	own := c.ownTime() - c.mono().Microseconds()
	for _, r := range answers {
		ahead := now - r.stamp
		// A slow clock's timestamps stand at its ceiling, which is near the others' timestamps just after a restart.
		if behind := r.time() - own; within(ahead, c.maxSkew) && behind > c.maxSkew.Microseconds() {
			ahead = -behind
		}
		if !within(ahead, c.maxSkew) {
			far = append(far, r)
		} else {
			near = append(near, r)
		}
		if !within(ahead, v.Worst.Abs()) {
			v.Worst, v.Peer = time.Duration(ahead)*time.Microsecond, r.peer
		}
	}
	if len(answers) > 0 {
		c.heard.Store(int64(c.mono()))
	}
	c.decide(others, near, far, &v)
	if len(answers) > 0 {
		c.contacted.Store(false) // only now, so that waiting writes see the verdict
	}
	v.Doubt, v.Trust = c.Doubt(), c.Trusted()
	return v
}

// decide sets the trust by the answers whose timestamps are near this node's, and those that are far.
func (c *HLC) decide(others int, near, far []Reading, v *Verdict) {
	ours, theirs := c.sideOf(near, true), c.sideOf(far, false)
	majority := 2*ours.nodes > others+1
	backed := majority || len(trusted(near)) > 0
	divided := 2*len(far) > others || ours.datacenters > 0 && theirs.datacenters > 0
	unheard := c.doubt.Load() == nil && c.mono()-time.Duration(c.heard.Load()) > silence

	// A side that has yielded makes no other side yield. If both have yielded, they are weighed again.
	opponents := trusted(far)
	if len(opponents) == 0 && c.Trusted() != nil {
		opponents = far
	}
	outweighed := len(opponents) > 0 && !ours.outweighs(theirs, others+1, v.Worst > 0)

	// A node that started before its peers doesn't wait for a majority: its own replica would store its writes meanwhile.
	contradicted := !backed && !c.agreed.Load()

	switch {
	case outweighed && (divided || contradicted):
		c.yield(opponents, len(far), others, v)
	case c.isSlowerThan(far):
		c.yield(trusted(far), len(far), others, v)
	case !outweighed && (divided || backed), others == 0, unheard && !c.isBehind():
		c.overrule(nil)
		c.lift(c.admitted.Load())
		c.standAt(c.admitted.Load())
		c.Distrust(nil)
	}
	if len(near) > 0 && backed && c.Trusted() == nil {
		c.agreed.Store(true)
	}
	// If timestamps stand, a member that doesn't answer may have the right time, and later writes.
	if len(far) == 0 && majority && (len(near) == others || !c.isBehind()) {
		c.proven.Store(true)
	}
}

// isSlowerThan reports whether this clock is behind its own data while another node has a later time. Then no votes and
// no credit make it right: its writes would lose to those that the other node has acknowledged.
func (c *HLC) isSlowerThan(far []Reading) bool {
	limit := c.ownTime() - c.mono().Microseconds() + c.maxSkew.Microseconds()
	return c.isBehind() && !c.Proven() && slices.ContainsFunc(far, func(r Reading) bool { return r.time() > limit })
}

// yield refuses writes, and takes the time of some other nodes.
func (c *HLC) yield(to []Reading, far, others int, v *Verdict) {
	c.proven.Store(false)
	c.overrule(to)
	c.Distrust(fmt.Errorf("%w: its timestamps are %s from those of %s (%d of %d nodes differ by more than %v)",
		ErrDistrust, span(v.Worst.Microseconds()), v.Peer, far, others, c.maxSkew))
}

// trusted returns the answers of the nodes that trust their own clocks.
func trusted(answers []Reading) []Reading {
	return slices.DeleteFunc(slices.Clone(answers), func(r Reading) bool { return r.Distrusted })
}

// WallSkew returns the greatest difference to another node's wall clock, and that node. It is positive if this clock is
// ahead. Verdict.Worst compares timestamps instead, which lead the wall clocks by seconds after a node has crashed.
func (c *HLC) WallSkew(answers []Reading) (worst time.Duration, peer string) {
	wall := c.Wall() - c.mono().Microseconds()
	for _, r := range answers {
		if ahead := wall - r.wall; !within(ahead, worst.Abs()) {
			worst, peer = time.Duration(ahead)*time.Microsecond, r.peer
		}
	}
	return worst, peer
}

// storeStand makes it durable that timestamps stand ahead of time. Otherwise only nodes that have given a timestamp
// would know after a restart. They could be a minority, and would then refuse all writes until time has caught up.
func (c *HLC) storeStand() {
	if stamp := c.Stamp(); stamp-c.ownTime() > c.maxSkew.Microseconds() {
		c.raise(stamp)
	}
}

// majorityStamp is the latest moment that more than half of the others stamp at or above, as Reading has it; far back if so many didn't answer.
func majorityStamp(others int, answers []Reading) int64 {
	if 2*len(answers) <= others {
		return math.MinInt64 / 2
	}
	stamps := make([]int64, len(answers))
	for i := range answers {
		stamps[i] = answers[i].stamp
	}
	slices.Sort(stamps)
	return stamps[len(stamps)-1-others/2]
}

// foremost is the latest stamp, as Reading has it, that a clock whose timestamps stand goes to: a node that learnt late that all were set back stands further on, and can't come back.
// Its wall clock has to show this one's time, and it may be as far ahead of this one as this one is of time; so a clock that doesn't stand follows nobody.
func (c *HLC) foremost(answers []Reading) int64 {
	at, stamp := c.mono().Microseconds(), c.Stamp()
	wall, limit, to := c.Wall()-at, 2*stamp-c.ownTime()-at, stamp-at
	for _, r := range answers {
		if r.stamp <= limit && within(wall-r.wall, c.maxSkew) {
			to = max(to, r.stamp)
		}
	}
	return to
}

// wallAgrees reports whether this machine's wall clock and those that show the same time are a majority of all.
func (c *HLC) wallAgrees(others int, answers []Reading) bool {
	near := 0
	wall := c.Wall() - c.mono().Microseconds()
	for _, r := range answers {
		if within(wall-r.wall, c.maxSkew) {
			near++
		}
	}
	return 2*near+1 > others // with this machine's own
}

// Distrust says why nothing may be written with this clock's timestamps; nil: all is well again.
func (c *HLC) Distrust(why error) {
	if why == nil {
		c.distrust.Store(nil)
		return
	}
	c.distrust.Store(&why)
}

// Trusted is why nothing may be written with this clock's timestamps, or nil. It costs one atomic load.
func (c *HLC) Trusted() error {
	if why := c.distrust.Load(); why != nil {
		return *why
	}
	return nil
}

// Suspect asks for a judgement at once: another node has refused this one's timestamps.
func (c *HLC) Suspect() { c.suspect() }

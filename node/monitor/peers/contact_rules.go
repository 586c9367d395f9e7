package peers

// The limits count checks, which are half a second apart, so that a pause of this process adds nothing to them.
const (
	// failFastChecks leaves time to dial again after a pause has broken all connections.
	failFastChecks = 3
	// cutOffChecks covers nodes that lose contact together, notice that at different moments, and then gossip it.
	cutOffChecks = 5
	// disputedChecks exceeds the time that gossip on a lone survivor takes to notice that its peers were killed.
	disputedChecks = 15
)

// pingResult is what pings have shown of a member since this node fell into the minority.
type pingResult uint8

const (
	pingSilent pingResult = iota
	pingAnswered
	pingRefused // the member's machine answers, but the member does not listen there
)

// evidence is what a node knows of one member that stores data, which may be the node itself.
type evidence struct {
	local    bool // the member is in this node's datacenter
	up       bool // according to gossip
	broken   bool // calls to the member fail
	left     bool // the member has announced its shutdown
	minority bool // the member has announced that it reaches too few members
	ping     pingResult
}

// headcount counts a group of members.
type headcount struct {
	total, reached int
	// silent members are out of reach, and may be serving clients.
	silent int
	// disputed members are out of reach, and gossip and pings disagree on whether they run. Either they have just
	// started or ended, or one of their ports is blocked.
	disputed int
}

func (h *headcount) add(e evidence) {
	h.total++
	switch {
	case e.up && !e.broken:
		h.reached++
	case e.up && e.minority: // it is no better off
	case e.up && e.ping == pingRefused, !e.up && e.ping == pingAnswered:
		h.disputed++
	case !e.left && e.ping != pingRefused:
		h.silent++
	}
}

// census counts the members of this node's datacenter, and those of the cluster.
type census struct{ local, all headcount }

func (c *census) add(e evidence) {
	c.all.add(e)
	if e.local {
		c.local.add(e)
	}
}

// needed returns the members that this node's requests depend on. A tie-breaker's datacenter has none.
func (c census) needed() headcount {
	if c.local.total == 0 {
		return c.all
	}
	return c.local
}

// minority reports whether the node reaches fewer than half of the needed members. Other datacenters break a tie.
func (c census) minority() bool {
	h := c.needed()
	return 2*h.reached < h.total || 2*h.reached == h.total && 2*c.all.reached < c.all.total
}

// streaks counts for how many checks in a row each condition has held.
type streaks struct {
	minority int
	silent   int // also, half of the needed members are silent
	disputed int // also, half of them are silent or disputed
}

// next returns the streaks after a check. A late check shows that this machine is starved or was paused, which
// explains silence too, so it restarts the streaks that have not reached their limits.
func (s streaks) next(c census, late bool) streaks {
	if !c.minority() {
		return streaks{}
	}
	extend := func(streak, limit int, holds bool) int {
		if !holds {
			return 0
		}
		if late && streak < limit {
			return 1
		}
		return streak + 1
	}
	h := c.needed()
	return streaks{
		minority: extend(s.minority, failFastChecks, true),
		silent:   extend(s.silent, cutOffChecks, 2*h.silent >= h.total),
		disputed: extend(s.disputed, disputedChecks, 2*(h.silent+h.disputed) >= h.total),
	}
}

// failFast reports whether requests should no longer wait for replicas behind broken links.
func (s streaks) failFast() bool { return s.minority >= failFastChecks }

// cutOff reports whether clients are likely to do better on another node.
func (s streaks) cutOff() bool { return s.silent >= cutOffChecks || s.disputed >= disputedChecks }

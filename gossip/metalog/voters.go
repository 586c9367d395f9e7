package metalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Health is what the proposer of a change of voters knows of a member.
type Health uint8

const (
	// Up members may become voters.
	Up Health = iota
	// Down members keep their vote, but get none.
	Down
	// LongDown members lose their vote if another member can take it.
	LongDown
)

// NextVoter returns the entry that brings the voters nearer to what they should be, or false if nothing is to be done.
// Each datacenter gets its seats (voterSeats). Within a datacenter, the voters are spread over the racks, and members
// that joined earlier come first. If health is nil, all members are up.
func NextVoter(s *State, health func(vnodes.HostID) Health) (Entry, bool) {
	return newElection(s, voterSeats(s), health).next()
}

// voterSeats returns how many voters each datacenter should have, or nil if datacenters don't matter. Only active
// datacenters with settled replicas count:
//
//	one            It has a majority by itself. One member elsewhere makes an even number odd.
//	two            They have equally many, so neither decides alone and each knows every decided entry. One member
//	               in a third place breaks the tie. Without one, a datacenter of one or two members doesn't limit
//	               the seats of a larger one, which would then depend on single nodes.
//	three or more  Each has fewer than half, so none is needed for a majority.
//
// The seats depend on the members and not on their health, so an outage never moves the majority.
func voterSeats(s *State) map[string]int {
	normal := map[string]int{}
	for i := range s.Members {
		if m := &s.Members[i]; m.State == vnodes.StateNormal && s.Datacenters.Get(m.DC).Status == vnodes.Active {
			normal[m.DC]++
		}
	}
	spread := slices.ContainsFunc(s.Members, func(m Member) bool { return m.DC != s.Members[0].DC })
	if !spread {
		return nil
	}
	names := slices.DeleteFunc(s.settledDatacenters(), func(dc string) bool { return normal[dc] == 0 })
	switch len(names) {
	case 0:
		return nil
	case 1:
		seats := map[string]int{names[0]: min(normal[names[0]], MaxVoters)}
		if other, ok := s.tieBreaker(normal, names); ok && seats[names[0]]%2 == 0 {
			seats[other] = 1
		}
		return seats
	case 2:
		each := min(normal[names[0]], normal[names[1]], MaxVoters/2)
		seats := map[string]int{names[0]: each, names[1]: each}
		if third, ok := s.tieBreaker(normal, names); ok {
			seats[third] = 1
		} else if each < MaxVoters/2 {
			for _, dc := range names {
				seats[dc] = min(normal[dc], MaxVoters-each)
			}
		}
		return seats
	}
	return minoritySeats(names, normal)
}

// minoritySeats deals the seats in turn, and takes them back until no datacenter has half.
func minoritySeats(names []string, normal map[string]int) map[string]int {
	seats, total := map[string]int{}, 0
	for round := range MaxVoters {
		for _, dc := range names {
			if total < MaxVoters && normal[dc] > round {
				seats[dc]++
				total++
			}
		}
	}
	for {
		largest := slices.MaxFunc(names, func(a, b string) int { return seats[a] - seats[b] })
		if 2*seats[largest] < total {
			return seats
		}
		seats[largest]--
		total--
	}
}

// tieBreaker chooses the third place. It prefers a member without tokens to a datacenter that is being added.
func (s *State) tieBreaker(normal map[string]int, settled []string) (name string, ok bool) {
	for _, dc := range slices.Sorted(maps.Keys(normal)) {
		if slices.Contains(settled, dc) {
			continue
		}
		if !slices.ContainsFunc(s.Members, func(m Member) bool { return m.DC == dc && len(m.Tokens) > 0 }) {
			return dc, true
		}
		name = cmp.Or(name, dc)
	}
	return name, name != ""
}

// settledDatacenters returns the datacenters that hold replicas of users' keyspaces, not counting moves that are under
// way, in order. While there are no such replicas, it returns all datacenters with tokens.
func (s *State) settledDatacenters() []string {
	owners, holders := map[string]bool{}, map[string]bool{}
	for i := range s.Members {
		if m := &s.Members[i]; m.OnOldRing() {
			owners[m.DC] = true
		}
	}
	for name, ks := range s.Catalog.Keyspaces {
		if schema.IsInternalKeyspace(name) || schema.IsSystem(name) {
			continue
		}
		rep := ks.Replication.Former()
		for dc := range owners {
			if rep.Datacenters[dc] > 0 || len(rep.Datacenters) == 0 {
				holders[dc] = true
			}
		}
	}
	if len(holders) == 0 {
		holders = owners
	}
	return slices.Sorted(maps.Keys(holders))
}

// election compares the voters with the seats.
type election struct {
	state      *State
	seats      map[string]int
	health     func(vnodes.HostID) Health
	voters     []*Member // those in the normal state
	leaver     *Member   // a voter in another state
	candidates []*Member
	inDC       map[string]int
	inRack     map[[2]string]int
}

func newElection(s *State, seats map[string]int, health func(vnodes.HostID) Health) *election {
	if health == nil {
		health = func(vnodes.HostID) Health { return Up }
	}
	e := &election{state: s, seats: seats, health: health, inDC: map[string]int{}, inRack: map[[2]string]int{}}
	for i := range s.Members {
		switch m := &s.Members[i]; {
		case s.IsVoter(m.ID) && m.State != vnodes.StateNormal:
			e.leaver = m
		case s.IsVoter(m.ID):
			e.voters = append(e.voters, m)
			e.inDC[m.DC]++
			e.inRack[[2]string{m.DC, m.Rack}]++
		case m.State == vnodes.StateNormal && health(m.ID) == Up:
			e.candidates = append(e.candidates, m)
		}
	}
	slices.SortStableFunc(e.candidates, func(a, b *Member) int {
		if seats != nil && e.inDC[a.DC] != e.inDC[b.DC] {
			return e.inDC[a.DC] - e.inDC[b.DC]
		}
		return cmp.Or(e.rack(a)-e.rack(b), cmp.Compare(a.Joined, b.Joined))
	})
	slices.SortStableFunc(e.voters, func(a, b *Member) int { // the most dispensable first
		return cmp.Or(cmp.Compare(health(b.ID), health(a.ID)), e.inDC[b.DC]-e.inDC[a.DC], e.rack(b)-e.rack(a),
			cmp.Compare(b.Joined, a.Joined))
	})
	return e
}

// rack returns how many voters a member's rack has.
func (e *election) rack(m *Member) int { return e.inRack[[2]string{m.DC, m.Rack}] }

func (e *election) hasSeat(m *Member) bool { return e.seats == nil || e.inDC[m.DC] < e.seats[m.DC] }

func (e *election) next() (Entry, bool) {
	count := len(e.state.Voters)
	if i := slices.IndexFunc(e.candidates, e.hasSeat); i >= 0 && count < MaxVoters {
		return Entry{Kind: EntryVoters, Host: e.candidates[i].ID}, true
	}
	if e.leaver != nil && count > 1 {
		return Entry{Kind: EntryVoters, Host: e.leaver.ID, Drop: true}, true
	}
	for _, unwanted := range []func(*Member) bool{e.isSurplus, e.isReplaceable} {
		for _, m := range e.voters {
			if unwanted(m) && (e.seats == nil || e.majorityWithout(m)) {
				return Entry{Kind: EntryVoters, Host: m.ID, Drop: true}, true
			}
		}
	}
	return Entry{}, false
}

// isSurplus reports whether a voter's datacenter has too many. While another datacenter can't fill its seats because
// its members are down, only datacenters without any seat give up voters.
func (e *election) isSurplus(m *Member) bool {
	if e.seats == nil || e.inDC[m.DC] <= e.seats[m.DC] {
		return false
	}
	vacant, filled := false, false
	for dc, seats := range e.seats {
		vacant = vacant || e.inDC[dc] < seats
		filled = filled || e.inDC[dc] > 0
	}
	return !vacant || filled && e.seats[m.DC] == 0 || slices.ContainsFunc(e.candidates, e.hasSeat)
}

// isReplaceable reports whether a better member can take a voter's seat: one that is up, or in a rack with fewer voters.
func (e *election) isReplaceable(m *Member) bool {
	mayMove := e.health(e.voters[0].ID) == Up
	isBetter := func(c *Member) bool { return e.health(m.ID) == LongDown || mayMove && e.rack(c)+1 < e.rack(m) }
	if e.seats == nil {
		return slices.ContainsFunc(e.candidates, isBetter)
	}
	return e.inDC[m.DC] <= e.seats[m.DC] &&
		slices.ContainsFunc(e.candidates, func(c *Member) bool { return c.DC == m.DC && isBetter(c) })
}

// majorityWithout reports whether a majority of the other voters is up.
func (e *election) majorityWithout(m *Member) bool {
	up := 0
	for _, id := range e.state.Voters {
		if id != m.ID && e.health(id) == Up {
			up++
		}
	}
	return 2*up > len(e.state.Voters)-1
}

// elect replaces the voters of a state that is being made by members that are up. If none of those has a seat, all are
// eligible.
func (s *State) elect(health func(vnodes.HostID) Health) {
	s.Voters = nil
	for _, seats := range []map[string]int{voterSeats(s), nil} {
		for {
			e, more := newElection(s, seats, health).next()
			if !more || e.Drop {
				break
			}
			s.Voters = append(s.Voters, e.Host)
		}
		if len(s.Voters) > 0 {
			return
		}
	}
}

// AdjustVoters proposes changes of the voters, one at a time, until NextVoter has none.
func (l *Log) AdjustVoters(ctx context.Context, health func(vnodes.HostID) Health) error {
	for {
		st := l.state.Load()
		e, ok := NextVoter(st, health)
		if !ok {
			return nil
		}
		_, _, err := l.ProposeIf(ctx, &e, func(now *State) error {
			if !slices.Equal(now.Voters, st.Voters) || now.RingEpoch != st.RingEpoch {
				return errVotersChanged
			}
			return nil
		})
		if err != nil && !errors.Is(err, errVotersChanged) {
			return fmt.Errorf("cannot change the metadata voters: %w", err)
		}
	}
}

var errVotersChanged = errors.New("the voters or the members have changed")

package vnodes

import (
	"cmp"
	"math"
	"slices"
)

// evenFactor is the replication that ownership is evened out for, besides 1.
const evenFactor = 3

// longestWalks bounds the steps from a range to its replicas, on average. Where a rack is so much smaller than the others that more are needed, its nodes own what they
// must, and racks are left out of account.
const longestWalks = 24

// shares is what each node of a DC owns while tokens are tried out: with one replica, and with evenFactor as NetworkTopologyStrategy places them.
type shares struct {
	nodes   []sharer
	marks   []mark
	racks   int // 1 where they don't count
	factor  int
	repeats int     // how many replicas may share a rack with an earlier one
	apart   bool    // each rack holds one replica of everything: a node takes from those of its rack alone
	ahead   []int32 // for each mark, how far on the marks of its replicas lie: factor numbers that ascend

	usualWidth float64 // of a range, if all had as many tokens as their weights
}

// sharer is a node. Its shares are of all copies, with one replica and with factor.
type sharer struct {
	id     HostID
	weight float64
	rack   int32
	group  int32 // its rack, or a number of its own where racks don't count
	fair   [2]float64
	owned  [2]float64
	due    [2]float64 // what it will gain, or lose if below 0, by tokens that are still to be chosen
}

// mark is a token of a node, the index of a sharer.
type mark struct {
	token Token
	owner int32
}

// newShares counts for the nodes that will own ranges of a DC, and as the last one self, at the place that it has now, unless it is to own nothing.
func newShares(r *Ring, self *Node) *shares {
	s := &shares{}
	racks := map[string]int32{}
	add := func(id HostID, p Place) {
		rack, ok := racks[p.Rack]
		if !ok {
			rack = int32(len(racks))
			racks[p.Rack] = rack
		}
		for _, t := range p.Tokens {
			s.marks = append(s.marks, mark{t, int32(len(s.nodes))})
		}
		s.nodes = append(s.nodes, sharer{id: id, weight: float64(p.weight()), rack: rack})
	}
	for _, n := range r.nodes {
		if p := n.Then(); n.DC == self.DC && n.ID != self.ID && n.State.inNew() && len(p.Tokens) > 0 {
			add(n.ID, p)
		}
	}
	if p := self.Now(); p.weight() > 0 {
		add(self.ID, p)
	}
	slices.SortFunc(s.marks, func(a, b mark) int { return cmp.Compare(a.token, b.token) })
	s.settle(len(racks))
	s.count()
	return s
}

// weight is how much a node is to own beside others.
func (p Place) weight() int {
	if p.Weight > 0 {
		return p.Weight
	}
	return len(p.Tokens)
}

// settle says who is to own how much.
func (s *shares) settle(racks int) {
	s.racks, s.factor, s.repeats, s.apart = racks, min(evenFactor, len(s.nodes)), 0, false
	all, inRack := 0.0, make([]float64, racks)
	for i := range s.nodes {
		all += s.nodes[i].weight
		inRack[s.nodes[i].rack] += s.nodes[i].weight
	}
	s.usualWidth = 1 / all
	rackShare := make([]float64, racks)
	for i, w := range inRack {
		rackShare[i] = w / all
	}
	if racks > 1 {
		s.repeats, s.apart = max(0, s.factor-racks), s.factor == racks
	}
	if racks > 1 && s.repeats == 0 {
		bound(rackShare, 1/float64(s.factor))
	}
	alone := make([]float64, len(s.nodes)) // what each is to own where racks don't count
	for i := range s.nodes {
		alone[i] = s.nodes[i].weight / all
	}
	bound(alone, 1/float64(s.factor))
	for i := range s.nodes {
		n := &s.nodes[i]
		n.group, n.fair = int32(i), [2]float64{n.weight / all, alone[i]}
		if racks > 1 {
			n.group, n.fair[1] = n.rack, rackShare[n.rack]*n.weight/inRack[n.rack]
		}
	}
}

// oneRack leaves racks out of account.
func (s *shares) oneRack() {
	for i := range s.nodes {
		s.nodes[i].rack = 0
	}
	s.settle(1)
}

// bound has no share be above most, and the others take what is over, each in proportion.
func bound(shares []float64, most float64) {
	for {
		over, below := 0.0, 0.0
		for _, w := range shares {
			if over += max(0, w-most); w < most {
				below += w
			}
		}
		if over < 1e-9 || below == 0 {
			return
		}
		for i, w := range shares {
			if shares[i] = min(w, most); w < most {
				shares[i] += over * w / below
			}
		}
	}
}

// count computes what everybody owns, with racks if they can be taken into account.
func (s *shares) count() {
	for i := range s.nodes {
		s.nodes[i].owned = [2]float64{}
	}
	s.ahead = slices.Grow(s.ahead[:0], len(s.marks)*s.factor)[:len(s.marks)*s.factor]
	steps := 0
	for i := range s.marks {
		s.walk(i)
		s.credit(i, 1)
		if last := s.reach(i); last < len(s.marks) {
			steps += last
		}
		if s.racks > 1 && steps > longestWalks*len(s.marks) {
			s.oneRack()
			s.count()
			return
		}
	}
}

// walk finds the replicas of the range that ends at mark i.
func (s *shares) walk(i int) {
	walk := s.ahead[i*s.factor : (i+1)*s.factor]
	t, owners := taken{repeats: s.repeats, factor: s.factor}, [evenFactor]int32{}
	for a := int32(0); int(a) < len(s.marks) && t.count < s.factor; a++ {
		if o := s.at(i, a); !slices.Contains(owners[:t.count], o) && t.take(s.nodes[o].group) {
			owners[t.count-1], walk[t.count-1] = o, a
		}
	}
	for k := t.count; k < s.factor; k++ {
		walk[k] = math.MaxInt32
	}
}

// reach is how far on from mark i its last replica lies; beyond all marks if it lacks one. No walk from further back ends later.
func (s *shares) reach(i int) int { return int(s.ahead[(i+1)*s.factor-1]) }

// credit adds the range of mark i to what its replicas own, or with sign -1 takes it off.
func (s *shares) credit(i int, sign float64) {
	width := sign * s.width(i)
	s.nodes[s.marks[i].owner].owned[0] += width
	for _, a := range s.ahead[i*s.factor : (i+1)*s.factor] {
		if int(a) < len(s.marks) {
			s.nodes[s.at(i, a)].owned[1] += width / float64(s.factor)
		}
	}
}

// back is the mark that lies so far before mark i, less than once round.
func (s *shares) back(i, by int) int { return (i - by + len(s.marks)) % len(s.marks) }

// behind is how many walks come to mark i, its own among them.
func (s *shares) behind(i int) (n int) {
	for n < len(s.marks) && s.reach(s.back(i, n)) >= n {
		n++
	}
	return n
}

// add puts a mark in its place. Only the walks that come by are done again.
func (s *shares) add(m mark) {
	at := s.find(m.token)
	n := s.behind(at % len(s.marks))
	for by := range n {
		s.credit(s.back(at, by), -1)
	}
	s.marks = slices.Insert(s.marks, at, m)
	s.ahead = slices.Insert(s.ahead, at*s.factor, make([]int32, s.factor)...)
	s.rewalk(at+1, n+1)
}

// remove takes away the mark of a token. REQUIRES: there is another.
func (s *shares) remove(t Token) {
	at := s.find(t)
	n := min(s.behind(at)+1, len(s.marks))
	for by := range n {
		s.credit(s.back(at+1, by), -1)
	}
	s.marks = slices.Delete(s.marks, at, at+1)
	s.ahead = slices.Delete(s.ahead, at*s.factor, (at+1)*s.factor)
	s.rewalk(at, n-1)
}

// rewalk counts n ranges anew, back from that of mark i.
func (s *shares) rewalk(i, n int) {
	for by := range n {
		s.walk(s.back(i, by))
		s.credit(s.back(i, by), 1)
	}
}

// taken is who has a replica of a range, by group.
type taken struct {
	groups                 [evenFactor]int32
	count, repeats, factor int
}

func (t *taken) take(group int32) bool {
	if t.count == t.factor {
		return false
	}
	if slices.Contains(t.groups[:t.count], group) {
		if t.repeats == 0 {
			return false
		}
		t.repeats--
	}
	t.groups[t.count] = group
	t.count++
	return true
}

// find gives the first mark at a token or after it; there may be none.
func (s *shares) find(t Token) int {
	i, _ := slices.BinarySearchFunc(s.marks, t, func(m mark, t Token) int { return cmp.Compare(m.token, t) })
	return i
}

// at is the owner of the mark that lies so far on from another.
func (s *shares) at(i int, ahead int32) int32 {
	if i += int(ahead); i >= len(s.marks) {
		i -= len(s.marks)
	}
	return s.marks[i].owner
}

// width is the share of the ring that ends at mark i.
func (s *shares) width(i int) float64 {
	if len(s.marks) == 1 {
		return 1
	}
	return share(s.before(i), s.marks[i].token)
}

func (s *shares) before(i int) Token {
	return s.marks[(i+len(s.marks)-1)%len(s.marks)].token
}

// after is the token that lies so much of the ring after another.
func after(t Token, width float64) Token { return t + Token(uint64(width*(1<<63)*2)) }

// share is how much of the ring lies between two tokens.
func share(from, to Token) float64 { return float64(uint64(to)-uint64(from)) / (1 << 63) / 2 }

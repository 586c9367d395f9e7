package vnodes

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var ringSeed = flag.Uint64("seed", 0, "of the tests of balance")

// growTo is how many nodes the tests of balance grow to.
func growTo() int { return testscale.Count(60, 60, 1000) }

// cluster grows and shrinks as the metadata log has it.
type cluster struct {
	nodes []Node
	next  int
}

func (c *cluster) ring() *Ring { return NewRing(uint64(c.next), c.nodes) }

func (c *cluster) add(dc string, rack string, weight int) {
	n := Node{ID: hostID(c.next + 1), DC: dc, Rack: rack, Weight: weight, State: StateJoining}
	n.Tokens = ChooseTokens(c.ring(), &n, *ringSeed<<32+uint64(c.next))
	c.nodes, c.next = append(c.nodes, n), c.next+1
}

// resettle changes a node's place.
func (c *cluster) resettle(i int, rack string, weight int) {
	n := &c.nodes[i]
	place, heirs := Resettle(c.ring(), n, rack, weight, uint64(c.next))
	if n.Next = &place; weight == 0 {
		n.State, n.Next = StateLeaving, nil
	}
	for k := range c.nodes {
		if p, ok := heirs[c.nodes[k].ID]; ok {
			c.nodes[k].Next = &p
		}
	}
}

// moved gives how much changes owners, in copies of the ring.
func (c *cluster) moved(rep Replication) (sum float64) {
	for _, rr := range c.ring().Place(rep).Ranges() {
		for _, n := range rr.Replicas.New {
			if !Includes(rr.Replicas.Old, n.ID) {
				sum += share(rr.Range.Start, rr.Range.End)
			}
		}
	}
	return sum
}

// settle ends all moves.
func (c *cluster) settle() {
	c.nodes = slices.DeleteFunc(c.nodes, func(n Node) bool { return n.State == StateLeaving })
	for i := range c.nodes {
		n := &c.nodes[i]
		p := n.Then()
		n.State, n.Next, n.Rack, n.Weight, n.Tokens = StateNormal, nil, p.Rack, p.Weight, p.Tokens
	}
}

// grow adds nodes one by one.
func grow(n, tokens int, dc func(i int) string) []Node {
	var c cluster
	for i := range n {
		c.add(dc(i), "r", tokens)
	}
	return c.nodes
}

// one and three are the replications that ownership is even for.
var (
	one   = Replication{Datacenters: map[string]int{"dc": 1}}
	three = Replication{Datacenters: map[string]int{"dc": 3}}
)

// mostOverMean is how uneven a cluster may be.
const mostOverMean = 1.1

// TestEvenAsItGrows: at every size from three nodes on, the one that owns most has at most a tenth more than the mean, with one replica and with three, and with racks wherever these
// are of one size.
func TestEvenAsItGrows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, racks := range []int{1, 2, 3, 5} {
		t.Run(fmt.Sprint(racks, " racks"), func(t *testing.T) {
			var c cluster
			worst, slowest, show := [2]float64{}, time.Duration(0), 10
			for n := 1; n <= growTo(); n++ {
				begun := time.Now()
				c.add("dc", fmt.Sprint("r", n%racks), 16)
				slowest = max(slowest, time.Since(begun))
				if r := c.ring(); n >= 3 {
					worst[0] = max(worst[0], r.Unevenness(one))
					if n%racks == 0 {
						worst[1] = max(worst[1], r.Unevenness(three))
					}
				}
				if n == show || n == growTo() {
					t.Logf("to %4d nodes: most over mean %.3f with one replica, %.3f with three; at most %v to choose tokens", n, worst[0], worst[1], slowest.Round(time.Millisecond))
					if worst[0] > mostOverMean || worst[1] > mostOverMean {
						t.Error("uneven")
					}
					worst, slowest, show = [2]float64{}, 0, show*10
				}
			}
		})
	}
}

// TestEvenAsItShrinks: nodes leave, some at once, others join meanwhile or after them, and still nobody owns much more than the mean; and hardly more moves than has to: what a node
// that leaves had, and the fair share of one that joins.
func TestEvenAsItShrinks(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, racks := range []int{1, 3} {
		t.Run(fmt.Sprint(racks, " racks"), func(t *testing.T) {
			var c cluster
			for n := range growTo() / racks * racks {
				c.add("dc", fmt.Sprint("r", n%racks), 16)
				c.settle()
			}
			random := rand.New(rand.NewPCG(1+*ringSeed, uint64(racks)))
			worst, most, slowest := [2]float64{}, [2]float64{}, time.Duration(0)
			for step := 0; len(c.nodes) > 3; step++ {
				least := [2]float64{}
				begun := time.Now()
				for k := range min(max(racks, 1+step%3), len(c.nodes)-3) { // at once, and of each rack one
					rack := fmt.Sprint("r", k%racks)
					i := c.pick(random, rack)
					for f, rep := range []Replication{one, three} {
						least[f] += owned(&c, c.nodes[i].ID, rep)
					}
					c.resettle(i, rack, 0)
					if step%5 == 4 {
						c.add("dc", rack, 16)
						for f, copies := range []float64{1, 3} {
							least[f] += copies / float64(len(c.nodes))
						}
					}
				}
				slowest = max(slowest, time.Since(begun))
				for f, rep := range []Replication{one, three} {
					most[f] = max(most[f], c.moved(rep)/least[f])
				}
				c.settle()
				for f, rep := range []Replication{one, three} {
					worst[f] = max(worst[f], c.ring().Unevenness(rep))
				}
			}
			tokens := 0
			for _, n := range c.nodes {
				tokens = max(tokens, len(n.Tokens))
			}
			t.Logf("%d to %d nodes: most over mean %.3f with one replica, %.3f with three; moved over least %.3f, %.3f; at most %d tokens a node, %v to choose", growTo(), len(c.nodes), worst[0], worst[1], most[0], most[1], tokens, slowest.Round(time.Millisecond))
			if worst[0] > mostOverMean || worst[1] > mostOverMean || most[0] > 1.1 || most[1] > 1.1 {
				t.Error("uneven, or too much moves")
			}
		})
	}
}

// pick gives a node of a rack that stays so far.
func (c *cluster) pick(random *rand.Rand, rack string) int {
	for {
		if i := random.IntN(len(c.nodes)); c.nodes[i].Rack == rack && c.nodes[i].State == StateNormal {
			return i
		}
	}
}

// TestEvenOverTheYears: one node leaves and later another joins, until each was replaced ten times. The ring stays even, and inherited tokens don't pile up.
func TestEvenOverTheYears(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, racks := range []int{1, 3} {
		var c cluster
		random, worst, tokens := rand.New(rand.NewPCG(2+*ringSeed, uint64(racks))), 0.0, 0
		for n := range 11 * 12 {
			rack := fmt.Sprint("r", n%racks)
			if n >= 12 {
				c.resettle(c.pick(random, rack), rack, 0)
				c.settle()
			}
			c.add("dc", rack, 16)
			if c.settle(); n >= 11 {
				r := c.ring()
				worst, tokens = max(worst, r.Unevenness(one), r.Unevenness(three)), max(tokens, len(r.new.tokens))
			}
		}
		t.Logf("%d racks: most over mean %.3f; at most %d tokens a node on average", racks, worst, tokens/12)
		if worst > mostOverMean || tokens > 12*16*3 {
			t.Error("uneven, or too many tokens")
		}
	}
}

// Those that stay of a large ring have many tokens, and narrow ranges. Who joins them, or is given more weight, still gets its share.
func TestASharePastInheritedTokens(t *testing.T) {
	testscale.Require(t, testscale.CI)
	var c cluster
	for range 40 {
		c.add("dc", "r", 16)
	}
	for c.settle(); len(c.nodes) > 6; c.settle() {
		c.resettle(0, "r", 0)
	}
	for what, change := range map[string]func(*cluster){
		"joined":  func(c *cluster) { c.add("dc", "r", 16) },
		"heavier": func(c *cluster) { c.resettle(0, "r", 24) },
		"lighter": func(c *cluster) { c.resettle(0, "r", 8) },
	} {
		c := cluster{slices.Clone(c.nodes), c.next}
		change(&c)
		c.settle()
		all := 0
		for _, n := range c.nodes {
			all += n.Weight
		}
		for _, n := range c.nodes {
			for f, rep := range []Replication{one, three} {
				if x := owned(&c, n.ID, rep) / float64(2*f+1) * float64(all) / float64(n.Weight); x < 0.85 || x > mostOverMean {
					t.Errorf("%s: a node of weight %d has %d tokens and %.2f of its share, with %d replicas", what, n.Weight, len(n.Tokens), x, 2*f+1)
				}
			}
		}
	}
}

// As tokens come and go, shares stay those of the placement.
func TestSharesFollowTokens(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		random, racks := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0)), rapid.IntRange(1, 4).Draw(t, "racks")
		c := cluster{nodes: make([]Node, rapid.IntRange(1, 7).Draw(t, "nodes"))}
		for i := range c.nodes {
			c.nodes[i] = Node{ID: hostID(i + 1), DC: "dc", Rack: fmt.Sprint(random.IntN(racks)), Tokens: []Token{Token(random.Uint64())}}
		}
		s := newShares(c.ring(), &c.nodes[len(c.nodes)-1])
		for range 30 {
			i := random.IntN(len(c.nodes))
			if n := &c.nodes[i]; len(n.Tokens) > 1 && random.IntN(3) == 0 {
				s.remove(n.Tokens[0])
				n.Tokens = n.Tokens[1:]
			} else {
				m := mark{Token(random.Uint64()), int32(i)}
				s.add(m)
				n.Tokens = slices.Sorted(slices.Values(append(n.Tokens, m.token)))
			}
			for i, n := range c.nodes {
				got, want := s.nodes[i].owned, [2]float64{owned(&c, n.ID, one), owned(&c, n.ID, three) / float64(s.factor)}
				if math.Abs(got[0]-want[0])+math.Abs(got[1]-want[1]) > 1e-9 {
					t.Fatalf("node %d owns %v, not %v", i, want, got)
				}
			}
		}
	})
}

func owned(c *cluster, id HostID, rep Replication) (sum float64) {
	for _, rr := range c.ring().Place(rep).Ranges() {
		if Includes(rr.Replicas.Old, id) {
			sum += share(rr.Range.Start, rr.Range.End)
		}
	}
	return sum
}

// A DC's tokens are chosen among its own, whatever the other DCs have.
func TestChooseTokensByDC(t *testing.T) {
	nodes := grow(18, 16, func(i int) string { return fmt.Sprint("dc", i%3/2) })
	r := NewRing(1, nodes)
	for _, dc := range []string{"dc0", "dc1"} {
		if u := r.Unevenness(Replication{Datacenters: map[string]int{dc: 1}}); u > mostOverMean {
			t.Errorf("%s: %.3f", dc, u)
		}
	}
}

// More tokens, more of the ring.
func TestChooseTokensByWeight(t *testing.T) {
	var c cluster
	for _, weight := range []int{16, 16, 32, 8, 16, 48, 16, 16} {
		c.add("dc", "r", weight)
	}
	for _, rep := range []Replication{one, three} {
		if u := c.ring().Unevenness(rep); u > 1.15 {
			t.Errorf("%+v: %.3f", rep, u)
		}
	}
}

// Whatever the ring: as many distinct, ascending tokens as the weight, those it had among them, and others that nobody has, none of them MinToken; and the same ones again.
func TestChooseTokensAreFresh(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := NewRing(1, drawNodes(t))
		n, seed := rapid.IntRange(0, 20).Draw(t, "n"), rapid.Uint64().Draw(t, "seed")
		node := &Node{ID: hostID(99), DC: "a", Rack: rapid.SampledFrom([]string{"r1", "r4"}).Draw(t, "rack"), Weight: n}
		tokens := ChooseTokens(r, node, seed)
		if len(tokens) != n || !slices.IsSorted(tokens) || slices.Contains(tokens, MinToken) {
			t.Fatalf("%v", tokens)
		}
		for i, tk := range tokens {
			if i > 0 && tokens[i-1] == tk {
				t.Fatalf("twice: %d", tk)
			}
			for _, other := range r.Nodes() {
				if slices.Contains(other.Tokens, tk) {
					t.Fatalf("%d is %v's", tk, other.ID)
				}
			}
		}
		if !slices.Equal(tokens, ChooseTokens(r, node, seed)) {
			t.Fatal("not deterministic")
		}
	})
}

func BenchmarkChooseTokens(b *testing.B) {
	for _, tokens := range []int{16, 256} {
		b.Run(fmt.Sprint(tokens), func(b *testing.B) {
			r := NewRing(1, testCluster(1000, tokens, 2))
			for b.Loop() {
				ChooseTokens(r, &Node{ID: hostID(5000), DC: "dc0", Rack: "rack1", Weight: tokens}, 1)
			}
		})
	}
}

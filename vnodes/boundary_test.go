package vnodes

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func randomKey(random *rand.Rand) string {
	key := make([]byte, 1+random.IntN(3))
	for i := range key {
		key[i] = []byte{0, 1, 2, 0x80, 0xFF}[random.IntN(5)]
	}
	return string(key)
}

func randomBoundary(random *rand.Rand) Boundary {
	b := Boundary{Token: []Token{MinToken + 1, -1, 0, 1, MaxToken}[random.IntN(5)]}
	if random.IntN(3) > 0 {
		b.Key = randomKey(random)
	}
	return b
}

func TestMidwaySeparatesPartitions(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		a, b := randomBoundary(random), randomBoundary(random)
		if a.Key == "" || b.Key == "" || !a.Less(b) {
			continue
		}
		middle := Midway(a, b)
		if middle.Precedes(a.Token, []byte(a.Key)) || !middle.Precedes(b.Token, []byte(b.Key)) {
			t.Fatalf("%v does not separate %v and %v", middle, a, b)
		}
		if parsed, err := ParseBoundary(middle.String()); err != nil || parsed != middle {
			t.Fatalf("%v is read as %v: %v", middle, parsed, err)
		}
	}
}

// After random moves, each partition is in one range and one run, whose replicas are those of its last move.
func TestSpansWithKeysPlacePartitions(t *testing.T) {
	var nodes []Node
	for i := range 3 {
		nodes = append(nodes, Node{ID: HostID{byte(i + 1)}, Tokens: []Token{Token(i)}})
	}
	ring, random := NewRing(1, nodes), rand.New(rand.NewPCG(1, 2))
	for range 300 {
		spans, moved := Spans{{End: MaxToken}}, []Range{RangeBetween(FirstBoundary, LastBoundary)}
		to := []Token{0}
		for range 6 {
			if a, b := randomBoundary(random), randomBoundary(random); a.Less(b) {
				moved, to = append(moved, RangeBetween(a, b)), append(to, Token(random.IntN(3)))
				spans = spans.Move(RangeBetween(a, b), to[len(to)-1]).Settled()
			}
		}
		place := ring.Place(Replication{Factor: 1, Spans: spans})
		for range 30 {
			token, key := randomBoundary(random).Token, []byte(randomKey(random))
			last := len(moved) - 1
			for !moved[last].Holds(token, key) {
				last--
			}
			holders := slices.DeleteFunc(place.Ranges(), func(r RangeReplicas) bool { return !r.Range.Holds(token, key) })
			if !spans.Valid() || len(holders) != 1 || holders[0].Range != place.SpanOf(token, key) {
				t.Fatalf("%d:%x is in %v of %v", token, key, holders, spans)
			}
			up, end := place.RunAfter(holders[0].Range.Lower())
			down, start := place.RunUpTo(holders[0].Range.Upper())
			found := []*Replicas{holders[0].Replicas, place.Replicas(token, key), up, down}
			if whole, _ := place.Run(token - 1); whole != nil {
				found = append(found, whole)
			}
			for i, replicas := range found {
				if replicas.Old[0].ID != nodes[to[last]].ID || !RangeBetween(start, end).Holds(token, key) {
					t.Fatalf("way %d finds %d:%x on %v in (%v, %v], with the spans %v", i, token, key, replicas.Old[0].ID, start, end, spans)
				}
			}
		}
	}
}

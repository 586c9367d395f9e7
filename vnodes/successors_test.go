package vnodes

import (
	"math/rand/v2"
	"testing"
)

// A ring in which two have one token is refused, and the move would never begin.
func TestNoTokenHasTwoHeirs(t *testing.T) {
	for seed := range uint64(50) {
		var nodes []Node
		random := rand.New(rand.NewPCG(seed, 0))
		for i := range 4 {
			n := Node{ID: HostID{byte(random.Uint32()), byte(i + 1)}, DC: "dc", Rack: "r", State: StateNormal, Weight: 16}
			n.Tokens = ChooseTokens(NewRing(1, nodes), &n, random.Uint64())
			nodes = append(nodes, n)
		}
		grown, _ := Resettle(NewRing(1, nodes), &nodes[3], "r", 32, seed+1)
		nodes[3].Weight, nodes[3].Tokens = grown.Weight, grown.Tokens
		to, heirs := Resettle(NewRing(1, nodes), &nodes[3], "r", 8, seed)
		heirs[nodes[3].ID] = to
		taken := map[Token]bool{}
		for _, n := range nodes {
			if place, ok := heirs[n.ID]; ok {
				n.Tokens = place.Tokens
			}
			for _, token := range n.Tokens {
				if taken[token] {
					t.Errorf("seed %d: two have the token %d", seed, token)
				}
				taken[token] = true
			}
		}
	}
}

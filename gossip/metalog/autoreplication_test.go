package metalog

import (
	"fmt"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// After any admitted changes of the members, an automatic keyspace has the right factors on both rings, and no move of
// its own. The table is created at any moment.
func TestAutomaticReplicationFollowsTheMembers(t *testing.T) {
	testscale.RequireCIOrRace(t)
	rapid.Check(t, func(r *rapid.T) {
		s := modelStart(t)
		offer := func(e Entry) {
			e.ID = proposalID(int(s.Epoch))
			if next, _, err := Apply(s, &e); err == nil && keepsReplicas(s, next, &e) == nil {
				s = next.withRing()
			}
		}
		for i := 5; i <= 7; i++ {
			n := vnodes.Node{ID: host(i), Address: ip(i), DC: "west", Rack: "r", Weight: 1}
			offer(Entry{Kind: EntryAddMember, Node: n})
		}
		automatic := schema.Change{
			Op: schema.AlterKeyspace, Keyspace: "ks", More: schema.More{Factors: schema.FactorsAutomatic},
			Class: "NetworkTopologyStrategy", Replication: map[string]string{"east": "1", "west": "1", "north": "0"},
		}
		offer(Entry{Kind: EntryMove, Change: automatic.Append(nil)})
		hasWest := true
		want := func(onRing func(*vnodes.Node) bool) map[string]int {
			factors := map[string]int{}
			for _, n := range s.Ring.Nodes() {
				if onRing(n) && (n.DC == "east" || n.DC == "west" && hasWest) {
					factors[n.DC] = min(3, factors[n.DC]+1)
				}
			}
			return factors
		}
		for range 60 {
			changes := modelChanges(s)
			change := changes[rapid.IntRange(0, len(changes)-1).Draw(r, "change")]
			if change.entry.Kind == EntryMove && change.entry.Steps == nil {
				continue // it states a factor
			}
			offer(change.entry)
			before, after := want((*vnodes.Node).OnOldRing), want((*vnodes.Node).OnNewRing)
			if hasWest = before["west"]+after["west"] > 0; hasWest && after["west"] == 0 {
				after["west"] = 0
			}
			stored, err := schema.DecodeCatalog(s.Catalog.Append(nil))
			if err != nil || stored.Digest != s.Catalog.Digest {
				r.Fatalf("the catalog does not come back from its bytes: %v", err)
			}
			rep := stored.Keyspaces["ks"].Replication
			if got, want := fmt.Sprint(rep.Former().Datacenters, rep.Datacenters), fmt.Sprint(before, after); got != want {
				r.Fatalf("after %q, the factors are %s, want %s", change.name, got, want)
			}
			if s.Catalog.Moving() == maps.Equal(before, after) {
				r.Fatalf("after %q, moving is %t", change.name, s.Catalog.Moving())
			}
		}
	})
}

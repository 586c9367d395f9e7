package schema

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

func automatic(name string) Change {
	return Change{
		Op: CreateKeyspace, Keyspace: name, More: More{Factors: FactorsAutomatic},
		Class: topologyStrategy, Replication: map[string]string{"east": "1"},
	}
}

func TestAutomaticReplicationBytes(t *testing.T) {
	ch := automatic("ks")
	const want = "d05893f9091f87b49451d8b229e81078ec1902d6704b591e152f888bc9a103ce"
	if sum := fmt.Sprintf("%x", sha256.Sum256(apply(t, Empty(), ch).Append(ch.Append(nil)))); sum != want {
		t.Errorf("the stored bytes have changed: %s", sum)
	}
}

func TestADraftIsPublishedAcrossAJoin(t *testing.T) {
	begin, staged := automatic("draft"), table(pk("k", "int"))
	begin.Op, begin.More.Draft = ChangeDraft, &DraftChange{Step: BeginDraft, ID: "draft", Like: "ks"}
	staged.Keyspace = "draft"
	c := apply(t, Empty(), automatic("ks"), begin, staged)
	c, _ = c.FollowOwners(Owners{Old: map[string]int{"east": 1}, New: map[string]int{"east": 4, "west": 1}}, c.Epoch+1)
	publish := Change{Op: ChangeDraft, Keyspace: "ks", Name: staged.Name}
	publish.More.Draft = &DraftChange{Step: PublishTables, ID: "draft", Staging: "draft"}
	recreated := apply(t, c, Change{Op: DropKeyspace, Keyspace: "ks"}, automatic("ks"))
	for _, before := range []*Catalog{c, recreated} {
		k := apply(t, before, publish).Keyspaces["ks"]
		got := fmt.Sprint(k.Tables.Len(), k.Replication.Former().Datacenters, k.Replication.Datacenters)
		if want := "1 map[east:1] map[east:3]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

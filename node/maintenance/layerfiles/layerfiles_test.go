package layerfiles

import (
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

// layoutOfLetters returns ranges whose replicas are named by letters. Capital letters are in another datacenter.
func layoutOfLetters(replication vnodes.Replication, ranges string) *layout {
	l := &layout{replication: replication}
	for letters := range strings.FieldsSeq(ranges) {
		replicas := new(vnodes.Replicas)
		for _, letter := range []byte(letters) {
			n := &vnodes.Node{ID: vnodes.HostID{letter}, DC: "east"}
			if letter < 'a' {
				n.DC = "west"
			}
			replicas.Old = append(replicas.Old, n)
		}
		replicas.New = replicas.Old
		l.ranges = append(l.ranges, vnodes.RangeReplicas{Replicas: replicas})
	}
	return l
}

func TestCompleteReplicasAgreeWithAQuorumOnEachRange(t *testing.T) {
	factor := func(n int) vnodes.Replication { return vnodes.Replication{Factor: n} }
	twoSites := vnodes.Replication{Datacenters: map[string]int{"east": 3, "west": 3}}
	type digests = map[byte][]uint64
	for _, c := range []struct {
		name        string
		replication vnodes.Replication
		ranges      string
		digests     digests
		want        string
	}{
		{"all agree", factor(3), "abc abc", digests{'a': {1, 2}, 'b': {1, 2}, 'c': {1, 2}}, "abc"},
		{"one differs in its first range", factor(3), "abc abc", digests{'a': {1, 2}, 'b': {1, 2}, 'c': {9, 2}}, "ab"},
		{"two differ in other ranges", factor(3), "abc abc", digests{'a': {1, 2}, 'b': {1, 9}, 'c': {9, 2}}, "a"},
		{"all differ", factor(3), "abc", digests{'a': {1}, 'b': {2}, 'c': {3}}, ""},
		{"one has not answered", factor(3), "abc", digests{'a': {1}, 'b': {1}}, "ab"},
		{"one has failed to prepare", factor(3), "abc", digests{'a': {1}, 'b': {1}, 'c': nil}, "ab"},
		{"only one has answered", factor(3), "abc", digests{'a': {1}}, ""},
		{"silence is not the digest 0", factor(3), "abc", digests{'a': {0}, 'b': nil}, ""},
		{"too few digests", factor(3), "abc abc", digests{'a': {1, 2}, 'b': {1, 2}, 'c': {1}}, "ab"},
		{"each has other ranges", factor(3), "abc bcd cda", digests{'a': {1, 3}, 'b': {1, 2}, 'c': {1, 2, 3}, 'd': {2, 9}}, "abc"},
		{"the only replica", factor(1), "a b", digests{'a': {1}, 'b': {2}}, "ab"},
		{"half is no quorum", factor(2), "ab", digests{'a': {1}, 'b': {2}}, ""},
		{"fewer nodes than a quorum", factor(3), "a", digests{'a': {1}}, ""},
		{"one datacenter is no quorum", twoSites, "abcABC", digests{'a': {1}, 'b': {1}, 'c': {1}, 'A': {2}, 'B': {2}, 'C': {2}}, ""},
		{"a quorum of both", twoSites, "abcABC", digests{'a': {1}, 'b': {1}, 'c': {2}, 'A': {1}, 'B': {1}}, "ABab"},
	} {
		byID := map[vnodes.HostID][]uint64{}
		for letter, list := range c.digests {
			byID[vnodes.HostID{letter}] = list
		}
		var got []byte
		for id, complete := range layoutOfLetters(c.replication, c.ranges).complete(byID, "east") {
			if complete {
				got = append(got, id[0])
			}
		}
		if slices.Sort(got); string(got) != c.want {
			t.Errorf("%s: the replicas %q are complete, want %q", c.name, got, c.want)
		}
	}
}

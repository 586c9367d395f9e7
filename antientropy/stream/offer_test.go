package stream

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestAnOfferFetchesNothingAndSendsOnlyWhatThePeerLacks(t *testing.T) {
	for _, partitions := range []int{1, 1000} {
		bubble(t, 3, func(t *testing.T, k *kit) {
			var shared, theirs []row.Mutation
			for n := range 500 {
				shared = append(shared, insert(n%partitions, n, 20, "shared"))
				theirs = append(theirs, insert(1000+n%partitions, n, 20, "theirs"))
			}
			own, peer, want := k.nodes[0], k.nodes[1], k.nodes[2]
			for _, n := range k.nodes {
				n.write(shared...)
			}
			own.write(insert(0, 600, 20, "only copy"), insert(0, 601, 10, "purged"))
			peer.write(theirs...)
			want.write(append(theirs, insert(0, 600, 20, "only copy"))...)
			s, peers := k.session()
			s.Apply, s.Offer = nil, func(m *row.Mutation) row.Mutation { return m.Above(10) }
			out, err := s.Run(t.Context(), peers[:1])
			if err != nil || !out.Agreed() || out.Pushed != 2 || peer.content() != want.content() {
				t.Errorf("%d partitions: %+v, %v", partitions, out, err)
			}
		})
	}
}

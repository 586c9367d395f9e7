package spans

import (
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file decides which moves can finish while some members are missing. It is pure.

// condition says what part a member can take in a move.
type condition int

const (
	ready    condition = iota
	untidy             // it has not cleaned up after the last change of the ring, so it gets no keys
	down               // a move goes on without it (vnodes/ABSENCE.md)
	blocking           // a move would wait for it, or would add to what it is catching up on
)

// presence has the condition of each member. One that it doesn't list is ready.
type presence map[vnodes.HostID]condition

// suffices reports whether a move can do with some replicas: none blocks it, and each datacenter has a majority up.
func (p presence) suffices(replicas []*vnodes.Node) bool {
	lead := map[string]int{}
	for _, n := range replicas {
		if p[n.ID] == down {
			lead[n.DC]--
		} else {
			lead[n.DC]++
		}
	}
	return !slices.ContainsFunc(replicas, func(n *vnodes.Node) bool { return p[n.ID] == blocking || lead[n.DC] <= 0 })
}

// allows reports whether a move between two sets of replicas may begin.
func (p presence) allows(from, to []*vnodes.Node) bool {
	refuses := func(n *vnodes.Node) bool { return p[n.ID] != ready && !vnodes.Includes(from, n.ID) }
	return !slices.ContainsFunc(to, refuses) && p.suffices(from) && p.suffices(to)
}

// largestCopies returns the pieces of each span of a table, from the replica that has the most bytes of it. A replica
// that has been down has too few, which would make spans merge and split again.
func largestCopies(t *schema.Table, reports []*report) [][]piece {
	spans := t.Ordered.Spans
	largest := make([][]piece, len(spans))
	for _, r := range reports {
		if r == nil {
			continue
		}
		copies := map[int][]piece{}
		for _, p := range r.Pieces {
			if p.Table == t.Storage {
				i := sort.Search(len(spans)-1, func(i int) bool { return !spans[i].Upper().Less(p.End) })
				copies[i] = append(copies[i], p)
			}
		}
		for i, pieces := range copies {
			if bytesOf(pieces) > bytesOf(largest[i]) {
				largest[i] = pieces
			}
		}
	}
	return largest
}

func bytesOf(pieces []piece) (bytes uint64) {
	for _, p := range pieces {
		bytes += p.Bytes
	}
	return bytes
}

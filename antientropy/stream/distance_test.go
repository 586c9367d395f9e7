package stream

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

const roundTrip = 80 * time.Millisecond

// distantSession is a session of node 0 with the others, which are together in another datacenter.
func (k *kit) distantSession() (*Session, []Peer) {
	s, peers := k.session()
	var members []vnodes.Node
	for i := range peers {
		peers[i].Distant, peers[i].DC = true, "west"
		k.net.SetDistance(address(0), peers[i].Addr.Addr, roundTrip)
		members = append(members, vnodes.Node{ID: peers[i].ID, Address: peers[i].Addr.Addr, Weight: 1, Tokens: []vnodes.Token{vnodes.Token(i)}})
	}
	view := *k.view.Load()
	view.Ring = vnodes.NewRing(view.Ring.Epoch(), members)
	k.view.Store(&view)
	s.Settle = 0
	return s, peers
}

func manyRows(n int, value string) (ms []row.Mutation) {
	for i := range n {
		ms = append(ms, insert(i/40, i, 10, value))
	}
	return ms
}

func TestPiecesShareRoundTrips(t *testing.T) {
	for _, verify := range []bool{false, true} {
		bubble(t, 2, func(t *testing.T, k *kit) {
			const rows = 16_000
			k.nodes[0].write(manyRows(rows, "v")...)
			s, peers := k.distantSession()
			if verify {
				s.Report = func(Difference) {}
			}
			began := time.Now()
			out, err := s.Run(t.Context(), peers)
			if trips := time.Since(began) / roundTrip; err != nil || !out.Agreed() || out.Rows != rows || trips > 8 {
				t.Errorf("verify %t: %d round trips, %+v, %v", verify, trips, out, err)
			}
		})
	}
}

func TestEqualReplicasTakeTwoRoundTrips(t *testing.T) {
	bubble(t, 4, func(t *testing.T, k *kit) {
		for _, r := range k.nodes {
			r.write(manyRows(1000, "v")...)
		}
		s, peers := k.distantSession()
		began := time.Now()
		out, _, err := s.RunUnlessSame(t.Context(), peers, func(row.StorageID, vnodes.Range) (Stamp, error) { return Stamp{}, nil }, nil)
		if trips := time.Since(began) / roundTrip; err != nil || !out.Agreed() || trips > 2 {
			t.Errorf("%d round trips, %+v, %v", trips, out, err)
		}
	})
}

// The first replica of a distant datacenter relays to the others. If it can't, they get the rows from the driver.
func TestMissingRowsCrossOnce(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for name, c := range map[string]struct {
		prepare func(*kit)
		copies  int64
	}{
		"relayed":       {func(*kit) {}, 1},
		"a broken link": {func(k *kit) { k.net.Cut(address(1), address(2)) }, 2},
	} {
		bubble(t, 4, func(t *testing.T, k *kit) {
			const rows, size = 400, 2000
			k.nodes[0].write(manyRows(rows, strings.Repeat("x", size))...)
			s, peers := k.distantSession()
			c.prepare(k)
			out, err := s.Run(t.Context(), peers)
			k.equal()
			if copies := k.driven.Load() / (rows * size); err != nil || !out.Agreed() || copies > c.copies {
				t.Errorf("%s: the rows crossed %d times, %+v, %v", name, copies, out, err)
			}
		})
	}
}

func TestRangesRunAtOnceByDistance(t *testing.T) {
	for distance, want := range map[time.Duration]int{0: 2, roundTrip: mostCalls} {
		bubble(t, 2, func(t *testing.T, k *kit) {
			s, peers := k.session()
			k.net.SetDistance(address(0), address(1), distance)
			widths := make([]int, 100)
			err := Each(t.Context(), 2, len(widths), func(ctx context.Context, i int) error {
				w := ctx.Value(windowsKey{}).(*Windows)
				w.change(func() { widths[i] = w.running })
				if _, err := s.Run(ctx, peers); err != nil {
					return err
				}
				return sleep(ctx, 10*stagger)
			})
			if got := slices.Max(widths); got != want || err != nil {
				t.Errorf("at %v: %d ranges at once, want %d (%v)", distance, got, want, err)
			}
		})
	}
}

// A survey gives the sum of each range that it calls small, on this node and on a peer, whatever lies between the ranges.
func TestSurveyAgainstScans(t *testing.T) {
	bubble(t, 2, func(t *testing.T, k *kit) {
		random := rand.New(rand.NewPCG(1, 2))
		s, peers := k.session()
		survey := &RangeSurvey{Needs: s.Needs, Ring: s.Ring, Now: s.Now, Store: k.nodes[1].engine, Transport: s.Transport, Urgent: true}
		withPaxos := vnodes.PartitionToken(key(1))
		k.nodes[1].server.HasPaxosState = func(_ row.StorageID, r vnodes.Range) (bool, error) { return r.Contains(withPaxos), nil }
		large := 0
		for round := range 20 {
			ranges := append(randomRanges(random), TableRange{Table: 99, Range: everything})
			own, theirs := survey.Own(t.Context(), ranges), survey.Of(t.Context(), peers[0].Addr, ranges)
			for i, r := range ranges[:len(ranges)-1] {
				var want merkle.Sum
				iv, scan := merkle.OfRange(r.Range, 1), scanner{store: survey.Store, table: testTable, now: s.Now, left: -1}
				if _, err := scan.sum(t.Context(), &iv, anyChunk, func(it *item) { add(&want, it) }); err != nil {
					t.Fatal(err)
				}
				if !own[i].Small && !theirs[i].Small && scan.read >= uint64(pageBytes/2) {
					if large++; own[i].Bytes < uint64(pageBytes) || own[i].Bytes != theirs[i].Bytes {
						t.Fatalf("%v: estimates of %d and %d bytes", r.Range, own[i].Bytes, theirs[i].Bytes)
					}
				} else if !own[i].Equal(theirs[i]) || own[i].Items != want.Items || own[i].Hash != want.Hash {
					t.Fatalf("%v holds %+v: surveyed as %+v and %+v", r.Range, want, own[i], theirs[i])
				}
				if theirs[i].NoPaxosState == r.Range.Contains(withPaxos) {
					t.Fatalf("%v: %+v", r.Range, theirs[i])
				}
			}
			if last := len(ranges) - 1; own[last] != (Summary{}) || theirs[last] != (Summary{}) {
				t.Fatalf("a table that doesn't exist: %+v, %+v", own[last], theirs[last])
			}
			for c := range 5 * round {
				k.nodes[1].write(insert(random.IntN(100), c, int64(round+1), strings.Repeat("x", 2000)))
			}
		}
		if large == 0 {
			t.Error("no range was large")
		}
	})
}

// randomRanges returns ranges of the test's table in any order, with gaps.
func randomRanges(random *rand.Rand) (ranges []TableRange) {
	tokens := []vnodes.Token{vnodes.MinToken, vnodes.MaxToken}
	for i := range 15 {
		tokens = append(tokens, vnodes.Token(random.Uint64()), vnodes.PartitionToken(key(i)))
	}
	slices.Sort(tokens)
	for _, i := range random.Perm(len(tokens) - 1)[:20] {
		ranges = append(ranges, TableRange{testTable, vnodes.Range{Start: tokens[i], End: tokens[i+1]}})
	}
	return ranges
}

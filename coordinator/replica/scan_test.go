package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var allTokens = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// scanBed is a cluster with 16 random tokens for each node, and three replicas.
type scanBed struct {
	*testCluster
	read atomic.Int64 // bytes of the pages that stores have returned
}

type measuredStore struct {
	Store
	bytes *atomic.Int64
}

func (s measuredStore) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	page, err := s.Store.Read(ctx, spec, buf)
	s.bytes.Add(int64(len(page)))
	return page, err
}

func scanBubble(t *testing.T, size int, onDisk bool, f func(*testing.T, *scanBed)) {
	synctest.Test(t, func(t *testing.T) {
		nodes, rng := members(size), rand.New(rand.NewPCG(1, 1))
		for i := range nodes {
			nodes[i].Tokens = nil
			for range 16 {
				nodes[i].Tokens = append(nodes[i].Tokens, vnodes.Token(rng.Uint64()))
			}
			slices.Sort(nodes[i].Tokens)
		}
		b := &scanBed{testCluster: clusterOf(t, nodes, catalogOf(t, 3))}
		var engines []*storage.Engine
		if onDisk {
			engines = b.keepOnDisk()
		}
		defer func() {
			b.settle()
			for _, e := range engines {
				if err := e.Close(); err != nil {
					t.Error(err)
				}
			}
		}()
		for _, n := range b.nodes {
			n.replica.Store = measuredStore{n.replica.Store, &b.read}
		}
		f(t, b)
	})
}

// store applies a mutation on its replicas, except for the one with the index missed.
func (b *scanBed) store(m row.Mutation, missed int) {
	place, _, _ := b.nodes[0].view.PlacementOf(b.table)
	for i, n := range place.Replicas(m.Token, nil).Old {
		if i == missed {
			continue
		}
		done := make(chan error, 1)
		b.nodes[n.ID[15]-1].replica.Store.Apply([]row.Mutation{m}, func(err error) { done <- err })
		if err := <-done; err != nil {
			b.t.Fatal(err)
		}
	}
}

// scan reads the whole table, and returns its rows and the number of requests between nodes.
func (b *scanBed) scan(level consistency.Level, spec storeapi.ReadSpec) (all []string, requests int, err error) {
	clear(b.mu.sent)
	b.read.Store(0)
	spec.Storage, spec.Now, spec.Range = testStorage, 1, allTokens
	for more := true; more; more = spec.After != nil {
		var rows []string
		rows, spec.After, err = b.nodes[0].page(level, spec)
		if all = append(all, rows...); level == consistency.One && spec.RowLimit > 0 && len(rows) > spec.RowLimit {
			b.t.Errorf("a page has %d rows, with a limit of %d", len(rows), spec.RowLimit)
		}
	}
	b.settle()
	for i := range b.nodes {
		requests += b.sent(rpc.VerbRead, i)
	}
	return all, requests, err
}

// scanByRuns is scan with a page for each run.
func (b *scanBed) scanByRuns(level consistency.Level, spec storeapi.ReadSpec) ([]string, int, error) {
	fault.ScanRounds.Switch(false)
	defer fault.ScanRounds.Reset()
	return b.scan(level, spec)
}

func TestASmallScanCostsARequestForEachNode(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, size := range []int{10, 100} {
		scanBubble(t, size, false, func(t *testing.T, b *scanBed) {
			for k := range 20 {
				b.store(mutation(fmt.Sprint(k), 0, "v", 1), -1)
			}
			spec := storeapi.ReadSpec{RowLimit: 5001}
			want, before, _ := b.scanByRuns(consistency.One, spec)
			check := func(what string, level consistency.Level, most int) {
				got, requests, err := b.scan(level, spec)
				t.Logf("%d nodes, %s, %s: %d requests; by runs at ONE, %d", size, what, level, requests, before)
				if err != nil || len(got) != 20 || !slices.Equal(got, want) || requests > most {
					t.Errorf("%s, %s: %v by %d requests (%v), want %v by %d",
						what, level, got, requests, err, want, most)
				}
			}
			for _, level := range []consistency.Level{consistency.One, consistency.Quorum, consistency.All} {
				check("all up", level, size+3)
			}
			b.lose(func(_, to, _ int) bool { return to == 3 })
			check("one silent", consistency.Quorum, 2*size+3)
			b.kill(3)
			check("one down", consistency.Quorum, size+3)
			want, _, _ = b.scanByRuns(consistency.All, spec)
			if got, _, err := b.scan(consistency.All, spec); err == nil || !slices.Equal(got, want) {
				t.Errorf("before an unavailable range: %v (%v), want %v and an error", got, err, want)
			}
		})
	}
}

func TestALargeScanReadsNoMoreInRounds(t *testing.T) {
	testscale.Require(t, testscale.CI)
	scanBubble(t, 6, true, func(t *testing.T, b *scanBed) {
		for k := range 2000 {
			b.store(mutation(fmt.Sprint(k), 0, strings.Repeat("v", 500), 1), -1)
		}
		for _, spec := range []storeapi.ReadSpec{
			{RowLimit: 10}, {RowLimit: 200}, {ByteLimit: 4 << 10}, {ByteLimit: 128 << 10},
		} {
			want, most, _ := b.scanByRuns(consistency.All, spec)
			bytes := b.read.Load()
			got, requests, err := b.scan(consistency.All, spec)
			t.Logf("%d bytes by %d requests; by runs, %d by %d", b.read.Load(), requests, bytes, most)
			if err != nil || !slices.Equal(got, want) || b.read.Load() > bytes+bytes/50 {
				t.Errorf("%+v: %d rows from %d bytes (%v), want %d from %d",
					spec, len(got), b.read.Load(), err, len(want), bytes)
			}
		}
	})
}

func TestScansOfReplicasThatDiffer(t *testing.T) {
	testscale.RequireCIOrRace(t)
	scanBubble(t, 6, true, func(t *testing.T, b *scanBed) {
		rng, truth := rand.New(rand.NewPCG(2, 1)), &memStore{}
		for step := range 40 {
			for range 10 {
				k, c, at := fmt.Sprint(rng.IntN(60)), byte(rng.IntN(4)), 1+rng.Int64N(1000)
				m := mutation(k, c, strings.Repeat("v", []int{1, 2, 3, 20 << 10}[rng.IntN(4)]), at)
				if rng.IntN(4) == 0 {
					m = deletion(k, c, at)
				}
				b.store(m, rng.IntN(6))
				truth.Apply([]row.Mutation{m}, func(error) {})
			}
			page, _ := truth.Read(t.Context(), &storeapi.ReadSpec{Range: allTokens}, nil)
			want, _, _ := rowsOf(t, page)
			spec := storeapi.ReadSpec{RowLimit: []int{0, 1, 7, 50}[rng.IntN(4)]}
			spec.ByteLimit = []int{0, 30 << 10}[rng.IntN(2)]
			levels := []consistency.Level{consistency.Quorum}
			if step%4 == 0 { // ALL has repaired each replica
				levels = []consistency.Level{consistency.All, consistency.One}
			}
			for _, level := range levels {
				if got, _, err := b.scan(level, spec); err != nil || !slices.Equal(got, want) {
					t.Fatalf("step %d, %s: %d rows (%v), want %d", step, level, len(got), err, len(want))
				}
			}
		}
	})
}

package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var valueIndex = storeapi.Index{ID: 2, Table: testStorage, Column: 1, Term: func(dst, value []byte) []byte { return append(dst, value...) }}

// keepOnDisk gives the nodes real stores, with an index on the values. It returns these.
func (c *testCluster) keepOnDisk() (engines []*storage.Engine) {
	for i, m := range c.nodes {
		m.metrics = metrics.NewRegistry()
		e, err := storage.Open(core.Options{FS: disk.Crashable(), Dir: "data", Metrics: m.metrics,
			Fatal: func(err error) { c.t.Error(err) }})
		if err != nil {
			c.t.Fatal(err)
		}
		if err := e.SetTables(map[row.StorageID]core.TableKind{testStorage: core.OnDisk}, 2, valueIndex); err != nil {
			c.t.Fatal(err)
		}
		m.replica.Close()
		m.replica = New(healthy(Options{Self: m.id, Store: e, Cluster: m, Clock: m.clock, Readers: 2, Admission: &m.admission, Incarnation: uint64(i + 1)}))
		m.replica.Register(m)
		m.coordinator.Local, m.txn.Local = m.replica, m.replica.Acceptor
		engines = append(engines, e)
	}
	return engines
}

// TestAnIndexOverReplicas: whatever each replica missed, a quorum gives the rows that have a value, each once, as a store does that got all.
func TestAnIndexOverReplicas(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for seed := range uint64(20) {
		bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
			engines := c.keepOnDisk()
			defer func() {
				c.settle()
				for _, e := range engines {
					if err := e.Close(); err != nil {
						t.Error(err)
					}
				}
			}()
			rng := rand.New(rand.NewPCG(seed, 1))
			truth := &memStore{}
			for range 12 {
				for range rng.IntN(30) {
					missed := rng.IntN(4) // by one of three, or by none
					m := randomWrite(rng)
					truth.Apply([]row.Mutation{m}, func(error) {})
					for i, e := range engines {
						if i != missed {
							done := make(chan error, 1)
							e.Apply([]row.Mutation{m}, func(err error) { done <- err })
							if err := <-done; err != nil {
								t.Fatal(err)
							}
						}
					}
				}
				value := fmt.Sprint(rng.IntN(4))
				want := withValue(t, func(spec storeapi.ReadSpec) ([]byte, error) { return truth.Read(context.Background(), &spec, nil) }, storeapi.ReadSpec{}, value)
				spec := storeapi.ReadSpec{Match: &storeapi.Match{Index: valueIndex.ID, Value: []byte(value)}, RowLimit: rng.IntN(5), WorkLimit: rng.IntN(100)}
				got := withValue(t, c.nodes[rng.IntN(3)].scan, spec, value)
				if !slices.Equal(got, want) {
					t.Fatalf("seed %d, value %s: found %q, want %q", seed, value, got, want)
				}
			}
		})
	}
}

// randomWrite writes or deletes one of a few rows, at any of a few times.
func randomWrite(rng *rand.Rand) row.Mutation {
	key, clustering, timestamp := fmt.Sprint("k", rng.IntN(6)), byte(rng.IntN(4)), rng.Int64N(1000)
	if rng.IntN(6) == 0 {
		return deletion(key, clustering, timestamp)
	}
	m := mutation(key, clustering, fmt.Sprint(rng.IntN(4)), timestamp)
	if rng.IntN(4) == 0 { // a value that has expired, or is about to
		var b row.Builder
		b.Add(row.Cell{Column: 1, Timestamp: timestamp, Value: []byte(fmt.Sprint(rng.IntN(4))), Expiry: 1 + rng.Int64N(2), TTL: 1})
		m.Rows[0].Fragment = b.Append(nil)
	}
	return m
}

// scan reads a page at a quorum.
func (m *testNode) scan(spec storeapi.ReadSpec) ([]byte, error) {
	type answer struct {
		page []byte
		err  error
	}
	ch := make(chan answer, 1)
	m.coordinator.Read(context.Background(), &coordinator.ReadRequest{Level: consistency.Quorum, Table: m.c.table, Spec: spec},
		func(page []byte, err error) { ch <- answer{page, err} })
	a := <-ch
	return a.page, a.err
}

// withValue goes through all pages, and gives the rows that have the value.
func withValue(t *testing.T, read func(storeapi.ReadSpec) ([]byte, error), spec storeapi.ReadSpec, value string) (rows []string) {
	t.Helper()
	spec.Storage, spec.Range, spec.Now = testStorage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, 1
	for range 10_000 {
		page, err := read(spec)
		if err != nil {
			t.Fatal(err)
		}
		got, stop, err := rowsOf(t, page)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range got {
			if r[len(r)-1:] == value {
				rows = append(rows, r)
			}
		}
		if spec.After = stop; stop == nil {
			return rows
		}
	}
	t.Fatal("the pages don't end")
	return nil
}

func TestAReversedIndexReadKeepsItsOrderWhereReplicasDiffer(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		engines := c.keepOnDisk()
		defer func() {
			c.settle()
			for _, e := range engines {
				if err := e.Close(); err != nil {
					t.Error(err)
				}
			}
		}()
		var m row.Mutation
		for i, e := range engines {
			for clustering := range byte(3) {
				m = mutation("k", clustering, "1", int64(10+i))
				done := make(chan error, 1)
				e.Apply([]row.Mutation{m}, func(err error) { done <- err })
				if err := <-done; err != nil {
					t.Fatal(err)
				}
			}
		}
		plain := storeapi.ReadSpec{Token: m.Token, Key: m.Key, Reverse: true}
		indexed := plain
		indexed.Match = &storeapi.Match{Index: valueIndex.ID, Value: []byte("1")}
		got := withValue(t, c.nodes[0].scan, indexed, "1")
		if want := withValue(t, c.nodes[0].scan, plain, "1"); len(got) != 3 || !slices.Equal(got, want) {
			t.Errorf("found %q, want %q", got, want)
		}
	})
}

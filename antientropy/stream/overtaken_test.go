package stream

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// overtaking is a session during which the driver gets a peer's row in another way, as by a read repair.
type overtaking struct {
	replicas, holder int
	partitions, rows int
	others           bool // the replicas also differ in other rows
	verify           bool
	after            time.Duration
}

const overtakingValue = "only on one peer"

func (o overtaking) run(t *testing.T, k *kit) {
	var common []row.Mutation
	for n := range o.rows {
		common = append(common, insert(n%o.partitions, n, 10, "on all"))
	}
	for i, r := range k.nodes {
		if r.write(common...); o.others {
			r.write(insert(0, o.rows+i, 10, "only here"))
		}
	}
	held := insert(0, 0, 20, overtakingValue)
	k.nodes[o.holder].write(held)
	k.net.SetFaults(simnet.Faults{MinDelay: 100 * time.Millisecond, MaxDelay: 100 * time.Millisecond})
	readRepair := time.AfterFunc(o.after, func() { k.nodes[0].write(held) })
	defer readRepair.Stop()

	s, peers := k.session()
	if o.verify {
		s.Report = func(Difference) {}
	}
	out, err := s.Run(context.Background(), peers)
	if err != nil || !out.Agreed() {
		t.Fatal(err, out)
	}
	if o.verify && out.Differed > 0 {
		return // it claims no agreement
	}
	for i, r := range k.nodes {
		if !strings.Contains(r.content(), overtakingValue) {
			t.Errorf("%+v: replica %d lacks the row", o, i)
		}
	}
}

func TestARowThatOvertakesASessionReachesAllReplicas(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for n := range 48 {
		o := overtaking{replicas: 3 + n%2, rows: 600, partitions: []int{1, 30, 600}[n%3], others: n%4 < 2, verify: n%8 == 7}
		o.holder = 1 + random.IntN(o.replicas-1)
		o.after = time.Duration(1+random.Int64N(int64(200*time.Millisecond))) << random.IntN(6)
		t.Run(fmt.Sprint(n), func(t *testing.T) { bubble(t, o.replicas, o.run) })
	}
}

// A partition's tombstone that arrives during a session hides the newer row that the session is looking for.
func TestADeletionThatHidesADifferenceIsPassedOn(t *testing.T) {
	const deleted = "replaced on one replica"
	for n := range 20 {
		holder, after := n%2, time.Duration(50+n/2*100)*time.Millisecond
		bubble(t, 2, func(t *testing.T, k *kit) {
			rows := []row.Mutation{insert(0, 300, 10, deleted)}
			for c := range 300 {
				rows = append(rows, insert(0, c, 40, "newer than the deletion"), insert(0, 301+c, 40, "newer too"))
			}
			for _, r := range k.nodes {
				r.write(rows...)
			}
			k.nodes[holder].write(insert(0, 300, 20, "overwritten"))
			k.net.SetFaults(simnet.Faults{MinDelay: 100 * time.Millisecond, MaxDelay: 100 * time.Millisecond})
			deletion := time.AfterFunc(after, func() { k.nodes[holder].write(header(0, row.Header{Deletion: 30})) })
			defer deletion.Stop()
			k.repair()
			if strings.Contains(k.nodes[1-holder].content(), deleted) {
				t.Errorf("with a deletion on replica %d after %s, the other keeps the old value", holder, after)
			}
		})
	}
}

// interruptedStore calls interrupt before one of its reads.
type interruptedStore struct {
	Store
	readsLeft int
	interrupt func()
}

func (s *interruptedStore) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if s.readsLeft--; s.readsLeft == 0 {
		s.interrupt()
	}
	return s.Store.Read(ctx, spec, buf)
}

// A few large rows take several pages, of which only the first yields the header. The deletion arrives before each read in turn.
func TestADeletionBetweenTwoPagesIsPassedOn(t *testing.T) {
	const deleted, added = "replaced on one replica", "written with the deletion"
	replacement := insert(0, 3, 31, added)
	replacement.Header = header(0, row.Header{Deletion: 30}).Header
	for holder := range 2 {
		for reads, interrupted := 1, true; interrupted; reads++ {
			interrupted = false
			bubble(t, 2, func(t *testing.T, k *kit) {
				large := strings.Repeat("x", pageBytes)
				for _, r := range k.nodes {
					r.write(insert(0, 0, 40, large), insert(0, 1, 40, large), insert(0, 2, 10, deleted))
				}
				k.nodes[holder].write(insert(0, 2, 20, "overwritten"))
				store := &interruptedStore{k.nodes[holder].engine, reads, func() {
					k.nodes[holder].write(replacement)
				}}
				other := k.nodes[1-holder]
				other.before = func(ms []row.Mutation) {
					if len(ms[0].Header) > 0 && len(ms[0].Rows) == 0 && !strings.Contains(other.content(), added) {
						t.Errorf("before read %d of replica %d: the deletion arrives without its row", reads, holder)
					}
				}
				s, peers := k.session()
				if k.nodes[holder].server.Store = store; holder == 0 {
					s.Store = store
				}
				if out, err := s.Run(t.Context(), peers); err != nil || !out.Agreed() {
					t.Fatal(err, out)
				}
				if strings.Contains(other.content(), deleted) {
					t.Errorf("with a deletion on replica %d before read %d, the other keeps the old value", holder, reads)
				}
				interrupted = store.readsLeft <= 0
			})
		}
	}
}

// One replica has a row's new value, and one its old value. The third has only the rows before it, or nothing.
func TestADeletionBetweenTwoPagesReachesAllReplicas(t *testing.T) {
	const deleted = "replaced on one replica"
	for _, roles := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		for _, holders := range [][]int{roles[:], roles[:2]} {
			for reads, interrupted := 1, true; interrupted; reads++ {
				interrupted = false
				bubble(t, 3, func(t *testing.T, k *kit) {
					fresh, stale, large := k.nodes[roles[0]], k.nodes[roles[1]], strings.Repeat("x", pageBytes)
					for _, i := range holders {
						k.nodes[i].write(insert(0, 0, 40, large), insert(0, 1, 40, large))
					}
					fresh.write(insert(0, 2, 20, "overwritten"))
					stale.write(insert(0, 2, 10, deleted))
					store := &interruptedStore{fresh.engine, reads, func() { fresh.write(header(0, row.Header{Deletion: 30})) }}
					s, peers := k.session()
					if fresh.server.Store = store; roles[0] == 0 {
						s.Store = store
					}
					if out, err := s.Run(t.Context(), peers); err != nil || !out.Agreed() {
						t.Fatal(err, out)
					}
					for i, r := range k.nodes {
						if strings.Contains(r.content(), deleted) {
							t.Errorf("roles %v, %d holders, deletion before read %d: replica %d keeps the old value", roles, len(holders), reads, i)
						}
					}
					interrupted = store.readsLeft <= 0
				})
			}
		}
	}
}

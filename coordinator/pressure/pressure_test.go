package pressure

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// asker names request i's connection, keyspace and partition.
type asker func(i int) (int, string, vnodes.Token)

// outcome is what came of the last of six seconds.
type outcome struct {
	served, refused, modestRefused int
	longest                        time.Duration
}

// flood offers so many requests a millisecond, and behind them now and then a modest client's one, to a node that ends five.
func flood(t *testing.T, offered func(ms int) int, who asker) (o outcome) {
	synctest.Test(t, func(t *testing.T) {
		type waiting struct {
			place *Place
			since time.Time
		}
		g, queue, asked := &Gate{Most: 8192, Wait: 500 * time.Millisecond}, []waiting(nil), 0
		scheduler := sched.New(sched.Options{})
		offer := func(client int, keyspace string, token vnodes.Token) (refused int) {
			p, why := g.Enter(scheduler.With(t.Context(), sched.Tag{Client: uint64(client)}), keyspace, token)
			if why != "" {
				return 1
			}
			queue = append(queue, waiting{p, time.Now()})
			return 0
		}
		for ms := 0; ms < 6000 || len(queue) > 0; ms++ {
			if ms == 5000 {
				o = outcome{}
			}
			if ms < 6000 {
				for range offered(ms) {
					asked++
					o.refused += offer(who(asked))
				}
				if ms%10 == 0 {
					o.modestRefused += offer(-1, "modest", -1-vnodes.Token(ms))
				}
			}
			<-time.After(time.Millisecond)
			for i := 0; i < 5 && len(queue) > 0; i, queue = i+1, queue[1:] {
				g.Free(queue[0].place)
				g.Leave()
				o.served, o.longest = o.served+1, max(o.longest, time.Since(queue[0].since))
			}
		}
		if len(g.mu.held) > 0 || g.inFlight.Load() != 0 {
			t.Errorf("%d hold places of %d requests", len(g.mu.held), g.inFlight.Load())
		}
	})
	return o
}

func TestTenTimesTheLoadStarvesNobody(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for name, who := range map[string]asker{
		"connection": func(i int) (int, string, vnodes.Token) { return 1, fmt.Sprint(i), vnodes.Token(i) },
		"neighbour":  func(i int) (int, string, vnodes.Token) { return i % 16, "modest", vnodes.Token(i) },
		"keyspace":   func(i int) (int, string, vnodes.Token) { return i, "k", vnodes.Token(i) },
		"partition":  func(i int) (int, string, vnodes.Token) { return i, fmt.Sprint(i), 7 },
	} {
		if o := flood(t, func(int) int { return 50 }, who); o.served < 5000 || o.modestRefused > 0 || o.longest > 550*time.Millisecond {
			t.Errorf("one %s: %+v", name, o)
		}
	}
}

func TestABurstIsNoOverload(t *testing.T) {
	bursts := func(ms int) int { return map[int]int{4500: 300, 5100: 3000}[ms] }
	if o := flood(t, bursts, func(i int) (int, string, vnodes.Token) { return 1, "k", vnodes.Token(i) }); o.refused > 0 || o.served < 3000 {
		t.Errorf("%+v", o)
	}
}

func TestHotPartitionsAmongManyCold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Watchers
		w.Note(1, []byte("before"), Requests{Reads: 1})
		time.AfterFunc(time.Millisecond, func() {
			for i := range 100_000 {
				w.Note(1, fmt.Append(nil, i), Requests{Reads: 1})
				if i%50 == 0 {
					w.Note(1, []byte("hot"), Requests{Writes: 1})
				}
				if i%50 == 1 && i > 50_000 {
					w.Note(2, []byte("hot"), Requests{Reads: 1})
				}
			}
		})
		one, err := w.Watch(t.Context(), time.Second, 2)
		h := Join(5, one, one)
		if err != nil || h.All != (Requests{Reads: 202_000, Writes: 4000}) || len(h.Top) != 2 || h.Top[0] != (Hot{Partition{1, "hot"}, Requests{Writes: 4000}}) || h.Top[1].Requests.Reads < 1800 {
			t.Errorf("%+v: %v", h, err)
		}
	})
}

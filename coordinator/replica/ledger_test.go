package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// enter adds a row with a name behind those of partition k, by a conditional write, and gives the rows that it saw. Without a name its condition doesn't hold.
func (m *testNode) enter(name string) (saw []string, err error) {
	err = m.txn.Conditional(context.Background(), &txn.ConditionalRequest{
		Serial: consistency.Serial, Level: consistency.Quorum, Table: m.c.table,
		Spec: ledgerSpec,
		Decide: func(page []byte, stamp int64) (_ *row.Mutation, err error) {
			if saw, _, err = rowsOf(m.c.t, page); err != nil || name == "" {
				return nil, err
			}
			next := mutation("k", byte(len(saw)), name, stamp)
			return &next, nil
		},
	})
	return saw, err
}

// entry is what a client was told.
type entry struct {
	name  string   // that it wrote; "": it only looked
	saw   []string // with its own row
	least int      // rows that somebody had been told of before it began
	err   error
}

// Each write adds a row, so that none hides what went wrong before it, as those of one register do. Whatever is late, lost or taken for dead: all that anybody saw is a beginning of
// the last state, no shorter than what was seen before; nothing is there twice, and nothing that was refused.
func TestLedger(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for seed := range testscale.Count[uint64](100, 300, 30_000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, 3+int(seed%3), 3, func(t *testing.T, c *testCluster) { checkLedger(t, c, fillLedger(c, seed)) })
		})
	}
}

func checkLedger(t *testing.T, c *testCluster, told []entry) {
	c.settle()
	c.revive()
	last, err := c.nodes[0].read(consistency.Serial, "k")
	if err != nil {
		t.Fatal(err)
	}
	times := map[string]int{}
	for _, r := range last {
		_, name, _ := strings.Cut(r, "=")
		times[name]++
	}
	for _, e := range told {
		switch {
		case times[e.name] > 1:
			t.Errorf("done twice: %s in %v", e.name, last)
		case errors.As(e.err, new(*coordinator.Unavailable)) && times[e.name] > 0:
			t.Errorf("refused and done: %s in %v", e.name, last)
		case e.err != nil:
		case len(e.saw) < e.least:
			t.Errorf("stale: %v after %d rows", e.saw, e.least)
		case len(e.saw) > len(last) || !slices.Equal(e.saw, last[:len(e.saw)]):
			t.Errorf("never so: %v, of %v", e.saw, last)
		}
	}
}

// fillLedger has a client on each node write, fail conditions and read at SERIAL.
func fillLedger(c *testCluster, seed uint64) (told []entry) {
	r := rand.New(rand.NewPCG(seed, 3))
	var mu sync.Mutex
	draw := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		return r.IntN(n)
	}
	loss, late, deaths := draw(3)*5, 2+draw(6), draw(3) == 0
	lose := func(_, _, _ int) bool { return draw(100) < loss }
	c.lose(lose)
	c.mu.wait = func(int) time.Duration {
		if draw(late) == 0 {
			return time.Duration(draw(100_000)) * time.Microsecond
		}
		return time.Duration(100+draw(400)) * time.Microsecond
	}
	var all sync.WaitGroup
	longest := 0
	for _, m := range c.nodes {
		all.Go(func() {
			for i := range 16 {
				if deaths && draw(8) == 0 {
					c.kill(draw(len(c.nodes)), draw(len(c.nodes)))
					time.Sleep(20 * time.Millisecond) // virtual
					c.revive()
					c.lose(lose)
				}
				mu.Lock()
				e := entry{least: longest}
				mu.Unlock()
				switch draw(4) {
				case 0:
					e.saw, e.err = m.read(consistency.Serial, "k")
				case 1:
					e.saw, e.err = m.enter("")
				default:
					e.name = fmt.Sprintf("%d.%d", m.index, i)
					e.saw, e.err = m.enter(e.name)
					e.saw = append(e.saw, fmt.Sprintf("k/%d=%s", len(e.saw), e.name))
				}
				mu.Lock()
				if told = append(told, e); e.err == nil {
					longest = max(longest, len(e.saw))
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	return told
}

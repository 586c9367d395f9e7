package antientropy

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// pass lets virtual time go by, and gives the pages that all nodes read in it.
func (c *cluster) pass(d time.Duration) (pages int64) {
	for _, m := range c.nodes {
		m.read.Store(0)
	}
	<-time.After(d)
	synctest.Wait()
	for _, m := range c.nodes {
		pages += m.read.Load()
	}
	return pages
}

// settled runs f with three equal nodes of which each range was read once.
func settled(t *testing.T, f func(t *testing.T, c *cluster)) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		for _, m := range c.nodes {
			for n := range 100 {
				m.write(insert(n, 1, 10, "on all"))
			}
		}
		c.pass(target)
		f(t, c)
	})
}

// loseSilently has the last node lose all its rows, while its versions stay what all have seen.
func (c *cluster) loseSilently() {
	m := c.nodes[2]
	m.frozen.Store(new(uint64))
	c.pass(target)
	if err := m.engine.DeleteRange(testTable, vnodes.Range{}); err != nil {
		c.t.Fatal(err)
	}
}

func TestWhatDidNotChangeIsNotRead(t *testing.T) {
	testscale.RequireCIOrRace(t)
	settled(t, func(t *testing.T, c *cluster) {
		c.net.SetFaults(simnet.Faults{MinDelay: time.Millisecond, MaxDelay: 2 * time.Millisecond})
		pages := c.pass(2 * target)
		if oldest, never, _ := c.nodes[1].ages(); pages > 0 || never > 0 || oldest > target {
			t.Errorf("%d pages were read, and the oldest agreement is %s old", pages, oldest)
		}
		for i, m := range c.nodes {
			written := insert(1000+i, 1, 10, "only here")
			m.write(written)
			begun := time.Now()
			if c.pass(2 * target); !c.same() {
				t.Errorf("a write to node %d alone was not found", i)
			}
			if i > 0 {
				continue
			}
			all, _ := c.nodes[1].repairer.ClusterRecords(t.Context())
			for _, s := range all {
				if s.Read.IsZero() || s.Took <= 0 || s.Read.After(begun) != s.Range.Contains(written.Token) || (s.Scanned > 0) != s.Read.Equal(s.Compared) {
					t.Errorf("after a write to the token %d: %+v", written.Token, s)
				}
			}
		}
	})
}

func TestSilentLossIsFound(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for name, find := range map[string]func(*testing.T, *cluster){
		"in time":         func(_ *testing.T, c *cluster) { c.pass((rereadTargets + 1) * target) },
		"after a restart": func(_ *testing.T, c *cluster) { c.nodes[2].close(); c.nodes[2].start(); c.pass(target) },
		"by a verification": func(t *testing.T, c *cluster) {
			if p, err := c.nodes[0].repairer.Repair(t.Context(), [16]byte{1}, testTable, true, nil); err != nil || p.Rows < 100 {
				t.Errorf("%+v: %v", p, err)
			}
			c.pass(target)
		},
		"before a purge": func(t *testing.T, c *cluster) {
			for _, m := range c.nodes {
				m.repairer.mu.Lock()
				var driven []vnodes.Range
				for _, task := range m.repairer.mu.tasks {
					if task.mine {
						driven = append(driven, task.rng)
					}
				}
				m.repairer.mu.Unlock()
				if agreed, err := m.repairer.Agree(t.Context(), testTable, driven); err != nil || len(agreed) != len(driven) {
					t.Errorf("%d of %d ranges agreed: %v", len(agreed), len(driven), err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			settled(t, func(t *testing.T, c *cluster) {
				c.loseSilently()
				if c.pass(target); c.same() {
					t.Fatal("the loss was not silent")
				}
				if find(t, c); !c.same() {
					t.Error("replicas differ")
				}
			})
		})
	}
}

func TestAWriteBehindTheReadingIsNotTakenForCompared(t *testing.T) {
	testscale.RequireCIOrRace(t)
	settled(t, func(t *testing.T, c *cluster) {
		late := insert(1, 2, 10, "only here")
		var done atomic.Bool
		for _, m := range c.nodes { // the range is read again, and is the only one
			m.write(insert(1, 3, 10, "on all"))
		}
		c.nodes[1].onRead.Store(new(func() {
			if !done.Swap(true) {
				c.nodes[1].write(late)
			}
		}))
		if c.pass(3 * target); !done.Load() || !c.same() {
			t.Error("replicas differ")
		}
	})
}

package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// What a machine has done before a gathering.
const (
	neverRan    = '-'
	ranEmpty    = 'e' // alone, without data
	ranWithData = 'd' // alone, with data
)

// gathering starts some machines one after the other, each with its past and its join list.
type gathering struct {
	pasts string
	lists [][]int // for each machine, the others that it names, from 0
	delay time.Duration
}

func (g gathering) String() string {
	return strings.ReplaceAll(fmt.Sprintf("%s,%v,%v", g.pasts, g.lists, g.delay), " ", "_")
}

// gatherings returns all of one to three machines. They need only one order of starts, since the machines are
// interchangeable. The delays are below and above the time for which a bootstrap waits for a missing seed node.
func gatherings() (all []gathering) {
	var extend func(g gathering, size int)
	extend = func(g gathering, size int) {
		i := len(g.pasts)
		if i == size {
			for _, g.delay = range []time.Duration{time.Millisecond, 2 * time.Second, 20 * time.Second} {
				all = append(all, g)
			}
			return
		}
		for _, past := range []rune{neverRan, ranEmpty, ranWithData} {
			for named := range 1 << size {
				var list []int
				for other := range size {
					if named&(1<<other) != 0 {
						list = append(list, other)
					}
				}
				if !slices.Contains(list, i) {
					extend(gathering{pasts: g.pasts + string(past), lists: append(slices.Clone(g.lists), list)}, size)
				}
			}
		}
	}
	for size := 1; size <= 3; size++ {
		extend(gathering{}, size)
	}
	// Machines that no list connects are smaller gatherings.
	return slices.DeleteFunc(all, func(g gathering) bool { return !g.isConnected() })
}

func (g gathering) isConnected() bool {
	reached := map[int]bool{0: true}
	for range g.lists {
		for i, list := range g.lists {
			for _, other := range list {
				if reached[i] || reached[other] {
					reached[i], reached[other] = true, true
				}
			}
		}
	}
	return len(reached) == len(g.lists)
}

// TestTwoClusters runs a sample of the gatherings, and all of them in a campaign.
func TestTwoClusters(t *testing.T) {
	growing := gathering{pasts: "--d", lists: [][]int{{1, 2}, {0, 2}, {0, 1}}, delay: 20 * time.Second}
	star := gathering{pasts: "---", lists: [][]int{{2}, {2}, {0, 1}}, delay: time.Millisecond}
	all := gatherings()
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	for _, g := range append([]gathering{growing, star}, all[:testscale.Count(2, 12, len(all))]...) {
		t.Run(g.String(), func(t *testing.T) {
			defer runtime.GC()
			synctest.Test(t, g.run)
		})
	}
}

// gatheringRun is the run of one gathering.
type gatheringRun struct {
	story
	gathering
	order   []*machine // by the order of their starts, which is not that of their addresses
	listing [3]atomic.Bool
	refused [3]atomic.Bool
}

func (g gathering) run(t *testing.T) {
	shape := func(_ *rand.Rand, c *conf) {
		onlyReads(c)
		c.nodes = len(g.pasts)
	}
	noFaults := func(*rand.Rand, *conf) []*fault { return nil }
	w := newWorld(scenario{seed: hash(1, g), short: true, family: &family{name: "story", faults: noFaults, shape: shape}}, *traced != "")
	r := &gatheringRun{story: story{w, t}, gathering: g}
	for _, i := range w.rand("order").Perm(len(w.machines)) {
		r.order = append(r.order, w.machines[i])
	}
	w.conf.sync, w.configure, w.stopped = "batch", r.settings, r.nodeStopped
	defer func() {
		for _, m := range w.machines {
			m.close()
		}
		w.end()
		for _, why := range w.mu.failures {
			t.Error(why)
		}
		if *traced != "" {
			r.succeed(w.history.save(*traced))
		}
	}()
	r.livePasts()
	for i, m := range r.order {
		r.listing[i].Store(true)
		m.turnOn()
		time.Sleep(g.delay)
	}
	if strings.Count(g.pasts, string(ranWithData)) <= 1 {
		r.wantOneCluster()
	} else {
		r.wantSeparateClusters()
	}
}

func (r *gatheringRun) settings(m *machine, c *config.Config) {
	c.Join, c.EncryptionKeyFile = nil, ""
	if i := slices.Index(r.order, m); r.listing[i].Load() {
		for _, other := range r.lists[i] {
			c.Join = append(c.Join, ip(r.order[other].i))
		}
	}
}

// nodeStopped does what the packaged unit does: it restarts a node, but not after a refusal.
func (r *gatheringRun) nodeStopped(m *machine, why error) {
	i := slices.Index(r.order, m)
	switch hasData := r.pasts[i] == ranWithData; {
	case errors.Is(why, node.ErrRestart) && !hasData:
	case errors.Is(why, node.ErrOtherCluster) && hasData && strings.Count(r.pasts, string(ranWithData)) > 1:
		r.refused[i].Store(true)
		m.close()
	default:
		r.fail("machine %d has stopped: %v", m.i, why)
	}
}

func (r *gatheringRun) livePasts() {
	for i, m := range r.order {
		if r.pasts[i] == neverRan {
			continue
		}
		m.turnOn()
		<-m.alive().started
		if r.pasts[i] == ranWithData {
			for _, cql := range []string{
				"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
				"CREATE TABLE k.t (p int PRIMARY KEY, v int)",
				"INSERT INTO k.t (p, v) VALUES (1, %d)", "INSERT INTO k.t (p, v) VALUES (2, %d)", "INSERT INTO k.t (p, v) VALUES (3, %d)",
			} {
				r.succeed(r.query(m, strings.ReplaceAll(cql, "%d", fmt.Sprint(i))).Err)
			}
		}
		r.succeed(m.off())
	}
}

func (r *gatheringRun) query(m *machine, cql string) history.Result {
	return (&client{m: m}).Run(r.t.Context(), &history.Statement{CQL: cql, Level: consistency.One})
}

// lacksRows says why a machine does not serve the rows that the machine at some place in the order has written.
func (r *gatheringRun) lacksRows(m *machine, writer int) string {
	got := r.query(m, "SELECT v FROM k.t")
	if want := slices.Repeat([]string{fmt.Sprint(writer)}, 3); got.Err != nil || !slices.Equal(got.Rows, want) {
		return fmt.Sprintf("machine %d has %v, not %v: %v", m.i, got.Rows, want, got.Err)
	}
	return ""
}

func (r *gatheringRun) wantOneCluster() {
	writer := strings.IndexRune(r.pasts, ranWithData)
	r.await(5*time.Minute, "one cluster", func() string {
		for _, m := range r.order {
			l := m.alive()
			if l == nil || l.running() == nil {
				return fmt.Sprintf("machine %d does not serve", m.i)
			}
			members := l.running().Status().Nodes
			if len(members) != len(r.order) || slices.ContainsFunc(members, func(n ringstatus.RingNode) bool { return n.State != "up" }) {
				return fmt.Sprintf("machine %d sees %+v", m.i, members)
			}
			if why := r.lacksRows(m, writer); writer >= 0 && why != "" {
				return why
			}
		}
		return ""
	})
}

// wantSeparateClusters requires each machine with data to serve it, at the latest once its join list is gone.
func (r *gatheringRun) wantSeparateClusters() {
	time.Sleep(30 * time.Second)
	r.await(5*time.Minute, "all data", func() string {
		for i, m := range r.order {
			if r.refused[i].Swap(false) {
				r.restartWithoutList(i)
			}
			if why := r.lacksRows(m, i); r.pasts[i] == ranWithData && why != "" {
				return why
			}
		}
		return ""
	})
}

func (r *gatheringRun) restartWithoutList(i int) {
	m := r.order[i]
	if !r.listing[i].Swap(false) || len(r.lists[i]) == 0 {
		r.fail("machine %d has stopped, although it names no other", m.i)
	}
	time.Sleep(startAgain)
	m.mu.Lock()
	m.mu.closed = false
	m.mu.Unlock()
	m.turnOn()
}

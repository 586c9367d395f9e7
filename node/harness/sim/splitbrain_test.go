package sim

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// kindSplitBrain is a cut between two datacenters, with a failover on each side. who restart before the cut heals.
const kindSplitBrain kind = "split-brain"

// mergeTime is long enough for hints and repair to carry a row from one side to the other, if anything lets them.
const mergeTime = 15 * time.Second

func splitBrainShape(r *rand.Rand, c *conf) {
	size := 1 + r.IntN(3)
	c.spread(r, datacenterSizes{nodes: [2]int{size, size}, factors: [2]int{size, size}}, false)
	c.loads, c.busy = []string{"local"}, 8*time.Second
	c.hints, c.window, c.target, c.grace = 1<<20, time.Hour, mergeTime/2, time.Second
}

func splitBrainFaults(r *rand.Rand, c *conf) []*fault {
	restarted := shuffled(r, all(c))[:pick(r, 0, 0, 1, c.nodes)]
	return []*fault{{kind: kindSplitBrain, at: ms(r, 1000, 3000), last: pick(r, 0, ms(r, 1, 3000)), who: restarted}}
}

// sideKey is the id of the row that only one side writes.
func sideKey(datacenter string) int { return map[string]int{east: -1, west: -2}[datacenter] }

// splitBrain fails over on both sides of a cut, in the west after f.last. Each side then writes a row and creates a table.
func (w *world) splitBrain(f *fault) {
	l := &w.conf.layout
	if !w.await(returnBound, "settled", func() string { return w.unsettled(all(&w.conf)) }) {
		return
	}
	w.setLinks(l.in(east), l.in(west), false)
	var sides sync.WaitGroup
	for name, wait := range map[string]time.Duration{east: noticed, west: noticed + f.last + 2} {
		sides.Go(func() {
			time.Sleep(wait | 1)
			via := l.in(name)[0]
			if err := w.operate(via, failoverRoute(opposite(name), false)).err(); err != nil {
				w.fail("the failover in %s: %v", name, err)
			}
			w.await(resumeBound, "writing in "+name, func() string {
				err := w.runOn(via, consistency.One, "CREATE TABLE IF NOT EXISTS check.%s (k int PRIMARY KEY)", name).Err
				if err == nil {
					err = w.runOn(via, consistency.Quorum, "INSERT INTO check.local (id) VALUES (%d) IF NOT EXISTS", sideKey(name)).Err
				}
				return reasonOf(err)
			})
		})
	}
	sides.Wait()
	for _, i := range f.who {
		w.machines[i-1].crash(disk.Cut{})
	}
	w.met(f.kind)
}

// staysSplit requires that every node reports the split, and that neither side takes anything from the other. Then the
// operator gives up one side, and the other goes on.
func (w *world) staysSplit() {
	l := &w.conf.layout
	if len(w.drop) > 0 || w.failed() || !w.await(resumeBound, "aware of the split", w.unawareOfSplit) {
		return
	}
	time.Sleep(mergeTime)
	for i, name := range l.datacenters {
		w.keepsToItself(i+1, name)
	}
	stays := []string{east, west}[w.seed%2]
	via := l.in(stays)[0]
	if answer := w.operate(via, failbackRoute); answer.status != http.StatusBadRequest {
		w.fail("a failback after a split was not refused: %d %s", answer.status, answer.body)
	}
	given := l.in(opposite(stays))
	for _, i := range given {
		w.machines[i-1].close()
		w.machines[i-1].crash(disk.Cut{})
	}
	time.Sleep(noticed)
	if err := w.operate(via, fmt.Sprint("POST /v1/recovery/run?accept_data_loss=true&lost=", len(given))).err(); err != nil {
		w.fail("giving up %s: %v", opposite(stays), err)
	} else if w.ready(w.present(), returnBound) {
		w.keepsToItself(via, stays)
	}
}

// unawareOfSplit names a machine whose status does not show each node of the other side, and no other, as diverged.
func (w *world) unawareOfSplit() string {
	list, why := w.nodes()
	for i, n := range list {
		for _, m := range n.Status().Nodes {
			if m.Diverged != (m.DC != w.conf.layout.datacenters[i]) {
				return fmt.Sprintf("machine %d says of %s: diverged %t", i+1, m.Address, m.Diverged)
			}
		}
	}
	return why
}

// keepsToItself requires that a machine has the table and the row of its own side, and not those of the other.
func (w *world) keepsToItself(i int, side string) {
	tables := w.runOn(i, consistency.One, "SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'check'")
	if !slices.Contains(tables.Rows, side) || slices.Contains(tables.Rows, opposite(side)) {
		w.fail("machine %d in %s has the tables %v: %v", i, side, tables.Rows, tables.Err)
	}
	rows := w.runOn(i, consistency.All, "SELECT id FROM check.local WHERE id IN (%d, %d)", sideKey(east), sideKey(west))
	if !slices.Equal(rows.Rows, []string{fmt.Sprint(sideKey(side))}) {
		w.fail("machine %d in %s has the rows %v: %v", i, side, rows.Rows, rows.Err)
	}
}

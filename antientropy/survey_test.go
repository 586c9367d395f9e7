package antientropy

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// With many empty tables, an urgent pass across a link takes seconds, and any pass reads each table a few times, not
// each of its ranges. A row that one replica lacks is still found.
func TestEmptyTablesAreComparedTogether(t *testing.T) {
	testscale.RequireCIOrRace(t)
	bubble(t, 3, func(t *testing.T, c *cluster) {
		const tables = 200
		c.net.SetDistance(address(0), address(2), 80*time.Millisecond)
		c.net.SetDistance(address(1), address(2), 80*time.Millisecond)
		c.more = tables
		c.setView(1000, members(3, vnodes.StateNormal), 0)
		for pass, d := range []time.Duration{c.nodes[0].repairer.Grace + 5*time.Second, target} {
			c.nodes[2].write(insert(pass, 1, 10, "only here"))
			for _, m := range c.nodes {
				if pass == 0 {
					m.repairer.Suspect(m.id)
				}
			}
			pages := c.pass(d)
			for i, m := range c.nodes {
				if oldest, never, ranges := m.ages(); never > 0 || oldest > d || ranges != 13*(tables+1) {
					t.Errorf("pass %d, node %d: %d of %d ranges never agreed, the oldest %v ago", pass, i, never, ranges, oldest)
				}
			}
			if sessions := int64(3 * 13 * tables); !c.same() || pages > sessions*int64(pass+1)/3 {
				t.Errorf("pass %d: equal %t after %d pages; a session for each range reads %d", pass, c.same(), pages, sessions)
			}
		}
	})
}

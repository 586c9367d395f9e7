package antientropy

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestAgeGrowsWhileAReplicaIsDown(t *testing.T) {
	testscale.RequireCIOrRace(t)
	bubble(t, 3, func(t *testing.T, c *cluster) {
		r := c.nodes[0].repairer
		c.setDead(2, true)
		time.Sleep(2 * target)
		if age := r.Age(); age != 2*target {
			t.Errorf("ranges that were never repaired have the age %s, want %s", age, 2*target)
		}
		if lag := r.Lag(); lag <= 0 || lag > target*8/10 {
			t.Errorf("the lag is %s, although every range has had its turn", lag)
		}
		c.setDead(2, false)
		time.Sleep(2 * target)
		if age := r.Age(); age <= 0 || age > target {
			t.Errorf("with all replicas up, the age is %s", age)
		}
		c.setDead(2, true)
		time.Sleep(2 * target)
		if age := r.Age(); age < 2*target || age > 3*target {
			t.Errorf("after two targets without a replica, the age is %s", age)
		}
	})
}

func TestLateRangesSkipTheirGaps(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		r := c.nodes[0].repairer
		time.Sleep(target)
		r.mu.Lock()
		for _, task := range r.mu.tasks {
			task.tried, task.record.Compared = time.Now().Add(-target), time.Time{}
		}
		r.mu.agenda.fill(r.mu.tasks, r.Self)
		r.mu.Unlock()
		time.Sleep(3 * idleWait)
		if lag := r.Lag(); lag > target/2 {
			t.Errorf("the lag is still %s", lag)
		}
	})
}

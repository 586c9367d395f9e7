package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// followBriefly gives check.t a log with a retention of a minute, and returns a consumer that has caught up.
func (s story) followBriefly() *consumer {
	s.play("ALTER TABLE check.t WITH cdc = {'enabled': true, 'ttl': 60, 'streams': 1}")
	c := &consumer{s: s, table: "check.t", position: "earliest"}
	c.mustCatchUp(1)
	return c
}

func TestRetentionCountsFromPublication(t *testing.T) {
	tell(t, 3, noHints, func(s story) {
		c := s.followBriefly()
		start := c.position
		s.kill(2)
		s.kill(3)
		time.Sleep(noticed)
		for p := range 10 {
			s.must(consistency.One, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 0)", p))
		}
		time.Sleep(3 * time.Minute)
		s.allOn()
		time.Sleep(30 * time.Second)
		c.mustCatchUp(1)
		c.wantEvents(10, 0)
		time.Sleep(2 * time.Minute)
		s.wantFeedStatus("check.t?to=now&from="+start, 410, "has expired")
	})
}

func TestAPositionExpiresOnlyWithAChange(t *testing.T) {
	tell(t, 3, noHints, func(s story) {
		c := s.followBriefly()
		for written := 1; written <= 2; written++ {
			time.Sleep(3 * time.Minute)
			s.play("INSERT INTO check.t (p, c, v) VALUES (1, 0, 0)")
			time.Sleep(30 * time.Second)
			c.mustCatchUp(1)
			c.wantEvents(written, 0)
		}
	})
}

func TestLostReplicasAreAGap(t *testing.T) {
	for replicas := 1; replicas <= 2; replicas++ {
		tellTopology(t, "dc1 dc1 dc1", 0, fmt.Sprint("'dc1': ", replicas), func(s topologyStory) {
			s.play("ALTER TABLE check.t ADD w int\nALTER TABLE check.t WITH cdc = true AND history = '1h'")
			c := &consumer{s: s.story, table: "check.t", position: "earliest"}
			c.mustCatchUp(1)
			for p := range 30 {
				s.play(fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (%d, 0, 0)", p))
			}
			time.Sleep(2 * time.Second)
			id, _ := memberAt(s.node(1), ip(3))
			s.kill(3)
			time.Sleep(aMove)
			s.ok(s.node(1).Remove(s.t.Context(), id))
			time.Sleep(2 * aMove)
			if replicas == 1 {
				s.wantFeedStatus("check.t?to=now&from="+c.position, 410, "has a gap")
				s.wantFeedStatus("check.t?to=now&from=earliest", 200, `"end":true`)
				c.position = "snapshot"
			}
			c.mustCatchUp(1)
			for p := range 30 {
				s.play(fmt.Sprintf("UPDATE check.t SET w = 1 WHERE p = %d AND c = 0", p))
			}
			time.Sleep(time.Second)
			c.mustCatchUp(2)
			c.wantCopy()
			c.wantPast(time.Now())
		})
	}
}

func TestAWriteThatItsBatchDeletesHasNoEvent(t *testing.T) {
	tell(t, 3, noHints, func(s story) {
		c := s.followBriefly()
		s.play("BEGIN BATCH DELETE FROM check.t WHERE p = 1; INSERT INTO check.t (p, c) VALUES (1, 1); APPLY BATCH")
		time.Sleep(time.Second)
		c.mustCatchUp(1)
		c.wantEvents(1, 0)
	})
}

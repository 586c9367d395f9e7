package sim

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/changes/undo"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// followBriefly gives check.t a log with a retention of a minute, and returns a consumer that has caught up.
func (s story) followBriefly() *consumer {
	s.play("ALTER TABLE check.t WITH cdc = {'enabled': true, 'ttl': 60, 'streams': 1}")
	c := &consumer{s: s, table: "check.t", position: "earliest"}
	c.mustCatchUp(1)
	return c
}

func TestRetentionCountsFromPublication(t *testing.T) {
	testscale.Require(t, testscale.CI)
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
	testscale.Require(t, testscale.CI)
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
	testscale.Require(t, testscale.CI)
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

func TestTheLastEventOfAnExpiredChangeIsNoGap(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, noHints, func(s story) {
		c := s.followBriefly()
		s.play("DELETE FROM check.t WHERE p = 1 AND c IN (0, 1)")
		time.Sleep(time.Second)
		c.mustCatchUp(1)
		c.wantEvents(2, 0)
		time.Sleep(3 * time.Minute)
		s.wantFeedStatus("check.t?to=now&from="+c.events[0].Position, 410, "has expired")
		s.wantFeedStatus("check.t?to=now&from="+c.events[1].Position, 200, `"end":true`)
	})
}

// Two of five nodes are a quorum of some ranges, and leave the other ranges and their streams complete.
func TestALostQuorumIsAGapInItsStreamsOnly(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "dc1 dc1 dc1 dc1 dc1", 0, "'dc1': 3", func(s topologyStory) {
		const streams = 64
		s.play(fmt.Sprintf("ALTER TABLE check.t WITH cdc = {'enabled': true, 'streams': %d}", streams))
		c := &consumer{s: s.story, table: "check.t", position: "earliest"}
		c.mustCatchUp(1)
		start := c.position
		s.fill(consistency.All, 50)
		time.Sleep(2 * time.Second)
		c.mustCatchUp(1)
		feed := func(stream int) (status, events int) {
			status, body := s.get(ip(1), fmt.Sprintf("/v1/changes/check.t?to=now&stream=%d&from=%s", stream, start))
			return status, strings.Count(body, `"op":`)
		}
		var before [streams]int
		for i := range streams {
			_, before[i] = feed(i)
		}
		fourth, _ := memberAt(s.node(1), ip(4))
		fifth, _ := memberAt(s.node(1), ip(5))
		s.kill(4)
		s.kill(5)
		time.Sleep(aMove)
		s.ok(s.node(1).Remove(s.t.Context(), fourth))
		s.ok(s.node(1).Remove(s.t.Context(), fifth))
		time.Sleep(2 * aMove)
		s.wantFeedStatus("check.t?to=now&from="+start, 410, "has a gap")
		complete := 0
		for i := range streams {
			switch status, events := feed(i); {
			case status == 200 && events == before[i]:
				complete++
			case status != 410:
				t.Errorf("stream %d has status %d, and %d of its %d events", i, status, events, before[i])
			}
		}
		if complete == 0 {
			t.Error("all streams report a gap")
		}
		s.wantFeedStatus("check.t?to=now&from=earliest", 200, `"end":true`)
	})
}

func TestANameThatAnotherTableHasTakenIsAnError(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, noHints, func(s story) {
		s.play(`
			CREATE TABLE check.a (p int PRIMARY KEY) WITH history = '1h'
			CREATE TABLE check.b (p int PRIMARY KEY) WITH history = '1h'`)
		table, _ := s.machines[0].alive().running().MetadataState().Catalog.Table("check", "a")
		begun := time.Now()
		time.Sleep(time.Second)
		s.play(`
			INSERT INTO check.a (p) VALUES (1)
			INSERT INTO check.b (p) VALUES (2)
			SQL: ALTER TABLE "check".a RENAME TO old
			SQL: ALTER TABLE "check".b RENAME TO a`)
		time.Sleep(time.Second)
		renamed := time.Now()
		time.Sleep(time.Second)
		s.play("INSERT INTO check.a (p) VALUES (3)")
		time.Sleep(time.Second)
		s.play("SELECT p FROM check.a_scylla_cdc_log WHERE " + cdcWindow(begun, time.Now()) + " !! was the name of another table")
		s.play("SELECT p FROM check.a_scylla_cdc_log WHERE " + cdcWindow(renamed, time.Now()) + " => 3")
		s.play("SELECT p FROM check.old_scylla_cdc_log WHERE " + cdcWindow(begun, time.Now()) + " => 1")
		request := undo.UndoRequest{From: begun.Add(time.Millisecond).Format(time.RFC3339Nano), TableID: hex.EncodeToString(table.ID[:])}
		s.wantUndoError("check.a", request, "the name of another table now")
		s.wantUndo("check.old", request, "delete {p:1} {}")
		for range 4 { // The table forgets that its name was a.
			s.play(`SQL: ALTER TABLE "check".old RENAME TO older
				SQL: ALTER TABLE "check".older RENAME TO old`)
		}
		s.play("SELECT p FROM check.a_scylla_cdc_log WHERE " + cdcWindow(begun, time.Now()) + " !! was the name of another table")
		s.play("SELECT p FROM check.a_scylla_cdc_log WHERE " + cdcWindow(renamed, time.Now()) + " => 3")
	})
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

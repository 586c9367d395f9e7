package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// requestsDuring counts the requests with some verbs that each node gets during an event.
func (s story) requestsDuring(event func(), verbs ...rpc.Verb) map[string]int {
	counts := map[string]int{}
	follow := func(f func(simnet.Delivery)) {
		time.Sleep(100 * time.Millisecond) // for the messages that nobody waits for
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.follow = f
	}
	follow(func(d simnet.Delivery) {
		if slices.Contains(verbs, d.Verb) && !d.Response {
			counts[d.To]++
		}
	})
	event()
	follow(nil)
	return counts
}

func TestRequestsByKeyInvolveFewNodes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, strings.Repeat("east ", 9), 0, "'east': 3", func(s topologyStory) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.a (id int PRIMARY KEY, n int, name text UNIQUE)
			SQL: CREATE TABLE pg.b (id serial PRIMARY KEY, a int REFERENCES pg.a (id))
			SQL: INSERT INTO pg.a VALUES (1, 0, 'one'), (2, 0, 'two'), (3, 0, 'three'), (4, 0, 'four')`)
		s.statementsWithoutSnapshots()
		s.contendedReads()
		s.sharedSnapshots()
		s.play(`CREATE TABLE pg.cycle_rows (p int, id int, PRIMARY KEY (p, id))
			SQL: INSERT INTO pg.cycle_rows VALUES (0, 1), (0, 2), (0, 3)`)
		time.Sleep(10 * time.Second) // until locks no longer go to former replicas
		s.chasedDeadlock("SELECT id FROM pg.cycle_rows WHERE p = 0 AND id = %d FOR UPDATE", 1)
		s.chasedDeadlock("SELECT id FROM pg.a WHERE id = %d FOR UPDATE", 3)
	})
}

func (s story) statementsWithoutSnapshots() {
	for line := range strings.Lines(`SQL: SELECT id FROM pg.a WHERE name = 'two' => 2
		SQL: SELECT id FROM pg.a WHERE name = 'none' =>
		SQL: UPDATE pg.a SET name = 'drei' WHERE name = 'three'
		SQL: SELECT id FROM pg.a WHERE name = 'three' =>
		SQL: SELECT count(*) FROM pg.a WHERE name IN ('three', 'drei', 'one') => 2
		SQL: INSERT INTO pg.b (a) VALUES (1)
		SQL: SELECT name FROM pg.b JOIN pg.a ON a.id = b.a WHERE b.id = 1 => one
		SQL: INSERT INTO pg.a VALUES (9, 0, 'four') ON CONFLICT (name) DO UPDATE SET n = 1
		SQL: DELETE FROM pg.a WHERE id = 4
		SQL: SELECT id FROM pg.a WHERE name = 'four' =>
		BEGIN{ UPDATE pg.a SET n += 1 WHERE id = 1; UPDATE pg.a SET n -= 1 WHERE id = 2; }COMMIT`) {
		if asked := s.requestsDuring(func() { s.play(line) }, rpc.VerbSnapshot, rpc.VerbOpenWrites); len(asked) > 0 {
			s.t.Errorf("%s: takes a snapshot on %d nodes", strings.TrimSpace(line), len(asked))
		}
	}
	// A row that was found by a unique value may be overwritten, and the transaction finds its own new value.
	c := s.begin(0, "read committed")
	defer c.close()
	c.want("SELECT n FROM pg.a WHERE name = 'drei'", "0")
	s.play("SQL: UPDATE pg.a SET n = 1 WHERE id = 3")
	c.want("UPDATE pg.a SET n = 5, name = 'tres' WHERE id = 3 RETURNING n", "5")
	c.want("SELECT n FROM pg.a WHERE name = 'tres'", "5")
	c.want("COMMIT", "")
}

// contendedReads sums two rows during transfers between them.
func (s story) contendedReads() {
	var clients sync.WaitGroup
	asked := s.requestsDuring(func() {
		clients.Go(func() {
			for range 20 {
				s.commit(1, "read committed", "UPDATE pg.a SET n = n + 1 WHERE id = 1", "UPDATE pg.a SET n = n - 1 WHERE id = 2")
			}
		})
		for range 40 {
			s.play("SQL: SELECT sum(n) FROM pg.a WHERE id IN (1, 2) => 0")
		}
		clients.Wait()
	}, rpc.VerbSnapshot)
	if len(asked) == 0 || len(asked) > 6 {
		s.t.Errorf("reads of two contended rows take snapshots on %d nodes", len(asked))
	}
	s.play("SQL: SELECT sum(id) FROM pg.a WHERE id IN (" + numbersBelow(20) + ") => 6") // too many to read twice
}

func (s story) sharedSnapshots() {
	const sessions, stepsOfTwo = 20, 8
	var clients sync.WaitGroup
	asked := s.requestsDuring(func() {
		for range sessions {
			clients.Go(func() { s.commit(0, "repeatable read", "SELECT n FROM pg.a WHERE id = 1") })
		}
		clients.Wait()
	}, rpc.VerbSnapshot)
	if most := slices.Max(slices.Collect(maps.Values(asked))); most > stepsOfTwo {
		s.t.Errorf("%d transactions at once send a node %d requests for snapshots", sessions, most)
	}
}

// chasedDeadlock has three sessions on three nodes wait for each other's rows. Each partition has three keepers.
func (s story) chasedDeadlock(lock string, partitions int) {
	var clients sync.WaitGroup
	failures := make([]error, 3)
	asked := s.requestsDuring(func() {
		for i := range failures {
			c := s.begin(i, "read committed")
			c.want(fmt.Sprintf(lock, i+1), fmt.Sprint(i+1))
			clients.Go(func() {
				defer c.close()
				time.Sleep(time.Second)
				ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
				defer cancel()
				_, failures[i] = c.runIn(ctx, fmt.Sprintf(lock, (i+1)%3+1))
			})
		}
		clients.Wait()
	}, rpc.VerbLocks)
	failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil })
	if len(failures) != 1 || !strings.Contains(failures[0].Error(), "deadlock") || len(asked) > 3+3*partitions {
		s.t.Errorf("a deadlock involves %d nodes, and ends with %v", len(asked), failures)
	}
}

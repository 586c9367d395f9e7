package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const createAccounts = "CREATE TABLE check.accounts (id int PRIMARY KEY, n int) WITH transactional_mode = 'mixed_reads'"

// loseCommitsTo has a machine miss the third step of the next transaction, which is the commit.
func (s story) loseCommitsTo(machine int) {
	answers := 0
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.follow = func(d simnet.Delivery) {
		if d.Verb != rpc.VerbBundle || !d.Response || !strings.HasPrefix(d.From, ip(machine)) {
			return
		}
		if answers++; answers == 2 {
			s.net.Deafen(ip(machine), rpc.VerbBundle)
		}
	}
}

func (s story) endLosses() {
	s.mu.Lock()
	s.mu.follow = nil
	s.mu.Unlock()
	s.net.HealAll()
}

// The only replica of datacenter b misses the commit of each first statement.
func TestWriteFindsTheRowsOfAnotherDatacenter(t *testing.T) {
	const insert = "INSERT INTO check.accounts (id, n) VALUES (#, #)"
	tellTopology(t, "a a b", 0, "'a': 2, 'b': 1", func(s topologyStory) {
		s.play(createAccounts)
		run := func(node int, text string) history.Result {
			statement := &history.Statement{CQL: chooseSQL + text, Level: consistency.LocalQuorum}
			return s.clients()[node].Run(s.t.Context(), statement)
		}
		for id, c := range []struct{ before, missed, then, want string }{
			{"", insert, "DELETE FROM check.accounts WHERE id = # RETURNING n", "#"},
			{"", insert, "DELETE FROM check.accounts WHERE n = # RETURNING n", "#"},
			{"", insert, "UPDATE check.accounts SET n = n + 100 WHERE id = # RETURNING id", "#"},
			{
				"INSERT INTO check.accounts (id, n) VALUES (99, 99)", insert,
				"DELETE FROM check.accounts WHERE id IN (#, 99) RETURNING 1", "1 1",
			},
			{
				insert, "UPDATE check.accounts SET n = -1 WHERE id = #",
				"DELETE FROM check.accounts WHERE id = # AND n = -1 RETURNING n", "-1",
			},
			{
				insert, "UPDATE check.accounts SET n = -1 WHERE id = #",
				"DELETE FROM check.accounts WHERE id IN (2, #) AND n < 0 RETURNING n", "-1",
			},
			{
				insert, "DELETE FROM check.accounts WHERE id = #",
				insert + ", (#, 0) ON CONFLICT DO NOTHING RETURNING id", "#",
			},
		} {
			with := strings.NewReplacer("#", fmt.Sprint(id)).Replace
			if c.before != "" {
				s.must(consistency.All, with(c.before))
			}
			s.net.Deafen(ip(3), rpc.VerbPaxosCommit)
			s.ok(run(0, with(c.missed)).Err)
			time.Sleep(50 * time.Millisecond)
			s.net.HealAll()
			if r := run(2, with(c.then)); r.Err != nil || strings.Join(r.Rows, " ") != with(c.want) {
				t.Errorf("%s: got %v, %v; want %s", with(c.then), r.Rows, r.Err, with(c.want))
			}
		}
	})
}

// Only the coordinator's own replica accepts a write.
func TestWriteThatTimedOutDoesNotLieInWait(t *testing.T) {
	const add = chooseSQL + "UPDATE check.accounts SET n = n + 1 WHERE id = 1 RETURNING n"
	const read = "SELECT n + 1 FROM check.accounts WHERE id = 1"
	tell(t, 3, 1<<20, func(s story) {
		s.play(createAccounts + "\nINSERT INTO check.accounts (id, n) VALUES (1, 0)")
		for _, find := range []func() history.Result{
			func() history.Result { return s.via(1, beginSQL+read) },
			func() history.Result { time.Sleep(10 * time.Second); return s.via(1, read) },
		} {
			s.net.Deafen(ip(2), rpc.VerbPaxosAccept)
			s.net.Deafen(ip(3), rpc.VerbPaxosAccept)
			if r := s.via(0, add); r.Outcome != history.Unknown {
				s.t.Fatalf("the write ended with %v, %v", r.Outcome, r.Err)
			}
			s.net.HealAll()
			seen := find()
			if seen.Err != nil { // the SERIALIZABLE read has finished the write, and conflicts with it
				seen = find()
			}
			if next := s.via(0, add); seen.Err != nil || !slices.Equal(next.Rows, seen.Rows) {
				t.Errorf("a read promised %v, %v, and the next write made %v, %v", seen.Rows, seen.Err, next.Rows, next.Err)
			}
		}
	})
}

func TestExpiryIsAsOfTheSnapshotUntilAWrite(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(createAccounts)
		for _, read := range []string{"SELECT * FROM check.accounts WHERE id = 1", "SELECT * FROM check.accounts"} {
			twice := "INSERT INTO check.accounts (id, n) VALUES (1, 1) USING TTL 4\n" + beginSQL + read + "; SELECT pg_sleep(5); " + read
			s.play(twice + " => 1|1\n" + twice + "; INSERT INTO check.accounts (id, n) VALUES (2, 2) !! could not serialize access")
		}
	})
}

func TestLargeStatementsInOnePartition(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.users (tenant int, id int, email text UNIQUE, PRIMARY KEY (tenant, id))
			SQL: INSERT INTO pg.users (tenant, id, email) SELECT 1, i, 'User' || i FROM generate_series(1, 350) AS i`)
		const retries = "transactions_retries_total"
		before := s.metric(1, retries)
		s.play("SQL: UPDATE pg.users SET email = lower(email) WHERE tenant = 1 => 350")
		if n := s.metric(1, retries) - before; n > 10 {
			t.Errorf("the only client's UPDATE ran %d transactions again", n)
		}
		s.play(`CREATE TABLE pg.readings (sensor int, at int, PRIMARY KEY (sensor, at))
			SQL: INSERT INTO pg.readings (sensor, at) SELECT 1, i FROM generate_series(1, 66000) AS i => 66000`)
	})
}

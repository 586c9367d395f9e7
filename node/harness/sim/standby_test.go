package sim

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// These stories have no hints and no repair, so only the merges of vnodes/DATACENTERS.md bring rows across.

// aReturn is long enough for a datacenter to prove steady, and to merge a few rows.
const aReturn = 100 * time.Second

// tellStandby is tellTopology without hints.
func tellStandby(t *testing.T, datacenters string, later int, replication string, events func(topologyStory)) {
	tellTopology(t, datacenters, later, replication, func(s topologyStory) {
		for i := 1; i <= len(s.machines)-later; i++ {
			s.start(i, func(c *config.Config) { c.MaxHintsSizePerHost = 1 })
		}
		events(s)
	})
}

// sever cuts or heals the links between some machines and all others.
func (s topologyStory) sever(cut bool, machines ...int) {
	for _, a := range machines {
		for b := 1; b <= len(s.machines); b++ {
			if inside := slices.Contains(machines, b); !inside && cut {
				s.net.Cut(ip(a), ip(b))
				s.net.Cut(ip(b), ip(a))
			} else if !inside {
				s.net.Heal(ip(a), ip(b))
				s.net.Heal(ip(b), ip(a))
			}
		}
	}
}

func (s topologyStory) on(i int, level consistency.Level, format string, args ...any) history.Result {
	return (&client{m: s.machines[i-1]}).Run(s.t.Context(), &history.Statement{CQL: fmt.Sprintf(format, args...), Level: level})
}

// wantOn checks the rows of a query through a machine.
func (s topologyStory) wantOn(i int, level consistency.Level, cql, want string) {
	s.t.Helper()
	if r := s.on(i, level, "%s", cql); r.Err != nil || strings.Join(r.Rows, ", ") != want {
		s.t.Errorf("%s at %s through machine %d: %q, %v; want %q", cql, level, i, r.Rows, r.Err, want)
	}
}

// wantMetadata checks the datacenters that a machine sees as not active, and that no range moves unless one is paused.
func (s topologyStory) wantMetadata(i int, want string) {
	s.t.Helper()
	st, got := s.node(i).MetadataState(), ""
	for _, d := range st.Datacenters {
		got += d.Name + " " + map[bool]string{false: d.Status.String(), true: "paused"}[d.Paused]
	}
	if got != want || st.Moving() != st.Datacenters.AnyPaused() {
		s.t.Fatalf("machine %d sees %q, want %q; ranges move: %t", i, got, want, st.Moving())
	}
}

// failOverTo cuts some machines off, and gives the command on another.
func (s topologyStory) failOverTo(via int, from string, lost ...int) {
	s.t.Helper()
	s.sever(true, lost...)
	time.Sleep(noticed)
	transport := &http.Transport{DialContext: s.ports.dial}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, "http://"+ip(via)+":8181/v1/failover?from="+from, nil)
	s.ok(err)
	response, err := transport.RoundTrip(request)
	s.ok(err)
	body, err := io.ReadAll(response.Body)
	if s.ok(errors.Join(err, response.Body.Close())); response.StatusCode != http.StatusOK {
		s.t.Fatalf("the failover from %s: %s", from, body)
	}
}

func TestTransactionsThroughFailoversAndReturns(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellStandby(t, "east east east west west west", 0, "'east': 3, 'west': 3", func(s topologyStory) {
		s.play(createAccounts + `
			CREATE TABLE check.memory (k int PRIMARY KEY) WITH memory = true
			INSERT INTO check.accounts (id, n) VALUES (0, 0)`)
		var clients sync.WaitGroup
		acknowledged, unknown, stop := make([]int, 7), make([]int, 7), make(chan struct{})
		for _, i := range []int{1, 4} {
			s.ok(s.on(i, consistency.Quorum, "INSERT INTO check.accounts (id, n) VALUES (%d, 0)", i).Err)
			clients.Go(func() { acknowledged[i], unknown[i] = s.transfer(i, stop) })
		}
		for round, side := range []struct {
			from string
			via  int
			lost []int
		}{{"west", 1, []int{4, 5, 6}}, {"east", 4, []int{1, 2, 3}}} {
			s.sever(true, side.via+1, side.via+2) // so that one survivor alone has these writes
			s.ok(s.on(side.via, consistency.Quorum, "INSERT INTO check.t (p, c) VALUES (%d, 0) IF NOT EXISTS", round).Err)
			s.ok(s.on(side.via, consistency.Quorum, "INSERT INTO check.memory (k) VALUES (%d)", round).Err)
			s.sever(false, side.via+1, side.via+2)
			s.failOverTo(side.via, side.from, side.lost...)
			s.machines[side.via].crash(disk.Cut{Keep: 100}) // in the middle of the merge
			s.start(side.via+1, s.settings[side.via+1])
			s.wantMetadata(side.via, side.from+" standby")
			s.wantHeld(side.via+1, 3*round+1)
			s.wantHeld(side.via+2, 3*round+1)
			s.wantOn(side.via+2, consistency.One, "SELECT count(*) FROM check.memory", fmt.Sprint(round+1))
			s.ok(s.on(side.via, consistency.Quorum, "INSERT INTO check.t (p, c) VALUES (%d, 1) IF NOT EXISTS", round).Err)
			s.ok(s.on(side.lost[0], consistency.LocalQuorum, "INSERT INTO check.t (p, c) VALUES (%d, 2)", round).Err)
			s.sever(false, side.lost...)
			time.Sleep(aReturn)
			s.wantMetadata(side.lost[0], "")
			for i := 1; i <= 6; i++ {
				s.wantHeld(i, 3*round+3)
			}
		}
		close(stop)
		clients.Wait()
		s.wantOn(1, consistency.Quorum, "SELECT sum(n) FROM check.accounts", "0")
		for _, i := range []int{1, 4} {
			r, n := s.on(i, consistency.Serial, "SELECT n FROM check.accounts WHERE id = %d", i), 0
			s.ok(r.Err)
			if _, err := fmt.Sscan(r.Rows[0], &n); err != nil || n < acknowledged[i] || n > acknowledged[i]+unknown[i] || n < 20 {
				s.t.Errorf("account %d has %d after %d transfers and %d timeouts", i, n, acknowledged[i], unknown[i])
			}
		}
	})
}

// transfer moves units from account 0 to a machine's own account, through that machine, until stop is closed.
func (s topologyStory) transfer(i int, stop <-chan struct{}) (acknowledged, unknown int) {
	for {
		select {
		case <-stop:
			return acknowledged, unknown
		case <-time.After(time.Second + time.Duration(i)*time.Millisecond):
		}
		r := s.on(i, consistency.Quorum, "BEGIN TRANSACTION UPDATE check.accounts SET n -= 1 WHERE id = 0; "+
			"UPDATE check.accounts SET n += 1 WHERE id = %d; COMMIT TRANSACTION", i)
		if r.Err == nil {
			acknowledged++
		} else if !strings.Contains(r.Err.Error(), "Cannot achieve") {
			unknown++
		}
	}
}

func TestADatacenterThatIsBeingAddedStopsNothing(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellStandby(t, "east east east west west", 0, "'east': 2", func(s topologyStory) {
		add := func(p int) {
			s.sever(true, 4, 5)
			s.ok(s.alter("'east': 2, 'west': 2"))
			time.Sleep(aMove)
			s.wantMetadata(1, "west paused")
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.t (p, c) VALUES (%d, 0) IF NOT EXISTS", p))
		}
		add(1)
		s.ok(s.alter("'east': 2"))
		time.Sleep(aMove)
		s.wantMetadata(1, "")
		add(2)
		s.sever(false, 4, 5)
		time.Sleep(aReturn)
		s.wantMetadata(4, "")
		s.wantHeld(4, 2)
		s.wantHeld(5, 2)
	})
}

// The survivors add a node, and drop the replicas of the datacenter on standby, which has local writes.
func TestMovesGoOnWithoutADatacenterOnStandby(t *testing.T) {
	tellStandby(t, "east east west west east", 1, "'east': 2, 'west': 2", func(s topologyStory) {
		s.play("CREATE TABLE check.lookup (k int PRIMARY KEY) WITH replicated = 'everywhere'\nINSERT INTO check.lookup (k) VALUES (1)")
		s.fill(consistency.Quorum, 10)
		s.failOverTo(1, "west", 3, 4)
		s.ok(s.on(3, consistency.LocalQuorum, "INSERT INTO check.t (p, c) VALUES (-1, 0)").Err)
		s.start(5, nil)
		s.wantMetadata(5, "west standby")
		s.wantOn(5, consistency.LocalOne, "SELECT k FROM check.lookup", "1")
		s.ok(s.alter("'east': 3"))
		time.Sleep(aMove)
		s.wantMetadata(1, "west standby")
		s.wantHeld(5, 20)
		s.sever(false, 3, 4)
		time.Sleep(aReturn)
		s.wantMetadata(3, "")
		s.wantHeld(5, 21)
		s.wantHeld(3, 0)
	})
}

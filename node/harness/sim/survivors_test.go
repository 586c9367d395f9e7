package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// standbyStory has machines 1 and 2 in east, 3 and 4 in west, and 5 without data in a third datacenter.
type standbyStory struct{ topologyStory }

func tellSurvivors(t *testing.T, events func(standbyStory)) {
	tellTopology(t, "east east west west third", 1, "'east': 2, 'west': 2", func(s topologyStory) {
		s.start(5, func(c *config.Config) { c.NumTokens, c.Weight = 0, "0" })
		events(standbyStory{s})
	})
}

func (s standbyStory) cutWest() {
	s.net.Partition([]string{ip(1), ip(2), ip(5)}, []string{ip(3), ip(4)})
	time.Sleep(noticed)
}

func (s standbyStory) leaveWest() {
	s.t.Helper()
	s.cutWest()
	if status, body := s.sendTo(1, http.MethodPost, "/v1/failover?from=west"); status != http.StatusOK {
		s.t.Fatalf("the failover: %d %s", status, body)
	}
	s.awaitWest(vnodes.Standby)
}

func (s standbyStory) rejoinWest() {
	s.t.Helper()
	s.net.HealAll()
	s.awaitWest(vnodes.Active)
	time.Sleep(time.Minute) // for hints, and for the work that waited
}

func (s standbyStory) awaitWest(want vnodes.Status) {
	s.t.Helper()
	s.await(5*time.Minute, "the status of west", func() string {
		if got := s.node(1).MetadataState().Ring.Status("west"); got != want {
			return fmt.Sprintf("it is %s, not %s", got, want)
		}
		return ""
	})
}

// inWest writes through a node of west, whatever that has heard of the others.
func (s standbyStory) inWest(cql string) {
	s.t.Helper()
	s.wantThrough(3, consistency.LocalQuorum, cql)
}

// eastPlays is play for statements that succeed, through machine 1. Each has a warning with the text after "??", or none.
func (s standbyStory) eastPlays(script string) {
	s.t.Helper()
	for line := range strings.Lines(script) {
		line, refusal, refused := strings.Cut(strings.TrimSpace(line), " !! ")
		statement, warning, warned := strings.Cut(line, " ?? ")
		if statement == "" {
			continue
		}
		session, params := &query.Session{Settings: &settings.Session{}}, &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
		statement, isSQL := strings.CutPrefix(statement, "SQL: ")
		if isSQL {
			session.Language = query.LanguageSQL
		}
		res, err := s.node(1).Engine().Query(s.t.Context(), session, statement, params)
		if refused != (err != nil) || refused && !strings.Contains(err.Error(), refusal) {
			s.t.Errorf("%s: error %v, want %q", statement, err, refusal)
		} else if !refused && (warned != (len(res.Warnings) > 0) || !strings.Contains(fmt.Sprint(res.Warnings), warning)) {
			s.t.Errorf("%s: warnings %q, want %q", statement, res.Warnings, warning)
		}
	}
}

func (s standbyStory) table(name string) *schema.Table {
	t, _ := s.node(1).MetadataState().Catalog.Table("check", name)
	return t
}

func (s standbyStory) getJSON(path string, into any) {
	s.t.Helper()
	status, body := s.get(ip(1), path)
	if err := json.Unmarshal([]byte(body), into); err != nil || status != http.StatusOK {
		s.t.Fatalf("%s: %d %s: %v", path, status, body, err)
	}
}

// wantFindings checks which of some checks of nodedb doctor find something. The others must find no fault.
func (s standbyStory) wantFindings(want ...string) {
	s.t.Helper()
	var d doctor.Diagnosis
	s.getJSON("/v1/doctor", &d)
	var got []string
	for _, f := range d.Findings {
		if f.Severity == doctor.Fault || slices.Contains([]string{"datacenter", "link", "table-waits", "provisional-index"}, f.Check) {
			got = append(got, f.Check)
		}
	}
	if slices.Sort(got); !slices.Equal(slices.Compact(got), want) {
		s.t.Errorf("doctor finds %q, want %q", got, want)
	}
}

func TestAnIndexBuiltDuringStandbyGetsLateRows(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.eastPlays("INSERT INTO check.t (p, c, v) VALUES (1, 0, 7)")
		s.leaveWest()
		s.eastPlays(`CREATE INDEX by_v ON check.t (v) USING 'global'
			CREATE MATERIALIZED VIEW check.m AS SELECT * FROM check.t WHERE v IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (v, p, c)`)
		if s.isBuilding(0) || !s.table("t").Provisional {
			t.Error("the index is not provisionally ready")
		}
		s.inWest("INSERT INTO check.t (p, c, v) VALUES (2, 0, 7)")
		time.Sleep(5 * time.Second)
		s.wantThrough(1, consistency.Quorum, "SELECT p FROM check.t WHERE v = 7", "1")
		s.wantThrough(1, consistency.Quorum, "SELECT status FROM system_distributed.view_build_status", "SUCCESS", "SUCCESS", "SUCCESS")
		s.rejoinWest()
		s.play("SELECT p FROM check.t WHERE v = 7 => 1, 2\nSELECT p FROM check.m WHERE v = 7 => 1, 2")
		if s.table("t").Provisional {
			t.Error("the index is still provisional")
		}
		s.wantFindings()
	})
}

// West gives a row the value again whose entry east sees as stale.
func TestNoEntryIsSweptDuringStandby(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellSurvivors(t, func(s standbyStory) {
		s.eastPlays(`CREATE INDEX by_v ON check.t (v) USING 'global'
			INSERT INTO check.t (p, c, v) VALUES (1, 0, 7)
			INSERT INTO check.t (p, c, v) VALUES (1, 0, 8)`)
		s.leaveWest()
		s.inWest("INSERT INTO check.t (p, c, v) VALUES (1, 0, 7)")
		time.Sleep(2 * time.Minute)
		s.sendTo(1, http.MethodPost, "/v1/repair/check/by_v")
		s.rejoinWest()
		s.play("SELECT p FROM check.t WHERE v = 7 => 1")
	})
}

func TestSchemaChangesDuringStandby(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellSurvivors(t, func(s standbyStory) {
		s.play(`
			CREATE TABLE check.u (k int PRIMARY KEY, v int) WITH transactional_mode = 'mixed_reads'
			CREATE TABLE check.plain (k int PRIMARY KEY, v int)
			CREATE TABLE check.emptied (k int PRIMARY KEY)
			CREATE TABLE check.dropped (k int PRIMARY KEY)
			SQL: CREATE TABLE check.keyless (k int)
			INSERT INTO check.u (k, v) VALUES (1, 1)`)
		s.leaveWest()
		const waits = "datacenter west is on standby"
		s.eastPlays(`
			CREATE UNIQUE INDEX u_v ON check.u (v)
			INSERT INTO check.u (k, v) VALUES (2, 1) !! u_v
			ALTER TABLE check.u WITH cdc = true AND history = '1h'
			SQL: ALTER TABLE check.u ALTER v SET NOT NULL
			SQL: ALTER TABLE check.plain ALTER v SET NOT NULL ?? ` + waits + `
			ALTER TABLE check.plain WITH transactional_mode = 'mixed_reads' ?? ` + waits + `
			CREATE UNIQUE INDEX plain_v ON check.plain (v) !! ` + waits + `
			ALTER TABLE check.t WITH cdc = true ?? ` + waits + `
			SQL: ALTER TABLE check.keyless ADD PRIMARY KEY (k) !! ` + waits + `
			TRUNCATE check.emptied ?? Datacenter west is on standby
			DROP TABLE check.dropped ?? Datacenter west is on standby
			CREATE TABLE check.dropped (k int PRIMARY KEY)
			CREATE ROLE late`)
		for _, table := range []string{"emptied", "dropped", "keyless"} {
			s.inWest("INSERT INTO check." + table + " (k) VALUES (1)")
		}
		s.inWest("INSERT INTO check.plain (k, v) VALUES (1, 1)")
		s.wantFindings("datacenter", "table-waits")
		s.rejoinWest()
		s.play(`
			BEGIN{SELECT v FROM check.plain WHERE k = 1;}COMMIT => 1
			SELECT k FROM check.emptied =>
			SELECT k FROM check.dropped =>
			SELECT k FROM check.keyless => 1
			INSERT INTO check.u (k, v) VALUES (2, 1) !! u_v`)
		if s.table("t").Log.Starting || s.table("u").Provisional {
			t.Error("the work that waited for west has not ended")
		}
		s.wantFindings()
	})
}

func TestAFeedGoesOnDuringStandbyAndGetsLateWrites(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.play("ALTER TABLE check.t ADD w int")
		c := s.follow()
		s.leaveWest()
		s.inWest("INSERT INTO check.t (p, c, v) VALUES (1, 0, 1)")
		s.eastPlays("INSERT INTO check.t (p, c, v) VALUES (2, 0, 2)")
		time.Sleep(2 * time.Second)
		c.mustCatchUp(1)
		c.wantEvents(1, 0)
		s.rejoinWest()
		c.mustCatchUp(1)
		c.wantEvents(2, 1)
		c.wantPast(time.Now().Add(-time.Second))
	})
}

func TestBackupAndRestoreDuringStandby(t *testing.T) {
	testscale.Require(t, testscale.CI)
	destination := t.TempDir()
	tellSurvivors(t, func(s standbyStory) {
		s.play("INSERT INTO check.t (p, c, v) VALUES (1, 0, 1)\nCREATE TABLE check.n (k int PRIMARY KEY, n counter)")
		s.leaveWest()
		const lacks = `"without_datacenters"`
		if out := s.mustOperate("backup", destination); !strings.Contains(out, lacks) || !strings.Contains(out, "on standby") {
			t.Errorf("the backup reports %s", out)
		}
		s.eastPlays("DROP TABLE check.t ?? standby")
		if _, err := s.operate("restore", "--merge", destination); err == nil || !strings.Contains(err.Error(), "west is on standby") {
			t.Errorf("the restore of counters: %v", err)
		}
		if out := s.mustOperate("restore", destination, "check.t"); !strings.Contains(out, "had reached only west") {
			t.Errorf("the restore reports %s", out)
		}
		s.rejoinWest()
		s.wantThrough(3, consistency.LocalQuorum, "SELECT v FROM check.t", "1")
		if out := s.mustOperate("backup", destination); strings.Contains(out, lacks) {
			t.Errorf("the backup after the return reports %s", out)
		}
	})
}

func TestAFailoverDuringABackup(t *testing.T) {
	destination := t.TempDir()
	tellSurvivors(t, func(s standbyStory) {
		s.fill(consistency.All, 50)
		var backup sync.WaitGroup
		backup.Go(func() {
			if out, err := s.operate("backup", "--throttle", "4KiB", destination); err != nil || !strings.Contains(out, "an attempt that included it") {
				t.Errorf("the backup reports %s: %v", out, err)
			}
		})
		time.Sleep(time.Second)
		s.sendTo(1, http.MethodPost, "/v1/failover?from=west")
		s.machines[2].crash(disk.Cut{Keep: 100})
		s.machines[3].crash(disk.Cut{Keep: 100})
		backup.Wait()
	})
}

func TestADatacenterWithoutDataGetsNoReplicas(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.play("CREATE KEYSPACE every WITH replication = {'class': 'NetworkTopologyStrategy', 'replication_factor': 2}\nCREATE SCHEMA pg")
		for _, name := range []string{"every", "pg"} {
			if got := s.node(1).MetadataState().Catalog.Keyspaces[name].Replication.Datacenters; fmt.Sprint(got) != "map[east:2 west:2]" {
				t.Errorf("%s has the factors %v", name, got)
			}
		}
	})
}

// Two of the three nodes that are left are a majority against the third, though they are none of all five.
func TestSurvivorsJudgeClocksAndReadinessAmongThemselves(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.leaveWest()
		s.bootWithClock(time.Hour, 2)
		s.wantClockRefused(2, "INSERT INTO check.t (p, c, v) VALUES (1, 0, 1)")
		s.kill(1)
		s.wantReadiness(5, http.StatusOK)
	})
}

func TestStatusDelayAndLagAreReported(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.leaveWest()
		s.eastPlays("INSERT INTO check.t (p, c, v) VALUES (2, 0, 1)")
		time.Sleep(time.Minute)
		var status api.Status
		s.getJSON("/v1/ring", &status)
		east, west := status.Datacenters[0], status.Datacenters[2]
		if west.Status != "standby" || east.Links[1].LagSeconds < 55 || east.Links[0].RoundTripSeconds == 0 || len(status.BrokenLinks) > 0 {
			t.Errorf("%+v", status.Network)
		}
		if got := s.metric(1, `datacenter_lag_seconds{datacenter="west"}`); got < 55 {
			t.Errorf("the metric has a lag of %d s", got)
		}
	})
}

func TestAMemoryTableIsRefilledDuringStandby(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.play("CREATE TABLE check.m (k int PRIMARY KEY) WITH memory = true")
		s.must(consistency.All, "INSERT INTO check.m (k) VALUES (1)")
		s.leaveWest()
		s.start(2, nil)
		s.wantThrough(2, consistency.Quorum, "SELECT k FROM check.m", "1")
	})
}

func TestSpansAreSplitDuringStandby(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.play("CREATE TABLE check.o (k int PRIMARY KEY) WITH ordered = true")
		s.leaveWest()
		s.inWest("INSERT INTO check.o (k) VALUES (9)")
		s.play("ALTER TABLE check.o SPLIT AT VALUES (5)\nINSERT INTO check.o (k) VALUES (1)")
		time.Sleep(aMove)
		if catalog := s.node(1).MetadataState().Catalog; catalog.SpansMoving() || len(s.spansOf("o")) != 2 {
			t.Errorf("the spans are %v", s.spansOf("o"))
		}
		s.rejoinWest()
		s.play("SELECT k FROM check.o => 1, 9")
	})
}

func TestWorkThatWaitsForStandbyEndsWhenItsNodesAreRemoved(t *testing.T) {
	tellSurvivors(t, func(s standbyStory) {
		s.machines[2].crash(disk.Cut{Keep: 100})
		s.machines[3].crash(disk.Cut{Keep: 100})
		s.leaveWest()
		s.eastPlays("ALTER TABLE check.t WITH transactional_mode = 'mixed_reads' ?? west is on standby")
		for _, i := range []int{3, 4} {
			id, _ := memberAt(s.node(1), ip(i))
			s.ok(s.node(1).Remove(s.t.Context(), id))
		}
		time.Sleep(time.Minute)
		s.ok(s.alter("'east': 2"))
		time.Sleep(time.Minute)
		s.eastPlays("CREATE UNIQUE INDEX ON check.t (v)")
		s.wantFindings()
	})
}

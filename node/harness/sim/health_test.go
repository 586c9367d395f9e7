package sim

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	faultpoint "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/storage/stall"
)

const (
	// avoided is the promised time until a node with a hung disk is avoided.
	avoided = 10 * time.Second
	// recovered is the time until a node is used again after its first stall.
	recovered = 13 * time.Second
)

// diskHang holds the operations on some files until it ends.
type diskHang struct {
	suffixes []string
	ended    chan struct{}
}

// hang holds the disk's probe, and the files with further suffixes.
func (d *simDisk) hang(suffixes ...string) {
	d.hung.Store(&diskHang{append(suffixes, stall.ProbeFile), make(chan struct{})})
}

func (d *simDisk) endHang() {
	if h := d.hung.Swap(nil); h != nil {
		close(h.ended)
	}
}

func (d *simDisk) awaitHang(name string) {
	if h := d.hung.Load(); h != nil {
		for _, suffix := range h.suffixes {
			if strings.HasSuffix(name, suffix) {
				<-h.ended
			}
		}
	}
}

// hangDisk is a hung disk as the node's probe and the other nodes see it. The commit log itself can hang only in short
// stories: Pebble holds a mutex while it rotates the log, and virtual time stops while a goroutine waits for a mutex.
func (m *machine) hangDisk() {
	m.disk.hang()
	m.w.net.Deafen(ip(m.i), rpc.VerbWrite, rpc.VerbPoints, rpc.VerbCount, rpc.VerbBatchLog, rpc.VerbBundle,
		rpc.VerbPaxosPrepare, rpc.VerbPaxosAccept, rpc.VerbPaxosCommit, rpc.VerbMetaPrepare, rpc.VerbMetaAccept)
}

// awaitHealth waits until no usable node knows of a stalled disk.
func (r *productRun) awaitHealth() {
	defer func(began time.Time) { r.fault.recovering += time.Since(began) }(time.Now())
	r.await("a stalled disk", 6*time.Minute, func() string {
		for _, i := range r.usable() {
			for _, n := range r.nodes.all[i].alive().running().Status().Nodes {
				if n.DiskStalled {
					return fmt.Sprintf("node %d sees the disk of %s as stalled", i, n.Address)
				}
			}
		}
		return ""
	})
}

// wantPage checks the status and a part of the body of a machine's HTTP route.
func (s story) wantPage(machine int, route string, status int, part string) {
	s.t.Helper()
	transport := &http.Transport{DialContext: s.ports.dial}
	defer transport.CloseIdleConnections()
	request, _ := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+ip(machine)+":8181"+route, nil)
	response, err := transport.RoundTrip(request)
	if err != nil {
		s.t.Fatal(err)
	}
	body, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err != nil || response.StatusCode != status || !strings.Contains(string(body), part) {
		s.t.Fatalf("%s of machine %d: %d %.2000s, %v; want %d with %q", route, machine, response.StatusCode, body, err, status, part)
	}
}

const healthTables = `CREATE SCHEMA pg
	CREATE TABLE pg.t (k int PRIMARY KEY, n int)
	CREATE TABLE check.counts (k int PRIMARY KEY, n counter)
	SQL: INSERT INTO pg.t SELECT i, 0 FROM generate_series(1, 9) AS i`

// wantPromptService runs each kind of request through a machine, counted from 0.
func (s story) wantPromptService(machine int) {
	s.t.Helper()
	for _, text := range []string{
		"INSERT INTO check.t (p, c) VALUES (#, 0)", "SELECT * FROM check.t WHERE p = #",
		"UPDATE check.t SET v = 1 WHERE p = # AND c = 0 IF EXISTS", "UPDATE check.counts SET n = n + 1 WHERE k = #",
		"BEGIN BATCH INSERT INTO check.t (p, c) VALUES (#, 1); INSERT INTO check.t (p, c) VALUES (10#, 1) APPLY BATCH",
		chooseSQL + "SELECT sum(n) + # FROM pg.t", chooseSQL + "UPDATE pg.t SET n = n + 1 WHERE n >= 0",
	} {
		began := time.Now()
		r := s.via(machine, strings.ReplaceAll(text, "#", fmt.Sprint(machine)))
		if took := time.Since(began); r.Err != nil || took > 200*time.Millisecond {
			s.t.Errorf("%s through machine %d took %v: %v", text, machine, took, r.Err)
		}
	}
	c := s.begin(machine, "serializable")
	defer c.close()
	c.want("SELECT count(*) FROM pg.t WHERE n >= 0", "9")
	c.want("UPDATE pg.t SET n = 0 WHERE k = 1", "1")
	c.want("COMMIT", "")
}

func TestHungDiskIsAvoidedAndNamed(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(healthTables)
		s.machines[2].disk.hang(".log")
		defer s.machines[2].disk.endHang()
		time.Sleep(avoided)
		s.wantPage(3, "/readyz", http.StatusServiceUnavailable, "disk")
		s.wantPage(1, "/readyz", http.StatusOK, "")
		s.wantPage(1, "/v1/ring", http.StatusOK, `"unhealthy"`)
		s.wantPage(1, "/v1/doctor", http.StatusOK, "disk-stalled")
		s.wantPage(1, "/metrics", http.StatusOK, `nodedb_member_unhealthy{address="10.0.0.3"} 1`)
		for machine := range 3 {
			s.wantPromptService(machine)
		}
		s.net.Deafen(ip(3), rpc.VerbRead, rpc.VerbSQL, rpc.VerbSnapshot, rpc.VerbOpenWrites) // now its reads hang too
		s.wantPromptService(0)
		s.net.HealAll()
		id, _ := memberAt(s.machines[0].alive().running(), ip(3))
		if err := s.machines[0].alive().running().Remove(s.t.Context(), id); err == nil {
			t.Error("a running node was removed")
		}
		began := time.Now()
		if err := s.via(2, "CREATE TABLE pg.later (k int PRIMARY KEY)").Err; err == nil || !strings.Contains(err.Error(), "disk") {
			t.Errorf("a schema change through the unhealthy node: %v", err)
		}
		if err := s.via(0, "CREATE TABLE pg.later (k int PRIMARY KEY)").Err; err != nil || time.Since(began) > time.Second {
			t.Errorf("a schema change took %v: %v", time.Since(began), err)
		}
		if err := s.via(2, chooseSQL+"SELECT sum(n) FROM pg.t").Err; err == nil || time.Since(began) > 2*time.Second {
			t.Errorf("a scan with a stale schema ended after %v: %v", time.Since(began), err)
		}
		s.machines[2].disk.endHang()
		time.Sleep(recovered)
		s.wantPage(3, "/readyz", http.StatusOK, "")
		s.must(consistency.All, "INSERT INTO check.t (p, c) VALUES (0, 0)")
	})
}

func TestHungDisksOfMostNodesTakeNoneOut(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		allReady := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
				for _, m := range s.machines {
					s.wantPage(m.i, "/readyz", http.StatusOK, "")
				}
			}
		}
		for _, m := range s.machines {
			m.disk.hang()
			allReady(250 * time.Millisecond)
		}
		allReady(avoided)
		s.machines[0].disk.endHang()
		allReady(2 * recovered)
		s.wantPage(1, "/v1/doctor", http.StatusOK, "disk-stalled")
	})
}

// Only the probe hangs here, so the node could serve everything.
func TestHungDiskStillCountsAsAReplica(t *testing.T) {
	for _, factor := range []int{1, 3} {
		tell(t, factor, 1<<20, func(s story) {
			s.play(healthTables)
			s.machines[2].disk.hang()
			time.Sleep(avoided)
			s.wantPage(3, "/readyz", http.StatusServiceUnavailable, "disk")
			s.must(consistency.All, "SELECT * FROM check.t")
			if factor == 3 {
				if err := s.machines[1].off(); err != nil {
					s.t.Fatal(err)
				}
				time.Sleep(noticed)
			}
			s.wantPromptService(0)
			s.wantPromptService(2)
		})
	}
}

func TestHungDiskFreesRowLocksOnly(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(healthTables)
		stuck, other := s.begin(2, "read committed"), s.begin(0, "read committed")
		defer stuck.close()
		defer other.close()
		stuck.want("UPDATE pg.t SET n = n + 1", "9")
		s.machines[2].disk.hang()
		time.Sleep(2 * avoided)
		other.want("SELECT n FROM pg.t FOR UPDATE NOWAIT", "0")
		other.want("UPDATE pg.t SET n = n + 1", "9")
		other.want("COMMIT", "")
		altering := s.begin(1, "read committed")
		defer altering.close()
		altering.session.Settings.Values["lock_timeout"] = "20s"
		if _, err := altering.run("ALTER TABLE pg.t ADD COLUMN x int"); err == nil || !strings.Contains(err.Error(), "lock timeout") {
			t.Errorf("the table lock of the unhealthy node's session was not awaited: %v", err)
		}
		if _, err := stuck.run("COMMIT"); err == nil {
			t.Error("both holders of the rows have committed")
		}
	})
}

func TestHungDiskEndsASchemaChange(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.machines[2].disk.hang(".log")
		defer time.AfterFunc(2*avoided, s.machines[2].disk.endHang).Stop()
		defer s.machines[2].disk.endHang()
		began := time.Now()
		if err := s.via(2, "ALTER TABLE check.t ADD x int").Err; err == nil || time.Since(began) > avoided {
			t.Errorf("the change ended after %v: %v", time.Since(began), err)
		}
	})
}

func TestHungDiskRefusesARestoreBeforeItBegins(t *testing.T) {
	destination := t.TempDir()
	tell(t, 3, 1<<20, func(s story) {
		s.mustOperate("backup", destination)
		s.play("DROP TABLE check.t")
		s.machines[2].disk.hang()
		time.Sleep(avoided)
		if _, err := s.operate("restore", destination, "check.t"); err == nil || !strings.Contains(err.Error(), "10.0.0.3 hangs") {
			t.Errorf("the restore ends with %v", err)
		}
	})
}

func TestHungDisksOfADatacenterCauseAFailover(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "east east west", 0, "'east': 2, 'west': 1", func(s topologyStory) {
		for i := 1; i <= 2; i++ {
			s.start(i, func(c *config.Config) { c.AutoFailover = true })
		}
		s.machines[2].hangDisk()
		time.Sleep(3 * avoided)
		for range aReturn / time.Second {
			s.wantMetadata(1, "west standby")
			time.Sleep(time.Second)
		}
		s.machines[2].disk.endHang()
		s.net.HealAll()
		time.Sleep(recovered + aReturn)
		s.wantMetadata(1, "")
	})
}

func TestCutOffNodeIsUnreadyButASurvivorIsReady(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.net.Partition([]string{ip(1)}, []string{ip(2), ip(3)})
		time.Sleep(7 * time.Second)
		s.wantPage(1, "/readyz", http.StatusServiceUnavailable, "too few members")
		s.wantPage(2, "/readyz", http.StatusOK, "")
		s.wantPage(1, "/v1/ring", http.StatusOK, `"cut_off"`)
		s.wantPage(1, "/v1/doctor", http.StatusOK, "sends its clients away")
		s.wantPage(1, "/metrics", http.StatusOK, "\nnodedb_cut_off 1")
		s.net.HealAll()
		time.Sleep(2 * time.Second)
		s.wantPage(1, "/readyz", http.StatusOK, "")
		s.kill(2)
		s.kill(3)
		for range 12 {
			time.Sleep(time.Second)
			s.wantPage(1, "/readyz", http.StatusOK, "")
		}
	})
}

func TestNotReadyBeforeSnapshotsWork(t *testing.T) {
	tellTopology(t, "east", 0, "'east': 1", func(s topologyStory) {
		s.play(healthTables)
		disable, err := faultpoint.Enable("node/find-votes", func() error {
			time.Sleep(aMove + time.Second)
			return nil
		})
		s.ok(err)
		defer disable()
		s.start(1, nil)
		s.wantPage(1, "/livez", http.StatusOK, "")
		s.wantPage(1, "/readyz", http.StatusServiceUnavailable, "")
		<-s.machines[0].alive().started
		s.play("SQL: UPDATE pg.t SET n = n + 1 WHERE n >= 0")
		s.wantPage(1, "/readyz", http.StatusOK, "")
	})
}

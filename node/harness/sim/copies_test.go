package sim

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// copiesShape has sessions read one partition, and seldom write it, through nodes that copy whatever they read twice.
func copiesShape(r *rand.Rand, c *conf) {
	if r.IntN(2) == 0 {
		onlyReads(c)
	}
	c.loads, c.reread = []string{"popular", pick(r, "conditions", "counters", "batches", "expiry")}, true
	c.nodes, c.sessions, c.copyRate = 4+r.IntN(2), 6, 1
	c.think, c.busy = 40*time.Millisecond, c.busy/3
}

// fitCopies leaves a node that is no replica if one replica answers a read. Otherwise no node would need a copy.
func fitCopies(c *conf) {
	if c.reads == consistency.One || c.reads == consistency.LocalOne {
		c.rf = min(c.rf, c.nodes-1)
	}
}

// copiesFaults also loses, duplicates and reorders messages all the time, with delays well below a lease's term.
func copiesFaults(r *rand.Rand, c *conf) []*fault {
	net := simnet.Faults{Drop: 0.003, Duplicate: 0.02, MinDelay: c.net.MinDelay, MaxDelay: pick(r, 2*time.Millisecond, 10*time.Millisecond)}
	return append(oneByOne(r, c, func() *fault { return anyFault(r, c) }), &fault{kind: kindNet, at: 1, last: c.busy, net: net})
}

// metricOf returns a metric of a machine, by its name without nodedb_. False: the machine does not answer.
func (w *world) metricOf(machine int, name string) (int, bool) {
	web := http.Client{Transport: &http.Transport{DialContext: w.ports.dial, DisableKeepAlives: true}, Timeout: time.Second}
	answer, err := web.Get("http://" + ip(machine) + ":8181/metrics")
	if err != nil {
		return 0, false
	}
	defer func() { _ = answer.Body.Close() }()
	text, _ := io.ReadAll(answer.Body) // then the metric is missing
	_, rest, _ := strings.Cut(string(text), "\nnodedb_"+name+" ")
	var value float64
	_, err = fmt.Sscan(rest, &value)
	return int(value), err == nil
}

func (s story) metric(machine int, name string) int {
	s.t.Helper()
	value, ok := s.metricOf(machine, name)
	if !ok {
		s.t.Fatalf("machine %d has no metric %s", machine, name)
	}
	return value
}

const copiedReads = "coordinator_copied_reads_total"

// requireCopies fails a run in which copies answer few reads. It looks now and then, because a restart resets the metric.
func (w *world) requireCopies(ctx context.Context) {
	const least = 30
	most := make([]int, len(w.machines))
	for ctx.Err() == nil {
		time.Sleep(2*time.Second + 1)
		for i, m := range w.machines {
			n, _ := w.metricOf(m.i, copiedReads)
			most[i] = max(most[i], n)
		}
	}
	w.history.say("reads that copies answered, by machine: %v", most)
	if slices.Max(most) < least && w.steps == 0 {
		w.fail("it proves little: copies answered %v reads", most)
	}
}

// readHot has machines read a row of partition 0 of check.t, one read after the other.
func (s story) readHot(reads int, machines ...*machine) {
	var all sync.WaitGroup
	for _, m := range machines {
		all.Go(func() {
			for range reads {
				(&client{m: m}).Run(s.t.Context(), &history.Statement{CQL: fmt.Sprintf(hotRead, 0, 0), Level: consistency.Quorum})
				time.Sleep(100 * time.Microsecond)
			}
		})
	}
	all.Wait()
}

// copyStory has four machines and replication factor 3. The holder is the one that is no replica of partition 0.
type copyStory struct {
	story
	holder   int
	replicas []int
}

func tellCopies(t *testing.T, events func(copyStory)) {
	tellTopology(t, "a a a a", 0, "'a': 3", func(t topologyStory) {
		s := copyStory{story: t.story}
		st := s.machines[0].alive().running().MetadataState()
		table, _ := st.Catalog.Table("check", "t")
		place, _, _ := view.New(st.Epoch, st.Ring, st.Catalog).PlacementOf(table)
		var addresses []string
		for _, n := range place.Replicas(table.Token(make([]byte, 4)), nil).All() {
			addresses = append(addresses, n.Address)
		}
		for _, m := range s.machines {
			if slices.Contains(addresses, ip(m.i)) {
				s.replicas = append(s.replicas, m.i)
			} else {
				s.holder = m.i
			}
		}
		s.write("INSERT INTO check.t (p, c, v) VALUES (0, 0, 0)")
		events(s)
	})
}

func (s copyStory) run(machine int, level consistency.Level, cql string) history.Result {
	return (&client{m: s.machines[machine-1]}).Run(s.t.Context(), &history.Statement{CQL: cql, Level: level})
}

// write runs a statement through a replica, and returns how long it took.
func (s copyStory) write(cql string) time.Duration {
	s.t.Helper()
	begun := time.Now()
	if r := s.run(s.replicas[0], consistency.Quorum, cql); r.Err != nil {
		s.t.Fatalf("%s: %v", cql, r.Err)
	}
	return time.Since(begun)
}

// burstAtHolder sends enough reads at once to make their partition hot.
func (s copyStory) burstAtHolder(cql string) {
	atOnce(&client{m: s.machines[s.holder-1]}, slices.Repeat([]history.Statement{{CQL: cql, Level: consistency.Quorum}}, 60))
}

// warm reads through the holder until a new copy answers. Only a read from a copy takes no virtual time.
func (s copyStory) warm(cql string) {
	s.t.Helper()
	time.Sleep(time.Second)
	for i := range 100 {
		if i%10 == 0 {
			s.burstAtHolder(cql)
		}
		begun := time.Now()
		if r := s.run(s.holder, consistency.Quorum, cql); r.Err == nil && time.Since(begun) == 0 {
			return
		}
	}
	s.t.Fatalf("%s: no copy answers", cql)
}

func (s copyStory) wantAtHolder(cql, want string) {
	s.t.Helper()
	if r := s.run(s.holder, consistency.Quorum, cql); r.Err != nil || strings.Join(r.Rows, ", ") != want {
		s.t.Errorf("%s: %q, %v; want %q", cql, r.Rows, r.Err, want)
	}
}

const readCopied = "SELECT v FROM check.t WHERE p = 0 AND c = 0"

func TestEveryChangeRevokesCopies(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		s.play(`
			CREATE TABLE check.n (p int PRIMARY KEY, n counter)
			CREATE TABLE check.x (p int PRIMARY KEY, v int) WITH transactional_mode = 'mixed_reads'`)
		for _, step := range []struct{ read, change, want string }{
			{readCopied, "UPDATE check.t SET v = 1 WHERE p = 0 AND c = 0", "1"},
			{readCopied, "UPDATE check.t SET v = 2 WHERE p = 0 AND c = 0 IF v = 1", "2"},
			{readCopied, "BEGIN BATCH UPDATE check.t SET v = 3 WHERE p = 0 AND c = 0 DELETE FROM check.t WHERE p = 1 APPLY BATCH", "3"},
			{"SELECT v FROM check.x WHERE p = 0",
				"BEGIN TRANSACTION UPDATE check.x SET v = 4 WHERE p = 0; UPDATE check.x SET v = 4 WHERE p = 1; COMMIT TRANSACTION", "4"},
			{"SELECT c FROM check.t WHERE p = 0 ORDER BY c DESC LIMIT 1", "INSERT INTO check.t (p, c) VALUES (0, 7)", "7"},
			{"SELECT count(*) FROM check.t WHERE p = 0", "DELETE FROM check.t WHERE p = 0 AND c > 0", "1"},
			{"SELECT * FROM check.t WHERE p = 0 AND c = 0", "ALTER TABLE check.t DROP v", "0|0"},
			{"SELECT c FROM check.t WHERE p = 0 AND c = 0", "TRUNCATE check.t", ""},
			{"SELECT n FROM check.n WHERE p = 0", "UPDATE check.n SET n = n + 5 WHERE p = 0", "5"},
		} {
			s.warm(step.read)
			if took := s.write(step.change); took > message.LeaseTerm/2 && strings.HasPrefix(step.change, "UPDATE") {
				t.Errorf("%s took %v, although the holder answers", step.change, took)
			}
			s.wantAtHolder(step.read, step.want)
		}
	})
}

func TestCopiesKeepTTLsAndSerialReads(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		s.write("UPDATE check.t USING TTL 3 SET v = 1 WHERE p = 0 AND c = 1")
		reads := []string{"SELECT v FROM check.t WHERE p = 0 AND c = 1", "SELECT c FROM check.t WHERE p = 0 ORDER BY c DESC LIMIT 1"}
		s.warm(reads[0])
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			for _, cql := range reads {
				s.run(s.holder, consistency.Quorum, cql)
				before, copied := s.run(s.replicas[0], consistency.All, cql), s.run(s.holder, consistency.Quorum, cql)
				if len(before.Rows) == 0 && len(copied.Rows) > 0 || slices.Equal(before.Rows, []string{"0"}) && copied.Rows[0] != "0" {
					t.Fatalf("%s: the copy has %q after the row expired", cql, copied.Rows)
				}
			}
		}
		s.warm(readCopied)
		before := s.metric(s.holder, copiedReads)
		for range 100 {
			s.run(s.holder, consistency.Serial, readCopied)
		}
		if copied := s.metric(s.holder, copiedReads) - before; copied > 0 {
			t.Errorf("copies answered %d reads at SERIAL", copied)
		}
	})
}

// isolateHolder cuts a holder off from the replicas, but not from its clients.
func (s copyStory) isolateHolder() {
	s.warm(readCopied)
	s.net.Partition([]string{ip(s.holder)}, addresses(s.replicas))
}

func (s copyStory) wantNoStaleCopy() {
	s.t.Helper()
	if r := s.run(s.holder, consistency.Quorum, readCopied); r.Err == nil {
		s.t.Errorf("the isolated holder returns %q after the write", r.Rows)
	}
}

func TestASilentHolderDelaysOneWriteByOneLease(t *testing.T) {
	tellCopies(t, func(s copyStory) {
		s.isolateHolder()
		var others sync.WaitGroup
		for p := range 30 { // they meet the delayed write in the replicas' batches
			others.Go(func() {
				took := s.write(fmt.Sprintf("UPDATE check.t SET v = 1 WHERE p = %d AND c = 0", p))
				if (took > message.LeaseTerm/2) != (p == 0) || took > message.LeaseTerm+50*time.Millisecond {
					t.Errorf("the write of partition %d took %v", p, took)
				}
			})
		}
		others.Wait()
		if took := s.write("UPDATE check.t SET v = 2 WHERE p = 0 AND c = 0"); took > message.LeaseTerm/2 {
			t.Errorf("the next write took %v", took)
		}
		s.wantNoStaleCopy()
	})
}

// The statement itself waits for the holder, but other clients see the empty table, and write to it, before it returns.
func TestAHolderThatMissesATruncateServesNoOldRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		s.warm(readCopied)
		s.net.Deafen(ip(s.holder), rpc.VerbMetaLearn, rpc.VerbMetaPull, rpc.VerbApplied)
		var truncating sync.WaitGroup
		defer truncating.Wait()
		defer s.net.HealAll()
		truncating.Go(func() { s.write("TRUNCATE check.t") })
		for begun := time.Now(); ; time.Sleep(time.Millisecond) {
			if r := s.run(s.replicas[0], consistency.Quorum, readCopied); r.Err == nil && len(r.Rows) == 0 {
				break
			}
			if time.Since(begun) > message.LeaseTerm/2 {
				t.Fatal("the table is not empty yet, although the holder answers revocations")
			}
		}
		s.write("UPDATE check.t SET v = 1 WHERE p = 0 AND c = 0")
		if r := s.run(s.holder, consistency.Quorum, readCopied); r.Err == nil && !slices.Equal(r.Rows, []string{"1"}) {
			t.Errorf("the holder returns %q after the table was truncated and written again", r.Rows)
		}
	})
}

func TestARestartedReplicaOutwaitsItsLeases(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		s.warm(readCopied)
		begun := time.Now()
		var granted []*machine
		for _, i := range s.replicas {
			if s.metric(i, "read_leases_granted_total") > 0 {
				granted = append(granted, s.machines[i-1])
			}
		}
		m := granted[0]
		m.crash(disk.Cut{})
		m.turnOn()
		for s.run(m.i, consistency.One, "UPDATE check.t SET v = 1 WHERE p = 0 AND c = 0").Err != nil && time.Since(begun) < startBound {
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(begun); took < message.LeaseTerm || took >= startBound {
			t.Errorf("the replica accepts a write %v after it granted a lease", took)
		}
	})
}

// The holder's requests arrive, and so do the answers, but no revocation does. Only the first writes pay for that.
func TestADeafHolderGetsNoMoreLeases(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		s.warm(readCopied)
		s.net.Deafen(ip(s.holder), rpc.VerbRevoke)
		slow := 0
		for v := range 12 {
			if s.write(fmt.Sprintf("UPDATE check.t SET v = %d WHERE p = 0 AND c = 0", v)) > 50*time.Millisecond {
				slow++
			}
			s.wantAtHolder(readCopied, strconv.Itoa(v))
			time.Sleep(100 * time.Millisecond)
			s.readHot(60, s.machines[s.holder-1])
		}
		if slow == 0 || slow > 3 {
			t.Errorf("%d of 12 writes waited for the holder", slow)
		}
	})
}

func TestAPartitionThatIsWrittenOftenIsNotLeased(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		s.warm(readCopied)
		for v := range 200 {
			s.write(fmt.Sprintf("UPDATE check.t SET v = %d WHERE p = 0 AND c = 0", v))
			s.wantAtHolder(readCopied, strconv.Itoa(v))
			s.readHot(3, s.machines[s.holder-1])
		}
		for _, i := range s.replicas {
			if revoked := s.metric(i, "read_leases_revoked_total"); revoked > 20 {
				t.Errorf("%d of 200 writes had to revoke a lease on machine %d", revoked, i)
			}
		}
		s.warm(readCopied)
	})
}

func TestAKeyThatTurnsHotAndColdEverySecond(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		for v := 1; v <= 6; v++ {
			s.warm(readCopied) // which begins with a second of silence
			for range 100 {
				time.Sleep(2 * time.Millisecond)
				s.wantAtHolder(readCopied, strconv.Itoa(v-1))
			}
			s.write(fmt.Sprintf("UPDATE check.t SET v = %d WHERE p = 0 AND c = 0", v))
			s.wantAtHolder(readCopied, strconv.Itoa(v))
		}
		if copied := s.metric(s.holder, copiedReads); copied < 550 {
			t.Errorf("copies answered %d of 600 reads", copied)
		}
		time.Sleep(3 * time.Second)
		if bytes := s.metric(s.holder, "coordinator_copied_bytes"); bytes != 0 {
			t.Errorf("the cold partition has copies of %d bytes", bytes)
		}
	})
}

func TestRowsOfALargePartitionAreCopiedOneByOne(t *testing.T) {
	tellCopies(t, func(s copyStory) {
		s.play("ALTER TABLE check.t ADD b text")
		s.mustBurst(10, "UPDATE check.t SET v = %[1]d, b = '"+strings.Repeat("x", 10<<10)+"' WHERE p = 0 AND c = %[1]d")
		const last = "SELECT v FROM check.t WHERE p = 0 AND c = 9"
		s.warm(last)
		s.wantAtHolder(last, "9")
		s.wantAtHolder("SELECT v FROM check.t WHERE p = 0 AND c = 8", "8")
		s.write("DELETE FROM check.t WHERE p = 0 AND c >= 9")
		s.wantAtHolder(last, "")
	})
}

// A fetch of the whole partition would carry the large row to the holder again and again, outside its memory budget.
func TestReadsOfASmallRowDoNotFetchALargeOne(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellCopies(t, func(s copyStory) {
		s.play("ALTER TABLE check.t ADD b text")
		s.write("UPDATE check.t SET b = '" + strings.Repeat("x", 2<<20) + "' WHERE p = 0 AND c = 1")
		time.Sleep(time.Second)
		s.mu.Lock()
		s.mu.follow = func(d simnet.Delivery) {
			if d.Verb == rpc.VerbLease && d.Size > 1<<20 {
				t.Errorf("reads of a small row fetch %d bytes", d.Size)
			}
		}
		s.mu.Unlock()
		s.readHot(200, s.machines[s.holder-1])
		if s.metric(s.holder, "coordinator_copy_fetches_total") == 0 {
			t.Error("the holder never asked for a lease")
		}
	})
}

func TestNoLeaseCrossesDatacenters(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tellTopology(t, "a a b", 0, "'a': 2, 'b': 1", func(s topologyStory) {
		s.readHot(200, s.machines[2])
		if copied := s.metric(3, copiedReads); copied > 0 {
			t.Errorf("copies answered %d reads that need another datacenter", copied)
		}
		s.readHot(200, s.machines[0])
		if s.metric(1, copiedReads) == 0 {
			t.Error("no copy answers where the local replicas are a quorum")
		}
	})
}

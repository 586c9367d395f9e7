package antientropy

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden in testdata/antientropy")

// Nobody asks for anything: within a target everything is equal, every range has agreed, and every owner knows it.
func TestReplicasAgreeByThemselves(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		for n := range 300 {
			c.nodes[n%3].write(insert(n, 1, 10, "only here"))
		}
		time.Sleep(target)
		if !c.same() {
			t.Error("replicas differ after the target")
		}
		for i, m := range c.nodes {
			if oldest, never, ranges := m.ages(); never > 0 || ranges != 13 || oldest > target {
				t.Errorf("node %d: %d of %d ranges never agreed, the oldest agreement is %s old", i, never, ranges, oldest)
			}
		}
		var rows uint64
		for _, m := range c.nodes {
			rows += m.repairer.stats.rows.Load()
		}
		if rows != 600 { // each row differed from two other replicas, or was fetched from one and pushed to another
			t.Errorf("%d rows differed", rows)
		}
		before := c.nodes[0].repairer.stats.sessions.Load()
		time.Sleep(10 * target)
		sessions := c.nodes[0].repairer.stats.sessions.Load() - before
		if oldest, _, _ := c.nodes[0].ages(); oldest > target || sessions < 40 || sessions > 80 {
			t.Errorf("in ten targets: %d sessions of about 4 ranges, the oldest agreement is %s old", sessions, oldest)
		}
	})
}

// While an owner is down the others become equal, no range agrees, and its ranges are the first to be compared when it is back.
func TestANodeThatComesBackIsLookedAtFirst(t *testing.T) {
	testscale.RequireCIOrRace(t)
	bubble(t, 3, func(t *testing.T, c *cluster) {
		time.Sleep(target)
		c.nodes[2].close()
		c.setDead(2, true)
		at := time.Now()
		for n := range 100 {
			c.nodes[n%2].write(insert(n, 1, 10, "missed"))
		}
		time.Sleep(3 * target)
		if c.nodes[0].content() != c.nodes[1].content() {
			t.Error("the live owners differ")
		}
		for _, r := range c.nodes[0].repairer.Records() {
			if r.Agreed.After(at) || (r.Compared.After(at) && !strings.Contains(r.Problem, "10.0.0.3 is down")) {
				t.Errorf("with an owner down: %+v", r)
			}
		}
		c.nodes[2].start()
		c.setDead(2, false)
		back := time.Now()
		for _, m := range c.nodes {
			m.repairer.Suspect(nodeID(2))
		}
		time.Sleep(time.Minute)
		if !c.same() {
			t.Error("a minute after it came back the node still lacks something")
		}
		for i, m := range c.nodes {
			for _, r := range m.repairer.Records() {
				if r.Agreed.Before(back) || r.Problem != "" {
					t.Errorf("node %d a minute after: %+v", i, r)
				}
			}
		}
	})
}

// A replica for which hints were lost is compared soon.
func TestSuspectedReplicasComeFirst(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		time.Sleep(target)
		c.nodes[0].write(insert(1, 1, 10, "no hint was kept"))
		for _, m := range c.nodes {
			m.repairer.Suspect(nodeID(1))
		}
		time.Sleep(time.Minute)
		if !c.same() {
			t.Error("not compared within a minute")
		}
	})
}

// While hints are sent to a node its ranges are not compared out of turn, whoever drives them, and soon after the last. Hints that never end keep no range from its ordinary
// turn.
func TestHintsComeFirst(t *testing.T) {
	testscale.RequireCIOrRace(t)
	bubble(t, 3, func(t *testing.T, c *cluster) {
		for returned, m := range c.nodes {
			time.Sleep(target)
			m.hinted.Store(true)
			c.nodes[(returned+1)%3].write(insert(returned, 1, 10, "a hint will bring it"))
			for _, other := range c.nodes {
				other.repairer.Suspect(nodeID(returned))
			}
			ahead := compared(c)
			time.Sleep(time.Minute)
			for i, n := range compared(c) {
				if n -= ahead[i]; n > 1 { // a node's ordinary turns are minutes apart
					t.Errorf("node %d compared %d ranges while hints were sent to node %d", i, n, returned)
				}
			}
			m.hinted.Store(false)
			time.Sleep(30 * time.Second)
			if !c.same() {
				t.Errorf("not compared half a minute after the last hint for node %d", returned)
			}
		}
		c.nodes[0].hinted.Store(true)
		c.nodes[0].repairer.Suspect(nodeID(0))
		c.nodes[1].write(insert(9, 1, 10, "no hint was kept"))
		time.Sleep(target)
		if !c.same() {
			t.Error("hints that don't end keep ranges from their turn")
		}
	})
}

// compared counts each node's sessions.
func compared(c *cluster) (n []uint64) {
	for _, m := range c.nodes {
		n = append(n, m.repairer.stats.sessions.Load())
	}
	return n
}

// Hints are lost where they were kept: that node drives few of the ranges, but whoever does learns of it.
func TestWhoDrivesLearnsOfLostHints(t *testing.T) {
	testscale.RequireCIOrRace(t)
	bubble(t, 3, func(t *testing.T, c *cluster) {
		for holder, m := range c.nodes {
			time.Sleep(target)
			for k := range 20 {
				c.nodes[holder].write(insert(k, 1, int64(10+holder), "no hint was kept"))
			}
			m.repairer.LostHints(nodeID((holder + 1) % 3))
			time.Sleep(time.Minute)
			if !c.same() {
				t.Errorf("not compared within a minute of node %d's loss", holder)
			}
		}
	})
}

// A node that crashes goes on where its records are: what it compared just before waits for its turn.
func TestCrashAndResume(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		time.Sleep(target)
		before := c.nodes[0].repairer.Records()
		c.nodes[0].close()
		c.nodes[0].start()
		after := c.nodes[0].repairer.Records()
		if len(after) != len(before) {
			t.Fatalf("%d records, %d before", len(after), len(before))
		}
		for i := range after {
			if !bytes.Equal(after[i].Append(nil), before[i].Append(nil)) {
				t.Errorf("%+v came back as %+v", before[i], after[i])
			}
		}
		for n := range 40 {
			c.nodes[1].write(insert(n, 1, 10, "while it was away"))
		}
		time.Sleep(time.Minute)
		for n := range 40 {
			token := vnodes.PartitionToken(key(n))
			first := c.view.Load().Ring.Place(vnodes.Replication{Factor: 3}).Replicas(token, nil).Old[0].ID == nodeID(0)
			if first && !strings.Contains(c.nodes[0].content(), string(key(n))) {
				t.Errorf("a node that restarts does not look first at the range of key %d, which it drives", n)
			}
		}
	})
}

// A moving range is left to the move; once it has moved, its new owners compare it.
func TestMovingRangesWait(t *testing.T) {
	testscale.RequireCIOrRace(t)
	bubble(t, 4, func(t *testing.T, c *cluster) {
		c.setView(4, members(4, vnodes.StateJoining), 0)
		token := vnodes.PartitionToken(key(1))
		writer := c.nodes[c.view.Load().Ring.Place(vnodes.Replication{Factor: 3}).Replicas(token, nil).New[0].ID[15]-1]
		writer.write(insert(1, 1, 10, "v"))
		time.Sleep(2 * target)
		place := c.view.Load().Ring.Place(vnodes.Replication{Factor: 3})
		for _, m := range c.nodes {
			for _, r := range m.repairer.Records() {
				if place.Replicas(r.Range.End, nil).Moving() {
					t.Errorf("the moving range %v is compared", r.Range)
				}
			}
		}
		c.setView(5, members(4, vnodes.StateNormal), 0)
		time.Sleep(2 * target)
		for i, m := range c.nodes {
			if _, never, ranges := m.ages(); never > 0 || ranges == 0 {
				t.Errorf("node %d: %d of %d ranges never agreed after the move", i, never, ranges)
			}
		}
		for _, n := range c.view.Load().Ring.Place(vnodes.Replication{Factor: 3}).Replicas(token, nil).Old {
			if m := c.nodes[n.ID[15]-1]; m.content() != writer.content() {
				t.Errorf("owner %d differs", m.index)
			}
		}
	})
}

// A table that is truncated ends its records quietly; the new storage has some of its own.
func TestTruncatedTablesEnd(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		c.nodes[0].write(insert(1, 1, 10, "v"))
		time.Sleep(target)
		c.setView(4, members(3, vnodes.StateNormal), 1)
		time.Sleep(target)
		for _, m := range c.nodes {
			for _, r := range m.repairer.Records() {
				if r.Table == testTable || r.Agreed.IsZero() || r.Problem != "" {
					t.Errorf("after a truncation: %+v", r)
				}
			}
			stored := 0
			err := m.engine.ScanSystem(recordPrefix, func(string, []byte) bool { stored++; return true })
			if err != nil || stored != 13 {
				t.Errorf("%d records are stored, want 13 (%v)", stored, err)
			}
		}
	})
}

// A memory table whose rows are not back is not compared, here or there.
func TestPendingReplicasWait(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for _, at := range []int{0, 1} {
		bubble(t, 3, func(t *testing.T, c *cluster) {
			c.nodes[at].pending.Store(true)
			c.nodes[2].write(insert(1, 1, 10, "v"))
			time.Sleep(2 * target)
			if strings.Contains(c.nodes[at].content(), "v") {
				t.Error("a pending replica was written to")
			}
			if _, never, ranges := c.nodes[2].ages(); never != ranges {
				t.Errorf("%d of %d ranges agreed without it", ranges-never, ranges)
			}
			c.nodes[at].pending.Store(false)
			time.Sleep(target)
			if !c.same() {
				t.Error("not compared once the rows were back")
			}
		})
	}
}

// A person asks one node: every range is compared, whoever drives it, and the answer says what was found and where.
func TestRepairOnDemand(t *testing.T) {
	bubble(t, 4, func(t *testing.T, c *cluster) {
		time.Sleep(target)
		for n := range 40 {
			owners := c.view.Load().Ring.Place(vnodes.Replication{Factor: 3}).Replicas(vnodes.PartitionToken(key(n)), nil).Old
			c.nodes[owners[n%3].ID[15]-1].write(insert(n, 1, 10, "only here"))
		}
		repair := func(id byte, verify bool) *Progress {
			p, err := c.nodes[1].repairer.Repair(context.Background(), [16]byte{id}, testTable, verify, nil)
			if err != nil || len(p.Problems) > 0 || p.Ranges != 17 || p.Done != 17 {
				t.Fatalf("%+v %v", p, err)
			}
			return p
		}
		if p := repair(1, true); p.Rows < 40 || len(p.Differences) != int(p.Rows) || p.Fetched+p.Pushed != 0 {
			t.Errorf("verification found %+v", p)
		}
		if p := repair(2, false); p.Rows < 40 || p.Pushed < 40 {
			t.Errorf("repair moved %+v", p)
		}
		if p := repair(3, true); p.Rows != 0 || len(p.Differences) != 0 {
			t.Errorf("verification after it found %+v", p)
		}
		c.nodes[3].close()
		c.setDead(3, true)
		p, err := c.nodes[1].repairer.Repair(context.Background(), [16]byte{4}, testTable, true, nil)
		if err != nil || p.Ranges != 17 || p.Done != 17 || len(p.Problems) == 0 || !strings.Contains(p.Problems[0], "10.0.0.4 is down") {
			t.Errorf("with a node down: %+v %v", p, err)
		}
		records, unheard := c.nodes[0].repairer.ClusterRecords(context.Background())
		if len(records) != 17 || len(unheard) != 1 || !strings.Contains(unheard[0], "10.0.0.4") {
			t.Errorf("%d records, unheard %v", len(records), unheard)
		}
	})
}

func TestRecordGolden(t *testing.T) {
	rec := Record{Table: 7, Range: vnodes.Range{Start: -5, End: 1 << 40}, Owners: 0xABCD, Agreed: time.UnixMilli(1_700_000_000_000), Compared: time.UnixMilli(1_700_000_100_000),
		Rows: 300, Partitions: 2, Sent: 4000, Received: 70, TotalRows: 1 << 33, TotalSent: 5, TotalReceived: 6, Problem: "10.0.0.3 is down"}
	got := rec.Append(nil)
	name := filepath.Join("..", "testdata", "antientropy", "record.hex")
	if *rewrite {
		if err := os.WriteFile(name, []byte(hex.EncodeToString(got)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if hex.EncodeToString(got) != strings.TrimSpace(string(want)) {
		t.Errorf("the bytes of a record changed: they are on disk\n%x", got)
	}
	back, err := DecodeRecord(got)
	if err != nil || back != rec {
		t.Errorf("%+v came back as %+v (%v)", rec, back, err)
	}
}

func FuzzRecord(f *testing.F) {
	f.Add((&Record{Table: 1, Problem: "p"}).Append(nil))
	atZero := (&Record{Table: 1}).Append(nil)
	binary.LittleEndian.PutUint64(atZero[29:], uint64(time.Time{}.UnixMilli()))
	f.Add(atZero)
	f.Fuzz(func(t *testing.T, b []byte) {
		if rec, err := DecodeRecord(b); err == nil {
			again, err := DecodeRecord(rec.Append(nil))
			if err != nil || again != rec {
				t.Fatalf("%+v became %+v (%v)", rec, again, err)
			}
		}
	})
}

// Whatever comes over the wire is answered once: with a reason, or by a reply that whoever asked can read. The node owns ranges, and their other
// owners are down, so that jobs begin, run and end.
func FuzzRun(f *testing.F) {
	c := &cluster{t: f}
	c.setView(3, members(3, vnodes.StateNormal), 0)
	r, err := New(Options{
		Self: nodeID(0), View: func() stream.View { return *c.view.Load() }, Alive: func(id vnodes.HostID) bool { return id == nodeID(0) },
		Await:   func(_ context.Context, _ rpc.Peer, _ uint64, done func(error)) { done(context.DeadlineExceeded) },
		Version: func(row.StorageID, vnodes.Range) (uint64, error) { return 0, nil },
		System:  noRecords{}, Now: time.Now,
		AuditEntries: func(context.Context, row.StorageID, bool, func(storeapi.Audited)) error { return storeapi.ErrDropped },
	})
	if err != nil {
		f.Fatal(err)
	}
	for _, q := range []runRequest{
		{Op: runBegin, Job: [16]byte{1}, Needs: 3, Ring: 3, Table: testTable, Down: []vnodes.HostID{nodeID(1), nodeID(2)}},
		{Op: runBegin, Job: [16]byte{2}, Needs: 4, Ring: 3, Table: testTable, Verify: true},
		{Op: runAsk, Job: fuzzJob}, {Op: runCancel, Job: fuzzJob}, {Op: runStatuses, After: 1}, {Op: runAudit}, {Op: runAudit + 1},
	} {
		q.Version = runVersion
		b, err := msgpack.Marshal(&q)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeRunReply(b)
		answerOnce(t, r, b)
	})
}

// fuzzJob is under way whenever a fuzzed request comes.
var fuzzJob = [16]byte{7}

func answerOnce(t *testing.T, r *Repairer, body []byte) {
	defer func() {
		r.jobs.running.Wait()
		clear(r.jobs.byID)
	}()
	if err := r.begin(fuzzJob, testTable, false, []vnodes.HostID{nodeID(1), nodeID(2)}); err != nil {
		t.Fatal(err)
	}
	answers := 0
	r.handleRun(&rpc.Inbound{Body: body, Reply: func(reply []byte, err error) {
		answers++
		var re *rpc.RemoteError
		if errors.As(err, &re) {
			return
		}
		if err == nil {
			_, err = decodeRunReply(reply)
		}
		if err != nil {
			t.Error(err)
		}
	}})
	if answers != 1 {
		t.Errorf("%d answers", answers)
	}
}

// noRecords is a system key space that forgets.
type noRecords struct{}

func (noRecords) PutSystem(...storeapi.Pair) error                   { return nil }
func (noRecords) ScanSystem(string, func(string, []byte) bool) error { return nil }

// TestSuspicionsDontPutOff: an owner for which hints are lost all the time is compared, not for ever put off; and not all the time either.
func TestSuspicionsDontPutOff(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		time.Sleep(target)
		before := c.nodes[0].repairer.stats.sessions.Load()
		begun := time.Now()
		for time.Since(begun) < target/10 {
			c.nodes[0].repairer.Suspect(nodeID(2))
			time.Sleep(time.Second)
		}
		driven := uint64(0)
		for _, task := range c.nodes[0].repairer.mu.tasks {
			if task.owners[0].ID == nodeID(0) {
				driven++
			}
		}
		if n := uint64(c.nodes[0].repairer.stats.sessions.Load() - before); n < driven || n > 3*driven {
			t.Errorf("%d sessions over %d ranges in %v of suspicions", n, driven, target/10)
		}
	})
}

// TestANewTaskKeepsTheLatestSuspicion: a range comes into being while two of its owners are suspected. A session that begins between the two leaves the later
// one (node/harness/sim/BUGS.md, 8).
func TestANewTaskKeepsTheLatestSuspicion(t *testing.T) {
	const apart = 10 * time.Second
	p := newPlanner(t, 3)
	p.Suspect(nodeID(1))
	p.now = p.now.Add(apart)
	p.Suspect(nodeID(2))
	p.c.setView(4, members(3, vnodes.StateNormal), 1) // a truncated table has new ranges
	p.refresh()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.tasks) < 10 { // which suspicion a map gives first is a matter of luck
		t.Fatalf("%d ranges prove nothing", len(p.mu.tasks))
	}
	last := p.now.Add(p.Grace)
	for _, task := range p.mu.tasks {
		if task.settled(last.Add(-apart/2), p.pause()); task.urgent.Before(last) {
			t.Errorf("range %v comes first at %v; an owner is suspected since %v", task.rng, task.urgent, last)
		}
	}
}

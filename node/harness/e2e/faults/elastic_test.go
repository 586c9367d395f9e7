package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// elastic is a cluster under a steady load whose machines come and go.
type elastic struct {
	c      *localcluster.Cluster
	in     []*localcluster.Node // members
	load   *localcluster.Workload
	rows   int      // that nobody changes any more
	probes []*probe // through the first node, which is never killed
	said   []string
}

// TestElastic: three nodes become six at once, then four, one is replaced after kill -9, and the number of copies goes from three to two and back, while clients write at QUORUM
// and a joining node, one that is copied from and a leaving one are killed. Nothing acknowledged is lost, nothing is there twice, and a node that was removed is refused.
func TestElastic(t *testing.T) {
	testscale.Require(t, testscale.CI)
	began := begins()
	e := newElastic(t, 1)
	first := *e.c
	first.Nodes = e.in[:1]
	mixed := startSuite(t, &first, history.Options{Think: 20 * time.Millisecond, Workloads: []string{"deletes", "scans"}})
	e.probes = newProbes(t, e.c, 0, 0)
	e.phase(t, "before", func() { awaitStatements(t, mixed, count(100, 2000)) })
	e.phase(t, "3 to 6, one that is copied from killed", func() {
		more := []*localcluster.Node{e.c.Plan(), e.c.Plan(), e.c.Plan()}
		e2e.Launch(t, more...)
		e.awaitOwner(t, more[0])
		e.again(t, e.in[1])
		e.in = append(e.in, more...)
	})
	e.phase(t, "a joining node killed", func() {
		n := e.c.Plan()
		e2e.Launch(t, n)
		e.awaitOwner(t, n)
		e.again(t, n)
		e.in = append(e.in, n)
	})
	e.phase(t, "7 to 6, one that takes killed", func() { e.leave(t, 6, e.in[2]) })
	e.phase(t, "6 to 4, a leaving node killed", func() { e.leave(t, 4, e.in[4]) })
	e.phase(t, "one replaced", func() {
		dead, next := e.in[3], e.c.Plan()
		e2e.Kill(t, dead)
		next.Flags = map[string]string{"replace": dead.Address}
		e2e.Launch(t, next)
		e.in[3] = next
	})
	for _, copies := range []int{2, 3} {
		e.phase(t, fmt.Sprintf("%d copies", copies), func() {
			for _, ks := range []string{"chaos", "check", "probe"} {
				e2e.Exec(t, e2e.Dial(t, e.in[0]), fmt.Sprintf("ALTER KEYSPACE %s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", ks, copies))
			}
		})
	}
	e.load.Stop()
	e.said = append(e.said, mixed.finish())
	members := e.c.Nodes
	e.c.Nodes = e.in
	lost := e2e.Verify(t, e.c, e.load)
	e.c.Nodes = members
	acked, unknown := e.load.Counts()
	report(t, 4, began, "%d acks, %d unknown, %d lost; %s", acked, unknown, lost, strings.Join(e.said, "; "))
}

// TestTwoKilledInOneMove: requests may fail then, and nothing acknowledged is lost.
func TestTwoKilledInOneMove(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := newElastic(t, 2)
	e.phase(t, "3 to 6", func() {
		e.in = append(e.in, e.c.Plan(), e.c.Plan(), e.c.Plan())
		e2e.Launch(t, e.in[3:]...)
	})
	e.phase(t, "a joining node and one of the clients' killed", func() {
		n := e.c.Plan()
		e2e.Launch(t, n)
		e.await(t, e.in[0], func(s *api.Status) bool { return len(s.Nodes) > len(e.in) })
		e.again(t, n)
		e.again(t, e.in[1])
		e.in = append(e.in, n)
	})
	e.phase(t, "7 to 4, a leaving node and one that takes killed", func() { e.leave(t, 4, e.in[4], e.in[2]) })
	e.load.Stop()
	members := *e.c
	members.Nodes = e.in
	if lost := e2e.Verify(t, &members, e.load); lost > 0 {
		t.Errorf("%d acknowledged writes lost", lost)
	}
}

// leave has all but so many leave at once, and kills some meanwhile.
func (e *elastic) leave(t *testing.T, stay int, victims ...*localcluster.Node) {
	leaving := e.in[stay:]
	e.in = e.in[:stay]
	for _, n := range leaving {
		if err := n.PostJSON(e2e.Deadline(t, time.Minute), "/v1/ring/"+n.Address+"/decommission", &api.Status{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range victims {
		e.again(t, n)
	}
	for _, n := range leaving {
		select {
		case <-n.Exited():
		case <-e2e.Deadline(t, 2*time.Minute).Done():
			t.Fatalf("node %d has not left: %s", n.Index, e2e.ReadLog(t, n))
		}
	}
	left := leaving[len(leaving)-1]
	e2e.Launch(t, left)
	<-left.Exited()
	if log := e2e.ReadLog(t, left); !strings.Contains(log, "removed from the cluster; delete") {
		t.Errorf("a node that left was started again, and says: %s", log)
	}
}

// awaitOwner returns once ranges move to a new node, or have.
func (e *elastic) awaitOwner(t *testing.T, n *localcluster.Node) {
	e.await(t, e.in[0], func(s *api.Status) bool {
		return slices.ContainsFunc(s.Nodes, func(r api.RingNode) bool { return r.Address == n.Address && r.Tokens > 0 })
	})
}

// newElastic has clients write through the first so many nodes.
func newElastic(t *testing.T, coordinators int) *elastic {
	t.Helper()
	e := &elastic{c: e2e.NewCluster(t, 3, map[string]string{"anti-entropy-target": "8760h", "anti-entropy-grace": "24h"}), rows: count(2000, 200000)}
	e2e.Start(t, e.c, e.c.Nodes...)
	e.in = slices.Clone(e.c.Nodes)
	client := e2e.Dial(t, e.in[0])
	e2e.Exec(t, client, "CREATE KEYSPACE chaos"+e2e.SimpleRF3, "CREATE TABLE chaos.still (k int PRIMARY KEY, v text)")
	csv := []byte("k,v\n")
	for i := range e.rows {
		csv = fmt.Appendf(csv, "%d,row %d\n", i, i)
	}
	e2e.LoadRows(t, e.in[0], "chaos.still", string(csv))
	e.load = &localcluster.Workload{Table: "chaos.written", Nodes: e.in[:coordinators], Writers: 2, Window: 8, Pause: 2 * time.Millisecond, Bucket: 50}
	if err := e.load.Setup(e2e.Deadline(t, time.Minute), client); err != nil {
		t.Fatal(err)
	}
	e.load.Start(context.Background())
	t.Cleanup(e.load.Stop)
	return e
}

// again kills a node and starts it again.
func (e *elastic) again(t *testing.T, n *localcluster.Node) {
	t.Helper()
	if n.Running() {
		e2e.Kill(t, n)
		e2e.Launch(t, n)
	}
}

// phase does something to the ring, waits until all ranges are where they belong, and reads through every member what nobody changes.
func (e *elastic) phase(t *testing.T, what string, do func()) {
	t.Helper()
	begun := time.Now()
	ackedBefore, unknownBefore := e.load.Counts()
	ctx, stop := context.WithCancel(t.Context())
	var probing sync.WaitGroup
	probing.Go(func() { measureUntil(ctx, e.probes, 5*time.Millisecond) })
	do()
	for _, n := range e.in {
		e.await(t, n, func(s *api.Status) bool {
			return len(s.Nodes) == len(e.in) && !slices.ContainsFunc(s.Nodes, func(r api.RingNode) bool { return r.State != "up" || r.Ranges > 0 })
		})
	}
	took := time.Since(begun)
	stop()
	probing.Wait()
	for _, n := range e.in {
		rows, err := localcluster.Ask(e2e.Deadline(t, time.Minute), e2e.Dial(t, n), consistency.Quorum, "SELECT k, v FROM chaos.still")
		found := map[string]bool{}
		for _, r := range rows {
			found[r] = true
		}
		if err != nil || len(rows) != e.rows || len(found) != e.rows {
			t.Errorf("%s: through node %d there are %d rows, %d of them different, want %d: %v", what, n.Index, len(rows), len(found), e.rows, err)
		}
	}
	acked, unknown := e.load.Counts()
	failed := int(unknown - unknownBefore)
	for _, p := range e.probes {
		if failed += p.fail; p.fail > 0 {
			t.Log(what, p.why)
		}
	}
	if failed > 0 && e.probes != nil && testscale.AtLeast(testscale.Campaign) { // beside other tests a request may time out
		t.Errorf("%s: %d requests failed", what, failed)
	}
	e.said = append(e.said, fmt.Sprintf("%s: %.1f s, %d acks, %d errors, p99 %.0f ms", what, took.Seconds(), acked-ackedBefore, failed, e2e.Millis(percentile(e.probes, 0.99))))
}

func (e *elastic) await(t *testing.T, n *localcluster.Node, ok func(*api.Status) bool) {
	t.Helper()
	if err := n.Await(e2e.Deadline(t, 3*time.Minute), func(s api.Status) bool { return ok(&s) }); err != nil {
		t.Fatal(err)
	}
}

package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	// joinEvery is how many rounds of kills there are to a node that joins: 48 make six.
	joinEvery = 8
	// perRound is how many writes of each level are acknowledged a round: 100,000 over 48 rounds, three levels and two ways to sync.
	perRound = 350
	// joinTakes is about how long a node takes to join here. Kills fall anywhere in it.
	joinTakes = 300 * time.Millisecond
	// strikes is how often a join is met by a kill, at most.
	strikes = 4
)

// joining is a cluster that grows while its nodes are killed, with a workload for each level.
type joining struct {
	c     *localcluster.Cluster
	up    int // nodes that have joined: the first so many of c.Nodes
	loads []*localcluster.Workload
	// kills are all; joiners those of a node that had not joined yet, sources those of a member meanwhile.
	kills, joiners, sources int
}

// TestJoinsUnderKills: kill -9 again and again while nodes join one after the other, also of who joins and of whom it copies. What was acknowledged is found at the level
// that has to see it: ONE at ALL, QUORUM at QUORUM, ALL at ONE. Nothing makes replicas equal meanwhile: no hint is kept and anti-entropy doesn't run, so a write at
// ONE may be on one replica alone, and only what nodes have on disk and copy as they join can keep it.
func TestJoinsUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	began := begins()
	var figures []string
	for _, sync := range []string{"batch", "periodic"} {
		t.Run(sync, func(t *testing.T) {
			j := newJoining(t, sync)
			for round := range rounds() {
				j.killSome(t, 2-round%2)
				if round%joinEvery == 0 {
					j.join(t)
				}
			}
			figures = append(figures, sync+": "+j.finish(t))
		})
	}
	report(t, 4, began, "%s", strings.Join(figures, "; "))
}

// rounds of kills: a campaign has 48, and with them six nodes that join.
func rounds() int { return count(2, 48) }

func newJoining(t *testing.T, sync string) *joining {
	t.Helper()
	j := &joining{up: 3, c: e2e.NewCluster(t, 3, map[string]string{
		"commitlog-sync": sync, "max-hints-size-per-host": "1", "anti-entropy-target": "8760h", "anti-entropy-grace": "24h",
	})}
	e2e.Start(t, j.c, j.c.Nodes...)
	client := e2e.Dial(t, j.c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE chaos"+e2e.SimpleRF3)
	for range (rounds() + joinEvery - 1) / joinEvery {
		j.c.Plan()
	}
	for _, l := range []struct{ writes, reads consistency.Level }{
		{consistency.One, consistency.All}, {consistency.Quorum, consistency.Quorum}, {consistency.All, consistency.One},
	} {
		w := &localcluster.Workload{
			Table: "chaos.at_" + strings.ToLower(l.writes.String()), Nodes: j.c.Nodes, Writers: 2, Window: 16, Pause: 2 * time.Millisecond, Bucket: 50,
			Level: l.writes, Reads: l.reads,
		}
		if err := w.Setup(e2e.Deadline(t, time.Minute), client); err != nil {
			t.Fatal(err)
		}
		w.Start(context.Background())
		t.Cleanup(w.Stop)
		j.loads = append(j.loads, w)
	}
	j.acked(t, perRound)
	return j
}

// acked waits until so many writes more of each level are acknowledged.
func (j *joining) acked(t *testing.T, more int64) {
	t.Helper()
	ctx, failed := e2e.Deadline(t, 2*time.Minute), make(chan error, len(j.loads))
	for _, w := range j.loads {
		go func() { failed <- w.AwaitAcked(ctx, more) }()
	}
	for range j.loads {
		if err := <-failed; err != nil {
			t.Fatal(err)
		}
	}
}

// join starts the next node, and kills it and members in turn, each started again at once, until it has joined or was struck often enough.
func (j *joining) join(t *testing.T) {
	t.Helper()
	joiner := j.c.Nodes[j.up]
	e2e.Launch(t, joiner)
	for i := range strikes {
		e2e.Pass(rand.N(joinTakes))
		victim, met := joiner, &j.joiners
		if i%2 == 1 {
			victim, met = j.c.Nodes[rand.IntN(j.up)], &j.sources
		}
		e2e.Kill(t, victim)
		joined := strings.Contains(e2e.ReadLog(t, joiner), "to=normal")
		e2e.Launch(t, victim)
		j.kills++
		if joined {
			break
		}
		*met++
	}
	j.up++
	j.allUp(t)
}

// killSome kills so many random nodes and starts them again. With two down, a write at ONE may be on one replica alone.
func (j *joining) killSome(t *testing.T, many int) {
	t.Helper()
	var victims []*localcluster.Node
	for _, i := range rand.Perm(j.up)[:many] {
		victims = append(victims, j.c.Nodes[i])
	}
	e2e.Kill(t, victims...)
	for _, w := range j.loads {
		if w.Level != consistency.One {
			continue
		}
		if err := w.AwaitAcked(e2e.Deadline(t, time.Minute), perRound/5); err != nil {
			t.Fatalf("with %d of %d nodes down: %v", many, j.up, err)
		}
	}
	e2e.Launch(t, victims...)
	j.kills += many
	j.allUp(t)
	j.acked(t, perRound)
}

// allUp waits until each node sees all that have joined, and checks that it sees no other.
func (j *joining) allUp(t *testing.T) {
	t.Helper()
	for _, n := range j.c.Nodes[:j.up] {
		e2e.AllUp(t, e2e.Deadline(t, time.Minute), n, j.up)
		if s, err := n.Status(e2e.Deadline(t, time.Minute)); err != nil || len(s.Nodes) != j.up {
			t.Errorf("node %d knows %d members, want %d (%v)", n.Index, len(s.Nodes), j.up, err)
		}
	}
}

// finish reads everything through every node, and gives the figures.
func (j *joining) finish(t *testing.T) string {
	t.Helper()
	for _, w := range j.loads {
		w.Stop()
	}
	var repairs api.RepairStatus
	if err := j.c.Nodes[0].GetJSON(e2e.Deadline(t, time.Minute), "/v1/repair", &repairs); err != nil {
		t.Fatal(err)
	}
	for i := range repairs.Ranges {
		if r := &repairs.Ranges[i]; r.Compared != nil {
			t.Errorf("%s.%s was compared at %s: what was read may have been repaired", r.Keyspace, r.Table, r.Compared)
		}
	}
	figures := fmt.Sprintf("%d nodes joined, %d kills (%d of joining ones, %d of members meanwhile)", j.up-3, j.kills, j.joiners, j.sources)
	for _, w := range j.loads {
		lost := e2e.Verify(t, j.c, w)
		acked, unknown := w.Counts()
		figures += fmt.Sprintf(", %s: %d acks, %d unknown, %d lost", w.Level, acked, unknown, lost)
	}
	return figures
}

package faults

import (
	"context"
	"crypto/sha512"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	realdisk "github.com/nodedb/nodedb/vnodes/disk"
)

const coldRows = 5000

func coldValue(k int) string { return fmt.Sprintf("%x", sha512.Sum512([]byte(e2e.Itoa(k)))) }

// healingClient sends requests of many kinds through one node, at QUORUM, and knows their answers.
type healingClient struct {
	node     *localcluster.Node
	turns    int
	requests int
	written  []string // the keys of k.hot that were acknowledged
	failure  error    // of the last run
}

// run ends with ctx, or at the first request that fails.
func (c *healingClient) run(ctx context.Context, t *testing.T) {
	conn, err := c.node.Dial(t.Context())
	if c.failure = err; err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	ask := func(cql string, want ...string) bool {
		if c.failure != nil {
			return false
		}
		got, err := localcluster.Ask(t.Context(), conn, consistency.Quorum, cql)
		if c.requests++; err != nil {
			c.failure = fmt.Errorf("%s: %w", cql, err)
		} else if !slices.Equal(got, want) {
			t.Errorf("node %d: %s: %q, want %q", c.node.Index, cql, got, want)
		}
		return err == nil
	}
	for ctx.Err() == nil && c.failure == nil {
		c.turns++
		key, cold := e2e.Itoa(10*c.turns+c.node.Index), rand.IntN(coldRows)
		if ask("INSERT INTO k.hot (k, v) VALUES ("+key+", 1) IF NOT EXISTS", "True") {
			c.written = append(c.written, key)
			ask("UPDATE k.hot SET v = 2 WHERE k = "+c.written[rand.IntN(len(c.written))]+" IF v = 0", "False|1")
		}
		ask("UPDATE k.counts SET n = n + 1 WHERE k = " + key)
		ask("SELECT n FROM k.counts WHERE k = "+key, "1")
		ask(fmt.Sprintf("UPDATE k.cold SET n = %s WHERE k = %d", key, cold))
		ask(fmt.Sprintf("SELECT v FROM k.cold WHERE k = %d", cold), coldValue(cold))
		ask("SELECT k FROM k.cold WHERE v = '"+coldValue(cold)+"'", e2e.Itoa(cold))
		if c.turns%4 == 0 {
			ask("SELECT count(v) FROM k.cold", e2e.Itoa(coldRows))
			ask("SELECT count(DISTINCT v) FROM k.cold", e2e.Itoa(coldRows)) // SQL
		}
	}
}

// Bits flip at random places of random SSTables, also in those with Paxos state. Only the scheduled scrub and the clients
// find them. A node that replaces itself closes its own connections; no other request may fail.
func TestFlippedBitsHealUnderLoad(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 3, map[string]string{"scrub-interval": "1s"})
	e2e.Start(t, c, c.Nodes...)
	e2e.Exec(t, e2e.Dial(t, c.Nodes[0]), "CREATE KEYSPACE k"+e2e.SimpleRF3,
		"CREATE TABLE k.cold (k int PRIMARY KEY, v text, n int)", "CREATE INDEX ON k.cold (v)",
		"CREATE TABLE k.hot (k int PRIMARY KEY, v int)", "CREATE TABLE k.counts (k int PRIMARY KEY, n counter)")
	csv := []byte("k,v\n")
	for k := range coldRows {
		csv = fmt.Appendf(csv, "%d,%s\n", k, coldValue(k))
	}
	e2e.LoadRows(t, c.Nodes[0], "k.cold", string(csv))
	clients := []*healingClient{{node: c.Nodes[0]}, {node: c.Nodes[1]}, {node: c.Nodes[2]}}
	flips, restarts := testscale.Count(2, 2, 50), 0
	for flip := 0; flip < flips && !t.Failed(); {
		victim := c.Nodes[rand.IntN(3)]
		logged := len(e2e.ReadLog(t, victim))
		flipUnderLoad(t, victim, clients)
		log := e2e.ReadLog(t, victim)[logged:]
		restarted := strings.Contains(log, "must restart to heal")
		for _, client := range clients {
			if client.failure != nil && (client.node != victim || !restarted) {
				t.Errorf("node %d: %v\nthe log of node %d:\n%s", client.node.Index, client.failure, victim.Index, log)
			}
		}
		if restarted {
			restarts++
		}
		if restarted || strings.Contains(log, "a file is damaged") { // else a compaction had made the file obsolete
			flip++
		}
	}
	requests, stored := 0, e2e.Ask(t, c.Nodes[0], consistency.Quorum, "SELECT k FROM k.hot")
	for _, client := range clients {
		requests += client.requests
		if lost := slices.DeleteFunc(client.written, func(k string) bool { return slices.Contains(stored, k) }); len(lost) > 0 {
			t.Errorf("acknowledged writes are lost: %v", lost)
		}
	}
	for _, table := range []string{"cold", "hot", "counts"} {
		e2e.Eventually(t, func() string {
			first := e2e.Replica(t, c.Nodes[0], "k", table)
			equal := first == e2e.Replica(t, c.Nodes[1], "k", table) && first == e2e.Replica(t, c.Nodes[2], "k", table)
			return e2e.Not(equal, "equal replicas of "+table)
		})
	}
	t.Logf("%d flips, of which %d restarted their node; %d requests", flips, restarts, requests)
}

// flipUnderLoad damages one SSTable, and keeps the clients busy until the node has healed.
func flipUnderLoad(t *testing.T, victim *localcluster.Node, clients []*healingClient) {
	ctx, stop := context.WithCancel(e2e.Deadline(t, 2*e2e.Wait))
	var running sync.WaitGroup
	defer func() { stop(); running.Wait() }()
	for _, client := range clients {
		running.Go(func() { client.run(ctx, t) })
	}
	files, err := victim.SSTables(ctx)
	if err != nil {
		t.Fatal(err)
	}
	path := files[rand.IntN(len(files))]
	if err := realdisk.FlipBit(realdisk.Real(), path, rand.Float64()); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	damaged, _ := os.Stat(path)
	e2e.Eventually(t, func() string {
		now, err := os.Stat(path)
		return e2e.Not(err != nil || !os.SameFile(now, damaged), "the removal of "+path)
	})
	if err := victim.AwaitHealed(ctx); err != nil {
		t.Fatal(err)
	}
}

package faults

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	// distance is the round trip between the two datacenters.
	distance = 80 * time.Millisecond
	// commitsPerPhase is how many transactions have to commit before each loss, and after each failover.
	commitsPerPhase = 20
	// returnBound is how long a datacenter may take to become active. After repeated outages it first waits for 80 s.
	returnBound = 3 * time.Minute
)

var datacenters = [2]string{"east", "west"}

// TestDatacenterFailoverAndReturn loses one of two distant datacenters, fails over, and lets it return, while both sides run
// transfers, unique inserts, LWTs and local writes. The datacenters take turns. The loss is a cut, a cut in one
// direction, or kill -9 of all nodes.
func TestDatacenterFailoverAndReturn(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	if !isolated(t) {
		return
	}
	began, rounds, size := begins(), count(1, 20), min(3, count(2, 100))
	c := startDatacenters(t, size)
	s := startSuite(t, c, history.Options{
		Sessions: 4 * size, Think: 50 * time.Millisecond, Workloads: []string{"transfers", "uniques", "conditions", "local"},
		Replication: fmt.Sprintf("{'class': 'NetworkTopologyStrategy', 'east': %d, 'west': %[1]d}", size),
	})
	awaitActive(t, c)
	var slowestFailover, slowestReturn time.Duration
	for round := range rounds {
		side := round % 2
		lost, survivor := c.Nodes[side*size:][:size], c.Nodes[(1-side)*size+round/2%size]
		awaitCommits(t, s)
		lostAt := time.Now()
		bringBack := lose(t, c, lost, round/2)
		if err := survivor.AwaitDown(e2e.Deadline(t, time.Minute), datacenters[side]); err != nil {
			t.Fatal(err)
		}
		e2e.Says(t, 0, datacenters[side], "failover", e2e.HTTPHost(survivor), "--from", datacenters[side], "--yes")
		slowestFailover = max(slowestFailover, time.Since(lostAt))
		awaitCommits(t, s)
		e2e.Exec(t, e2e.Dial(t, survivor), fmt.Sprintf("ALTER TABLE check.local WITH comment = 'round %d'", round))
		backAt := time.Now()
		bringBack()
		awaitActive(t, c)
		slowestReturn = max(slowestReturn, time.Since(backAt))
	}
	awaitCommits(t, s)
	s.clients = s.clients[size-1 : size+1] // a check takes many round trips, so one in each datacenter must do
	text := s.finish()
	report(t, 36, began, "%d failovers and returns of %d + %[2]d nodes, %v apart, with %d transactions; the slowest failover "+
		"ended %.1f s after the loss, and the slowest return took %.1f s; %s", rounds, size, distance,
		s.check.History().Transactions(), slowestFailover.Seconds(), slowestReturn.Seconds(), text)
}

// startDatacenters starts so many nodes in east and in west, with a proxy on each connection between the two.
func startDatacenters(t *testing.T, size int) *localcluster.Cluster {
	c := e2e.NewCluster(t, 2*size, map[string]string{"weight": "1"})
	c.Ports = map[string]int{"postgres_port": 5432}
	for from, n := range c.Nodes {
		n.Flags = map[string]string{"datacenter": datacenters[from/size]}
		for to := range c.Nodes {
			if to/size != from/size {
				newProxy(t, c, from, to, distance/2)
			}
		}
	}
	e2e.Start(t, c, c.Nodes...)
	return c
}

// lose takes some nodes away from the others, in one of three ways. It returns the function that undoes that.
func lose(t *testing.T, c *localcluster.Cluster, lost []*localcluster.Node, way int) (bringBack func()) {
	var group []int
	for _, n := range lost {
		group = append(group, n.Index-1)
	}
	arrows := between(len(c.Nodes), group...)
	switch way % 3 {
	case 1:
		e2e.Kill(t, lost...)
		return func() { e2e.Start(t, c, lost...) }
	case 2:
		arrows = slices.DeleteFunc(arrows, func(a arrow) bool { return slices.Contains(group, a.to) })
	}
	cut(t, c, arrows...)
	return func() { heal(t, c) }
}

func awaitCommits(t *testing.T, s *suite) {
	t.Helper()
	want := s.check.History().Transactions() + commitsPerPhase
	e2e.Until(t, "more transactions have committed", func() bool { return s.check.History().Transactions() >= want })
}

func awaitActive(t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	if err := c.AwaitActive(e2e.Deadline(t, returnBound)); err != nil {
		t.Fatal(err)
	}
}

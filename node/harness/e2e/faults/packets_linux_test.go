package faults

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestLargePacketsAreLost drops the large packets between one node and the others, as a tunnel with a lower MTU does.
func TestLargePacketsAreLost(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	if !isolated(t) {
		return
	}
	c := e2e.StartCluster(t, 3)
	sound, lossy := c.Nodes[0], c.Nodes[2]
	e2e.Exec(t, e2e.Dial(t, sound),
		"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE k.t (p int PRIMARY KEY, v text)")
	wantFinding := func(want bool) {
		t.Helper()
		if found, err := sound.HasFinding(e2e.Deadline(t, time.Minute), "mtu"); found != want || err != nil {
			t.Fatalf("doctor blames the MTU: %t, %v; want %t", found, err, want)
		}
	}
	wantFinding(false)

	cut(t, c)
	for _, a := range between(3, 2) {
		nft(t, fmt.Sprintf("add rule ip cut in ip saddr %s ip daddr %s meta length > 1400 drop",
			c.Nodes[a.from].Address, c.Nodes[a.to].Address))
	}
	readiness := func(want int) func() string {
		return func() string {
			response, text := e2e.HTTPDo(t, lossy, http.MethodGet, "/readyz", "")
			return e2e.Not(response.StatusCode == want, text)
		}
	}
	insert := fmt.Sprintf("INSERT INTO k.t (p, v) VALUES (1, '%s')", strings.Repeat("x", 4000))
	if _, err := e2e.TryAsk(t, lossy, consistency.Quorum, insert); err == nil {
		t.Fatal("a large write has passed the firewall")
	}
	e2e.Eventually(t, readiness(http.StatusServiceUnavailable))
	wantFinding(true)
	e2e.Ask(t, sound, consistency.Quorum, insert)
	if response, text := e2e.HTTPDo(t, sound, http.MethodGet, "/readyz", ""); response.StatusCode != http.StatusOK {
		t.Errorf("a node with one sound link is not ready: %s", text)
	}

	heal(t, c)
	e2e.Eventually(t, readiness(http.StatusOK))
	e2e.Eventually(t, func() string {
		return e2e.Not(e2e.Counter(t, c, "nodedb_links_broken") == 0, "a link is still broken")
	})
	wantFinding(false)
}

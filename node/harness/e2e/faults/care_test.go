package faults

import (
	"crypto/sha512"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// damageRows loads 3,000 rows into k.t, stops a node, and flips a bit in the middle of its largest file.
func damageRows(t *testing.T, n *localcluster.Node, copies int) (data string) {
	t.Helper()
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE k"+strings.Replace(e2e.SimpleRF3, "3", e2e.Itoa(copies), 1), "CREATE TABLE k.t (k int PRIMARY KEY, v text)")
	csv := []byte("k,v\n")
	for i := range 3000 {
		csv = fmt.Appendf(csv, "%d,%x\n", i, sha512.Sum512([]byte(e2e.Itoa(i))))
	}
	e2e.LoadRows(t, n, "k.t", string(csv))
	e2e.WantRows(t, e2e.Ask(t, n, consistency.All, "SELECT count(*) FROM k.t"), []string{"3000"})
	data = filepath.Join(n.Dir, "data")
	e2e.Says(t, 1, "a running node is using", "scrub", "--data", data)
	if err := n.Drain(); err != nil {
		t.Fatal(err)
	}
	e2e.Says(t, 0, " 0 damaged", "scrub", "--data", data)
	files, _ := filepath.Glob(filepath.Join(data, "store", "*.sst"))
	path, largest := "", []byte(nil)
	for _, file := range files {
		if content, _ := os.ReadFile(file); len(content) > len(largest) {
			path, largest = file, content
		}
	}
	largest[len(largest)/2] ^= 1
	if err := os.WriteFile(path, largest, 0o600); err != nil {
		t.Fatal(err)
	}
	e2e.Says(t, 3, path, "scrub", "--data", data)
	return data
}

func TestDamageIsRebuiltFromOtherReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 2, map[string]string{"anti-entropy-grace": "24h"})
	e2e.Start(t, c, c.Nodes...)
	n, other := c.Nodes[0], c.Nodes[1]
	e2e.Says(t, 0, "k.t, tokens", "scrub", "--data", damageRows(t, n, 2), "--repair")
	want := e2e.Replica(t, other, "k", "t")
	e2e.Kill(t, other)
	if err := n.Start(e2e.Deadline(t, e2e.Wait)); err != nil {
		t.Fatal(err)
	}
	if rows, err := e2e.TryAsk(t, n, consistency.One, "SELECT count(*) FROM k.t"); err == nil {
		t.Errorf("it answers %v before it has its rows back", rows)
	}
	e2e.Start(t, c, other)
	e2e.Eventually(t, func() string {
		return e2e.Not(strings.Contains(e2e.ReadLog(t, n), "rebuilt corrupt rows"), "the rebuild")
	})
	if got := e2e.Replica(t, n, "k", "t"); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	e2e.Says(t, 0, " 0 damaged", "scrub", n.Address)
}

func TestTheOnlyCopyIsGivenUpOnlyWhenAsked(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.StartCluster(t, 1)
	n := c.Nodes[0]
	data := damageRows(t, n, 1)
	e2e.Says(t, 1, "--accept-data-loss", "scrub", "--data", data, "--repair")
	e2e.Says(t, 0, "NO OTHER NODE", "scrub", "--data", data, "--repair", "--accept-data-loss")
	e2e.Start(t, c, n)
	e2e.Eventually(t, func() string {
		rows, err := e2e.TryAsk(t, n, consistency.One, "SELECT k FROM k.t")
		return e2e.Not(len(rows) > 2900 && len(rows) < 3000, fmt.Sprint(len(rows), " rows: ", err))
	})
	if out, _ := e2e.Run(t, nil, "doctor", n.Address); !strings.Contains(out, "nodedb scrub has replaced") {
		t.Errorf("doctor doesn't report the repair: %s", out)
	}
}

func TestHotPartitionIsFoundAndItsDeletionPurged(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 3, map[string]string{"purge-interval": "1s"})
	e2e.Start(t, c, c.Nodes...)
	n, client := c.Nodes[0], e2e.Dial(t, c.Nodes[1])
	e2e.Exec(t, client, "CREATE KEYSPACE k"+e2e.SimpleRF3, "CREATE TABLE k.q (k text, c int, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0")
	seen := make(chan string, 1)
	go func() {
		out, _ := e2e.Run(t, nil, "hot", n.Address, "--duration", "1s", "--top", "1")
		seen <- out
	}()
	for i := 0; len(seen) == 0; i++ {
		e2e.Exec(t, client, fmt.Sprintf("DELETE FROM k.q WHERE k = 'jobs\x1b' AND c = %d", i), fmt.Sprintf("DELETE FROM k.q WHERE k = '%d'", i))
	}
	out := <-seen
	if t.Log(out); !strings.Contains(out, "k = 'jobs\ufffd'") {
		t.Error("the hot partition isn't named")
	}
	e2e.Eventually(t, func() string {
		var s api.Space
		if err := n.GetJSON(e2e.Deadline(t, e2e.Wait), "/v1/tables", &s); err != nil {
			return err.Error()
		}
		return e2e.Not(s.Tables[0].Purged != nil && s.Tables[0].WaitsFor == "" && e2e.Counter(t, c, "nodedb_purge_freed_bytes_total") > 0, fmt.Sprintf("%+v", s))
	})
	e2e.Says(t, 0, c.Nodes[2].Address, "status", "K.Q", n.Address)
	if _, err := e2e.TryAsk(t, n, consistency.One, "INSERT INTO k.q (k, c) VALUES ('0', 0) USING TIMESTAMP 1"); err != nil {
		t.Errorf("a write below the horizon: %v", err)
	}
	e2e.Kill(t, c.Nodes[2])
	e2e.Says(t, 0, "Tombstone purging is waiting for "+c.Nodes[2].Address, "tombstones", n.Address)
}

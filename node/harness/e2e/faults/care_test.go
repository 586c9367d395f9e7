package e2e

import (
	"crypto/sha512"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/localcluster"
)

// says runs a command, which has to end with a status and to print a text.
func says(t *testing.T, status int, text string, args ...string) {
	t.Helper()
	out, got := run(t, nil, args...)
	if t.Logf("nodedb %s\n%s", strings.Join(args, " "), out); got != status || !strings.Contains(out, text) {
		t.Fatalf("status %d, want %d and %q", got, status, text)
	}
}

// damageRows loads 3,000 rows into k.t, stops a node, and flips a bit in the middle of its largest file.
func damageRows(t *testing.T, n *localcluster.Node, copies int) (data string) {
	t.Helper()
	exec1(t, dial(t, n), "CREATE KEYSPACE k"+strings.Replace(simpleRF3, "3", itoa(copies), 1), "CREATE TABLE k.t (k int PRIMARY KEY, v text)")
	csv := []byte("k,v\n")
	for i := range 3000 {
		csv = fmt.Appendf(csv, "%d,%x\n", i, sha512.Sum512([]byte(itoa(i))))
	}
	loadRows(t, n, "k.t", string(csv))
	wantRows(t, ask(t, n, consistency.All, "SELECT count(*) FROM k.t"), []string{"3000"})
	data = filepath.Join(n.Dir, "data")
	says(t, 1, "a running node is using", "scrub", "--data", data)
	if err := n.Drain(); err != nil {
		t.Fatal(err)
	}
	says(t, 0, " 0 damaged", "scrub", "--data", data)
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
	says(t, 3, path, "scrub", "--data", data)
	return data
}

func TestDamageIsRebuiltFromOtherReplicas(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, map[string]string{"anti-entropy-grace": "24h"})
	start(t, c, c.Nodes...)
	n, other := c.Nodes[0], c.Nodes[1]
	says(t, 0, "k.t, tokens", "scrub", "--data", damageRows(t, n, 2), "--mend")
	want := replica(t, other, "k", "t")
	kill(t, other)
	if err := n.Start(deadline(t, wait)); err != nil {
		t.Fatal(err)
	}
	if rows, err := tryAsk(t, n, consistency.One, "SELECT count(*) FROM k.t"); err == nil {
		t.Errorf("it answers %v before it has its rows back", rows)
	}
	start(t, c, other)
	eventually(t, func() string { return not(strings.Contains(readLog(t, n), "rebuilt corrupt rows"), "the rebuild") })
	if got := replica(t, n, "k", "t"); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	says(t, 0, " 0 damaged", "scrub", n.Address)
}

func TestTheOnlyCopyIsGivenUpOnlyWhenAsked(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	n := c.Nodes[0]
	data := damageRows(t, n, 1)
	says(t, 1, "--accept-data-loss", "scrub", "--data", data, "--mend")
	says(t, 0, "NO OTHER NODE", "scrub", "--data", data, "--mend", "--lose")
	start(t, c, n)
	eventually(t, func() string {
		rows, err := tryAsk(t, n, consistency.One, "SELECT k FROM k.t")
		return not(len(rows) > 2000 && len(rows) < 3000 && strings.Contains(readLog(t, n), "LOST"), fmt.Sprint(len(rows), " rows: ", err))
	})
}

func TestHotPartitionIsFoundAndItsDeletionPurged(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, map[string]string{"purge-interval": "1s"})
	start(t, c, c.Nodes...)
	n, client := c.Nodes[0], dial(t, c.Nodes[1])
	exec1(t, client, "CREATE KEYSPACE k"+simpleRF3, "CREATE TABLE k.q (k text, c int, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0")
	seen := make(chan string, 1)
	go func() {
		out, _ := run(t, nil, "hot", n.Address, "--for", "1s", "--top", "1")
		seen <- out
	}()
	for i := 0; len(seen) == 0; i++ {
		exec1(t, client, fmt.Sprintf("DELETE FROM k.q WHERE k = 'jobs\x1b' AND c = %d", i), fmt.Sprintf("DELETE FROM k.q WHERE k = '%d'", i))
	}
	out := <-seen
	if t.Log(out); !strings.Contains(out, "k = 'jobs\ufffd'") {
		t.Error("the hot partition isn't named")
	}
	eventually(t, func() string {
		var s node.Space
		if err := n.GetJSON(deadline(t, wait), "/v1/tables", &s); err != nil {
			return err.Error()
		}
		return not(s.Tables[0].Purged != nil && s.Tables[0].WaitsFor == "" && counter(t, c, "nodedb_purge_freed_bytes_total") > 0, fmt.Sprintf("%+v", s))
	})
	says(t, 0, c.Nodes[2].Address, "status", "K.Q", n.Address)
	if _, err := tryAsk(t, n, consistency.One, "INSERT INTO k.q (k, c) VALUES ('0', 0) USING TIMESTAMP 1"); err != nil {
		t.Errorf("a write below the horizon: %v", err)
	}
	kill(t, c.Nodes[2])
	says(t, 0, "Tombstone purging is waiting for "+c.Nodes[2].Address, "tombstones", n.Address)
}

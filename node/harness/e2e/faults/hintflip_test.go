package faults

import (
	encoding "encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// hintStore is three stopped nodes: the first two hold rows, and the first hints of them for the third, which missed them.
func hintStore(t *testing.T) (c *localcluster.Cluster, want []string) {
	t.Helper()
	c = e2e.StartCluster(t, 3)
	client := e2e.Dial(t, c.Nodes[0])
	e2e.Exec(t, client, "CREATE KEYSPACE h"+e2e.SimpleRF3, "CREATE TABLE h.t (k int PRIMARY KEY, v text)")
	e2e.Kill(t, c.Nodes[2])
	for i := range 300 {
		row := fmt.Sprintf("%d|value %d", i, i)
		want = append(want, row)
		st := fmt.Sprintf("INSERT INTO h.t (k, v) VALUES (%d, 'value %d')", i, i)
		if _, err := localcluster.Ask(e2e.Deadline(t, e2e.Wait), client, consistency.Quorum, st); err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(want)
	e2e.Eventually(t, func() string { return e2e.Not(pendingHints(t, c.Nodes[0]) >= 300, "300 hints") })
	e2e.Kill(t, c.Nodes[:2]...)
	return c, want
}

// TestADamagedHintStoresNoWrongValue: one bit of a hint file is flipped, or the file cut short, while all nodes are down. Afterwards the node that the hints are for holds no
// row that was never written; it misses some only if the holder says that it lost hints, or kept a damaged file, or if the file was cut exactly between two
// hints, where nothing tells that more followed; and at QUORUM every row is there.
func TestADamagedHintStoresNoWrongValue(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	t.Parallel()
	began, rounds := begins(), count(1, 100)
	c, want := hintStore(t)
	whole := t.TempDir()
	data := func(n *localcluster.Node) string { return filepath.Join(n.Dir, "data") }
	for _, n := range c.Nodes {
		copyDir(t, data(n), filepath.Join(whole, e2e.Itoa(n.Index)))
	}
	seed := rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 0))
	t.Logf("seed %d", seed)
	complete, counted, silent := 0, 0, 0
	for range rounds {
		for _, n := range c.Nodes {
			copyDir(t, filepath.Join(whole, e2e.Itoa(n.Index)), data(n))
		}
		d := drawDamage(t, rng, data(c.Nodes[0]), "hints")
		d.apply(t)
		before := len(e2e.ReadLog(t, c.Nodes[0]))
		e2e.Start(t, c, c.Nodes...)
		e2e.Drained(t, e2e.Deadline(t, 2*e2e.Wait), c)
		got := e2e.Ask(t, c.Nodes[2], consistency.One, "SELECT k, v FROM h.t")
		said := e2e.ReadLog(t, c.Nodes[0])[before:]
		switch missing := len(want) - len(got); {
		case !subset(got, want):
			t.Errorf("%s: %s", d, localcluster.Difference(got, want, false))
		case missing == 0:
			complete++
		case strings.Contains(said, filepath.Base(d.path)) || lostHints(t, c.Nodes[0]) > 0:
			counted++
		case d.size >= 0 && betweenHints(t, filepath.Join(whole, "1", "hints", filepath.Base(d.path)), d.size):
			silent++
			t.Logf("%s, the end of a hint: %d hints are gone, and nobody can say so", d, missing)
		default:
			t.Errorf("%s: %d hints are gone, and nobody says so", d, missing)
		}
		e2e.WantRows(t, e2e.Ask(t, c.Nodes[2], consistency.Quorum, "SELECT k, v FROM h.t"), want)
		e2e.Kill(t, c.Nodes...)
	}
	report(t, 8, began, "%d damages of hints: %d delivered whole, %d lost some and said so, %d were cut exactly between two hints; all right at QUORUM", rounds,
		complete, counted, silent)
}

// betweenHints says whether a whole segment, cut to so many bytes, ends where one of its hints does, or its header, or with nothing: what is left shows no damage.
// The header takes 24 bytes, a hint 16 and as many as its first four say (hints/record.go).
func betweenHints(t *testing.T, segment string, size int64) bool {
	t.Helper()
	b, err := os.ReadFile(segment)
	if err != nil {
		t.Fatal(err)
	}
	at, next := int64(0), int64(24)
	for at < size {
		at = next
		if at+4 > int64(len(b)) {
			break
		}
		next = at + 16 + int64(encoding.LittleEndian.Uint32(b[at:]))
	}
	return at == size
}

func subset(got, want []string) bool {
	for _, r := range got {
		if _, ok := slices.BinarySearch(want, r); !ok {
			return false
		}
	}
	return true
}

// lostHints is how many hints the nodes say that they lost.
func lostHints(t *testing.T, n *localcluster.Node) (count int64) {
	t.Helper()
	err := n.Await(e2e.Deadline(t, e2e.Wait), func(s api.Status) bool {
		count = 0
		for i := range s.Nodes {
			count += s.Nodes[i].LostHints
		}
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return count
}

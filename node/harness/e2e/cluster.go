package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/executable"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
)

// built is the path of nodedb, which Main builds once for the whole package.
var built string

var watchSources = sync.OnceValue(executable.WatchSources)

// Binary returns the path of nodedb, and makes a cached result of the calling test depend on nodedb's sources.
func Binary() string {
	_ = watchSources() // Main has failed if they can't be listed
	return built
}

// Main is the TestMain of each subject's package.
func Main(m *testing.M) {
	if built = os.Getenv(InNamespace); built != "" { // see RunInNamespace
		os.Exit(m.Run())
	}
	dir, err := os.MkdirTemp("", "nodedb-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := 1
	if built, err = executable.Build(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// NewCluster plans n nodes on addresses of their own; they are killed when the test ends.
func NewCluster(t testing.TB, n int, flags map[string]string) *localcluster.Cluster {
	t.Helper()
	return NewClusterAt(t, NewPrefix(), n, flags)
}

// recoveredPanic matches the lines that a node logs beside budget.CountPanic.
var recoveredPanic = regexp.MustCompile(`(request failed with a panic|request panicked|panic in an HTTP request).*`)

// NewClusterAt is NewCluster on addresses that begin with prefix.
func NewClusterAt(t testing.TB, prefix string, n int, flags map[string]string) *localcluster.Cluster {
	t.Helper()
	c := localcluster.New(localcluster.Options{
		Binary: Binary(), Dir: t.TempDir(), Prefix: prefix, Flags: flags, Ports: ownPorts(t),
	}, n)
	t.Cleanup(func() {
		for _, m := range c.Nodes {
			log, _ := os.ReadFile(m.LogFile()) // a node that never started has none
			if _, report, found := strings.Cut(string(log), "WARNING: DATA RACE"); found {
				t.Errorf("node %d reports a data race:%.20000s", m.Index, report)
			} else if line := recoveredPanic.Find(log); line != nil {
				t.Errorf("node %d recovered from a panic: %.20000s", m.Index, line)
			} else if t.Failed() && len(log) > 0 {
				t.Logf("log of node %d:\n%s", m.Index, log[max(0, len(log)-4000):])
			}
			if m.Running() {
				if err := m.Kill(); err != nil {
					t.Error(err)
				}
			}
		}
	})
	return c
}

// StartCluster starts n seed nodes and waits until each sees all.
func StartCluster(t testing.TB, n int) *localcluster.Cluster {
	t.Helper()
	c := NewCluster(t, n, nil)
	Start(t, c, c.Nodes...)
	return c
}

// Deadline bounds one wait of a test.
func Deadline(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func Dial(t testing.TB, n *localcluster.Node) *wire.Client {
	t.Helper()
	c, err := n.Dial(Deadline(t, 30*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func Exec(t testing.TB, c *wire.Client, statements ...string) {
	t.Helper()
	for _, s := range statements {
		if _, err := c.Query(Deadline(t, 30*time.Second), s, nil); err != nil {
			t.Fatalf("%s: %v", s, err)
		}
	}
}

// Ask runs a statement through a node and gives its rows as text.
func Ask(t testing.TB, n *localcluster.Node, level consistency.Level, cql string) []string {
	t.Helper()
	rows, err := TryAsk(t, n, level, cql)
	if err != nil {
		t.Fatalf("through node %d: %s: %v", n.Index, cql, err)
	}
	return rows
}

// TryAsk is Ask for statements that may fail. Its connection is closed at once.
func TryAsk(t testing.TB, n *localcluster.Node, level consistency.Level, cql string) ([]string, error) {
	t.Helper()
	ctx := Deadline(t, Wait)
	c, err := n.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	return localcluster.Ask(ctx, c, level, cql)
}

// ExecIn is Exec for other goroutines than the test's own.
func ExecIn(t testing.TB, c *wire.Client, statement string) {
	t.Helper()
	if _, err := c.Query(Deadline(t, Wait), statement, nil); err != nil {
		t.Errorf("%s: %v", statement, err)
	}
}

// Not is what a condition of Eventually waits for.
func Not(holds bool, what string) string {
	if holds {
		return ""
	}
	return what
}

// WantRows compares an answer with what was expected, in any order.
func WantRows(t *testing.T, got, want []string) {
	t.Helper()
	if d := localcluster.Difference(got, want, false); d != "" {
		t.Error(d)
	}
}

// Eventually polls a condition until it holds. The condition says what it still waits for; "" is that it holds.
func Eventually(t testing.TB, condition func() string) {
	t.Helper()
	ctx := Deadline(t, Wait)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		why := condition()
		if why == "" {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("waited in vain: %s", why)
		case <-tick.C:
		}
	}
}

// Replica is what one node itself holds of a table.
func Replica(t testing.TB, n *localcluster.Node, keyspace, table string) api.Checksum {
	t.Helper()
	var sum api.Checksum
	if err := n.GetJSON(Deadline(t, 30*time.Second), "/v1/replica/"+keyspace+"/"+table, &sum); err != nil {
		t.Fatal(err)
	}
	return sum
}

// ReadLog is all that a node has written.
func ReadLog(t *testing.T, n *localcluster.Node) string {
	t.Helper()
	raw, err := os.ReadFile(n.LogFile())
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func Kill(t testing.TB, nodes ...*localcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
}

// Start starts nodes at once and waits until they see each other and all others that run.
func Start(t testing.TB, c *localcluster.Cluster, nodes ...*localcluster.Node) {
	t.Helper()
	ctx := Deadline(t, time.Minute)
	failed := make(chan error, len(nodes))
	for _, n := range nodes {
		go func() { failed <- n.Start(ctx) }()
	}
	for range nodes {
		if err := <-failed; err != nil {
			t.Fatal(err)
		}
	}
	running := 0
	for _, n := range c.Nodes {
		if n.Running() {
			running++
		}
	}
	for _, n := range c.Nodes {
		if n.Running() {
			AllUp(t, ctx, n, running)
		}
	}
}

// LoadRows brings CSV into a table by `nodedb load`, through one node.
func LoadRows(t testing.TB, n *localcluster.Node, table, csv string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "in.csv")
	if err := os.WriteFile(file, []byte(csv), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, status := Run(t, nil, "load", file, "--table", table, CQLHost(n)); status != 0 {
		t.Fatalf("load: status %d: %s", status, out)
	}
}

// Wait bounds one condition.
const Wait = 30 * time.Second

const SimpleRF3 = " WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"

func Itoa(n int) string { return fmt.Sprint(n) }

func DialApp(t testing.TB, server string) *wire.Client {
	t.Helper()
	c, err := wire.Dial(Deadline(t, Wait), server, wire.ClientOptions{Timeout: Wait})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Pass lets time go by while a fault lasts: there is nothing else to wait for.
func Pass(long time.Duration) { <-time.After(long) }

func Launch(t *testing.T, nodes ...*localcluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Launch(); err != nil {
			t.Fatal(err)
		}
	}
}

// AllUp waits until a node sees every node up.
func AllUp(t testing.TB, ctx context.Context, n *localcluster.Node, count int) {
	t.Helper()
	err := n.Await(ctx, func(s api.Status) bool {
		up := 0
		for i := range s.Nodes {
			if s.Nodes[i].State == "up" {
				up++
			}
		}
		return up == count
	})
	if err != nil {
		t.Fatal(err)
	}
}

func PeakMiB(t testing.TB, n *localcluster.Node) (size int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Pid()))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(rest, &size); err != nil {
		t.Fatal("the node has died")
	}
	return size >> 10
}

// Until looks at a condition again and again.
func Until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, tick := Deadline(t, Wait), time.NewTicker(20*time.Millisecond)
	defer tick.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// AwaitLog returns once a node's log holds a text.
func AwaitLog(t *testing.T, ctx context.Context, n *localcluster.Node, text string) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		raw, err := os.ReadFile(n.LogFile())
		if err == nil && bytes.Contains(raw, []byte(text)) {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("node %d never logged %q: %s", n.Index, text, raw)
		case <-tick.C:
		}
	}
}

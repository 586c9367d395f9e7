package clients

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

var (
	availabilityFlag = flag.String("availability", "",
		"run TestAvailability: short restarts one node; all runs every event, and requires root and nftables")
	upgradeFrom = flag.String("upgrade-from", "", "`BINARY` of an earlier release, for TestAvailability/upgrade")
)

const (
	errorsEndWithin = 10 * time.Second
	// faultLasts is long enough to show errors that go on beyond errorsEndWithin.
	faultLasts = 15 * time.Second
	// stallLimit catches a request that avoids an error by waiting until the fault is over.
	stallLimit = faultLasts - time.Second
	// returnWithin bounds the time until a client uses a node again. The drivers try at least once a minute.
	returnWithin = 75 * time.Second
	// firstDrainingVersion is the cluster version of the first release whose nodes drain their clients.
	firstDrainingVersion = 18

	availabilityHeader = "| event | client | requests | failures | seconds until the last error | slowest request, s |\n" +
		"|---|---|--:|--:|--:|--:|\n"
)

// clusterEvent is something that happens to a cluster while clients use it.
type clusterEvent struct {
	name    string
	nodes   int
	planned bool // no request may fail
	happen  func(*eventRun)
}

// An event of one node hits the first, which clients list first. In packet filters, $N is the address of node N.
var clusterEvents = []clusterEvent{
	{"rolling-restart", 3, true, func(r *eventRun) { r.restart(r.cluster.Nodes...) }},
	{"upgrade", 3, true, (*eventRun).upgrade},
	{"join", 3, true, func(r *eventRun) { e2e.Start(r.T, r.cluster, r.cluster.Plan()) }},
	{"decommission", 4, true, (*eventRun).decommission},
	{"kill", 3, false, (*eventRun).kill},
	{"healing", 3, false, (*eventRun).healEach},
	{"isolation", 3, false, dropPackets("ip saddr $1 ip daddr { $2, $3 }", "ip saddr { $2, $3 } ip daddr $1")},
	{"one-way-cut", 3, false, dropPackets("ip saddr $1 ip daddr $2")},
	{"blocked-port", 3, false, dropPackets("ip daddr $1 tcp dport 7000", "ip saddr $1 tcp dport 7000")},
}

// TestAvailability tests what docs/operating/load-balancing.md promises. Each event has its own cluster, clients and
// network namespace, so that a failed event does not affect the others.
func TestAvailability(t *testing.T) {
	switch *availabilityFlag {
	case "":
		t.Skip("needs drivers from a registry: run it with -availability short or all")
	case "short":
		prepareApplications(t, true)
		fmt.Print(availabilityHeader)
		clusterEvent{"restart", 3, true, func(r *eventRun) { r.restart(r.cluster.Nodes[0]) }}.run(t)
	case "all":
		e2e.NeedsFirewall(t)
		prepareApplications(t, false)
		runEventsInNamespaces(t)
	case "inside": // Only runEventsInNamespaces passes this value.
		for _, event := range clusterEvents {
			t.Run(event.name, event.run)
		}
	default:
		t.Fatalf("-availability %s: choose short or all", *availabilityFlag)
	}
}

func prepareApplications(t *testing.T, optional bool) {
	e2e.Needs(t, "haproxy", "haproxy")
	clientNamed("python").prepare(t, optional)
	clientNamed("java").prepare(t, optional)
}

func runEventsInNamespaces(t *testing.T) {
	outputs := make([]string, len(clusterEvents))
	t.Cleanup(func() {
		lines := func(pattern string) string {
			return strings.Join(regexp.MustCompile(pattern).FindAllString(strings.Join(outputs, ""), -1), "")
		}
		fmt.Print(availabilityHeader, lines(`(?m)^\| .*\n`), "\n", lines(`(?m)^- .*\n`))
	})
	for i, event := range clusterEvents {
		t.Run(event.name, func(t *testing.T) {
			if event.name == "upgrade" && *upgradeFrom == "" {
				t.Skip("needs -upgrade-from")
			}
			t.Parallel()
			outputs[i] = e2e.RunInNamespace(t, "-availability=inside", "-clients-dir="+*clientsDir,
				"-upgrade-from="+*upgradeFrom, "-test.timeout=7m")
		})
	}
}

// eventRun is the cluster and the clients of one event.
type eventRun struct {
	*testing.T
	clusterEvent
	cluster *localcluster.Cluster
	apps    []*application
	bank    lockingBank
	steps   []time.Time // when the event began, and when each later fault began or ended
}

func (e clusterEvent) run(t *testing.T) {
	r := &eventRun{T: t, clusterEvent: e, cluster: e2e.NewCluster(t, e.nodes, map[string]string{"postgres-port": "5432"})}
	t.Cleanup(r.keepLogs)
	if e.name == "upgrade" {
		r.cluster.Binary = *upgradeFrom
	}
	e2e.Start(t, r.cluster, r.cluster.Nodes...)
	r.connectApplications()
	stop := r.startLoad()
	defer stop()
	if r.wantAllNodesUsed("before the event"); t.Failed() {
		return
	}
	r.step()
	defer r.report()
	e.happen(r)
	r.wantAllNodesUsed("after the event")
	e2e.Pass(3 * time.Second) // Drivers delay their reaction to an event, so they may yet drop a node.
	if !t.Failed() {
		r.wantAllNodesUsed("at the end")
	}
	stop()
	r.wantAcknowledgedWrites()
}

func (r *eventRun) ok(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// step starts the time within which errors have to end.
func (r *eventRun) step() { r.steps = append(r.steps, time.Now()) }

// keepLogs copies the logs of a failed event out of the test's temporary folder.
func (r *eventRun) keepLogs() {
	if !r.Failed() {
		return
	}
	dir, err := os.MkdirTemp("", "nodedb-availability-"+r.name+"-")
	r.ok(err)
	r.ok(os.CopyFS(dir, os.DirFS(r.programDir())))
	for _, n := range r.cluster.Nodes {
		r.ok(os.WriteFile(filepath.Join(dir, fmt.Sprintf("node%d.log", n.Index)), []byte(e2e.ReadLog(r.T, n)), 0o600))
	}
	fmt.Printf("- %s: the logs are in %s\n", r.name, dir)
}

// restart goes on to the next node as soon as all are up. Like an operator, it does not wait for clients.
func (r *eventRun) restart(nodes ...*localcluster.Node) {
	for _, n := range nodes {
		r.step()
		r.ok(n.Drain())
		e2e.Start(r.T, r.cluster, n)
	}
}

func (r *eventRun) upgrade() {
	status, err := r.cluster.Nodes[0].Status(e2e.Deadline(r.T, e2e.Wait))
	r.ok(err)
	if status.ClusterVersion < firstDrainingVersion {
		r.planned = false
		fmt.Println("- upgrade: an old node's stop cannot finish transactions, hand over locks or warn HAProxy, " +
			"so errors are allowed as after a kill")
	}
	r.cluster.Binary = e2e.Binary()
	r.restart(r.cluster.Nodes...)
}

func (r *eventRun) decommission() {
	n := r.cluster.Nodes[0]
	e2e.Operate(r.T, 0, "", "decommission", e2e.HTTPHost(n))
	e2e.Until(r.T, "the decommissioned node has stopped", func() bool { return !n.Running() })
}

func (r *eventRun) kill() {
	e2e.Kill(r.T, r.cluster.Nodes[0])
	e2e.Pass(faultLasts)
	r.step()
	e2e.Start(r.T, r.cluster, r.cluster.Nodes[0])
}

// healEach removes the manifest of each store in turn, so that its node replaces itself under a new host id.
func (r *eventRun) healEach() {
	for _, n := range r.cluster.Nodes {
		r.step()
		r.ok(n.Drain())
		manifests, err := filepath.Glob(filepath.Join(n.Dir, "data", "store", "MANIFEST-*"))
		if err != nil || len(manifests) == 0 {
			r.Fatalf("node %d has no manifest: %v", n.Index, err)
		}
		for _, path := range manifests {
			r.ok(os.Remove(path))
		}
		r.step()
		r.ok(n.Launch())
		r.ok(n.AwaitHealed(e2e.Deadline(r.T, 2*time.Minute)))
		r.awaitAllUp()
	}
}

func (r *eventRun) awaitAllUp() {
	for _, n := range r.cluster.Nodes {
		e2e.AllUp(r.T, e2e.Deadline(r.T, time.Minute), n, len(r.cluster.Nodes))
	}
}

// dropPackets returns an event that drops the matching packets for a while. Clients still reach every node.
func dropPackets(matches ...string) func(*eventRun) {
	return func(r *eventRun) {
		rules := "add table ip cut; add chain ip cut in { type filter hook input priority 0; }"
		for _, match := range matches {
			rules += "; add rule ip cut in " + strings.ReplaceAll(match, "$", r.cluster.Prefix+".") + " drop"
		}
		r.nft(rules)
		e2e.Pass(faultLasts)
		r.nft("delete table ip cut")
		r.step()
		r.awaitAllUp()
	}
}

func (r *eventRun) nft(commands string) {
	own, err := os.Readlink("/proc/self/ns/net")
	r.ok(err)
	parent, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", os.Getppid()))
	r.ok(err)
	if own == parent {
		r.Fatal("packet filters require the test's own network namespace: use -availability all")
	}
	if out, err := exec.Command("nft", commands).CombinedOutput(); err != nil {
		r.Fatalf("nft %s: %v: %s", commands, err, out)
	}
}

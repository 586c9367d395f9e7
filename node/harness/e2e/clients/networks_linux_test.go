package clients

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
)

var networksFlag = flag.Bool("networks", false, "run the demonstrations in network namespaces (TestNetworks…); they take root and nftables")

// inOwnNetwork reports whether the test runs in a network namespace of its own. If not, it has run it there.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	if !*networksFlag {
		t.Skip("run it with -networks")
	}
	if os.Getenv(e2e.InNamespace) != "" {
		return true
	}
	e2e.NeedsFirewall(t)
	t.Parallel()
	e2e.RunInNamespace(t, "-networks", "-clients-dir="+*clientsDir)
	return false
}

// gateway is the first of three outside addresses of a site. The test and its drivers have no route to the inside.
const gateway = "192.0.2.1"

// site is a private network behind NAT, like Docker's bridge. Each container has a network namespace and sees the site's
// hosts file. The namespaces have no names, and end with the test.
type site struct {
	*testing.T
	dir     string
	router  string            // process id of the router's namespace
	nodes   map[int]*exec.Cmd // by number
	devices int
	login   []string // flags of the commands that the test runs

	oneAddress bool // all CQL ports are mapped to the gateway, and not each to an address of its own
}

func newSite(t *testing.T) *site {
	s := &site{T: t, dir: t.TempDir(), nodes: map[int]*exec.Cmd{}}
	s.router = s.namespace()
	t.Cleanup(func() { s.shell(s.router, "ip link del in") }) // at once, for the next site
	s.shell(strconv.Itoa(os.Getpid()), "ip link add name out type veth peer name in netns "+s.router,
		"ip addr add 192.0.2.100/24 dev out", "ip link set out up")
	s.shell(s.router, "ip addr add "+gateway+"/24 dev in", "ip addr add 192.0.2.2/24 dev in", "ip addr add 192.0.2.3/24 dev in",
		"ip link set in up", "ip link add name br0 type bridge",
		"ip addr add 10.9.0.1/16 dev br0", "ip link set br0 up", "echo 1 >/proc/sys/net/ipv4/ip_forward", "nft add table ip nat",
		"nft 'add chain ip nat ports { type nat hook prerouting priority -100; }'")
	s.write("nsswitch.conf", "hosts: files\n")
	s.name()
	t.Cleanup(func() {
		s.killAll()
		logs, _ := filepath.Glob(filepath.Join(s.dir, "log*"))
		for _, name := range logs {
			if text, err := os.ReadFile(name); err == nil && t.Failed() {
				t.Logf("%s:\n%s", name, text[max(0, len(text)-3000):])
			}
		}
	})
	return s
}

func (s *site) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) write(name, text string) {
	s.ok(os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o644))
}

// name makes the name "seeds" resolve to addresses.
func (s *site) name(ips ...string) {
	text := "127.0.0.1 localhost\n"
	for _, ip := range ips {
		text += ip + " seeds\n"
	}
	s.write("hosts", text)
}

// namespace creates a network namespace, and returns the id of the process that holds it.
func (s *site) namespace() string {
	cmd := exec.Command("unshare", "-n", "sh", "-c", "ip link set lo up && echo && exec cat")
	in, err := cmd.StdinPipe()
	s.ok(err)
	out, err := cmd.StdoutPipe()
	s.ok(err)
	s.ok(cmd.Start())
	s.Cleanup(func() { _, _ = in.Close(), cmd.Wait() })
	_, err = bufio.NewReader(out).ReadString('\n')
	s.ok(err)
	return strconv.Itoa(cmd.Process.Pid)
}

func (s *site) shell(namespace string, commands ...string) {
	s.Helper()
	if out, err := exec.Command("nsenter", "-t", namespace, "-n", "sh", "-ec", strings.Join(commands, "\n")).CombinedOutput(); err != nil {
		s.Fatalf("%q: %v: %s", commands, err, out)
	}
}

// cql and mappedHTTP return the outside addresses that lead to node i.
func (s *site) cql(i int) string {
	if s.oneAddress {
		return fmt.Sprintf("%s:%d", gateway, 9041+i)
	}
	return fmt.Sprintf("192.0.2.%d:9042", i)
}

func mappedHTTP(i int) string { return fmt.Sprintf("%s:%d", gateway, 8180+i) }

// container creates the network namespace of node i, and maps its ports.
func (s *site) container(i int, ip string) string {
	s.devices++
	host, port, _ := strings.Cut(s.cql(i), ":")
	container, device := s.namespace(), fmt.Sprint("v", s.devices)
	s.shell(s.router, "ip link add name "+device+" type veth peer name eth0 netns "+container, "ip link set "+device+" master br0 up",
		fmt.Sprintf("nft insert rule ip nat ports ip daddr %s tcp dport %s dnat to %s:9042", host, port, ip),
		fmt.Sprintf("nft insert rule ip nat ports ip daddr %s tcp dport %d dnat to %s:8181", gateway, 8180+i, ip))
	s.shell(container, "ip addr add "+ip+"/16 dev eth0", "ip link set eth0 up", "ip route add default via 10.9.0.1")
	return container
}

// run starts node i in a new container, with the data that the node had before.
func (s *site) run(i int, ip string, flags ...string) {
	container := s.container(i, ip)
	const enter = `mount --bind hosts /etc/hosts && mount --bind nsswitch.conf /etc/nsswitch.conf && exec "$@" >>"$0" 2>&1`
	args := []string{"-t", container, "-n", "unshare", "-m", "sh", "-c", enter, fmt.Sprint("log", i),
		e2e.Binary(), "start", "--allow-insecure", "--listen", "0.0.0.0", "--data", fmt.Sprint("data", i)}
	cmd := exec.Command("nsenter", append(args, flags...)...)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.ok(cmd.Start())
	s.nodes[i] = cmd
}

// runThree starts three nodes at 10.9.subnet.1 to .3, and returns these addresses. All have the same join.
func (s *site) runThree(subnet int) (ips []string) {
	for i := 1; i <= 3; i++ {
		ips = append(ips, fmt.Sprintf("10.9.%d.%d", subnet, i))
		s.run(i, ips[i-1], "--join", "seeds", "--advertise-client", s.cql(i), "--advertise-http", mappedHTTP(i))
	}
	return ips
}

func (s *site) killAll() {
	for i, cmd := range s.nodes {
		_, _ = cmd.Process.Kill(), cmd.Wait() // it may have ended
		delete(s.nodes, i)
	}
}

func (s *site) isReady(i int) bool {
	answer, err := (&http.Client{Timeout: time.Second}).Get("http://" + mappedHTTP(i) + "/readyz")
	if err != nil {
		return false
	}
	_, _ = io.Copy(io.Discard, answer.Body)
	return answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
}

// awaitUp waits until each node lists all addresses as up, and no others.
func (s *site) awaitUp(ips ...string) {
	s.Helper()
	for i := range s.nodes {
		e2e.Eventually(s.T, func() string {
			var status api.Status
			out, _ := exec.Command(e2e.Binary(), append([]string{"status", "--json", mappedHTTP(i)}, s.login...)...).Output()
			other := func(n api.RingNode) bool { return n.State != "up" || !slices.Contains(ips, n.Address) }
			up := json.Unmarshal(out, &status) == nil && len(status.Nodes) == len(ips) && !slices.ContainsFunc(status.Nodes, other)
			return e2e.Not(up && s.isReady(i), fmt.Sprintf("node %d has %s", i, out))
		})
	}
}

func (s *site) nodedb(args ...string) {
	s.Helper()
	if out, err := exec.Command(e2e.Binary(), args...).CombinedOutput(); err != nil {
		s.Fatalf("nodedb %q: %v: %s", args, err, out)
	}
}

func (s *site) createTable() {
	s.nodedb("shell", s.cql(1), "-e", fmt.Sprintf("CREATE KEYSPACE ks WITH replication = "+
		"{'class': 'SimpleStrategy', 'replication_factor': %d}; CREATE TABLE ks.t (k int PRIMARY KEY)", len(s.nodes)))
}

func (s *site) gocql() *gocql.Session {
	c := gocql.NewCluster(s.cql(1))
	c.Logger, c.Consistency, c.ReconnectInterval = quiet{}, gocql.Quorum, time.Second
	session, err := c.CreateSession()
	s.ok(err)
	s.Cleanup(session.Close)
	return session
}

// wantDriversReachAll has the Go, Python and Java drivers write, and count the nodes that have coordinated for them.
func (s *site) wantDriversReachAll() {
	session, coordinators := s.gocql(), map[string]bool{}
	e2e.Eventually(s.T, func() string {
		rows := session.Query("INSERT INTO ks.t (k) VALUES (?)", 1).Iter()
		s.ok(rows.Close())
		coordinators[rows.Host().HostID()] = true
		// gocql balances over IP addresses, so it uses one of the nodes that share one.
		return e2e.Not(s.oneAddress || len(coordinators) == len(s.nodes), fmt.Sprint("gocql has used ", coordinators))
	})
	for name, program := range map[string][]string{
		"python": {"{dir}/venv/bin/python", "{dir}/reach.py"},
		"java":   {"java", "-XX:TieredStopAtLevel=1", "-cp", "{dir}/classes:{dir}/lib/*", "Reach"},
	} {
		out, err := clientNamed(name).command(e2e.Deadline(s.T, e2e.Wait), s.T, append(program, gateway)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), fmt.Sprintf("coordinators: %d\n", len(s.nodes))) {
			s.Errorf("%s: %v: %s", name, err, out)
		}
	}
}

func clientNamed(name string) *client {
	return &clients[slices.IndexFunc(clients, func(c client) bool { return c.name == name })]
}

// prepareDrivers installs them while the test still has the machine's network.
func prepareDrivers(t *testing.T) {
	if *networksFlag && os.Getenv(e2e.InNamespace) == "" {
		clientNamed("python").prepare(t, false)
		clientNamed("java").prepare(t, false)
	}
}

func TestNetworksDemoOnOneAddress(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	demo := exec.Command("sh", "-ec", `ip addr del 127.0.0.1/8 dev lo; ip addr add 127.0.0.1/32 dev lo; exec "$0" demo --batch`, e2e.Binary())
	if out, err := demo.CombinedOutput(); err != nil || !strings.Contains(string(out), "127.0.0.1:9043") {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestNetworksOneContainer(t *testing.T) {
	if prepareDrivers(t); !inOwnNetwork(t) {
		return
	}
	s := newSite(t)
	s.run(1, "10.9.1.1")
	s.awaitUp("10.9.1.1")
	s.createTable()
	s.wantDriversReachAll()
	s.nodedb("backup", "--host", gateway, filepath.Join(s.dir, "backup"))
}

func TestNetworksDriversOutsideNAT(t *testing.T) {
	if prepareDrivers(t); !inOwnNetwork(t) {
		return
	}
	t.Run("an address for each node", func(t *testing.T) { useFromOutside(newSite(t)) })
	t.Run("ports of one address", func(t *testing.T) {
		s := newSite(t)
		s.oneAddress = true
		useFromOutside(s)
	})
}

// useFromOutside runs the drivers, and the commands that go on to other members.
func useFromOutside(s *site) {
	ips := s.runThree(1)
	s.name(ips...)
	s.awaitUp(ips...)
	s.createTable()
	s.wantDriversReachAll()
	s.nodedb("backup", "--host", mappedHTTP(2), filepath.Join(s.dir, "backup"))
	s.nodedb("restore", "--host", mappedHTTP(3), filepath.Join(s.dir, "backup"), "ks.t", "--as", "ks.copy")
	s.nodedb("unload", "--table", "ks.copy", filepath.Join(s.dir, "rows.csv"), s.cql(2))
	s.nodedb("load", "--table", "ks.t", filepath.Join(s.dir, "rows.csv"), s.cql(3))
	s.nodedb("shell", s.cql(1), "-e", "ALTER KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
	s.nodedb("decommission", mappedHTTP(3))
}

func TestNetworksAllAddressesChangeUnderAClient(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	s := newSite(t)
	ips := s.runThree(1)
	s.name(ips...)
	s.awaitUp(ips...)
	s.createTable()
	session, stop := s.gocql(), make(chan struct{})
	var acknowledged []int
	var count atomic.Int64
	var writer sync.WaitGroup
	writer.Go(func() {
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for k := 0; ; k++ {
			if session.Query("INSERT INTO ks.t (k) VALUES (?)", k).Exec() == nil {
				acknowledged = append(acknowledged, k)
				count.Add(1)
			}
			select {
			case <-stop:
				return
			case <-tick.C:
			}
		}
	})
	finish := sync.OnceFunc(func() { close(stop); writer.Wait() })
	defer finish()
	awaitWrites := func() {
		want := count.Load() + 200
		e2e.Eventually(t, func() string { return e2e.Not(count.Load() >= want, "the client's writes fail") })
	}
	awaitWrites()
	s.killAll()
	ips = s.runThree(2)
	s.name(ips...)
	s.awaitUp(ips...)
	awaitWrites()
	finish()
	for _, k := range acknowledged {
		if err := session.Query("SELECT k FROM ks.t WHERE k = ?", k).Scan(&k); err != nil {
			t.Fatalf("row %d: %v", k, err)
		}
	}
}

func TestNetworksANameResolvesAMinuteLate(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	s := newSite(t)
	ips := s.runThree(1)
	<-time.After(time.Minute) // the delay is what is shown
	for i := range s.nodes {
		if s.isReady(i) {
			t.Fatalf("node %d has bootstrapped alone", i)
		}
	}
	s.name(ips...)
	s.awaitUp(ips...)
}

package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// lookup implements node.Host.Lookup. Each machine may get other answers.
func (l *life) lookup(_ context.Context, name string) (ips []netip.Addr, err error) {
	if l.m.w.resolve != nil {
		for _, i := range l.m.w.resolve(l.m, name) {
			ips = append(ips, netip.MustParseAddr(ip(i)))
		}
	}
	if len(ips) == 0 {
		return nil, errors.New("no such host")
	}
	return ips, nil
}

// restartAt crashes the first machines, and starts them at other addresses, which are IP or IP:PORT.
func (s story) restartAt(join string, addresses ...string) {
	for i := range addresses {
		s.machines[i].crash(disk.Cut{})
	}
	time.Sleep(time.Second)
	s.configure = func(m *machine, c *config.Config) {
		host, port, _ := config.SplitAddress(addresses[m.i-1])
		c.Listen, c.Join = host, strings.Fields(join)
		if port != 0 {
			c.StoragePort, c.GossipPort, c.NativeTransportPort, c.HTTPPort = port, port+1, port+2, port+3
		}
	}
	for i := range addresses {
		time.Sleep(time.Millisecond)
		s.machines[i].turnOn()
	}
	time.Sleep(20 * time.Second)
}

// wantListed checks that all members are up, and that each is listed under an address.
func (s story) wantListed(addresses ...string) {
	s.t.Helper()
	for i, m := range s.machines {
		status := m.alive().running().Status()
		for _, n := range status.Nodes {
			if n.State != "up" || n.HostID == status.Self && n.Address != addresses[i] {
				s.t.Fatalf("machine %d, to be at %s, sees %+v", m.i, addresses[i], status.Nodes)
			}
		}
	}
}

func TestAllAddressesChangeAtOnce(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.must(consistency.All, "INSERT INTO check.t (p, c, v) VALUES (1, 1, 1)")
		s.resolve = func(*machine, string) []int { return []int{11, 12, 13} }
		for i, step := range []struct{ join, addresses string }{
			{"service", "10.0.0.11 10.0.0.12 10.0.0.13"},
			{"", "10.0.0.12 10.0.0.13 10.0.0.11"}, // each has the former address of another
			{"10.0.0.21", "10.0.0.21 10.0.0.22 10.0.0.23"},
			{"10.0.0.1:7100", "10.0.0.1:7100 10.0.0.1:7200 10.0.0.1:7300"},
			{"", "10.0.0.1:7200 10.0.0.1:7100 10.0.0.1:7300"},
		} {
			addresses := strings.Fields(step.addresses)
			s.restartAt(step.join, addresses...)
			for k, m := range s.machines { // one node of an IP address may be listed without its port
				status := m.alive().running().Status()
				for _, n := range status.Nodes {
					if n.HostID == status.Self && n.PeerAddress == addresses[k] && n.Address == "10.0.0.1" {
						addresses[k] = n.Address
					}
				}
			}
			s.wantListed(addresses...)
			s.must(consistency.All, fmt.Sprintf("ALTER TABLE check.t ADD x%d int", i))
			if rows := s.must(consistency.All, "SELECT v FROM check.t"); len(rows) != 1 {
				t.Fatalf("at %s: %v", step.addresses, rows)
			}
		}
		peers := strings.Join(s.must(consistency.One, "SELECT native_port FROM system.peers_v2"), " ")
		if len(slices.Compact(strings.Fields(peers))) != 2 {
			t.Errorf("ports in system.peers_v2: %s", peers)
		}
	})
}

// Nodes that have no way to find each other say so, also after another restart, and recover once one is told.
func TestStrandedNodesKeepTheirData(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		moved := []string{ip(11), ip(12), ip(13)}
		for range 2 {
			s.restartAt("", moved...)
			if status, text := s.get(ip(11), "/readyz"); status != 503 || !strings.Contains(text, "set join") {
				t.Errorf("/readyz: %d %s", status, text)
			}
			_, advice := s.get(ip(11), "/v1/doctor")
			givesUp := func(word string) bool { return strings.Contains(advice, word) }
			if !givesUp("--join 10.0.0.11:7000") || slices.ContainsFunc([]string{"recover", "remove", "--replace"}, givesUp) {
				t.Errorf("doctor: %s", advice)
			}
		}
		s.restartAt(ip(12)+" "+ip(13), ip(11))
		s.wantListed(moved...)
		s.kill(3)
		if status, text := s.get(ip(11), "/readyz"); status != 200 {
			t.Errorf("/readyz with one node down: %d %s", status, text)
		}
	})
}

// Every node has the same name in join. At first it resolves to nothing, then on each node to that node alone.
func TestOneNameBootstrapsOneCluster(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		for _, m := range s.machines {
			m.crash(disk.Cut{})
			m.disk.mu.mem = newDisk(m).mu.mem
		}
		begun := time.Now()
		s.resolve = func(m *machine, _ string) []int {
			switch since := time.Since(begun); {
			case since < 5*time.Second:
				return nil
			case since < time.Minute+time.Duration(m.i)*700*time.Millisecond:
				return []int{m.i}
			case since < 90*time.Second && m.i != 3:
				return []int{1, 2}
			}
			return []int{1, 2, 3}
		}
		s.restartAt("service", ip(1), ip(2), ip(3))
		for _, m := range s.machines {
			if m.alive().running() != nil {
				t.Errorf("machine %d has bootstrapped alone", m.i)
			}
		}
		time.Sleep(time.Minute)
		s.wantListed(ip(1), ip(2), ip(3))
		if members := s.machines[2].alive().running().Status().Nodes; len(members) != 3 {
			t.Errorf("members: %+v", members)
		}
	})
}

// Every node has the first one's name in join, which so resolves on that node to itself alone.
func TestOneSeedsNameBootstrapsOneCluster(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		for _, m := range s.machines {
			m.crash(disk.Cut{})
			m.disk.mu.mem = newDisk(m).mu.mem
		}
		s.resolve = func(*machine, string) []int { return []int{1} }
		all := []string{ip(1), ip(2), ip(3)}
		s.restartAt("seed", all...)
		time.Sleep(time.Minute)
		s.wantListed(all...)
	})
}

// get requests a path of a node's HTTP API.
func (s story) get(host, path string) (status int, body string) {
	client := http.Client{Transport: &http.Transport{DialContext: s.ports.dial, DisableKeepAlives: true}}
	answer, err := client.Get("http://" + host + ":8181" + path)
	if err != nil {
		s.t.Fatal(err)
	}
	text, err := io.ReadAll(answer.Body)
	if err = errors.Join(err, answer.Body.Close()); err != nil {
		s.t.Fatal(err)
	}
	return answer.StatusCode, string(text)
}

// readdress restarts all members at once with other ports between nodes, so that none is where the others knew it. The
// IP addresses stay, because the faults and the clients go by them.
func (r *productRun) readdress(s productStep) stepOutcome {
	r.heal()
	r.withdrawWish()
	r.settle()
	for _, i := range r.members() {
		n := r.nodes.all[i]
		n.portShift, n.join = n.portShift+2*i, r.members()
	}
	return r.powerLoss(s)
}

// seedsOf returns the join list that names nodes at their present ports.
func (r *productRun) seedsOf(nodes []int) (list []string) {
	for _, i := range nodes {
		list = append(list, fmt.Sprintf("%s:%d", ip(i), storagePort+r.nodes.all[i].portShift))
	}
	return list
}
